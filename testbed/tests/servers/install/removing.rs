//! Machines that leave the cluster, and are used again.

use anyhow::Result;
use pontoon_testbed::lab::Site::{A, B, C, D, Laptop};

use super::Journey;
use crate::servers::visit;

impl Journey<'_> {
    pub(super) fn nothing_is_left_of_a_removed_leader(&self) -> Result<()> {
        self.make_leader(C)?;
        self.laptop.ok("pontoon machine remove c")?;
        self.machines_are(&[A, B])?;
        let server = self.servers.on(C);
        server.ok("! ls -d /usr/bin/pontoon /var/lib/pontoon/[abc]* | grep .")?;
        server.ok("! pgrep -x pontoon")?;
        server.ok("! iptables-save | grep -i pontoon")?;
        server.prints("docker ps --all --quiet", "")?;
        server.ok("! { docker network ls; docker volume ls; } | grep pontoon")?;
        self.until_serves(A, "apps.test")
    }

    pub(super) fn the_first_site_is_lost(&self) -> Result<()> {
        let laptop = self.laptop;
        self.servers.machines.power_off(&[A])?;
        laptop.until("pontoon restart --app procfile-hello")?;
        self.until_serves(B, "apps.test")?;
        self.until_serves(C, "apps.test")?;
        laptop.refuses("pontoon machine remove a", "if it is gone, add --no-ssh")?;
        laptop.ok("pontoon machine remove a --no-ssh")?;
        laptop.refuses("pontoon machine remove b", "the only controller that this computer reaches")?;
        self.machines_are(&[B, C])
    }

    pub(super) fn freed_servers_make_a_cluster_without_ipv4(&self) -> Result<()> {
        let Self { servers, laptop, .. } = self;
        servers.machines.power_off(&[C])?;
        for site in [B, D] {
            servers.on(site).copy("cli/src/verb/machines/install/machine.sh", "/root/")?;
            servers.on(site).ok("sh /root/machine.sh uninstall")?;
            self.install_by_script(site)?;
        }
        servers.switch_to_ipv6(Laptop)?;
        let (b, d) = (servers.switch_to_ipv6(B)?, servers.switch_to_ipv6(D)?);
        let create = format!("pontoon machine add 'root@[{d}]' --site north --new-cluster --context six");
        laptop.refuses(&create, "has no IPv4 route")?;
        // Nothing answers there, but the lab's builds need no other server.
        [B, D].iter().try_for_each(|site| servers.on(*site).ok("ip route add default dev eth0"))?;
        laptop.says(create, &["APP.fd81-4-0-0-0-0-0-10.sslip.io"])?;
        laptop.ok(format!("pontoon machine add 'op@[{b}]:2222' --site east"))?;
        laptop.says("pontoon domain base apps.test", &[&format!("AAAA   {b}")])?;
        laptop.ok("pontoon deploy /srv/procfile-hello")?;
        // So one of the balancers has to go to the other site.
        laptop.ok("pontoon scale 1 --app procfile-hello")?;
        [b, d].iter().try_for_each(|address| laptop.until(visit(format!("[{address}]"), "procfile-hello.apps.test")))
    }
}
