//! `pontoon rescue` of one server with three apps, PostgreSQL, a volume and a compose group. The backup target is a
//! bucket, and later the laptop's SSH server.

use std::fs;

use anyhow::{Result, ensure};
use pontoon_testbed::lab::servers::{Options, Servers};
use pontoon_testbed::lab::{Addresses, Bucket, Shell, Site};
use pontoon_testbed::manual;

use super::{back_up_to, default_domain, interrupt, visit};

const OLD: Site = Site::A;
const NEW: Site = Site::B;
/// For rehearsals. It is replaced after each.
const SPARE: Site = Site::C;
const KIT: &str = "/root/kit.txt";
const NO_CONTROLLER: &str = "test ! -e /var/lib/pontoon/controller/config.toml";
const WIKI: &str = r#"
services:
  worker:
    build: .
    command: sleep infinity
    volumes: ["pages:/pages"]
volumes:
  pages:
"#;

#[test]
fn a_lost_server_comes_back_from_a_bucket() -> Result<()> {
    with_data(&[OLD, NEW], 50, |journey| {
        journey.bad_input_is_refused()?;
        journey.an_interrupted_rescue_loses_less_than_a_minute()?;
        journey.the_old_server_learns_that_it_was_replaced()?;
        journey.a_locked_bucket_outlasts_an_intruder()
    })
}

pub(super) fn in_every_way(megabytes: u32) -> Result<()> {
    with_data(&[OLD, NEW, SPARE], megabytes, |journey| {
        journey.bad_input_is_refused()?;
        journey.a_rehearsal_reaches_nothing_outside()?;
        journey.an_interrupted_rescue_loses_less_than_a_minute()?;
        journey.the_old_server_learns_that_it_was_replaced()?;
        journey.sftp_is_as_good_as_a_bucket()?;
        journey.a_damaged_target_is_refused()?;
        journey.a_running_cluster_is_fenced_and_comes_back_on_two_servers()
    })
}

fn with_data(sites: &'static [Site], megabytes: u32, test: fn(&Journey) -> Result<()>) -> Result<()> {
    // To apps, the laptop must be on the internet.
    Servers::test(Options { sites, addresses: Addresses::Public, ..Options::default() }, |servers| {
        let bucket = Bucket::start(&servers.machines)?;
        let journey = Journey { servers, laptop: servers.laptop(), bucket, megabytes };
        journey.set_up_a_server()?;
        journey.deploy_apps()?;
        journey.write_data()?;
        test(&journey)
    })
}

struct Journey<'a> {
    servers: &'a Servers,
    laptop: Shell<'a>,
    bucket: Bucket,
    megabytes: u32,
}

