//! `install.sh`, apt and the client take a release, and refuse one that is changed, older, or signed by another key.

use std::process::Command;

use anyhow::{Result, ensure};
use pontoon_testbed::lab::Site::{A, Laptop};
use pontoon_testbed::lab::images::in_repository;
use pontoon_testbed::lab::servers::{Options, Release, Servers};

/// The one in the release's `install.sh`.
const URL: &str = "http://release.test:8000";
const OTHER_KEY: &str = "is not signed with the key";
const OLDER: &str = "offers Pontoon 0.0.9, which is older";
const CHANGED: &str = ".deb has the SHA-256";

#[test]
fn only_the_signed_release_is_installed() -> Result<()> {
    Servers::test(Options { sites: &[A], ..Options::default() }, |servers| {
        let laptop = servers.laptop();
        making_a_release_checks_its_input(&servers.release)?;
        laptop.copy(servers.release.keys(), "/srv/keys")?;
        laptop.ok("apt-get install --yes minisign")?;
        laptop
            .ok("cd /srv/release; minisign -V -p ../keys/ours.pub -m SHA256SUMS; sha256sum -c --strict SHA256SUMS")?;
        laptop.ok("cd /srv/release; grep pkg:cargo/openraft@ sbom.cdx.json; grep '^xterm.js ' THIRD-PARTY-LICENSES")?;
        laptop.copy("testbed/tests/servers/variants.sh", "/srv/")?;
        laptop.ok("sh /srv/variants.sh")?;
        for site in [A, Laptop] {
            servers.on(site).ok(format!("echo {} release.test >>/etc/hosts", servers.address(Laptop)))?;
        }
        let not_ours = format!("{OTHER_KEY} {}", laptop.output("tail -n 1 /srv/keys/ours.pub")?);
        with_the_script(servers, &not_ours)?;
        with_apt(servers)?;
        with_the_client(servers, &not_ours)
    })
}

fn making_a_release_checks_its_input(release: &Release) -> Result<()> {
    let empty = tempfile::tempdir()?;
    let cases = [(empty.path().to_owned(), "apt.pub", "cannot sign"), (release.files(), "apt.key", "is not empty")];
    for (folder, apt_key, sentence) in cases {
        let output = Command::new(in_repository("packaging/release.sh"))
            .arg(folder)
            .env("PONTOON_RELEASE_URL", URL)
            .env("PONTOON_BIN", release.binary())
            .env("MINISIGN_KEY", release.keys().join("ours.key"))
            .env("APT_KEY", release.keys().join(apt_key))
            .output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && said.contains(sentence), "it is not refused with {sentence:?}: {said}");
    }
    ensure!(empty.path().read_dir()?.next().is_none(), "a refused release has left files");
    Ok(())
}

fn with_the_script(servers: &Servers, not_ours: &str) -> Result<()> {
    let server = servers.on(A);
    for (variant, refusal) in [("package", CHANGED), ("sums", OTHER_KEY), ("key", OTHER_KEY), ("older", OLDER)] {
        server.refuses(format!("curl -fsS {URL}/install.sh | sh -s {URL}/{variant}"), refusal)?;
    }
    server.ok("test ! -e /usr/bin/pontoon")?;
    server.ok(format!("curl -fsS {URL}/install.sh | sh; pontoon --version"))?;
    // The machine keeps its key and its version, whatever a later script says.
    for (variant, refusal) in [("key", not_ours), ("older", OLDER)] {
        server.refuses(format!("curl -fsS {URL}/{variant}/install.sh | sh -s {URL}/{variant}"), refusal)?;
    }
    server.ok("apt-get purge --yes pontoon")
}

fn with_apt(servers: &Servers) -> Result<()> {
    let (server, key) = (servers.on(A), "/etc/apt/keyrings/pontoon.asc");
    let update_from = |url: &str| {
        format!("echo 'deb [signed-by={key}] {url} ./' >/etc/apt/sources.list.d/pontoon.list; apt-get update -e any")
    };
    server.ok(format!("curl -fsS -o {key} {URL}/pontoon.asc"))?;
    server.refuses(update_from(&format!("{URL}/index")), &format!("{URL}/index/./Packages"))?;
    server.ok(update_from(URL))?;
    server.ok("apt-get install --yes --no-install-recommends pontoon; pontoon --version")?;
    server.ok("apt-get purge --yes pontoon")
}

fn with_the_client(servers: &Servers, not_ours: &str) -> Result<()> {
    let laptop = servers.laptop();
    laptop.ok("tar -C /srv -xzf /srv/release/pontoon-client_linux_*.tar.gz")?;
    // The variables stand in for what a release has compiled in.
    let trusting = |key: &str, variant: &str, command: &str| {
        let key = format!("$(tail -n 1 /srv/keys/{key}.pub)");
        format!("PONTOON_RELEASE_URL={URL}{variant} PONTOON_RELEASE_KEY={key} /srv/pontoon {command}")
    };
    let client = |variant: &str, command: &str| trusting("ours", variant, command);
    let add = format!("machine add root@{} --base-domain one.test --roles controller", servers.address(A));
    laptop.refuses(client("/key", &add), OTHER_KEY)?;
    laptop.refuses(client("/older", &add), OLDER)?;
    laptop.ok(client("", &add))?;
    // The address of a machine without an agent is not stored.
    laptop.write("/root/.ssh/config", &format!("Host a\n    HostName {}\n", servers.address(A)))?;

    laptop.refuses(trusting("other", "/key", "upgrade --force"), not_ours)?;
    laptop.refuses(client("/sums", "upgrade --force"), OTHER_KEY)?;
    laptop.refuses(client("/older", "upgrade --force"), OLDER)?;
    laptop.refuses(client("", &format!("upgrade --force --from {URL}/newer-package")), CHANGED)?;
    laptop.says(client("", "upgrade"), &["already run"])?;
    laptop.says(client("", "status --check-version"), &["has no newer version"])?;
    laptop.says(client("/newer", "status --check-version"), &["Pontoon 99.0.0 is available"])?;
    laptop.says(client("/key", "status --check-version"), &["cannot tell whether there is a newer version"])?;
    laptop.says(client("/newer", "upgrade --force"), &["upgraded 1 machine"]).map(drop)
}
