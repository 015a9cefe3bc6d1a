//! Databases in real containers, under constant writes.

mod everyday;
mod operations;
mod pairs;
mod read_only;
mod team;
mod valkey_power_loss;
mod valkey_transfer;
mod versions;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::s3::S3;
use pontoon_testbed::{Cluster, Options, app, docker, http, skip, until};

const HOST: &str = "ledger.localhost";
const PASSWORD: &str = r##"- !"#$%&'()*+,./:;<=>?@[\]^_`{|}~ü{host}%41"##;
/// Between two writes.
const PACE: Duration = Duration::from_millis(30);

/// Stores one number after the other through the app, until it is dropped.
#[derive(Default)]
struct Writes {
    acknowledged: Mutex<Vec<(u64, Instant)>>,
    failed: AtomicU64,
}

impl Writes {
    fn start(cluster: &Cluster) -> Arc<Self> {
        let writes = Arc::new(Self::default());
        let (weak, balancer) = (Arc::downgrade(&writes), cluster.listen[0]);
        thread::spawn(move || {
            for number in 1.. {
                let Some(writes) = weak.upgrade() else { return };
                match http::get(balancer, HOST, &format!("/{number}")) {
                    Ok((200, _)) => writes.acknowledged.lock().unwrap().push((number, Instant::now())),
                    _ => _ = writes.failed.fetch_add(1, Ordering::Relaxed),
                }
                thread::sleep(PACE);
            }
        });
        writes
    }

    /// Waits until writes succeed again, and returns when those were acknowledged that the database lacks.
    fn missing(&self, cluster: &Cluster) -> Result<Vec<Instant>> {
        let before = self.acknowledged.lock().unwrap().len();
        until("more writes", PATIENCE * 2, || {
            let acknowledged = self.acknowledged.lock().unwrap().clone();
            ensure!(acknowledged.len() >= before + 10, "none succeeds");
            let (_, text) = cluster.get(0, HOST, "/all")?;
            let stored: BTreeSet<u64> =
                text.split(' ').map(str::parse).collect::<Result<_, _>>().context(text.clone())?;
            Ok(acknowledged.iter().filter(|(number, _)| !stored.contains(number)).map(|(_, at)| *at).collect())
        })
    }

    /// Runs a command, which must lose no acknowledged write.
    fn survive(&self, cluster: &Cluster, args: &[&str]) -> Result<()> {
        let (before, failed) = (self.acknowledged.lock().unwrap().len(), self.failed.load(Ordering::Relaxed));
        cluster.run(args)?.ok()?;
        let missing = self.missing(cluster)?.len();
        ensure!(missing == 0, "{missing} acknowledged writes are missing after {args:?}");
        let since = self.acknowledged.lock().unwrap()[before..].to_vec();
        let pause = since.windows(2).map(|two| two[1].1 - two[0].1).max().unwrap_or_default();
        let failed = self.failed.load(Ordering::Relaxed) - failed;
        println!("{args:?}: {} writes, {failed} failed, longest pause {pause:.1?}", since.len());
        Ok(())
    }
}

fn create(cluster: &Cluster, folder: &Path, args: &[&str]) -> Result<()> {
    let file = folder.join("password");
    fs::write(&file, format!("{PASSWORD}\r\n"))?;
    cluster.run(&[&["db", "create", "--password-file", &file.to_string_lossy()], args].concat())?.ok().map(drop)
}

/// Deploys the app with its database `db`, and returns its folder.
fn ledger(cluster: &Cluster, folder: &Path) -> Result<String> {
    let files = [
        ("Procfile", "web: python3 ledger.py\n"),
        ("requirements.txt", "psycopg2-binary\n"),
        ("ledger.py", include_str!("ledger.py")),
        ("pontoon.toml", "name = \"ledger\"\n[scale]\nweb = 2\n"),
    ];
    let source = app::write(folder, "ledger", &files)?.to_string_lossy().into_owned();
    cluster.run(&["deploy", &source])?.ok()?;
    create(cluster, folder, &["postgres", "db", "--attach", "ledger"])?;
    cluster.run(&["db", "connect", "db", "--", "-c", "CREATE TABLE ledger (number bigint)"])?.ok()?;
    Ok(source)
}

