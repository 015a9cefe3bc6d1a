//! The commands of the README, from three empty servers to an app that loses nothing with any of them.

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use pontoon_testbed::lab::Site::{self, A, B, C};
use pontoon_testbed::lab::servers::{Options, Servers};
use pontoon_testbed::lab::{Bucket, images};
use pontoon_testbed::until;

use super::tutorial::{commands, for_the_lab, run, start_authority};

const README: &str = include_str!("../../../README.md");
const MOST_COMMANDS: usize = 7;
const NAMES: &str = "shop.example.org notes.example.org";
/// Files outside volumes are found, adopted and copied in that time.
const PROTECTED_WITHIN: Duration = Duration::from_mins(8);
const SERVED_WITHIN: Duration = Duration::from_mins(3);
/// Two services, of which one has a volume.
const COMPOSE: &str = "name: notes
services:
  front: { build: ., ports: ['8080:8080'], mem_limit: 32m, depends_on: [store] }
  store: { build: ., mem_limit: 32m, volumes: ['data:/data'] }
volumes: { data: }
";
/// Like a browser, it goes on to the next address of a name.
const CURL: &str = "curl -fsSL --connect-timeout 3 --max-time 20 --cacert /srv/root.pem";

#[test]
fn seven_commands_protect_an_app_and_a_later_compose_project_needs_none() -> Result<()> {
    Servers::test(Options { sites: &[A, B, C], ..Options::default() }, |servers| {
        let (laptop, bucket) = (servers.laptop(), Bucket::start(&servers.machines)?);
        let typed = commands(README, "On your own servers")?;
        let count = typed.lines().filter(|line| line.starts_with("pontoon ") || line.starts_with("curl ")).count();
        ensure!(count <= MOST_COMMANDS, "the README takes {count} commands");
        prepare(servers)?;
        let script = commands(&for_the_lab(README, servers, &bucket)?, "On your own servers")?;
        // What a person would type at its questions.
        let answers = format!(
            "--site fra --backups {} --endpoint {} --alerts http://{}:8001/",
            Bucket::URL,
            bucket.endpoint,
            servers.address(Site::Laptop)
        );
        let keys = Bucket::KEYS.map(|(name, value)| format!("export {name}={value}\n")).concat();
        let script = script.replace("--site fra", &answers).replace("pontoon deploy", "pontoon deploy --yes");
        let script = script.replace("create shop.example.org", "create shop.example.org --agree-tos");
        let began = Instant::now();
        eprintln!("{}\nthe commands took {:.0?}", run(servers, &(keys + &script))?, began.elapsed());
        laptop.says("journalctl --unit alerts", &["POST /"])?;
        check_updates(servers)?;
        let journey = || {
            let mut keys = vec!["k0".to_owned()];
            write(servers, "k0", &keys)?;
            deploy_compose_project(servers)?;
            for site in [A, B, C] {
                lose(servers, site, &mut keys)?;
            }
            until_protected(servers)
        };
        journey().inspect_err(|_| eprintln!("{:?}", laptop.output("pontoon status --sites; pontoon operation list")))
    })
}

fn prepare(servers: &Servers) -> Result<()> {
    let laptop = servers.laptop();
    start_authority(servers)?;
    servers.on(A).ok("DEBIAN_FRONTEND=noninteractive apt-get purge --yes unattended-upgrades")?;
    servers.on(C).write("/etc/apt/apt.conf.d/99admin", "APT::Periodic::Unattended-Upgrade \"0\";\n")?;
    laptop.ok("rm /usr/local/bin/pontoon; mkdir /root/shop")?;
    laptop.write("/root/shop/index.php", include_str!("shop.php"))?;
    laptop.write("/root/shop/pontoon.toml", "env.DATABASE_URL.service = 'postgres'\n")?;
    servers.machines.sites().iter().try_for_each(|site| add_records(servers, *site))
}

/// A machine forgets them when it boots.
fn add_records(servers: &Servers, resolver: Site) -> Result<()> {
    let records = [A, B, C].map(|site| format!("echo {} {NAMES} >>/etc/hosts;", servers.address(site)));
    servers.on(resolver).ok(records.concat())
}

