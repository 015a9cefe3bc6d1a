//! `pontoon dashboard`: a link that signs a browser in. Without an address for the dashboard, browsers would warn of the cluster's own authority, so this
//! command then carries their connections to a controller.

use std::io;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::unfold;
use pontoon_api::accounts::sign_in::SetDashboard;
use pontoon_api::{CreateToken, ErrorCode, Token, call};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::client::{Client, ClientError};
use crate::output;
use crate::session::Session;

/// How long the link can be used, in seconds.
const LINK_LIFE: u64 = 10 * 60;
const CERTIFICATE_TIMEOUT: Duration = Duration::from_mins(2);

/// Connections at a time. A browser opens six.
const MOST: usize = 100;
/// Of a browser's request, in bytes.
const MAX_HEAD: usize = 64 * 1024;
/// Browsers open connections in advance, and may never use them.
const HEAD_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct DashboardArgs {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Go straight to a controller, also if the dashboard has an address
    #[arg(long)]
    direct: bool,
    /// Local port that is forwarded to the dashboard while this command runs
    #[arg(long, default_value_t = 7780)]
    port: u16,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Serve the dashboard, the API and git at the balancers, over HTTPS
    On {
        /// Its host name, with the HTTPS port unless that is 443 [default: pontoon.BASE_DOMAIN]
        #[arg(value_name = "HOST[:PORT]")]
        address: Option<String>,
        /// A trusted proxy in front of the balancers has the certificate
        #[arg(long)]
        behind_proxy: bool,
    },
    /// Serve them only at the controllers
    Off,
}

async fn turn_on(session: &Session, wanted: SetDashboard) -> anyhow::Result<()> {
    let client = &session.client;
    client.send(call::set_dashboard(&wanted)).await?;
    let (deadline, progress) = (Instant::now() + CERTIFICATE_TIMEOUT, crate::progress::Progress::start());
    let dashboard = loop {
        let found = client.send(call::show_dashboard()).await?.context("the address was turned off meanwhile")?;
        if found.has_certificate || wanted.behind_proxy {
            break found;
        }
        if let Some(why) =
            found.certificate_error.or((Instant::now() > deadline).then(|| "the order takes over two minutes".into()))
        {
            anyhow::bail!(
                "{} is on, but has no certificate yet: {why}. Check that its name resolves to the balancers, and run `pontoon acme retry`",
                found.url
            );
        }
        progress.now("waiting for the certificate");
        tokio::time::sleep(Duration::from_secs(1)).await;
    };
    drop(progress);
    let there =
        crate::context::Context { url: vec![dashboard.url.clone()], token: String::new(), ca: None, known: Vec::new() };
    let asking = async { Client::new(&there)?.send(call::show_sign_in_methods()).await };
    match asking.await {
        Ok(_) => {}
        Err(ClientError::NoAuthority | ClientError::Untrusted { .. }) => {
            output::note("warning: this computer does not trust its certificate, so browsers will warn of it")
        }
        Err(error) => output::note(&format!(
            "warning: it does not answer from this computer; check its DNS record and port ({error})"
        )),
    }
    Ok(output::print(session.format, &dashboard, |dashboard| {
        format!("the dashboard's address is {}; `pontoon user create EMAIL --admin` creates an account", dashboard.url)
    })?)
}

pub async fn run(session: &Session, args: DashboardArgs) -> anyhow::Result<()> {
    let client = &session.client;
    match args.verb {
        Some(Verb::On { address, behind_proxy }) => {
            return turn_on(session, SetDashboard { address, behind_proxy }).await;
        }
        Some(Verb::Off) => {
            return session.change(call::end_dashboard(), "the balancers no longer serve the dashboard".into()).await;
        }
        None => {}
    }
    let address = client.send(call::show_dashboard()).await.ok().flatten().map(|dashboard| dashboard.url);
    let is_at_address = address.as_deref() == Some(client.current_url());
    let address = address.filter(|_| !args.direct || is_at_address);
    let own = client.send(call::show_own_token()).await?;
    if let Some(url) = address.as_ref().filter(|_| own.user.is_some()) {
        return Ok(output::print(session.format, &json!({ "url": url }), |_| url.clone())?);
    }
    let create = link_token_like(own);
    let token = match client.send_once(call::create_token(&create)).await {
        Err(error) if error.code() == Some(ErrorCode::DiskFull) && !is_at_address => {
            output::note(
                "warning: a controller's disk is full, so no token can be created, and the browser gets your own; see `pontoon status`",
            );
            None
        }
        Err(error) if error.is_temporary() => Some(client.send(call::create_token(&create)).await?.token),
        created => Some(created?.token),
    };
    let url = address.as_deref().or(Some(client.current_url()).filter(|url| url.starts_with("http://")));
    if let Some((url, token)) = url.zip(token.as_ref()) {
        return show(session, &link(url, token));
    }
    let listener = TcpListener::bind(("127.0.0.1", args.port)).await;
    let listener = listener.with_context(|| format!("cannot use port {}; choose another with --port", args.port))?;
    let local = format!("http://127.0.0.1:{}", listener.local_addr()?.port());
    let shown = match token {
        Some(token) => link(&local, &token),
        None => lend_token(client.token(), &local).await?,
    };
    show(session, &shown)?;
    output::note("forwarding to the dashboard; press Ctrl-C to stop");
    let browsers = unfold(&listener, async |listener| Some((listener.accept().await, listener)));
    let carrying = browsers.for_each_concurrent(MOST, async |browser| {
        if let Err(error) = carry(client, browser).await {
            tracing::debug!("a browser's connection has ended: {error}");
        }
    });
    tokio::select! {
        () = carrying => Ok(()),
        signal = tokio::signal::ctrl_c() => Ok(signal?),
    }
}

