//! Opens connections to servos: plain TCP within the site, and a tunnel through the host's agent otherwise (decision 0043).

pub(crate) mod probe;
mod tunnel;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pontoon_kit::file;
use pontoon_model::{SiteName, wire};
use pontoon_proto::network::{KnownHost, KnownHosts, ServoRequest};
use pontoon_relay::Relays;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::listen;
use crate::table::Servo;

/// A servo that does not accept within this time is skipped: hosts of a site are near.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A host as routes know it. Two homes may use the same private addresses.
type Location = (SiteName, IpAddr);

pub(crate) struct Hosts {
    own_site: SiteName,
    /// [`crate::Config::plain_between_sites`].
    plain_between_sites: bool,
    relays: Relays,
    /// Has the list for a start without controllers.
    file: PathBuf,
    known: ArcSwap<Known>,
    /// Hosts whose servos accept no plain connection from here, but a tunnel.
    blocked: ArcSwap<BTreeSet<Location>>,
}

#[derive(Default)]
struct Known {
    list: KnownHosts,
    /// Several hosts have the same location only if they share a machine.
    by_location: BTreeMap<Location, Vec<KnownHost>>,
}

impl Known {
    fn new(list: KnownHosts) -> Self {
        let mut by_location: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for host in &list.hosts {
            let Some(ip) = host.servo_ip else { continue };
            by_location.entry((host.site.clone(), ip)).or_default().push(host.clone());
        }
        Self { list, by_location }
    }
}

impl Hosts {
    pub(crate) fn open(data_dir: &Path, own_site: SiteName, plain_between_sites: bool, relays: Relays) -> Self {
        let file = data_dir.join("hosts");
        // If it is damaged, a controller sends it again.
        let list = std::fs::read(&file).ok().and_then(|bytes| wire::decode(&bytes).ok()).unwrap_or_default();
        let known = ArcSwap::from_pointee(Known::new(list));
        Self { own_site, plain_between_sites, relays, file, known, blocked: ArcSwap::default() }
    }

    /// Uses a new list from a controller, and stores it for the next start.
    pub(crate) async fn learn(&self, list: KnownHosts) {
        if self.known.load().list == list {
            return;
        }
        let (path, bytes) = (self.file.clone(), wire::encode(&list));
        self.known.store(Arc::new(Known::new(list)));
        let saving =
            pontoon_kit::spawn_blocking(move || file::replace(&path, &bytes.map_err(io::Error::other)?, 0o600));
        if let Ok(Err(error)) = saving.await {
            tracing::warn!(%error, "cannot store the list of hosts; the next start will use the previous one");
        }
    }

    /// Fails if the servo does not accept in time. Nothing was sent then.
    pub(crate) async fn connect(&self, servo: &Servo) -> io::Result<TcpStream> {
        let location = (servo.site.clone(), servo.address.ip());
        if self.may_be_plain(&location) && !self.blocked.load().contains(&location) {
            return plain(servo.address).await;
        }
        let opened = self.open_tunnel(&location, ServoRequest { servo: servo.id, address: servo.address }).await?;
        tunnel::as_socket(opened.stream.ok_or(io::ErrorKind::ConnectionRefused)?).await
    }

    fn may_be_plain(&self, (site, _): &Location) -> bool {
        *site == self.own_site || self.plain_between_sites
    }

    /// Asks the hosts at `location` until one connects to the servo.
    async fn open_tunnel(&self, location: &Location, request: ServoRequest) -> io::Result<tunnel::Opened> {
        let hosts = self.known.load().by_location.get(location).cloned().unwrap_or_default();
        let mut last = Err(io::Error::other("no known host has the servo's address"));
        for host in &hosts {
            last = tunnel::open(&self.relays, host, request).await;
            if last.as_ref().is_ok_and(|opened| opened.stream.is_some()) {
                break;
            }
        }
        last
    }
}

async fn plain(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    listen::configure(&SockRef::from(&stream))?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use pontoon_kit::{Authority, Credentials, Role};

    use super::*;

    #[tokio::test]
    async fn only_the_own_site_gets_plain_text_and_the_hosts_are_known_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let credentials = Credentials::new(Authority::create().unwrap().issue(Role::Balancer, "b").unwrap()).unwrap();
        let open =
            |plain| Hosts::open(folder.path(), "here".parse().unwrap(), plain, Relays::new(&credentials, None).0);
        let at = |site: &str| (site.parse().unwrap(), IpAddr::from([192, 168, 1, 1]));
        assert!(open(false).may_be_plain(&at("here")) && open(true).may_be_plain(&at("there")));
        assert!(!open(false).may_be_plain(&at("there")), "also before any list has come");
        let (site, ip) = at("there");
        let host = KnownHost { name: "b".parse().unwrap(), site, servo_ip: Some(ip), agent: None };
        open(false).learn(KnownHosts { hosts: vec![host.clone()] }).await;
        assert_eq!(open(false).known.load().by_location[&at("there")], [host]);
    }
}
