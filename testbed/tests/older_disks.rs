//! Machines of the lab that are put back to a snapshot of their disk, as providers offer it.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use pontoon_api::Status;
use pontoon_api::data::volumes::AppData;
use pontoon_api::problems::ProblemKind;
use pontoon_kit::clock::{rfc3339, unix_millis};
use pontoon_testbed::lab::{Journal, Lab, Options, Role, Site, images};
use pontoon_testbed::{skip, until};

/// Two updates of a replica, or a failover and a restore.
const PATIENCE: Duration = Duration::from_secs(180);

/// A lab with the app `journal`, whose volume has a file for each key, and PostgreSQL `db`, which has a row for each.
struct Cluster(Lab);

impl Cluster {
    fn run(sites: usize, test: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        if !skip::lab_or_skip("older disks") {
            return Ok(());
        }
        let sources = vec![Journal::source(), images::in_repository("images/services/postgres")];
        let cluster = Self(Lab::start(&Options { sources, most_sites: Some(sites), ..Options::default() })?);
        test(&cluster).inspect_err(|_| {
            cluster.0.print_logs();
            for line in ["status", "volume show --app journal", "db show db"] {
                eprintln!("{}", cluster.ok(line).unwrap_or_else(|error| format!("{error:#}")));
            }
        })
    }

    fn ok(&self, line: &str) -> Result<String> {
        self.0.ok(&Vec::from_iter(line.split(' ')))
    }

    fn until<T>(&self, what: &str, check: impl Fn() -> Result<T>) -> Result<T> {
        until(what, PATIENCE, || check().inspect_err(|_| sleep(Duration::from_secs(1))))
    }

    fn data(&self, app: &str) -> Result<AppData> {
        Ok(serde_json::from_value(self.0.json(&["volume", "show", "--app", app])?)?)
    }

    /// Both on `site`, with the key `early`. The journal has no replica.
    fn create_apps(&self, site: Site) -> Result<()> {
        let source = tempfile::tempdir()?;
        for file in std::fs::read_dir(Journal::source())? {
            let path = file?.path();
            let text = std::fs::read_to_string(&path)?;
            let is_kept = |line: &&str| !line.starts_with("replicas") && !line.starts_with("failover");
            let text = Vec::from_iter(text.lines().filter(is_kept)).join("\n");
            std::fs::write(source.path().join(path.strip_prefix(Journal::source())?), text)?;
        }
        self.0.ok(&["deploy", &source.path().to_string_lossy()])?;
        self.ok("db create postgres db")?;
        for app in ["journal", "db"] {
            if self.data(app)?.volumes[0].host.as_str() != site.to_string() {
                self.until("a move", || self.ok(&format!("volume move --to {site} --app {app}")))?;
            }
        }
        self.until("a table", || self.sql("CREATE TABLE IF NOT EXISTS keys (key text)"))?;
        self.write("early")?;
        self.until("a base backup", || self.ok("db backup db")).map(drop)
    }

    fn sql(&self, statement: &str) -> Result<String> {
        self.0.ok(&[
            "exec",
            "--app",
            "db",
            &format!("/usr/lib/postgresql/17/bin/psql -h /tmp -U postgres -XqAt -c \"{statement}\""),
        ])
    }

    fn write(&self, key: &str) -> Result<()> {
        let touch = format!("mkdir -p /data/keys && touch /data/keys/{key}");
        self.until("a file", || self.0.ok(&["exec", "--app", "journal", &touch]))?;
        self.until("a row", || self.sql(&format!("INSERT INTO keys VALUES ('{key}')"))).map(drop)
    }

    /// Waits until the WAL archive, and the replica if there is one, have what is written now.
    fn write_and_copy(&self, key: &str) -> Result<()> {
        self.write(key)?;
        let now = unix_millis();
        self.until("the copies", || {
            let (replica, ranges) = (self.data("journal")?.replica, self.data("db")?.restorable);
            ensure!(replica.iter().all(|replica| replica.synced_at.is_some_and(|at| at.0 > now)), "{replica:?}");
            // An idle server is not recorded as archived.
            self.sql("UPDATE keys SET key = key")?;
            ensure!(ranges.iter().any(|range| range.is_open && range.until.0 > now), "{ranges:?}");
            Ok(())
        })
    }

    fn until_keys(&self, files: &[&str], rows: &[&str]) -> Result<()> {
        self.until("the keys", || {
            let found = [self.0.ok(&["exec", "--app", "journal", "ls /data/keys"])?, self.sql("TABLE keys")?];
            for (found, wanted) in found.iter().zip([files, rows]) {
                ensure!(BTreeSet::from_iter(found.lines()) == wanted.iter().copied().collect(), "{found:?}");
            }
            Ok(())
        })
    }

    /// Returns its text.
    fn until_problem(&self, kind: ProblemKind, subject: &str) -> Result<String> {
        self.until(&format!("{kind} of {subject}"), || {
            let all = serde_json::from_value::<Status>(self.0.json(&["status"])?)?.problem_details;
            let found = all.iter().find(|problem| problem.kind == kind && problem.subject == subject);
            found.map(ToString::to_string).ok_or_else(|| anyhow::anyhow!("{all:?}"))
        })
    }