impl Journey<'_> {
    fn set_up_a_server(&self) -> Result<()> {
        let (laptop, old) = (self.laptop, self.servers.address(OLD));
        laptop.ok(format!("pontoon machine add root@{old} --base-domain apps.test --package /srv/release"))?;
        laptop.ok(back_up_to(&self.bucket))?;
        laptop.ok(format!("cp /root/.config/pontoon/*-recovery-kit.txt {KIT}"))?;
        laptop.says("pontoon status", &["recovery kit"])?;
        laptop.ok("pontoon backup kit --saved")?;
        laptop.until("pontoon status >/root/status 2>&1; ! grep 'recovery kit' /root/status")
    }

    fn deploy_apps(&self) -> Result<()> {
        let laptop = self.laptop;
        for app in ["shop", "blog", "files"] {
            laptop.ok(format!("cd /srv; cp -r procfile-hello {app}; sed -i s/procfile-hello/{app}/ {app}/*.toml"))?;
        }
        laptop.ok(r#"printf '\n[volumes]\ndata = { path = "/data" }\n' >>/srv/files/pontoon.toml"#)?;
        laptop.ok("mkdir /srv/wiki; echo FROM pontoon/base:bookworm >/srv/wiki/Dockerfile")?;
        laptop.write("/srv/wiki/compose.yaml", WIKI)?;
        for source in ["shop", "blog", "files", "wiki/compose.yaml"] {
            laptop.ok(format!("pontoon deploy /srv/{source}"))?;
        }
        laptop.ok("pontoon db create postgres db --attach shop")?;
        laptop.ok("pontoon env set GREETING=kept --app blog")?;
        laptop.ok("pontoon domain add shop.example.test --app shop")?;
        laptop.ok(format!("pontoon webhook create outside {}/hook", self.servers.release_url()))
    }

    fn write_data(&self) -> Result<()> {
        let laptop = self.laptop;
        let blob = format!("head -c {}M /dev/urandom >/data/blob", self.megabytes * 6 / 10);
        laptop.ok(format!("pontoon exec --app files '{blob} && sha256sum /data/blob >/data/sum'"))?;
        laptop.ok("pontoon exec --app wiki-worker 'echo kept >/pages/home'")?;
        let rows =
            format!("select gen_random_uuid(), repeat(md5(n::text), 30) from generate_series(1, {}) n", self.rows());
        laptop.ok(sql(&format!("create table ticks (at timestamptz); create table bulk as {rows}")))?;
        self.back_up_data()?;
        let tick = sql("insert into ticks values (now())");
        laptop.ok(format!("systemd-run --unit ticks -E HOME=/root sh -c 'while sleep 1; do {tick}; done'"))
    }

    fn bad_input_is_refused(&self) -> Result<()> {
        let laptop = self.laptop;
        laptop.ok(format!(r#"sed 's/^passphrase = "/&x/' {KIT} >/root/wrong.txt"#))?;
        laptop.refuses(self.rescue("/root/wrong.txt", NEW), "the passphrase does not open")?;
        let other_keys = format!("AWS_SECRET_ACCESS_KEY=other {} --access-key other", self.rescue(KIT, NEW));
        laptop.refuses(other_keys, "Access Key Id")?;
        laptop.refuses(self.rescue("/etc/os-release", NEW), "is not a recovery kit")?;
        laptop.refuses(self.rescue(KIT, OLD), "a rescue needs empty machines")?;
        laptop.refuses(self.rescue(KIT, NEW), "still runs, and writes to the backup target")?;
        self.servers.on(NEW).ok(NO_CONTROLLER)
    }

    fn a_rehearsal_reaches_nothing_outside(&self) -> Result<()> {
        let Self { servers, laptop, .. } = self;
        self.rehearse("trial")?;
        let dial = format!("timeout 3 bash -c 'echo >/dev/tcp/{}/8000'", servers.address(Site::Laptop));
        laptop.ok(format!(r#"pontoon exec --app shop "{dial}""#))?;
        laptop.ok(format!(r#"pontoon exec --context trial --app shop "true && ! {dial}""#))?;
        laptop.refuses("pontoon volume snapshot --context trial --app files", "this cluster is a rehearsal")?;
        // Each is an event for the webhook.
        laptop.ok("pontoon env set NEW=1 --app shop --context trial; pontoon env set NEW=1 --app shop")?;
        laptop.until(format!("journalctl --unit release | grep -Fw {}", servers.address(OLD)))?;
        laptop.ok(format!("! journalctl --unit release | grep -Fw {}", servers.address(SPARE)))?;
        for object in fs::read_dir(self.bucket.folder())? {
            let name = object?.file_name().to_string_lossy().into_owned();
            ensure!(!name.contains("restored") && !name.contains("fenced"), "the rehearsal has written {name}");
        }
        servers.replace(SPARE)
    }

    fn an_interrupted_rescue_loses_less_than_a_minute(&self) -> Result<()> {
        let Self { servers, laptop, .. } = self;
        laptop.until(sql("copy (select max(at) - min(at) > '65 s' from ticks) to stdout") + " | grep -x t")?;
        let lost_at: i64 = laptop.output("date +%s")?.parse()?;
        servers.machines.power_off(&[OLD])?;
        laptop.ok("systemctl stop ticks")?;
        let has_a_controller = || servers.on(NEW).until("test -e /var/lib/pontoon/controller/rescue.json");
        interrupt(*laptop, &self.rescue(KIT, NEW), "KILL", "", has_a_controller)?;
        let said = laptop.output(self.rescue(KIT, NEW) + " 2>&1")?;
        let record = ["shop.example.test", "A", &servers.address(NEW).to_string()];
        ensure!(said.lines().any(|line| line.split_whitespace().take(3).eq(record)), "no DNS record in {said}");
        self.has_everything(NEW, "apps.test", "")?;
        let last = laptop.output(sql("copy (select extract(epoch from max(at))::bigint from ticks) to stdout"))?;
        let lost = lost_at - last.parse::<i64>()?;
        ensure!(lost <= 60, "the database has lost the commits of {lost} s");
        Ok(())
    }

    fn the_old_server_learns_that_it_was_replaced(&self) -> Result<()> {
        self.servers.machines.power_on(&[OLD])?;
        let context = self.laptop.output("pontoon context list | grep -o '[^ ]*-before'")?;
        let status = format!("pontoon status --context {context} >/root/status 2>&1");
        self.laptop.until(format!("{status}; grep 'has replaced this cluster' /root/status"))?;
        self.servers.replace(OLD)
    }

    /// With the commands of the manual.
    fn a_locked_bucket_outlasts_an_intruder(&self) -> Result<()> {
        let (laptop, endpoint) = (self.laptop, &self.bucket.endpoint);
        self.create_locked_bucket()?;
        laptop.ok(back_up_to(&self.bucket).replace(Bucket::URL, "s3://locked/home"))?;
        self.back_up_data()?;
        laptop.ok(format!("pontoon backup create; pontoon backup kit >{KIT}"))?;
        let before_the_attack = laptop.output("date --utc --date '1 second' +%FT%TZ")?;
        laptop.until(format!("test $(date +%s) -gt $(date --date {before_the_attack} +%s)"))?;

        laptop.copy(Bucket::client()?, "/usr/local/bin/rclone")?;
        let keys = Bucket::KEYS.map(|(name, value)| format!("{name}={value}")).join(" ");
        let rclone =
            format!("{keys} RCLONE_S3_PROVIDER=Other RCLONE_S3_ENV_AUTH=true RCLONE_S3_ENDPOINT={endpoint} rclone");
        self.servers.machines.power_off(&[NEW])?;
        laptop.ok(format!("{rclone} delete :s3:locked"))?;
        laptop.refuses(format!("{rclone} backend cleanup-hidden :s3:locked"), "WORM protected")?;
        // That has removed the delete markers, which no lock protects.
        laptop.ok(format!("{rclone} delete :s3:locked"))?;
        laptop.refuses(self.rescue(KIT, OLD), "there is no backup in s3://locked/home")?;

        let earlier = format!(r#"":s3,version_at='{before_the_attack}':locked/home""#);
        laptop.ok(format!("{rclone} copy {earlier} :s3:locked/recovered; sed -i s,/home,/recovered, {KIT}"))?;
        manual::shows("rescue", &laptop.output(self.rescue(KIT, OLD) + " 2>&1")?)?;
        self.has_everything(OLD, "apps.test", "")
    }

    fn create_locked_bucket(&self) -> Result<()> {
        let retention = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
            <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>\
            </ObjectLockConfiguration>";
        let [(_, user), (_, secret)] = Bucket::KEYS;
        let put = format!(
            "curl -sS --fail-with-body -X PUT --aws-sigv4 aws:amz:us-east-1:s3 --user {user}:{secret} \
             -H x-amz-content-sha256:UNSIGNED-PAYLOAD {}/locked",
            self.bucket.endpoint
        );
        self.laptop.ok(format!("{put} -H x-amz-bucket-object-lock-enabled:true; {put}?object-lock= -d '{retention}'"))
    }

    fn sftp_is_as_good_as_a_bucket(&self) -> Result<()> {
        let (laptop, key) = (self.laptop, Servers::SSH_KEY);
        let set = format!("pontoon backup set sftp://op@{}/~/backups", self.servers.address(Site::Laptop));
        laptop.ok("install -d -o op /home/op/backups; ssh-keygen -q -t ed25519 -N '' -f /root/stranger")?;
        laptop.refuses(format!("{set} --identity /root/stranger"), "the server refuses the key")?;
        laptop.refuses(format!("{set} --identity /root/stranger.pub"), "the private key cannot be read")?;
        laptop.refuses(format!("{set}-missing --identity {key}"), "create it on the server")?;
        let other = laptop.output(format!("cut -d' ' -f1,2 {key}.pub"))?;
        laptop.refuses(format!("{set} --identity {key} --host-key '{other}'"), "shows another host key")?;
        laptop.ok(format!("{set} --identity {key}"))?;
        self.back_up_data()?;
        laptop.ok(format!("pontoon backup create; pontoon backup check; pontoon backup kit >{KIT}"))?;
        self.rehearse("second")?;
        self.servers.replace(SPARE)
    }

    fn a_damaged_target_is_refused(&self) -> Result<()> {
        let (laptop, rehearse) = (self.laptop, self.rescue("/root/damaged.txt", SPARE) + " --rehearse");
        laptop.ok(format!("sed 's|/backups|/damaged|' {KIT} >/root/damaged.txt"))?;
        laptop.ok("cd /home/op; cp -a backups damaged; rm -r damaged/*/*-volumes/files")?;
        laptop.refuses(&rehearse, "files stays down: the files of its backups are missing")?;
        laptop.ok("find /home/op/damaged -name '*.backup' -exec truncate --size -100 {} +")?;
        laptop.refuses(&rehearse, "is truncated or damaged")?;
        self.servers.on(SPARE).ok(NO_CONTROLLER)
    }

    fn a_running_cluster_is_fenced_and_comes_back_on_two_servers(&self) -> Result<()> {
        let (rescue, second) = (self.rescue(KIT, SPARE), self.servers.address(OLD));
        self.laptop.ok(format!("{rescue} root@{second} --site north,south --fence --context two"))?;
        self.has_everything(SPARE, "apps.test", "")?;
        self.laptop.ok(visit(second, "shop.example.test"))
    }

    /// The command.
    fn rescue(&self, kit: &str, onto: Site) -> String {
        format!("pontoon rescue --package /srv/release --yes {kit} root@{}", self.servers.address(onto))
    }

    fn rehearse(&self, name: &str) -> Result<()> {
        let context = format!("--context {name}");
        self.laptop.says(format!("{} --rehearse {context}", self.rescue(KIT, SPARE)), &["This was a rehearsal"])?;
        self.has_everything(SPARE, &default_domain(self.servers.address(SPARE)), &context)
    }

    fn back_up_data(&self) -> Result<()> {
        self.laptop.until("pontoon volume snapshot --app files")?;
        self.laptop.until("pontoon volume snapshot --app wiki")?;
        self.laptop.until("pontoon db backup db")
    }

    /// `context`: the option that chooses the cluster, unless it is the current one.
    fn has_everything(&self, site: Site, domain: &str, context: &str) -> Result<()> {
        let (laptop, address) = (self.laptop, self.servers.address(site));
        for app in ["shop", "blog", "files"] {
            laptop.ok(visit(address, format!("{app}.{domain}")))?;
        }
        laptop.ok(visit(address, "shop.example.test"))?;
        laptop.ok(format!("pontoon exec {context} --app blog 'env | grep -x GREETING=kept'"))?;
        laptop.ok(format!("pontoon exec {context} --app files 'sha256sum --check /data/sum'"))?;
        laptop.ok(format!("pontoon exec {context} --app wiki-worker 'grep kept /pages/home'"))?;
        let count = sql("copy (select count(*) from bulk) to stdout");
        laptop.prints(format!("{count} {context}"), &self.rows().to_string())
    }

    /// They take four tenths of the megabytes.
    fn rows(&self) -> u32 {
        self.megabytes * 350
    }
}

fn sql(statement: &str) -> String {
    format!(r#"echo "{statement}" | pontoon db connect db"#)
}
