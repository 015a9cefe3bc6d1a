//! Finds out which balancers users can reach, by asking for their health at the addresses that users would use.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_kit::signing::SigningKeys;
use pontoon_model::{BalancerName, Zone};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::readiness::{PATH, PROBE_QUERY, PROOF_HEADER};

/// Leaves room for one lost packet.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How many probes in a row change what is known. Resolvers keep an answer, so coming back takes more than leaving.
const TO_LEAVE: u8 = 2;
const TO_RETURN: u8 = 5;
const MAX_RESPONSE: u64 = 2048;

/// From worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Unreachable,
    /// It responds, but reaches no servo.
    Unready,
    Ready,
}

#[derive(Default)]
pub(super) struct Health {
    /// With the number of probes in a row that have said otherwise.
    others: BTreeMap<SocketAddr, (Condition, u8)>,
}

impl Health {
    pub(super) async fn probe(&mut self, zone: &Zone, own: &BalancerName, keys: &SigningKeys) {
        let others = zone.balancers.iter().filter(|(name, _)| *name != own).map(|(_, other)| other);
        let addresses = others.flat_map(|other| other.addresses.iter().map(|ip| SocketAddr::new(*ip, other.port)));
        let probe = async |address| {
            let found = timeout(TIMEOUT, probe(address, keys)).await.ok().and_then(Result::ok);
            (address, found.unwrap_or(Condition::Unreachable))
        };
        self.note(join_all(Vec::from_iter(addresses.map(probe))).await);
    }

    fn note(&mut self, found: Vec<(SocketAddr, Condition)>) {
        let next = |(address, now): (SocketAddr, Condition)| match self.others.get(&address) {
            Some(&(known, doubts)) if known != now && doubts + 1 < if now < known { TO_LEAVE } else { TO_RETURN } => {
                (address, (known, doubts + 1))
            }
            known => {
                if known.is_none_or(|(known, _)| *known != now) {
                    tracing::info!(%address, condition = ?now, "DNS answers follow the probes of a balancer");
                }
                (address, (now, 0))
            }
        };
        self.others = found.into_iter().map(next).collect();
    }

    /// The best that there are. Whoever has reached this balancer with a query gets it as a last resort.
    pub(super) fn addresses(&self, zone: &Zone, own: &BalancerName, is_ready: bool) -> BTreeSet<IpAddr> {
        let own = zone.balancers.get(own).into_iter().flat_map(|own| &own.addresses);
        let own = own.map(|ip| (*ip, if is_ready { Condition::Ready } else { Condition::Unready }));
        let all = self.others.iter().map(|(address, (condition, _))| (address.ip(), *condition)).chain(own);
        let best = all.clone().map(|(_, condition)| condition).max();
        all.filter(|(_, condition)| Some(*condition) == best).map(|(ip, _)| ip).collect()
    }
}

async fn probe(address: SocketAddr, keys: &SigningKeys) -> io::Result<Condition> {
    let probe = format!("{},{:032x}", address.ip(), rand::random::<u128>());
    let request = format!("GET {PATH}?{PROBE_QUERY}{probe} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    let (mut stream, mut bytes) = (TcpStream::connect(address).await?, Vec::new());
    stream.write_all(request.as_bytes()).await?;
    stream.take(MAX_RESPONSE).read_to_end(&mut bytes).await?;
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut headers);
    response.parse(&bytes).map_err(io::Error::other)?;
    let proof = response.headers.iter().find(|header| header.name.eq_ignore_ascii_case(PROOF_HEADER));
    let proof = proof.and_then(|header| str::from_utf8(header.value).ok());
    Ok(match response.code {
        _ if !proof.is_some_and(|proof| keys.verify(probe.as_bytes(), proof)) => Condition::Unreachable,
        Some(200) => Condition::Ready,
        _ => Condition::Unready,
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::super::answer::sample_zone;
    use super::Condition::{Ready, Unreachable, Unready};
    use super::*;

    #[test]
    fn a_balancer_leaves_quickly_and_returns_slowly_and_the_own_one_is_the_last_resort() {
        let (mut health, zone, own) = (Health::default(), sample_zone(), "a".parse().unwrap());
        let mut round = |other, is_ready| {
            health.note(vec![("192.0.2.2:80".parse().unwrap(), other)]);
            Vec::from_iter(health.addresses(&zone, &own, is_ready).iter().map(ToString::to_string)).join(" ")
        };
        let (own, both) = ("192.0.2.1", "192.0.2.1 192.0.2.2");
        assert_eq!([Ready, Unreachable, Unreachable].map(|other| round(other, true)), [both, both, own]);
        assert_eq!(round(Unreachable, false), own);
        assert_eq!([Ready; 5].map(|other| round(other, true)), [own, own, own, own, both]);
        assert_eq!([Ready, Unready, Unready].map(|other| round(other, false)), ["192.0.2.2", "192.0.2.2", both]);
    }

    #[tokio::test]
    async fn a_stranger_at_a_balancers_address_does_not_count() {
        let stranger = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let keys = SigningKeys::derive(["key"], "test");
        let responding = async {
            let (mut stream, _) = stranger.accept().await.unwrap();
            assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
            let proof = keys.sign(b"127.0.0.1,an earlier probe").unwrap();
            stream.write_all(format!("HTTP/1.1 200 OK\r\n{PROOF_HEADER}: {proof}\r\n\r\n").as_bytes()).await.unwrap();
        };
        let (found, ()) = tokio::join!(probe(stranger.local_addr().unwrap(), &keys), responding);
        assert_eq!(found.unwrap(), Unreachable);
    }
}
