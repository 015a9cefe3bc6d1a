//! `pontoon login` with an account: the terminal shows a code, and a browser anywhere approves it.

use std::io::{self, IsTerminal};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use pontoon_api::accounts::sign_in::{Credentials, DEVICE_PAGE, SignIn, SignInMethods, device_code};
use pontoon_api::call;
use pontoon_model::Digest;
use pontoon_model::accounts::DashboardAddress;

use crate::client::Client;
use crate::output;

const POLL: Duration = Duration::from_secs(1);
/// Enough to accept an invitation and set up a second factor on the way.
const TIMEOUT: Duration = Duration::from_mins(15);

/// Returns the token of the new session.
pub(super) async fn sign_in(client: &Client, methods: SignInMethods) -> anyhow::Result<String> {
    ensure!(
        methods.password || methods.provider.is_some(),
        "this cluster has no accounts yet; an admin creates one with `pontoon user create`, or log in with --token-stdin"
    );
    let secret = Digest(rand::random()).to_string();
    // Parsed, because it is given to another program.
    let address = methods.url.and_then(|url| url.parse::<DashboardAddress>().ok());
    let (code, site) =
        (device_code(&secret), address.map_or(client.current_url().to_owned(), |address| address.to_string()));
    output::note(&format!("Open {site}{DEVICE_PAGE} in any browser, and enter the code {code}"));
    open(&format!("{site}{DEVICE_PAGE}?code={code}"));
    let request =
        SignIn { credentials: Credentials::Device { secret }, client: format!("pontoon on {}", std::env::consts::OS) };
    let polling = async {
        loop {
            match client.send(call::sign_in(&request)).await {
                Err(error) if error.is_not_found() => tokio::time::sleep(POLL).await,
                answer => return answer,
            }
        }
    };
    Ok(tokio::time::timeout(TIMEOUT, polling)
        .await
        .ok()
        .context("nobody has approved the code within 15 minutes; run this again")??
        .token)
}

/// Opens a browser, if this machine has a screen. The printed address works either way.
fn open(url: &str) {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let (program, arguments): (String, &[&str]) = match (std::env::var("BROWSER"), std::env::consts::OS) {
        (Ok(program), _) => (program, &[]),
        _ if is_set("SSH_CONNECTION") || !io::stderr().is_terminal() => return,
        (_, "macos") => ("open".into(), &[]),
        (_, "windows") => ("rundll32".into(), &["url.dll,FileProtocolHandler"]),
        _ if is_set("DISPLAY") || is_set("WAYLAND_DISPLAY") => ("xdg-open".into(), &[]),
        _ => return,
    };
    let started = Command::new(program)
        .args(arguments)
        .arg(url)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    if let Err(error) = started {
        tracing::debug!(%error, "cannot open a browser");
    }
}
