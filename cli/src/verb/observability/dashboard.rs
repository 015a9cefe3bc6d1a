//! `pontoon dashboard`: a link that signs a browser in. With HTTPS, browsers would warn of the cluster's own authority, so this
//! command then carries their connections to a controller.

use std::io;

use anyhow::Context as _;
use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::unfold;
use pontoon_api::{CreateToken, call};
use serde_json::json;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use crate::client::{Client, ClientError};
use crate::output;
use crate::session::Session;

/// How long the link can be used, in seconds.
const LINK_LIFE: u64 = 10 * 60;
/// Connections at a time. A browser opens six.
const MOST: usize = 100;

#[derive(Debug, Args)]
pub struct DashboardArgs {
    /// Local port that is forwarded to the dashboard while this command runs
    #[arg(long, default_value_t = 7780)]
    port: u16,
}

pub async fn run(session: &Session, args: DashboardArgs) -> anyhow::Result<()> {
    let client = &session.client;
    let token = link_token(client).await?;
    let url = client.current_url();
    if url.starts_with("http://") {
        return show(session, url, &token);
    }
    let listener = TcpListener::bind(("127.0.0.1", args.port)).await;
    let listener = listener.with_context(|| format!("cannot use port {}; choose another with --port", args.port))?;
    show(session, &format!("http://127.0.0.1:{}", listener.local_addr()?.port()), &token)?;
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
    let scopes = client.send(call::show_own_token()).await?.scopes;
    let token = CreateToken { name: Some("link to the dashboard".into()), scopes, ttl_seconds: Some(LINK_LIFE) };
    Ok(client.send(call::create_token(&token)).await?.token)
}

pub fn link(url: &str, token: &str) -> String {
    format!("{url}/sign-in?token={token}")
}

fn show(session: &Session, url: &str, token: &str) -> anyhow::Result<()> {
    let link = link(url, token);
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