    fn go_back(&self, site: Site) -> Result<()> {
        self.0.machines.power_off(&[site])?;
        self.0.machines.disk(site)?.restore_snapshot()?;
        self.0.machines.power_on(&[site])
    }
}

#[test]
fn the_only_server_leaves_its_newer_backups_alone() -> Result<()> {
    Cluster::run(1, |cluster| {
        let (lab, on_server) = (&cluster.0, |script: &str| cluster.0.machines.on(Site::A, script));
        cluster.ok("backup set /share")?;
        cluster.create_apps(Site::A)?;
        cluster.ok("volume snapshot --app journal")?;
        lab.machines.disk(Site::A)?.take_snapshot()?;
        cluster.write_and_copy("late")?;
        cluster.ok("volume snapshot --app journal")?;
        let restore_missed = format!("db restore db --at {} --yes", rfc3339(unix_millis() / 1000));
        lab.stop_role_gently(Site::A, Role::Controller)?;
        let backups = || on_server("find /share -type f ! -path '*/restored-*' ! -name '*.tmp' | sort | xargs cksum");
        let newer = backups()?;
        cluster.go_back(Site::A)?;
        lab.start_role(Site::A, Role::Controller)?;

        let problem = cluster.until_problem(ProblemKind::ClusterWentBack, "cluster")?;
        ensure!(problem.contains("pontoon rescue") && problem.contains("--from-this-copy"), "{problem}");
        cluster.until_keys(&["early"], &["early"])?;
        for line in ["volume snapshot --app journal", "backup create", "backup check", &restore_missed] {
            ensure!(cluster.ok(line).is_err(), "`{line}` has succeeded");
        }

        lab.stop_role_gently(Site::A, Role::Controller)?;
        on_server(
            "pontoon controller recover --from-this-copy --yes --config /var/lib/pontoon/controller/config.toml",
        )?;
        lab.start_role(Site::A, Role::Controller)?;
        cluster.write_and_copy("other")?;
        cluster.ok("volume snapshot --app journal")?;
        ensure!(cluster.ok(&restore_missed).is_err(), "a time was restored without its commits");
        ensure!(backups()? == newer, "the backups have changed from\n{newer}to\n{}", backups()?);
        Ok(())
    })
}

#[test]
fn the_first_of_two_servers_gets_everything_back_from_the_second() -> Result<()> {
    Cluster::run(2, |cluster| {
        cluster.create_apps(Site::A)?;
        cluster.ok("volume replicas 2 --app journal")?;
        cluster.0.machines.disk(Site::A)?.take_snapshot()?;
        cluster.ok("app create later")?;
        cluster.write_and_copy("late")?;
        cluster.go_back(Site::A)?;
        cluster.until_keys(&["early", "late"], &["early", "late"])?;
        cluster.ok("app show --app later")?;
        for app in ["journal", "db"] {
            cluster.until_problem(ProblemKind::OlderVolumeReplaced, app)?;
        }

        // The second has the WAL, and loses the end of it.
        cluster.write_and_copy("before")?;
        cluster.0.machines.disk(Site::B)?.take_snapshot()?;
        cluster.write_and_copy("after")?;
        cluster.go_back(Site::B)?;
        let problem = cluster.until_problem(ProblemKind::SnapshotMissing, "db")?;
        ensure!(problem.contains("WAL is missing from host b"), "{problem}");
        let all = ["early", "late", "before", "after"];
        cluster.until_keys(&all, &all)
    })
}

#[test]
fn a_person_chooses_if_apps_have_run_on_the_older_disk() -> Result<()> {
    Cluster::run(2, |cluster| {
        let lab = &cluster.0;
        cluster.create_apps(Site::B)?;
        cluster.ok("volume replicas 2 --app journal")?;
        lab.machines.disk(Site::B)?.take_snapshot()?;
        cluster.write_and_copy("late")?;
        lab.stop_role(Site::A, Role::Controller)?;
        cluster.go_back(Site::B)?;
        cluster
            .until("both to start without a leader", || lab.machines.on(Site::B, "[ $(docker ps -q | wc -l) = 2 ]"))?;
        lab.start_role(Site::A, Role::Controller)?;

        for (app, to_newer) in [("journal", "volume failover --force --app journal"), ("db", "db restore db --latest")]
        {
            let problem = cluster.until_problem(ProblemKind::VolumeWentBack, app)?;
            ensure!(problem.contains(to_newer) && problem.contains("pontoon volume keep"), "{problem}");
        }
        cluster.write("other")?;
        cluster.ok("volume keep --app journal --yes")?;
        cluster.ok("db restore db --latest --yes")?;
        cluster.write_and_copy("last")?;
        cluster.until_keys(&["early", "other", "last"], &["early", "late", "last"])?;
        lab.machines.on(Site::A, "ls /var/lib/pontoon/agent/data/volumes/journal/*/keys/late").map(drop)
    })
}
