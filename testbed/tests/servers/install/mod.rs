//! `pontoon machine`, `pontoon setup` and `install.sh` on servers without Docker.
//!
//! b has SSH on port 2222. c is in a home, whose router forwards only SSH and HTTP. d is a spare.

mod adding;
mod by_hand;
mod operating;
mod removing;

use std::net::Ipv4Addr;

use anyhow::Result;
use pontoon_testbed::lab::Shell;
use pontoon_testbed::lab::Site::{self, A, B, C, D};
use pontoon_testbed::lab::servers::{Docker, Options, Servers};

use super::visit;

/// The private address of c.
const AT_HOME: &str = "192.168.1.10";
const ADD_C: &str = "pontoon machine add cellar --site south --package /srv/release";
const SURVIVES: &str = "enough to survive the loss of a site";
const UNTOUCHED: &str = "! ls -d /usr/bin/pontoon /usr/local/bin/pontoon /var/lib/pontoon /etc/pontoon | grep .";
const WRONG_SUM: &str = "0000000000000000000000000000000000000000000000000000000000000000";

#[test]
fn empty_servers_become_a_cluster_that_is_upgraded_and_taken_apart() -> Result<()> {
    Servers::test(Options { sites: &[A, B, C, D], docker: Docker::Missing, ..Options::default() }, |servers| {
        let journey = Journey::prepare(servers)?;
        journey.unfit_servers_are_refused()?;
        journey.three_commands_make_three_sites()?;
        journey.every_site_serves_an_app()?;
        journey.adding_again_changes_nothing()?;
        journey.a_support_bundle_hides_secrets()?;
        journey.reboot_and_upgrade_use_the_stored_addresses()?;
        journey.an_upgrade_needs_no_ssh()?;
        journey.the_script_checks_its_download()?;
        journey.setup_makes_another_cluster()?;
        journey.setup_joins()?;
        journey.nothing_is_left_of_a_removed_leader()?;
        journey.adding_continues_after_an_interruption()?;
        journey.the_first_site_is_lost()?;
        journey.freed_servers_make_a_cluster_without_ipv4()
    })
}

struct Journey<'a> {
    servers: &'a Servers,
    laptop: Shell<'a>,
    /// The public address of c's router.
    home: Ipv4Addr,
    /// The release's URL.
    release: String,
    /// The SHA-256 of the release's `SHA256SUMS`.
    sum: String,
}

impl<'a> Journey<'a> {
    fn prepare(servers: &'a Servers) -> Result<Self> {
        let (laptop, home) = (servers.laptop(), servers.move_home(C, &[22, 80])?);
        laptop.write("/root/.ssh/config", &format!("Host cellar\n    HostName {home}\n    User op\n"))?;
        servers.on(B).ok("echo Port 2222 >/etc/ssh/sshd_config.d/port.conf; systemctl restart ssh")?;
        // Unlike the copy in the release, this one knows no key.
        for site in [B, D] {
            servers.on(site).copy("packaging/install.sh", "/root/")?;
        }
        let sum = laptop.output("sha256sum </srv/release/SHA256SUMS | cut -d' ' -f1")?;
        Ok(Self { servers, laptop, home, release: servers.release_url(), sum })
    }

    fn root_at(&self, site: Site) -> String {
        format!("root@{}", self.servers.address(site))
    }

    fn install_by_script(&self, site: Site) -> Result<()> {
        self.servers.on(site).ok(format!("sh -s -- {} {} </root/install.sh", self.release, self.sum))
    }

    fn make_leader(&self, site: Site) -> Result<()> {
        self.laptop
            .ok(format!("pontoon status | grep '^leader: *{site}$' || pontoon controller transfer-leader {site}"))
    }

    /// The cluster has only these machines, each with all roles.
    fn machines_are(&self, sites: &[Site]) -> Result<()> {
        let rows = |role| sites.iter().map(move |site| format!("{role} {site}"));
        let expected: Vec<_> = ["agent", "balancer", "controller"].into_iter().flat_map(rows).collect();
        self.laptop.prints("pontoon machine list | awk 'NR > 1 { print $1, $2 }' | sort", &expected.join("\n"))
    }

    fn until_serves(&self, site: Site, domain: &str) -> Result<()> {
        let address = if site == C { self.home } else { self.servers.address(site) };
        self.laptop.until(visit(address, format!("procfile-hello.{domain}")))
    }
}