/// The host of a service, and the number of its agent.
fn host_of(cluster: &Cluster, service: &str) -> Result<(String, usize)> {
    let host = cluster.json(&["db", "show", service])?["service"]["host"].as_str().context("a host")?.to_owned();
    let agent = cluster.agents.iter().position(|agent| agent.name().ends_with(&host)).context("its agent")?;
    Ok((host, agent))
}

/// Kills the agent and the containers of a service's host. Returns the number of the agent.
pub fn lose_host_of(cluster: &mut Cluster, service: &str) -> Result<usize> {
    let (host, agent) = host_of(cluster, service)?;
    cluster.agents[agent].kill()?;
    let (of_cluster, of_host) =
        (format!("label=pontoon.cluster={}", cluster.name()), format!("label=pontoon.host={host}"));
    for container in docker::docker(&["ps", "-q", "--filter", &of_cluster, "--filter", &of_host])?.lines() {
        // It may have ended by itself meanwhile.
        let _ = docker::docker(&["kill", container]);
    }
    cluster.until_problem(&format!("{service}: its volumes are on {host}, which is lost"))?;
    Ok(agent)
}

#[test]
fn postgres_keeps_acknowledged_writes_through_deploys_a_drain_and_a_lost_host() -> Result<()> {
    if !skip::root_or_skip("PostgreSQL") || !skip::python_tools_or_skip("dumps in S3") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let source = ledger(&cluster, folder.path())?;
    let writes = Writes::start(&cluster);
    let taken = cluster.run(&["db", "create", "mariadb", "other", "--attach", "ledger"])?.failed(1)?;
    ensure!(
        taken.contains("already has the variable DATABASE_URL") && taken.contains("Nothing was created"),
        "{taken}"
    );
    let attached = cluster.run(&["db", "remove", "db", "--yes"])?.failed(1)?;
    ensure!(attached.contains("db is attached to ledger"), "{attached}");

    writes.survive(&cluster, &["deploy", &source])?;
    writes.survive(&cluster, &["scale", "--memory", "300M", "--app", "db"])?;
    let (first, _) = host_of(&cluster, "db")?;
    writes.survive(&cluster, &["host", "drain", &first])?;
    let (second, agent) = host_of(&cluster, "db")?;
    ensure!(second != first);
    cluster.agents[agent].kill()?;
    cluster.agents[agent].restart()?;
    writes.survive(&cluster, &["host", "undrain", &first])?;

    let mut store = S3::start(folder.path(), "backups")?;
    let mut set = cluster.command(&["backup", "set", "s3://backups/home"])?;
    set.env("AWS_ENDPOINT_URL", store.url()).env("AWS_ACCESS_KEY_ID", "key").env("AWS_SECRET_ACCESS_KEY", "secret");
    ensure!(set.output()?.status.success());
    let dumped = Instant::now();
    writes.survive(&cluster, &["db", "backup", "db"])?;

    let agent = lose_host_of(&mut cluster, "db")?;
    let lost = Instant::now();
    let told = cluster.run(&["db", "restore", "db", "--yes"])?.ok()?;
    ensure!(told.contains(&format!("on {first}. Writes after 20")) && told.contains("may be missing"), "{told}");
    let missing = writes.missing(&cluster)?;
    ensure!(!missing.is_empty() && missing.iter().all(|at| (dumped..lost).contains(at)), "{missing:?}");

    // The host returns, and keeps its copy without using it.
    cluster.agents[agent].restart()?;
    cluster.until_containers(3)?;
    let data = cluster.json(&["volume", "show", "--app", "db"])?;
    let aside = data["leftovers"].as_array().into_iter().flatten().find(|leftover| leftover["delete_at"].is_null());
    let path = aside.and_then(|leftover| leftover["location"]["path"].as_str()).context(data.clone())?;
    ensure!(cluster.agent_data()[agent].join("volumes").join(path).join("postgres/PG_VERSION").exists());

    store.kill()?;
    for args in [&["db", "backup", "db"][..], &["db", "restore", "db", "--yes"]] {
        let failed = cluster.run(args)?.failed(1)?;
        ensure!(failed.contains("s3://backups/home") && failed.contains("unchanged"), "{failed}");
    }
    cluster.until_problem("db: its last snapshot failed")?;
    ensure!(writes.missing(&cluster)? == missing);
    Ok(())
}

