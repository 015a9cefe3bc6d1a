//! Base backups and the WAL archive of real PostgreSQL servers, under constant writes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use pontoon_kit::clock::{rfc3339, unix_millis};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::s3::S3;
use pontoon_testbed::{Cluster, Options, app, skip, until};
use serde_json::Value;

use crate::services::lose_host_of;

/// Inserts into `db` until it is dropped. Each row has the time before its commit; this has the time after it, too.
struct Writer(Arc<Mutex<Vec<(u64, u64)>>>);

impl Writer {
    fn start(cluster: &Cluster) -> Result<Self> {
        let writer = Self(Arc::default());
        let (weak, psql) = (Arc::downgrade(&writer.0), cluster.command(&["db", "connect", "db", "--", "-c"])?);
        thread::spawn(move || {
            while let Some(acknowledged) = weak.upgrade() {
                let (mut insert, sent) = (Command::new(psql.get_program()), unix_millis());
                insert.envs(psql.get_envs().filter_map(|(name, value)| Some((name, value?)))).args(psql.get_args());
                if insert
                    .arg(format!("INSERT INTO ledger VALUES ({sent})"))
                    .output()
                    .is_ok_and(|done| done.status.success())
                {
                    acknowledged.lock().unwrap().push((sent, unix_millis()));
                }
            }
        });
        Ok(writer)
    }

    /// A whole second with writes before and after it.
    fn moment(&self) -> Result<u64> {
        let after = |time: u64| {
            until("more writes", PATIENCE * 2, || {
                ensure!(self.0.lock().unwrap().iter().filter(|(sent, _)| *sent > time).count() >= 2, "none succeeds");
                Ok(())
            })
        };
        after(unix_millis())?;
        let moment = unix_millis().next_multiple_of(1000);
        after(moment).map(|()| moment)
    }

    /// When the first write was acknowledged that `service` lacks.
    fn first_missing(&self, cluster: &Cluster, service: &str) -> Result<Option<u64>> {
        let acknowledged = self.0.lock().unwrap().clone();
        let stored = rows(cluster, service)?;
        Ok(acknowledged.into_iter().find(|(sent, _)| !stored.contains(sent)).map(|(_, at)| at))
    }

    /// Restores `db` to `moment` as the new service `copy`, which must have exactly the writes before it.
    fn check_copy(&self, cluster: &Cluster, moment: u64, copy: &str) -> Result<()> {
        service(cluster, &["restore", "db", "--at", &rfc3339(moment / 1000), "--into", copy])?;
        let (missing, last) = (self.first_missing(cluster, copy)?, rows(cluster, copy)?.pop_last());
        ensure!(missing >= Some(moment) && last <= Some(moment), "at {moment}: lacks {missing:?}, has {last:?}");
        service(cluster, &["remove", copy, "--no-backup", "--yes"]).map(drop)
    }
}

fn service(cluster: &Cluster, args: &[&str]) -> Result<String> {
    cluster.run(&[&["db"], args].concat())?.ok()
}

fn refused(cluster: &Cluster, args: &[&str], why: &str) -> Result<()> {
    let said = cluster.run(&[&["db", "restore", "db", "--yes"], args].concat())?.failed(1)?;
    ensure!(said.contains(why), "{args:?}: {said}");
    Ok(())
}

fn sql(cluster: &Cluster, name: &str, query: &str) -> Result<String> {
    Ok(service(cluster, &["connect", name, "--", "-qAtc", query])?.trim().to_owned())
}

fn rows(cluster: &Cluster, name: &str) -> Result<BTreeSet<u64>> {
    Ok(sql(cluster, name, "TABLE ledger")?.lines().map(str::parse).collect::<Result<_, _>>()?)
}

/// Waits until the cluster has taken a base backup of the current data by itself, and the archive reaches `time`.
fn until_restorable(cluster: &Cluster, time: u64) -> Result<Value> {
    until("a base backup and its WAL", PATIENCE * 4, || {
        let data = cluster.json(&["volume", "show", "--app", "db"])?;
        let last = |list: &str| data[list].as_array().and_then(|all| all.last()).cloned().unwrap_or_default();
        let range = last("restorable");
        ensure!(range["is_open"] == true && range["until"].as_u64() >= Some(time) && data["task"].is_null(), "{data}");
        ensure!(last("snapshots")["unverified"].is_null(), "{data}");
        Ok(range)
    })
}

fn create(cluster: &Cluster, options: &[&str]) -> Result<Writer> {
    service(cluster, &[&["create", "postgres", "db"], options].concat())?;
    sql(cluster, "db", "CREATE TABLE ledger (sent bigint)")?;
    let writer = Writer::start(cluster)?;
    until_restorable(cluster, 0)?;
    Ok(writer)
}

