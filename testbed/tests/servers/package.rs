//! The Debian package on one server, whose roles are set up by hand. Its app is a plain process.

use anyhow::{Result, ensure};
use pontoon_testbed::lab::Shell;
use pontoon_testbed::lab::Site::A;
use pontoon_testbed::lab::servers::{Options, Servers};

use super::{Controller, processes, visit};

const INSTALL: &str = "apt-get install --yes --no-install-recommends --reinstall /srv/release/*.deb";
const FILES: [&str; 7] = [
    "bin/pontoon",
    "share/man/man1/pontoon.1.gz",
    "share/man/man1/pontoon-deploy.1.gz",
    "share/zsh/vendor-completions/_pontoon",
    "share/fish/vendor_completions.d/pontoon.fish",
    "share/doc/pontoon/copyright",
    "share/doc/pontoon/examples/procfile-hello/Procfile",
];
const CANNOT_RUN: &str = r#"#!/bin/sh
[ "$1" = --version ] && echo pontoon 99 && exit
echo "this cannot run" >&2
exit 1
"#;
/// Runs its last argument on the machine itself.
const LOCAL_SSH: &str = "for line; do :; done; exec sh -c \"$line\"";
/// The brackets keep it from finding its own shell.
const APP_PROCESS: &str = "pgrep --oldest --full 'server[.]pl'";

#[test]
fn an_app_goes_on_while_the_package_is_upgraded_and_purged() -> Result<()> {
    Servers::test(Options { sites: &[A], ..Options::default() }, |servers| {
        let server = servers.on(A);
        server.copy(servers.release.files(), "/srv/release")?;
        installing_starts_nothing(server)?;
        set_up_roles(server)?;
        server.ok("pontoon deploy /usr/share/doc/pontoon/examples/procfile-hello")?;
        server.until(request())?;
        let app = server.output(APP_PROCESS)?;
        [install_again, kill_agent, upgrade_twice, purge].into_iter().try_for_each(|step| {
            step(server)?;
            server.prints(APP_PROCESS, &app)
        })
    })
}

fn request() -> String {
    visit("127.0.0.1", "procfile-hello.localhost")
}

fn all_roles(question: &str) -> String {
    format!("systemctl {question} pontoon-controller pontoon-agent pontoon-balancer | sort -u")
}

fn installing_starts_nothing(server: Shell) -> Result<()> {
    let of_root = server.output("dpkg-deb --contents /srv/release/*.deb | grep root/root")?;
    for file in FILES {
        ensure!(of_root.lines().any(|line| line.ends_with(&format!(" ./usr/{file}"))), "root has no /usr/{file}");
    }
    server.ok(INSTALL)?;
    server.prints(all_roles("is-enabled"), "disabled")?;
    server.prints(all_roles("is-active"), "inactive")?;
    server.ok("! systemctl start pontoon-agent")
}

fn set_up_roles(server: Shell) -> Result<()> {
    let controller = Controller::init(server, "")?;
    server.ok("systemctl enable --now pontoon-controller")?;
    controller.log_in(server)?;
    for (role, options) in [("agent", "--runtime process"), ("balancer", "")] {
        let start = format!("systemctl enable --now pontoon-{role}");
        let token = server.output(format!("pontoon token create --role {role}"))?;
        server.says(format!("pontoon {role} join 127.0.0.1:7710 --token {token} {options}"), &[&start])?;
        server.ok(start)?;
    }
    server.until("pontoon host list | grep -w up")
}

fn install_again(server: Shell) -> Result<()> {
    let before = server.output(processes("pontoon-agent"))?;
    server.repeats_during(request(), || server.ok(INSTALL))?;
    ensure!(server.output(processes("pontoon-agent"))? != before, "the former agent still runs");
    server.prints(all_roles("is-active"), "active")?;
    server.until(request())
}

fn kill_agent(server: Shell) -> Result<()> {
    let has_two_processes = "pgrep --count --full '^/usr/bin/pontoon agent' | grep -x 2";
    server.until(has_two_processes)?;
    server.ok("systemctl kill --kill-who main --signal KILL pontoon-agent")?;
    server.until("journalctl --unit pontoon-agent | grep -A 99 status=9/KILL | grep 'session opened'")?;
    server.until(has_two_processes)
}

/// First to a version that cannot run.
fn upgrade_twice(server: Shell) -> Result<()> {
    server.ok("dpkg-deb --raw-extract /srv/release/*.deb /srv/tree")?;
    server.ok("sed -i 's/^Version: .*/Version: 99/' /srv/tree/DEBIAN/control")?;
    server.write("/srv/tree/usr/bin/pontoon", CANNOT_RUN)?;
    server.ok("dpkg-deb -Znone --build /srv/tree /srv/broken_$(dpkg --print-architecture).deb")?;
    server.write("/root/ssh", LOCAL_SSH)?;
    server.repeats_during(request(), || {
        let reasons = ["this cannot run", "a was rolled back to its previous version"];
        server.says("! pontoon upgrade /srv/broken_*.deb --ssh 'sh /root/ssh'", &reasons)?;
        server.until("pontoon status")?;
        server.ok("pontoon upgrade /srv/release/*.deb --ssh 'sh /root/ssh'")
    })
}

fn purge(server: Shell) -> Result<()> {
    server.ok("apt-get remove --yes pontoon")?;
    server.ok("! pgrep --list-full --full 'pontoon (controller|agent|balancer)'")?;
    server.ok("apt-get purge --yes pontoon")?;
    server.ok("test -s /var/lib/pontoon/controller/tls/key.pem; test ! -e /etc/pontoon")
}
