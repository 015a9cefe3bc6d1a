//! The port at which other agents reach this one.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use pontoon_kit::file;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use crate::config::Config;

/// So that a firewall's rules can be written before a machine is added.
const USUAL_PORT: u16 = 7730;
const HANDOVER: Duration = Duration::from_secs(2);

/// Without the port, other hosts go through the controllers.
pub(crate) async fn listen(config: &Config) -> Option<TcpListener> {
    let listening = match config.neighbour_port {
        0 => {
            // Agents on a loopback address share their machine, and no firewall is between them.
            let first_choice = if config.listen_ip.is_loopback() { 0 } else { USUAL_PORT };
            bind_as_before(config.listen_ip, first_choice, &config.data_dir.join("neighbour-port")).await
        }
        port => bind(config.listen_ip, port).await,
    };
    let address = SocketAddr::new(config.listen_ip, config.neighbour_port);
    let why = "other hosts cannot reach this one directly; free the port, or set another `neighbour_port`";
    listening.inspect_err(|error| tracing::warn!(%address, %error, "{why}")).ok()
}

/// An agent that has retired keeps the port until it notices this one.
async fn bind(ip: IpAddr, port: u16) -> std::io::Result<TcpListener> {
    let deadline = Instant::now() + HANDOVER;
    loop {
        match TcpListener::bind((ip, port)).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                sleep(HANDOVER / 100).await
            }
            bound => return bound,
        }
    }
}

/// Takes the port of the last run if it is free: while the controllers are down, nobody can tell the other hosts about a new one.
async fn bind_as_before(ip: IpAddr, first_choice: u16, memory: &Path) -> std::io::Result<TcpListener> {
    if let Some(port) = std::fs::read_to_string(memory).ok().and_then(|text| text.trim().parse::<u16>().ok())
        && let Ok(listener) = bind(ip, port).await
    {
        return Ok(listener);
    }
    let listener = TcpListener::bind(&[first_choice, 0].map(|port| SocketAddr::new(ip, port))[..]).await?;
    if let Err(error) = file::replace(memory, format!("{}\n", listener.local_addr()?.port()).as_bytes(), 0o644) {
        tracing::warn!(%error, "cannot save the port for other hosts; it will change at the next start");
    }
    Ok(listener)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test]
    async fn a_free_port_is_kept_across_restarts_and_a_taken_one_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let memory = folder.path().join("port");
        // Other tests use 127.0.0.1, and could take the port in between.
        let bind = async || bind_as_before(Ipv4Addr::new(127, 0, 47, 1).into(), USUAL_PORT, &memory).await.unwrap();
        let first = bind().await.local_addr().unwrap();
        assert_eq!(first.port(), USUAL_PORT);
        let taken = bind().await;
        assert_eq!(taken.local_addr().unwrap(), first);
        let second = bind().await.local_addr().unwrap();
        assert_ne!(second, first);
        drop(taken);
        assert_eq!(bind().await.local_addr().unwrap(), second);
    }
}