/// The first server had no automatic updates, and the admin of the third has turned them off.
fn check_updates(servers: &Servers) -> Result<()> {
    for (site, period) in [(A, "1"), (B, "1"), (C, "0")] {
        let setting = "apt-config dump --format '%v' APT::Periodic::Unattended-Upgrade";
        servers.on(site).prints(format!("command -v unattended-upgrade >/dev/null && {setting}"), period)?;
    }
    servers.on(B).ok("touch /run/reboot-required")?;
    servers.laptop().until("pontoon status | grep 'run `pontoon host reboot b`'")?;
    servers.on(B).ok("rm /run/reboot-required")
}

fn deploy_compose_project(servers: &Servers) -> Result<()> {
    let laptop = servers.laptop();
    laptop.copy(images::in_repository("testbed/src/world/apps/shop"), "/root/notes")?;
    laptop.write("/root/notes/compose.yaml", COMPOSE)?;
    laptop.write(
        "/root/notes/cgi-bin/store",
        "#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n\
        echo >\"/data/$QUERY_STRING\"\necho notes $(/bin/busybox ls /data)\n",
    )?;
    let (folder, read) = (tempfile::tempdir()?, ["run", "--rm", "--network=none", "--entrypoint=cat"]);
    let busybox = Command::new("docker").args(read).args([&images::machine()?, "/usr/bin/busybox"]).output()?;
    ensure!(busybox.status.success(), "{busybox:?}");
    fs::write(folder.path().join("busybox"), busybox.stdout)?;
    laptop.copy(folder.path().join("busybox"), "/root/notes/")?;
    laptop.ok("chmod +x /root/notes/busybox /root/notes/cgi-bin/*")?;
    laptop.ok("pontoon deploy /root/notes/compose.yaml && pontoon domain create notes.example.org --app notes-front")
}

/// Stores one more key in each place, and fails unless all `keys` are then in the shop.
fn write(servers: &Servers, key: &str, keys: &[String]) -> Result<()> {
    let page = until("the shop to answer", SERVED_WITHIN, || {
        servers.laptop().output(format!("sleep 1; {CURL} 'https://shop.example.org/?put={key}' | grep -A1 ^rows"))
    })?;
    let all = keys.join(" ");
    ensure!(page.trim() == format!("rows {all}\nuploads {all}"), "the shop has lost some of {all}: {page}");
    Ok(())
}

fn write_everywhere(servers: &Servers, keys: &mut Vec<String>) -> Result<()> {
    let key = format!("k{}", keys.len());
    keys.push(key.clone());
    write(servers, &key, keys)?;
    let page = until("the notes to answer", SERVED_WITHIN, || {
        servers
            .laptop()
            .output(format!("sleep 1; {CURL} 'https://notes.example.org/cgi-bin/front?{key}' | grep ^notes"))
    })?;
    ensure!(page.trim() == format!("notes {}", keys[1..].join(" ")), "the notes have lost some of {keys:?}: {page}");
    Ok(())
}

fn until_protected(servers: &Servers) -> Result<()> {
    let began = Instant::now();
    until("all to be protected", PROTECTED_WITHIN, || {
        sleep(Duration::from_secs(2));
        let said = servers.laptop().output("pontoon status --sites; pontoon status; pontoon volume show --app shop")?;
        let survives = |name| said.contains(&format!("\n{name} survives the loss of any site, and loses no answered"));
        ensure!(survives("shop") && survives("notes") && said.contains("in sync;"), "{said}");
        // Its apps have answered with errors while their data failed over.
        let mut problems = said.lines().filter(|line| line.starts_with("problem"));
        ensure!(problems.all(|line| line.contains("requests")), "{said}");
        Ok(())
    })?;
    eprintln!("all is protected after {:.0?}", began.elapsed());
    Ok(())
}

fn lose(servers: &Servers, site: Site, keys: &mut Vec<String>) -> Result<()> {
    until_protected(servers)?;
    write_everywhere(servers, keys)?;
    servers.machines.power_off(&[site])?;
    let began = Instant::now();
    write_everywhere(servers, keys)?;
    eprintln!("without {site}, both apps took a write after {:.0?}", began.elapsed());
    servers.machines.power_on(&[site])?;
    add_records(servers, site)
}
