//! `pontoon db proxy`: a local port that leads to a service.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use pontoon_api::call;
use pontoon_model::{AppName, Link};
use tokio::net::{TcpListener, TcpStream};

use super::NameArg;
use crate::output;
use crate::session::Session;

/// After a failed accept, which usually means that this process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub struct ProxyArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// Local port [default: a free one]
    #[arg(short, long)]
    pub port: Option<u16>,
    /// Local address; whoever reaches it needs only the service's password
    #[arg(long, value_name = "IP", default_value_t = Ipv4Addr::LOCALHOST.into())]
    pub bind: IpAddr,
}

pub(super) async fn run(session: &Session, ProxyArgs { service, port, bind }: ProxyArgs) -> anyhow::Result<()> {
    let name = &service.name;
    let url = session.client.send(call::show_service_url(name)).await?.url;
    let wanted = SocketAddr::new(bind, port.unwrap_or(0));
    let listener = TcpListener::bind(wanted).await;
    let listener = listener.with_context(|| format!("cannot listen on {wanted}; choose another --port or --bind"))?;
    // So that the URL is only printed if it works.
    drop(session.client.connect_to_service(name).await?);
    let address = listener.local_addr()?;
    let url = local_url(&url, address);
    output::print(session.format, &serde_json::json!({ "address": address, "url": url }), |_| url.clone())?;
    output::note(&format!("forwarding {address} to {name}; Ctrl-C stops it"));
    let mut connections = FuturesUnordered::new();
    let mut stop = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => connections.push(forward(session, name, stream)),
                Err(error) => {
                    output::note(&format!("cannot accept a connection: {error}"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(()) = connections.next() => {}
            stopped = &mut stop => return Ok(stopped?),
        }
    }
}

async fn forward(session: &Session, name: &AppName, stream: TcpStream) {
    let forwarded = async { session.client.connect_to_service(name).await?.carry(stream).await };
    if let Err(error) = forwarded.await {
        output::note(&format!("a connection to {name} failed: {error}"));
    }
}

/// Replaces the internal host name and its port.
fn local_url(url: &str, address: SocketAddr) -> String {
    // The password has no colon, as it is percent-encoded.
    let Some((before, after)) = url.split_once(&format!("{}:", Link::SUFFIX)) else {
        return url.to_owned();
    };
    let before = before.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || c == '-');
    format!("{before}{address}{}", after.trim_start_matches(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_host_and_port_of_the_url_change() {
        let local = |url| local_url(url, "[::1]:7000".parse().unwrap());
        assert_eq!(
            local("postgresql://app:x.internal@my-db.internal:5432/app"),
            "postgresql://app:x.internal@[::1]:7000/app"
        );
        assert_eq!(local("http://search.internal:7700"), "http://[::1]:7000");
    }
}
