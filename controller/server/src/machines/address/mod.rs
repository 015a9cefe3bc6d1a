//! The addresses at which others reach this controller, and how they learn them.

mod announce;
mod names;
mod reconnect;

use std::net::{IpAddr, SocketAddr};

use pontoon_kit::OwnAddress;
use tokio::sync::watch;

use crate::config::Config;
pub(crate) use announce::announce;
pub(crate) use names::follow_names;
pub use reconnect::reconnect;

/// The addresses that this controller announces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Advertised {
    pub(crate) grpc: SocketAddr,
    pub(crate) rest: SocketAddr,
}

/// Finds the addresses to announce.
#[derive(Debug, Clone)]
pub(crate) struct Advertising {
    configured: Advertised,
    /// None if the controller listens on one address only, so that it cannot be reached at another.
    own: Option<OwnAddress>,
}

impl Advertising {
    pub(crate) fn new(config: &Config) -> Self {
        let configured = Advertised { grpc: config.grpc_address(), rest: config.rest_address() };
        let can_move = config.grpc.ip().is_unspecified() || config.advertise.is_some();
        let own = can_move
            .then(|| OwnAddress::new(configured.grpc.ip(), &config.data_dir).advertising(config.advertise.clone()));
        Self { configured, own }
    }

    /// The addresses to announce now; `others` are the controllers to reach.
    pub(crate) fn find(&self, others: &[SocketAddr]) -> Advertised {
        self.own.as_ref().map_or(self.configured, |own| self.configured.with(own.find(None, others)))
    }

    /// Updates `advertised` whenever the address has changed. Never returns.
    pub(crate) async fn watch(self, advertised: watch::Sender<Advertised>, others: impl Fn() -> Vec<SocketAddr>) {
        let Some(own) = self.own else { return std::future::pending().await };
        loop {
            let before = advertised.borrow().grpc;
            let now = self.configured.with(own.changed(before.ip(), &others).await);
            tracing::warn!(%before, now = %now.grpc, "this controller's address has changed; announcing the new one");
            advertised.send_replace(now);
        }
    }
}

impl Advertised {
    /// The same ports at `ip`. A REST address with another IP, such as a proxy's, is kept.
    fn with(self, ip: IpAddr) -> Self {
        let rest = if self.rest.ip() == self.grpc.ip() { SocketAddr::new(ip, self.rest.port()) } else { self.rest };
        Self { grpc: SocketAddr::new(ip, self.grpc.port()), rest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rest_address_elsewhere_is_kept() {
        let advertised =
            |rest: &str| Advertised { grpc: "127.0.0.1:7710".parse().unwrap(), rest: rest.parse().unwrap() };
        let ip = IpAddr::from([10, 0, 0, 1]);
        assert_eq!(advertised("127.0.0.1:7700").with(ip).rest, "10.0.0.1:7700".parse().unwrap());
        assert_eq!(advertised("192.0.2.1:443").with(ip).rest, "192.0.2.1:443".parse().unwrap());
    }
}
