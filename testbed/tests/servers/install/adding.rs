//! `pontoon machine add`.

use anyhow::{Result, ensure};
use pontoon_testbed::lab::Site::{A, B, C, D};
use pontoon_testbed::lab::servers::Servers;

use super::{ADD_C, AT_HOME, Journey, SURVIVES, UNTOUCHED, WRONG_SUM};
use crate::servers::{default_domain, interrupt, processes};

impl Journey<'_> {
    pub(super) fn unfit_servers_are_refused(&self) -> Result<()> {
        let (laptop, server, a) = (self.laptop, self.servers.on(A), self.servers.address(A));
        let add_as = |user| format!("pontoon machine add --site north --package /srv/release {user}@{a}");
        laptop.refuses(add_as("root") + " --ssh 'ssh -o StrictHostKeyChecking=yes'", "is not in known_hosts")?;
        laptop.ok(format!("echo {a} $(cat {}.pub) >/root/.ssh/known_hosts", Servers::SSH_KEY))?;
        laptop.refuses(add_as("root"), "is not the one in known_hosts")?;
        laptop.ok("rm /root/.ssh/known_hosts")?;
        laptop.refuses(add_as("nobody"), "accepts none of your SSH keys")?;

        server.ok("sed -i 's/NOPASSWD: //' /etc/sudoers.d/op")?;
        laptop.refuses(add_as("op"), "run sudo without a password")?;

        server.ok("systemd-run --unit web python3 -m http.server 80")?;
        server.until("curl -sSf http://127.0.0.1/")?;
        laptop.refuses(add_as("root"), &format!("port 80 of root@{a} is in use by python3"))?;
        server.ok("systemctl stop web")?;

        let pretend =
            |name| server.ok(format!(r"cd /usr/local/bin; printf '#!/bin/sh\necho {name}' >dpkg; chmod +x dpkg"));
        pretend("armhf")?;
        laptop.refuses(add_as("root"), "has the architecture armhf")?;
        pretend(if cfg!(target_arch = "x86_64") { "arm64" } else { "amd64" })?;
        laptop.refuses(format!("pontoon machine add root@{a}"), "add --package")?;
        server.ok("rm /usr/local/bin/dpkg")?;
        server.ok(UNTOUCHED)?;
        server.ok("test ! -e /usr/bin/docker")
    }

    pub(super) fn three_commands_make_three_sites(&self) -> Result<()> {
        let Self { servers, laptop, release, sum, .. } = self;
        let (a, b) = (servers.address(A), servers.address(B));
        // Without a package, it gets the client itself.
        let apps = format!("APP.{}", default_domain(a));
        laptop.says(format!("pontoon machine add root@{a} --site north"), &[&apps, "they fail with its site"])?;
        laptop.ok(format!("pontoon machine add op@{b}:2222 --site east --package {release} --sha256 {sum}"))?;
        laptop.says(ADD_C, &[SURVIVES])?;

        self.machines_are(&[A, B, C])?;
        laptop.prints("pontoon controller list | grep -cwE 'leader|voter'", "3")?;
        let peers = "pontoon balancer list | awk 'NR > 1 { print $4 }' | paste -sd' '";
        laptop.until(format!("{peers} | tee /dev/stderr | grep -Fx '{a}:7720 {b}:7720 dials-out'"))?;
        servers.on(B).ok("ss -Hltn sport = 443 | grep .")?;
        // sudo logs every command line, so none may have a token.
        servers.on(C).ok("journalctl -t sudo | grep COMMAND; ! journalctl | grep -E 'pontoon_(setup|join)_'")
    }

    pub(super) fn every_site_serves_an_app(&self) -> Result<()> {
        let (laptop, a, b) = (self.laptop, self.servers.address(A), self.servers.address(B));
        laptop.ok("pontoon deploy /srv/procfile-hello")?;
        for site in [A, B, C] {
            self.until_serves(site, &default_domain(a))?;
        }
        laptop.refuses(format!("pontoon domain base {a}"), "an IP address has no names below it")?;
        let records = laptop.says("pontoon domain base apps.test", &[&b.to_string()])?;
        for address in [AT_HOME, &self.home.to_string(), &self.servers.address(C).to_string()] {
            ensure!(!records.contains(address), "a DNS record has an address of the home: {records}");
        }
        self.until_serves(B, "apps.test")
    }

    pub(super) fn adding_again_changes_nothing(&self) -> Result<()> {
        let Self { servers, laptop, release, .. } = self;
        let (a, d) = (self.root_at(A), self.root_at(D));
        let roles = processes("pontoon-controller pontoon-agent pontoon-balancer");
        let before = servers.on(A).output(&roles)?;
        laptop.ok(format!("pontoon machine add {a} --site north --package /srv/release"))?;
        servers.on(A).prints(roles, &before)?;
        laptop.refuses(format!("pontoon machine add {a} --site west"), "already set up as a in site north")?;

        let add = format!("pontoon machine add {d}");
        laptop.refuses(format!("{add} --package {release} --sha256 {WRONG_SUM}"), "so it got no role")?;
        laptop.says(format!("pontoon machine remove d --address {d}"), &["Pontoon was not set up on it"])?;
        laptop.refuses(format!("{add} --name a --package /srv/release"), "already has a machine named a")
    }

    pub(super) fn adding_continues_after_an_interruption(&self) -> Result<()> {
        let begins_to_join = || self.servers.on(C).until("test -e /var/lib/pontoon/controller/tls/key.pem");
        interrupt(self.laptop, ADD_C, "INT", "the same command continues", begins_to_join)?;
        let said = self.laptop.says(ADD_C, &[SURVIVES])?;
        // The cluster remembers that c was drained for its removal, and the first run may not have undone that.
        if !said.contains("pontoon host undrain c") {
            self.laptop.ok("pontoon host list | grep -E '^c +south +up'")?;
        }
        Ok(())
    }
}