#[test]
fn a_standby_takes_over_from_a_running_primary_and_from_a_lost_one() -> Result<()> {
    if !skip::root_or_skip("a standby") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    ledger(&cluster, folder.path())?;
    let writes = Writes::start(&cluster);
    writes.survive(&cluster, &["db", "standby", "db", "second"])?;
    ensure!(host_of(&cluster, "db")? != host_of(&cluster, "second")?);
    // The standby receives nothing while the primary commits more than the sockets between them can hold.
    let sql = |service: &str, query: &str| cluster.run(&["db", "connect", service, "--", "-Atc", query])?.ok();
    let receiver = sql("second", "SELECT pid FROM pg_stat_wal_receiver")?;
    let signal = |name: &str| sql("second", &format!("\\! kill -{name} {}", receiver.trim()));
    signal("STOP")?;
    sql("db", "CREATE TABLE import AS SELECT n, repeat('x', 200) FROM generate_series(1, 200000) n")?;
    let checkpoint = || sql("db", "SELECT checkpoint_lsn FROM pg_control_checkpoint()");
    let before = checkpoint()?;
    thread::scope(|scope| {
        let promoting = scope.spawn(|| writes.survive(&cluster, &["db", "failover", "second", "--yes"]));
        let waiting = until("the promotion to begin", PATIENCE, || {
            ensure!(checkpoint()? != before, "the primary has made no checkpoint");
            Ok(())
        })
        .and_then(|()| writes.missing(&cluster))
        .and_then(|_| cluster.json(&["volume", "show", "--app", "db"]));
        signal("CONT")?;
        let task = &waiting?["task"];
        ensure!(task["halted"] == false, "the primary serves while the standby is behind: {task}");
        promoting.join().expect("no panic")
    })?;
    ensure!(sql("second", "SELECT count(*) FROM import")?.trim() == "200000");
    let refused = cluster.run(&["db", "attach", "db", "--app", "ledger", "--replace"])?.failed(1)?;
    ensure!(refused.contains("db was replaced by its standby"), "{refused}");

    writes.survive(&cluster, &["db", "standby", "second", "third"])?;
    let (replicated, last) = (Instant::now(), writes.acknowledged.lock().unwrap().last().context("a write")?.0);
    until("the standby to catch up", PATIENCE, || {
        let newest = cluster.run(&["db", "connect", "third", "--", "-Atc", "SELECT max(number) FROM ledger"])?.ok()?;
        ensure!(newest.trim().parse::<u64>()? >= last);
        Ok(())
    })?;
    lose_host_of(&mut cluster, "second")?;
    let told = cluster.run(&["db", "failover", "third", "--yes"])?.ok()?;
    ensure!(told.contains("without the writes that third has not received"), "{told}");
    ensure!(writes.missing(&cluster)?.iter().all(|at| *at > replicated));
    Ok(())
}