/// The files of the chunks of `db` on all hosts, oldest first.
fn chunks(cluster: &Cluster) -> Vec<PathBuf> {
    let folders = cluster.agent_data().into_iter().filter_map(|data| fs::read_dir(data.join("volumes/db")).ok());
    let all = folders.flatten().flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with("_wal."));
    let mut files: Vec<_> = all.map(|entry| entry.path().join("content")).filter(|file| file.exists()).collect();
    files.sort_by_key(|file| file.metadata().and_then(|found| found.modified()).ok());
    files
}

fn use_bucket(cluster: &Cluster, folder: &Path) -> Result<S3> {
    let store = S3::start(folder, "backups")?;
    let mut set = cluster.command(&["backup", "set", "s3://backups/home"])?;
    set.env("AWS_ENDPOINT_URL", store.url()).env("AWS_ACCESS_KEY_ID", "key").env("AWS_SECRET_ACCESS_KEY", "secret");
    ensure!(set.output()?.status.success());
    Ok(store)
}

#[test]
fn a_database_is_restored_to_a_time_forked_and_brought_back_after_destroy() -> Result<()> {
    if !skip::root_or_skip("point-in-time recovery") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    let writer = create(&cluster, &[])?;
    sql(&cluster, "db", "ALTER SYSTEM SET max_connections = 150")?;
    // As after a failover, the server goes on with a new timeline and without its slot. It keeps old segments, as members do.
    sql(&cluster, "db", "ALTER SYSTEM SET wal_keep_size = '512MB'")?;
    sql(&cluster, "db", "SELECT pg_reload_conf(), pg_switch_wal()")?;
    sql(&cluster, "db", "ALTER SYSTEM SET restore_command = 'false'")?;
    sql(&cluster, "db", "\\! touch /data/postgres/recovery.signal")?;
    sql(&cluster, "db", "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")?;
    cluster.run(&["restart", "--app", "db"])?.ok()?;
    let first = writer.moment()?;
    ensure!(sql(&cluster, "db", "SELECT pg_walfile_name(pg_current_wal_lsn())")?.starts_with("00000002"));
    writer.check_copy(&cluster, first, "copy")?;
    refused(&cluster, &["--at", "2 days ago", "--into", "never"], "before its oldest backup")?;
    refused(&cluster, &["--at", "2999-01-01"], "in the future")?;
    ensure!(!service(&cluster, &["list"])?.contains("never"));

    let forked = writer.moment()?;
    service(&cluster, &["fork", "db", "staging"])?;
    ensure!(writer.first_missing(&cluster, "staging")? >= Some(forked));
    let url = service(&cluster, &["url", "staging"])?.trim().replace("staging.internal", "127.0.0.1");
    let log_in = |name: &str| cluster.run(&["exec", "--app", name, "--", &format!("psql {url} -c 'TABLE ledger'")]);
    log_in("staging")?.ok()?;
    ensure!(log_in("db")?.stderr.contains("password authentication failed"));
    service(&cluster, &["remove", "staging", "--no-backup", "--yes"])?;

    let (second, chunk) = (writer.moment()?, chunks(&cluster).pop().context("a chunk")?);
    let (content, at) = (fs::read(&chunk)?, rfc3339(second / 1000));
    fs::write(&chunk, &content[..content.len() - 5])?;
    refused(&cluster, &["--at", &at], "it is damaged")?;
    fs::remove_file(&chunk)?;
    refused(&cluster, &["--at", &at], "cannot read the archived WAL")?;
    fs::write(&chunk, content)?;
    ensure!(writer.first_missing(&cluster, "db")?.is_none());

    drop(writer);
    let all = rows(&cluster, "db")?;
    let last = (unix_millis() + 1000) / 1000;
    service(&cluster, &["restore", "db", "--at", &rfc3339(first / 1000), "--yes"])?;
    ensure!(rows(&cluster, "db")?.last().is_some_and(|last| *last <= first));
    ensure!(sql(&cluster, "db", "SHOW max_connections")? == "150");
    let from = until_restorable(&cluster, 0)?["from"].as_u64().context("a time")?;
    refused(&cluster, &["--at", &rfc3339(from / 1000 - 2)], "in a gap")?;
    ensure!(service(&cluster, &["show", "db"])?.contains("no: a gap"));

    // The first restore can be undone, even now.
    service(&cluster, &["remove", "db", "--no-backup", "--yes"])?;
    service(&cluster, &["create", "postgres", "db"])?;
    until_restorable(&cluster, 0)?;
    refused(&cluster, &["--latest"], "was destroyed and created again")?;
    service(&cluster, &["restore", "db", "--yes"])?;
    ensure!(rows(&cluster, "db")?.last().is_some_and(|last| *last <= first));
    service(&cluster, &["restore", "db", "--at", &rfc3339(last), "--yes"])?;
    ensure!(rows(&cluster, "db")?.is_superset(&all));

    service(&cluster, &["remove", "db", "--no-backup", "--yes"])?;
    cluster.run(&["volume", "prune", "--snapshots", "--app", "db", "--yes"])?.ok()?;
    ensure!(!chunks(&cluster).is_empty(), "it is in the trash");
    cluster.empty_trash()?;
    until("the archive to be deleted", PATIENCE, || {
        ensure!(chunks(&cluster).is_empty(), "{:?}", chunks(&cluster));
        Ok(())
    })
}