/// A token that only makes the token of one session, with the same scopes as the caller's.
pub async fn link_token(client: &Client) -> Result<String, ClientError> {
    let own = client.send(call::show_own_token()).await?;
    Ok(client.send(call::create_token(&link_token_like(own))).await?.token)
}

fn link_token_like(own: Token) -> CreateToken {
    // The name of a token has at most 60 bytes.
    let name = format!("link to the dashboard (from {})", &own.name[..own.name.floor_char_boundary(30)]);
    CreateToken { name: Some(name), scopes: own.scopes, ttl_seconds: Some(LINK_LIFE) }
}

/// A link for when the cluster cannot store a new token. Once, it gives a browser this client's own token, as the sign-in form would, and leads to
/// `dashboard`. Cookies are not bound to a port.
async fn lend_token(token: &str, dashboard: &str) -> anyhow::Result<String> {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
    let path = format!("/{:032x}", rand::random::<u128>());
    let link = format!("http://{}{path}", listener.local_addr()?);
    let answer = format!(
        "HTTP/1.1 303 See Other\r\nLocation: {dashboard}/\r\nSet-Cookie: pontoon_session={token}; Path=/; HttpOnly; SameSite=Strict\r\n\
         Cache-Control: no-store\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    );
    let answering = async move {
        while let Ok((mut browser, _)) = listener.accept().await {
            let mut head = vec![0; MAX_HEAD];
            let read = timeout(HEAD_TIMEOUT, browser.read(&mut head)).await;
            if matches!(read, Ok(Ok(_))) && head.starts_with(format!("GET {path} ").as_bytes()) {
                // A browser that has gone needs another link.
                let _ = browser.write_all(answer.as_bytes()).await;
                return;
            }
        }
    };
    pontoon_kit::spawn(timeout(Duration::from_secs(LINK_LIFE), answering));
    Ok(link)
}

pub fn link(url: &str, token: &str) -> String {
    format!("{url}/sign-in?token={token}")
}

fn show(session: &Session, link: &str) -> anyhow::Result<()> {
    Ok(output::print(session.format, &json!({ "url": link }), |_| {
        format!("{link}\n\nThe sign-in link works once, and expires in {} minutes.", LINK_LIFE / 60)
    })?)
}

async fn carry(client: &Client, browser: io::Result<(TcpStream, std::net::SocketAddr)>) -> anyhow::Result<()> {
    let (mut browser, _) = browser?;
    let mut controller = client.tunnel().await?;
    copy_bidirectional(&mut browser, &mut controller).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_token_is_lent_once_and_only_at_its_link() {
        let link = lend_token("secret", "http://127.0.0.1:7780").await.unwrap();
        let (address, path) = link.strip_prefix("http://").unwrap().split_once('/').unwrap();
        let get = async |path: &str| {
            let (mut connection, mut answer) = (TcpStream::connect(address).await?, String::new());
            connection.write_all(format!("GET /{path} HTTP/1.1\r\n\r\n").as_bytes()).await?;
            connection.read_to_string(&mut answer).await.map(|_| answer)
        };
        assert_eq!(get(&path[1..]).await.unwrap(), "");
        assert!(get(path).await.unwrap().contains("pontoon_session=secret;"));
        assert_eq!(get(path).await.unwrap_or_default(), "");
    }
}