#[test]
fn a_standby_that_misses_the_end_of_the_wal_or_no_longer_follows_is_not_promoted() -> Result<()> {
    if !skip::root_or_skip("a standby after a restore") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    // At SIGQUIT, PostgreSQL exits without waiting for its standby.
    let manifest = include_str!("../../images/services/postgres/pontoon.toml").replace("SIGINT", "SIGQUIT");
    let files = [
        ("pontoon.toml", manifest.as_str()),
        ("service.sh", include_str!("../../images/services/postgres/service.sh")),
        ("postgres.sh", include_str!("../../images/services/postgres/postgres.sh")),
        ("accounts.sql", include_str!("../../images/services/postgres/accounts.sql")),
        ("database.sql", include_str!("../../images/services/postgres/database.sql")),
        ("hand-over.sql", include_str!("../../images/services/postgres/hand-over.sql")),
        ("backup.sh", include_str!("../../images/services/postgres/backup.sh")),
        ("settings.sh", include_str!("../../images/services/postgres/settings.sh")),
        ("reindex.sql", include_str!("../../images/services/postgres/reindex.sql")),
        ("common.sh", include_str!("../../images/services/common.sh")),
    ];
    let source = app::write(folder.path(), "abrupt", &files)?.to_string_lossy().into_owned();
    for args in [&["create", &source, "db"][..], &["backup", "db"], &["standby", "db", "second"]] {
        cluster.run(&[&["db"], args].concat())?.ok()?;
    }
    let refused = cluster.run(&["db", "failover", "second", "--yes"])?.failed(1)?;
    ensure!(refused.contains("the last ones did not reach it"), "{refused}");
    until("the primary to serve again", PATIENCE, || {
        cluster.run(&["db", "connect", "db", "--", "-c", "CREATE TABLE written ()"])?.ok()
    })?;

    let restored = cluster.run(&["db", "restore", "db", "--yes"])?;
    ensure!(restored.code == 0 && restored.stderr.contains("second cannot follow"), "{restored:?}");
    let refused = cluster.run(&["db", "failover", "second", "--yes"])?.failed(1)?;
    ensure!(refused.contains("second would lose writes, because it does not follow"), "{refused}");
    cluster.run(&["db", "connect", "db", "--", "-c", "CREATE TABLE still_writable ()"])?.ok().map(drop)
}

#[test]
fn a_service_of_ones_own_runs_without_a_scale() -> Result<()> {
    if !skip::root_or_skip("a service from a folder") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let manifest =
        "[service]\nkind = 'own'\nvariable = 'OWN_URL'\nurl = 'http://{host}'\n[volumes]\ndata = { path = '/data' }\n";
    let source = app::write(folder.path(), "own", &[("Procfile", "server: sleep 600\n"), ("pontoon.toml", manifest)])?;
    let created = cluster.json(&["db", "create", &source.to_string_lossy(), "own"])?;
    ensure!(created["state"] == "ready", "{created}");
    Ok(())
}

#[test]
fn mariadb_and_valkey_come_back_from_their_final_backups() -> Result<()> {
    if !skip::root_or_skip("MariaDB and Valkey") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let tables = "CREATE TABLE t (a text); INSERT INTO t VALUES ('kept 🛟'); CREATE USER reader; GRANT SELECT ON t TO reader; \
                  CREATE DEFINER = reader VIEW v AS SELECT a FROM t";
    let kinds: [(&str, &[&str], &[&str]); 2] =
        [("mariadb", &["-e", tables], &["-e", "SELECT a FROM v"]), ("valkey", &["set", "a", "kept 🛟"], &["get", "a"])];
    for (kind, write, read) in kinds {
        let connect = |args: &[&str]| cluster.run(&[&["db", "connect", kind, "--"], args].concat());
        create(&cluster, folder.path(), &[kind, kind])?;
        connect(write)?.ok()?;
        let told = cluster.run(&["db", "remove", kind, "--yes"])?.ok()?;
        ensure!(told.contains("test restore passed"), "{told}");
        cluster.run(&["db", "create", kind, kind])?.ok()?;
        ensure!(!connect(read)?.stdout.contains("kept"), "a new {kind} is empty");
        cluster.run(&["db", "restore", kind, "--yes"])?.ok()?;
        let found = connect(read)?.ok()?;
        ensure!(found.contains("kept 🛟"), "{kind}: {found}");
    }
    Ok(())
}
