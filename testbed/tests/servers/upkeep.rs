//! What happens to a single server over the years. After each event, its app answers and has its files.

use anyhow::Result;
use pontoon_testbed::lab::Bucket;
use pontoon_testbed::lab::Site::{A, Laptop};
use pontoon_testbed::lab::servers::{Options, Servers};

use super::{back_up_to, visit};

#[test]
fn a_server_outlasts_firewalls_restarts_and_a_new_address() -> Result<()> {
    Servers::test(Options { sites: &[A], ..Options::default() }, |servers| {
        set_up(servers)?;
        let events = [
            flush_rules_and_restart_docker,
            enable_ufw,
            reboot,
            cut_power,
            change_bucket_keys,
            fill_target,
            move_server,
        ];
        events.into_iter().try_for_each(|event| {
            event(servers)?;
            servers.laptop().until(visit(servers.address(A), "procfile-hello.apps.test"))?;
            servers.laptop().until("pontoon exec --app procfile-hello 'grep kept /data/note'")
        })
    })
}

fn set_up(servers: &Servers) -> Result<()> {
    let (laptop, address) = (servers.laptop(), servers.address(A));
    laptop.ok(format!("pontoon machine add root@{address} --base-domain apps.test --package /srv/release"))?;
    laptop.ok(r#"printf '\n[volumes]\ndata = { path = "/data" }\n' >>/srv/procfile-hello/pontoon.toml"#)?;
    laptop.ok("pontoon deploy /srv/procfile-hello")?;
    laptop.ok("pontoon exec --app procfile-hello 'echo kept >/data/note && sync /data/note /data'")?;
    servers.on(A).ok("DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends nftables ufw")
}

fn flush_rules_and_restart_docker(servers: &Servers) -> Result<()> {
    servers.on(A).ok("nft flush ruleset")?;
    servers.laptop().until("pontoon host list | grep firewall-flushed")?;
    servers.on(A).ok("systemctl restart docker")?;
    servers.laptop().until("pontoon host list | grep -w up")
}

fn enable_ufw(servers: &Servers) -> Result<()> {
    servers.on(A).ok("ufw logging off; ufw allow 22,80,443,7700,7710/tcp; ufw --force enable")
}

fn reboot(servers: &Servers) -> Result<()> {
    servers.laptop().says("pontoon host reboot a", &["are down until it is back", "restarted 1 host"]).map(drop)
}

fn cut_power(servers: &Servers) -> Result<()> {
    servers.machines.power_off(&[A])?;
    servers.machines.power_on(&[A])
}

fn change_bucket_keys(servers: &Servers) -> Result<()> {
    let (laptop, bucket) = (servers.laptop(), Bucket::start(&servers.machines)?);
    laptop.ok(back_up_to(&bucket))?;
    bucket.change_secret(&servers.machines, "another-secret")?;
    laptop.refuses("pontoon backup create", "signature")?;
    laptop.ok(back_up_to(&bucket).replace(Bucket::KEYS[1].1, "another-secret"))?;
    laptop.ok("pontoon backup create; pontoon backup check")
}

fn fill_target(servers: &Servers) -> Result<()> {
    let (laptop, disk) = (servers.laptop(), servers.machines.disk(Laptop)?);
    let target = format!("sftp://op@{}/var/lib/backups", servers.address(Laptop));
    laptop.ok("install -d -o op /var/lib/backups")?;
    laptop.ok(format!("pontoon backup set {target} --identity {}", Servers::SSH_KEY))?;
    disk.fill()?;
    laptop.refuses("pontoon backup create", "check the free space there")?;
    disk.make_room()?;
    laptop.ok("pontoon backup create; pontoon backup check")?;
    // The first one has learned the host key.
    laptop.prints("journalctl --unit ssh | grep -c 'Accepted publickey for op'", "2")
}

fn move_server(servers: &Servers) -> Result<()> {
    let before = servers.address(A);
    servers.change_address(A)?;
    // This stands for a new login.
    servers.laptop().ok(format!("sed -i s/{before}/{}/g /root/.config/pontoon/config.toml", servers.address(A)))
}
