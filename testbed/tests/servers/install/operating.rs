//! The commands that reach the machines of a running cluster.

use anyhow::{Result, ensure};
use pontoon_testbed::lab::Site::{A, B, C, Laptop};

use super::Journey;
use crate::servers::processes;

/// The package is for b and c, and the binary for a.
const UPGRADE: &str = "pontoon upgrade /srv/release/*.deb /usr/local/bin/pontoon";

impl Journey<'_> {
    pub(super) fn a_support_bundle_hides_secrets(&self) -> Result<()> {
        let (laptop, server) = (self.laptop, self.servers.on(A));
        let token = laptop.output("pontoon token create --scope read -o json | grep -o 'pontoon_[0-9a-f]*'")?;
        let variables = "'PHRASE=seven green herons' DATABASE=postgres://app:wading@db/app";
        laptop.ok(format!("pontoon env set --app procfile-hello {variables}"))?;
        // journalctl shows what root says about a unit as a part of that unit's log.
        let planted =
            format!("planted: seven green herons, wading, {token}, https://chat.test/hook-path, api_key=plain-key");
        server.write("/root/entry", &format!("OBJECT_SYSTEMD_UNIT=pontoon-agent.service\nMESSAGE={planted}\n"))?;
        server.ok("logger --journald </root/entry")?;

        let said = laptop.output("pontoon support-bundle /root/bundle.txt 2>&1")?;
        ensure!(!said.contains("warning"), "the bundle is not complete: {said}");
        laptop.prints("stat -c %a /root/bundle.txt", "600")?;
        laptop.refuses("pontoon support-bundle /root/bundle.txt", "exists")?;
        let bundle = laptop.says("cat /root/bundle.txt", &["planted: [hidden]", "\"feature_level\""])?;
        laptop.prints("grep -c '^Docker ' /root/bundle.txt", "3")?;
        for secret in ["herons", "wading", &token, "hook-path", "plain-key"] {
            ensure!(!bundle.contains(secret), "the bundle contains {secret}");
        }
        let cut_off = "PONTOON_URL=https://127.0.0.1:1 PONTOON_TOKEN=x pontoon support-bundle /root/down.txt";
        laptop.says(format!("{cut_off} --machine {}", self.root_at(A)), &["is missing"]).map(drop)
    }

    pub(super) fn reboot_and_upgrade_use_the_stored_addresses(&self) -> Result<()> {
        let Self { servers, laptop, .. } = self;
        let (own, before) = (servers.boot_id(Laptop)?, servers.boot_id(B)?);
        // As if the client ran on b.
        laptop.write("/run/boot_id", &before)?;
        laptop.refuses("pontoon host reboot b", "b is this machine")?;
        laptop.write("/run/boot_id", &own)?;
        laptop.says("pontoon host reboot b", &["restarted 1 host"])?;
        ensure!(servers.boot_id(B)? != before, "b has not rebooted");
        self.until_serves(B, "apps.test")?;

        laptop.says(UPGRADE, &["upgraded 3 machines"])?;
        // The base domain outlasts a restart.
        self.until_serves(A, "apps.test")
    }

    pub(super) fn an_upgrade_needs_no_ssh(&self) -> Result<()> {
        let (laptop, c) = (self.laptop, self.servers.on(C));
        c.ok("systemctl stop ssh")?;
        let before = c.output(processes("pontoon-agent"))?;
        laptop.says(UPGRADE, &["c is upgraded through its agent", "upgraded 3 machines"])?;
        ensure!(c.output(processes("pontoon-agent"))? != before, "the agent of c was not restarted");

        // The previous version of c cannot start, while that of the others is as good as their current one.
        c.ok(r"cd /usr/bin; printf '#!/bin/sh\nexit 1\n' >pontoon.previous; chmod +x pontoon.previous")?;
        self.servers.on(A).ok("cp /usr/local/bin/pontoon /usr/local/bin/pontoon.previous")?;
        self.servers.on(B).ok("cp /usr/bin/pontoon /usr/bin/pontoon.previous")?;
        laptop.refuses("pontoon upgrade --back --timeout 40s", "It was rolled back to its previous version")?;
        c.ok("pontoon --version; systemctl start ssh")
    }
}