#[test]
fn a_restore_succeeds_only_with_a_database_that_works() -> Result<()> {
    if !skip::root_or_skip("point-in-time recovery") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    service(&cluster, &["create", "postgres", "db"])?;
    until_restorable(&cluster, 0)?;
    sql(&cluster, "db", "CREATE TABLE ledger AS SELECT generate_series(1, 1000) AS sent")?;
    sql(
        &cluster,
        "db",
        "CREATE EXTENSION pg_trgm; CREATE INDEX similar_text ON ledger USING gin ((sent::text) gin_trgm_ops)",
    )?;
    let index_file = || sql(&cluster, "db", "SELECT pg_relation_filenode('similar_text')");
    let first_file = index_file()?;
    sql(&cluster, "db", "ALTER SYSTEM SET work_mem = '7MB'")?;
    sql(&cluster, "db", "ALTER SYSTEM SET shared_preload_libraries = 'not_installed'")?;
    let next_second = || {
        let second = unix_millis().div_ceil(1000);
        let has_passed = || if unix_millis() > second * 1000 { Ok(rfc3339(second)) } else { anyhow::bail!("not yet") };
        until("the next second", PATIENCE, has_passed)
    };
    let before = next_second()?;
    service(&cluster, &["connect", "db", "--", "-d", "postgres", "-c", "DROP DATABASE app WITH (FORCE)"])?;
    refused(&cluster, &["--at", &next_second()?], "had been dropped by then")?;

    service(&cluster, &["restore", "db", "--at", &before, "--yes"])?;
    ensure!(rows(&cluster, "db")?.len() == 1000 && sql(&cluster, "db", "SHOW work_mem")? == "7MB");
    let log = cluster.run(&["logs", "--app", "db"])?.ok()?;
    ensure!(log.contains("left out the setting shared_preload_libraries"), "{log}");

    ensure!(index_file()? == first_file);
    cluster.run(&["exec", "--app", "db", "echo riscv64 >/data/postgres/pontoon_architecture"])?.ok()?;
    cluster.run(&["restart", "--app", "db"])?.ok()?;
    ensure!(index_file()? != first_file, "files from another architecture get new trigram indexes");
    Ok(())
}

#[test]
fn a_bad_migration_and_a_deletion_are_undone() -> Result<()> {
    if !skip::root_or_skip("undoing mistakes") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let run = |args: &[&str]| cluster.run(args)?.ok();
    let source = app::copy_of("procfile-hello", folder.path())?;
    let deploy = || run(&["deploy", source.to_str().context("path")?, "--app", "shop"]);
    run(&["app", "create", "shop"])?;
    deploy()?;
    service(&cluster, &["create", "postgres", "db", "--attach", "shop"])?;
    until_restorable(&cluster, 0)?;
    sql(&cluster, "db", "CREATE TABLE ledger AS SELECT 1 AS sent")?;
    let roll_back = || cluster.run(&["rollback", "--with-data", "--app", "shop", "--yes"]);
    ensure!(roll_back()?.failed(1)?.contains("no restore point"));

    fs::write(source.join("Procfile"), "web: perl server.pl\nrelease: true\n")?;
    deploy()?;
    sql(&cluster, "db", "UPDATE ledger SET sent = 2")?;
    let said = roll_back()?.ok()?;
    ensure!(rows(&cluster, "db")? == [1].into(), "{said}");
    run(&["exec", "--app", "shop", "! grep release Procfile"])?;
    let kept_aside = said.split('`').nth(1).context("no command")?;
    run(&Vec::from_iter(kept_aside.split(' ').skip(1)))?;
    ensure!(rows(&cluster, "db-later")? == [2].into());

    run(&["app", "lock", "db"])?;
    ensure!(cluster.run(&["db", "remove", "db", "--yes"])?.failed(1)?.contains("locked"));
    run(&["app", "remove", "shop", "--yes"])?;
    run(&["app", "unlock", "db"])?;
    run(&["db", "remove", "db", "--no-backup", "--yes"])?;
    run(&["volume", "prune", "--snapshots", "--app", "db", "--yes"])?;
    run(&["trash", "restore", "db"])?;
    run(&["trash", "restore", "shop"])?;
    ensure!(rows(&cluster, "db")? == [1].into());
    ensure!(cluster.json(&["link", "list", "--app", "shop"])?["db"]["app"] == "db");
    run(&["exec", "--app", "shop", "env | grep DATABASE_URL"]).map(drop)
}

