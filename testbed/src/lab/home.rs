//! Sites behind a router that masquerades. All their machines have the same private address.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;

use super::machines::CAPABILITIES;
use super::{Machines, Site};
use crate::docker::docker;

/// The third byte of the homes' public addresses.
const PUBLIC: u8 = 9;

pub struct Home<'a> {
    machines: &'a Machines,
    site: Site,
}

impl<'a> Home<'a> {
    /// The router forgets a connection that was idle for this long, and drops its later packets.
    pub const MAPPING_LIFE: Duration = Duration::from_secs(15);

    /// A site that was named in [`super::Options::homes`].
    pub fn of(machines: &'a Machines, site: Site) -> Self {
        Self { machines, site }
    }

    /// `image`: that of the machines.
    pub(super) fn create(&self, image: &str) -> Result<()> {
        let (site, network) = (self.site, self.machines.network());
        self.machines.on(site, "sh /lab/home.sh")?;
        let subnet = network.subnet(site);
        network.on_router(&format!(
            "iptables -t nat -N OUT-{site}; iptables -t nat -A POSTROUTING -s {subnet} -j OUT-{site}
            iptables -t nat -N IN-{site}; iptables -t nat -A PREROUTING -j IN-{site}
            iptables -A FORWARD -s {subnet} -m conntrack --ctstate INVALID -j DROP
            iptables -A FORWARD -d {subnet} -m conntrack ! --ctstate ESTABLISHED,RELATED,DNAT -j DROP
            ip route replace blackhole {}/24",
            self.public_address(0)
        ))?;
        // The router itself may not change its kernel's settings.
        let script = format!(
            "mount -o remount,rw /proc/sys; cd /proc/sys/net/netfilter; echo 0 >nf_conntrack_tcp_loose
            echo {} >nf_conntrack_tcp_timeout_established",
            Self::MAPPING_LIFE.as_secs()
        );
        let in_router = format!("--network=container:{}", network.router());
        docker(&[&["run", "--rm", &in_router][..], &CAPABILITIES, &[image, "sh", "-ec", &script]].concat())?;
        self.set_public_address(site.number(), &[]).map(drop)
    }

    fn public_address(&self, last_byte: u8) -> Ipv4Addr {
        let [first, second, ..] = self.machines.network().address(self.site).octets();
        Ipv4Addr::new(first, second, PUBLIC, last_byte)
    }

    /// Gives the home another public address, at which `forwarded` ports lead to its machine. All its connections fall silent.
    pub fn set_public_address(&self, last_byte: u8, forwarded: &[u16]) -> Result<Ipv4Addr> {
        self.move_to(self.public_address(last_byte), forwarded)
    }

    /// The same for any address, such as one that counts as on the internet.
    pub fn move_to(&self, public: Ipv4Addr, forwarded: &[u16]) -> Result<Ipv4Addr> {
        let (site, network) = (self.site, self.machines.network());
        let machine = network.address(site);
        let mut script = format!(
            "iptables -t nat -F OUT-{site}; iptables -t nat -F IN-{site}; iptables -t nat -A OUT-{site} -j SNAT --to {public}\n"
        );
        for port in forwarded {
            script +=
                &format!("iptables -t nat -A IN-{site} -d {public} -p tcp --dport {port} -j DNAT --to {machine}\n");
        }
        // It fails if there is no such connection.
        script += &format!("conntrack -D --orig-src {machine} || true; conntrack -D --reply-src {machine} || true");
        network.on_router(&script).map(|_| public)
    }
}
