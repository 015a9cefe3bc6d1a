//! Looks into the network namespace of a container, with `nsenter` and the programs of iproute2.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;

use crate::traffic::firewall::redirect::Redirect;
use crate::traffic::internal::LOCAL_TIMEOUT;
use crate::traffic::internal::in_flight::IDLE_AFTER;

/// The kernel's clock ticks every few milliseconds. If a request and an answer fall into one tick, it may not tell which came last, and the
/// connection counts as busy for this long.
const UNCLEAR_FOR: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::traffic::internal) struct Namespace(pub(super) PathBuf);

impl Namespace {
    /// Tries whether connections can be closed from outside. A rule can only drop their packets, which would leave both ends waiting.
    pub(super) async fn check() -> Result<(), String> {
        let connecting = async {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            let address = listener.local_addr()?;
            Ok::<_, std::io::Error>((TcpStream::connect(address).await?, address, listener))
        };
        let (mut client, address, _listener) =
            connecting.await.map_err(|error| format!("cannot connect on loopback: {error}"))?;
        Self(format!("/proc/{}/ns/net", std::process::id()).into()).run(&format!("ss -tnK dst {address}")).await?;
        match timeout(LOCAL_TIMEOUT, client.read_u8()).await {
            Ok(_) => Ok(()),
            Err(_) => Err("`ss --kill` has no effect; the kernel needs CONFIG_INET_DIAG_DESTROY".into()),
        }
    }

    /// The name of the interface that connects the container to its bridge.
    pub(super) async fn interface(&self, redirect: &Redirect) -> Result<String, String> {
        let links = self.run("ip -o link show").await?;
        let is_peer = |name: &String| {
            let index = std::fs::read_to_string(format!("/sys/class/net/{name}/ifindex"));
            index.is_ok_and(|index| links.contains(&format!("@if{}:", index.trim())))
        };
        let all = std::fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
        let mut ports = all.filter_map(|one| one.file_name().into_string().ok()).filter(|one| redirect.has_port(one));
        ports.find(is_peer).ok_or_else(|| "its container is on none of Pontoon's networks".to_owned())
    }

    /// Resets the connections from `client`, at both ends.
    pub(super) async fn close(&self, client: IpAddr) -> Result<(), String> {
        self.run(&format!("ss -tnK dst {client}")).await.map(drop)
    }

    /// Whether the container owes one of `clients` an answer, or has just sent one.
    pub(in crate::traffic::internal) async fn is_busy(&self, clients: &[IpAddr]) -> bool {
        let peers: Vec<_> = clients.iter().map(|client| format!("dst {client}")).collect();
        let listed = self.run(&format!("ss -tniH state established state close-wait {}", peers.join(" or "))).await;
        listed.is_ok_and(|listed| has_busy_socket(&listed))
    }

    async fn run(&self, words: &str) -> Result<String, String> {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.0.display())).args(words.split(' '));
        let why = match timeout(LOCAL_TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output()).await {
            Ok(Ok(output)) if output.status.success() => {
                return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
            }
            Ok(Ok(output)) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it did not finish in time".to_owned(),
        };
        let program = words.split(' ').next().unwrap_or_default();
        Err(format!(
            "cannot run {program} with nsenter ({why}); the packages iproute2 and util-linux must be installed"
        ))
    }
}

/// `ss` prints an indented line of details for each socket, without the values that are 0.
fn has_busy_socket(listed: &str) -> bool {
    listed.lines().filter(|line| line.starts_with(char::is_whitespace)).any(|details| {
        let value =
            |name| details.split_whitespace().find_map(|word| word.strip_prefix(name)?.parse().ok()).unwrap_or(0);
        let [sent, received, acknowledged] = ["lastsnd:", "lastrcv:", "lastack:"].map(value).map(Duration::from_millis);
        let owes_first_answer = value("bytes_received:") > 0 && value("bytes_acked:") == 0;
        // A later acknowledgement shows that the server was the last to send.
        let is_unclear = received == sent && acknowledged == sent && sent < UNCLEAR_FOR;
        sent < IDLE_AFTER || received < sent || owes_first_answer || is_unclear
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_busy_while_it_may_owe_an_answer_or_has_just_sent_one() {
        assert!(!has_busy_socket(""));
        for (details, is_busy) in [
            ("bytes_acked:3 bytes_received:3 lastsnd:9000 lastrcv:9004 lastack:9000", false),
            ("bytes_acked:3 bytes_received:3 lastsnd:116 lastrcv:120 lastack:116", true),
            ("bytes_acked:3 bytes_received:6 lastsnd:9000 lastrcv:3000 lastack:3000", true),
            ("bytes_acked:3 bytes_received:6 lastsnd:9000", true),
            ("bytes_received:3 lastsnd:20000 lastrcv:20000 lastack:20000", true),
            ("bytes_acked:3 bytes_received:3 lastsnd:3000 lastrcv:3000 lastack:2960", false),
            ("bytes_acked:3 bytes_received:3 lastsnd:3000 lastrcv:3000 lastack:3000", true),
            ("bytes_acked:3 bytes_received:3 lastsnd:20000 lastrcv:20000 lastack:20000", false),
        ] {
            let listed =
                format!("ESTAB 0 0 172.19.0.2:7000 172.19.0.3:33164\n\t cubic rto:204 {details} minrtt:0.049\n");
            assert_eq!(has_busy_socket(&listed), is_busy, "{details}");
        }
    }
}