/// The files below `folder` whose paths contain `part`, oldest first.
fn files_below(folder: &Path, part: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let all = entries.flat_map(|path| if path.is_dir() { files_below(&path, part) } else { vec![path] });
    let mut files: Vec<_> = all.filter(|path| path.to_string_lossy().contains(part)).collect();
    files.sort_by_key(|file| file.metadata().and_then(|found| found.modified()).ok());
    files
}

#[test]
fn a_check_finds_the_wal_and_the_base_backups_that_the_target_has_lost() -> Result<()> {
    if !skip::root_or_skip("point-in-time recovery") {
        return Ok(());
    }
    let (cluster, target) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    cluster.json(&["backup", "set", target.path().to_str().context("path")?])?;
    let writer = create(&cluster, &[])?;
    let moment = writer.moment()?;
    until_restorable(&cluster, moment)?;
    cluster.run(&["backup", "check"])?.ok()?;

    for (part, finding) in [("/wal/", "WAL"), (".base.", "has lost snapshot")] {
        let files = files_below(target.path(), part);
        ensure!(!files.is_empty(), "no {part} among {:?}", files_below(target.path(), ""));
        files.iter().try_for_each(fs::remove_file)?;
        let found = cluster.run(&["backup", "check"])?.failed(1)?;
        ensure!(found.contains("db") && found.contains(finding), "{found}");
        let data = cluster.json(&["volume", "show", "--app", "db"])?;
        let covers = |range: &Value| range["from"].as_u64() <= Some(moment) && range["until"].as_u64() >= Some(moment);
        ensure!(!data["restorable"].as_array().into_iter().flatten().any(covers), "{data}");
    }
    // It takes a new base backup by itself.
    let later = until_restorable(&cluster, unix_millis()).and_then(|_| writer.moment())?;
    writer.check_copy(&cluster, later, "copy")
}

#[test]
fn a_lost_host_costs_less_than_a_minute_and_a_lost_target_leaves_a_gap() -> Result<()> {
    if !skip::root_or_skip("point-in-time recovery") || !skip::python_tools_or_skip("WAL in S3") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let mut store = use_bucket(&cluster, folder.path())?;
    let writer = create(&cluster, &[])?;
    let archived = writer.moment()?;
    until_restorable(&cluster, archived)?;
    let lost = writer.moment()?;
    let agent = lose_host_of(&mut cluster, "db")?;
    cluster.until_problem("pontoon db restore db --latest")?;
    service(&cluster, &["restore", "db", "--latest", "--yes"])?;
    let missing = writer.first_missing(&cluster, "db")?.unwrap_or(lost);
    println!("lost the last {} ms of writes", lost.saturating_sub(missing));
    ensure!(missing > archived && missing + 60_000 > lost);
    cluster.agents[agent].restart()?;
    until_restorable(&cluster, 0)?;

    store.kill()?;
    // The next round, its retries and the delay of the report take about a minute.
    until("archiving to fail", PATIENCE * 2, || {
        ensure!(cluster.run(&["status"])?.stdout.contains("db: its WAL cannot be archived"));
        Ok(())
    })?;
    for setting in ["max_slot_wal_keep_size", "wal_keep_size"] {
        sql(&cluster, "db", &format!("ALTER SYSTEM SET {setting} = '16MB'"))?;
    }
    sql(&cluster, "db", "SELECT pg_reload_conf()")?;
    let in_gap = writer.moment()?;
    for _ in 0..4 {
        sql(&cluster, "db", "INSERT INTO ledger VALUES (0); SELECT pg_switch_wal(); CHECKPOINT")?;
    }
    cluster.until_problem("db: it has discarded WAL")?;
    store.restart("backups")?;
    until_restorable(&cluster, in_gap)?;
    refused(&cluster, &["--at", &rfc3339(in_gap / 1000)], "in a gap")?;
    ensure!(!cluster.run(&["status"])?.stdout.contains("WAL"));
    service(&cluster, &["fork", "db", "copy"])?;
    ensure!(rows(&cluster, "copy")?.last() > Some(&in_gap));
    Ok(())
}
