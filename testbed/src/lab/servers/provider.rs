//! What a provider does to a server, besides cutting its power.

use std::net::Ipv6Addr;

use anyhow::Result;

use super::Servers;
use crate::lab::Site;

impl Servers {
    /// Differs between machines, and after each boot.
    pub fn boot_id(&self, site: Site) -> Result<String> {
        Ok(self.on(site).read("/run/boot_id")?.trim().to_owned())
    }

    /// Shuts a server down in order, and waits until it has booted again.
    pub fn reboot(&self, site: Site) -> Result<()> {
        let before = self.boot_id(site)?;
        // The delay lets this shell end first.
        self.on(site).ok("systemd-run --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot")?;
        self.on(site).until(format!("grep -v {before} /run/boot_id"))?;
        self.machines.until_booted(site)
    }

    /// Reboots a server, which then has another [`Servers::address`].
    pub fn change_address(&self, site: Site) -> Result<()> {
        self.on(site).write("/etc/lab-address", &self.machines.network().reassign(site)?)?;
        self.reboot(site)
    }

    /// Destroys a server, and hands over an empty one with the same name and address.
    pub fn replace(&self, site: Site) -> Result<()> {
        self.machines.replace(site)?;
        self.admit_laptop(site)
    }

    /// Until its next boot, a machine has only the returned address. The router's cuts do not apply to it.
    pub fn switch_to_ipv6(&self, site: Site) -> Result<Ipv6Addr> {
        let [address, router] = self.machines.network().route_ipv6(site)?;
        self.on(site).ok(format!(
            "sysctl net.ipv6.conf.all.disable_ipv6=0; ip address add {address}/64 dev eth0 nodad
            ip -6 route add default via {router}; ip -4 address flush dev eth0"
        ))?;
        Ok(address)
    }
}
