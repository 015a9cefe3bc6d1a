//! Simple HTTP requests, like those of a browser.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;

/// Timeout of a request.
pub const TIMEOUT: Duration = Duration::from_secs(20);
/// In the certificate of every controller.
pub(crate) const CONTROLLER_NAME: &str = "controller.pontoon.internal";

/// Sends the request that `build` returns; returns status and body.
pub fn send(build: impl FnOnce(&reqwest::Client) -> reqwest::RequestBuilder) -> Result<(u16, String)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let answer = build(&client()?).send().await?;
        Ok((answer.status().as_u16(), answer.text().await?))
    })
}

/// `GET path` with `Host: host`.
pub fn get(address: SocketAddr, host: &str, path: &str) -> Result<(u16, String)> {
    send(|client| client.get(format!("http://{address}{path}")).header("Host", host))
}

/// The status of `/`, without following a redirect.
pub fn status(address: SocketAddr, host: &str) -> Result<u16> {
    let client =
        pontoon_kit::tls::http_client().timeout(TIMEOUT).no_proxy().redirect(reqwest::redirect::Policy::none());
    let client = client.build()?;
    Ok(send(|_| client.get(format!("http://{address}/")).header("Host", host))?.0)
}

/// Requests `/` over TLS, like a browser that trusts `root` and resolves `name` to `address`.
pub fn get_tls(address: SocketAddr, name: &str, root: &str) -> Result<(u16, String)> {
    let client = trusting(root, name, address)?.build()?;
    send(|_| client.get(format!("https://{name}:{}/", address.port())))
}

/// Sends a form to the dashboard of the controller at this port of loopback, like a browser that trusts `root`. Returns the status.
pub fn post_form_to_controller(port: u16, root: &str, path: &str, form: &str) -> Result<u16> {
    let client = trusting(root, CONTROLLER_NAME, ([127, 0, 0, 1], port).into())?
        .redirect(reqwest::redirect::Policy::none())
        .build()?;
    let request =
        client.post(format!("https://{CONTROLLER_NAME}:{port}{path}")).header("sec-fetch-site", "same-origin");
    let request = request.header("content-type", "application/x-www-form-urlencoded").body(form.to_owned());
    Ok(send(|_| request)?.0)
}

pub(crate) fn trusting(root: &str, name: &str, address: SocketAddr) -> reqwest::Result<reqwest::ClientBuilder> {
    let root = reqwest::Certificate::from_pem(root.as_bytes())?;
    Ok(pontoon_kit::tls::http_client().timeout(TIMEOUT).no_proxy().tls_certs_only([root]).resolve(name, address))
}

/// A client that ignores proxy settings in the environment.
pub(crate) fn client() -> reqwest::Result<reqwest::Client> {
    pontoon_kit::tls::http_client().timeout(TIMEOUT).no_proxy().build()
}
