//! Major versions of PostgreSQL, and what an upgrade keeps.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Options, skip, until};

use super::everyday::{as_app, service, sql, url};
use super::{Writes, create, ledger};

const VERSION: &str = "SELECT current_setting('server_version_num')::int / 10000";
const OF_APP: &str = "CREATE EXTENSION vector; CREATE EXTENSION citext;
    CREATE TABLE notes (id serial PRIMARY KEY, text citext COLLATE \"en_US.utf8\" UNIQUE, place vector(2));
    CREATE INDEX ON notes USING hnsw (place vector_l2_ops);
    INSERT INTO notes (text, place) VALUES ('Kept 🛟', '[1,2]');
    CREATE UNLOGGED TABLE sessions (id serial PRIMARY KEY); INSERT INTO sessions DEFAULT VALUES;
    SELECT lo_from_bytea(7, 'large')";
const OF_OPERATOR: [&str; 4] = [
    "CREATE ROLE reports LOGIN PASSWORD 'secret'; GRANT SELECT ON notes TO reports",
    "CREATE DATABASE \"second one\"",
    "ALTER SYSTEM SET work_mem = '5MB'",
    "ALTER DATABASE app SET statement_timeout = '77s'",
];
const KEPT: &str = "SELECT nextval('notes_id_seq'), (SELECT count(*) FROM sessions), encode(lo_get(7), 'escape'),
    current_setting('work_mem'), current_setting('statement_timeout'),
    (SELECT count(*) FROM pg_database WHERE datname = 'second one'),
    (SELECT count(*) FROM pg_stats WHERE tablename = 'notes')";

#[test]
fn an_upgrade_keeps_everything_and_can_be_taken_back() -> Result<()> {
    if !skip::root_or_skip("major upgrades") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    ledger(&cluster, folder.path())?;
    let (writes, owner) = (Writes::start(&cluster), url(&cluster, "db")?);
    as_app(&cluster, "db", &owner, OF_APP)?.ok()?;
    OF_OPERATOR.iter().try_for_each(|statement| sql(&cluster, "db", statement).map(drop))?;
    service(&cluster, &["extension", "db", "pg_stat_statements"])?.ok()?;
    let unknown = service(&cluster, &["extension", "db", "pg_nothing", "--preload"])?.failed(1)?;
    ensure!(unknown.contains("is not installed"), "{unknown}");

    let upgrade = |more: &[&str]| service(&cluster, &[&["upgrade", "db", "--version", "18"], more].concat());
    sql(&cluster, "db", "CREATE TABLE obstacle (function regproc)")?;
    for flags in [&["--check"][..], &[]] {
        let refused = upgrade(flags)?.failed(1)?;
        ensure!(refused.contains("obstacle.function"), "{refused}");
        ensure!(writes.missing(&cluster)?.is_empty() && sql(&cluster, "db", VERSION)? == "17");
    }
    sql(&cluster, "db", "DROP TABLE obstacle")?;
    let rehearsed = upgrade(&["--check"])?.ok()?;
    println!("{rehearsed}");
    ensure!(rehearsed.contains("can be upgraded") && sql(&cluster, "db", VERSION)? == "17", "{rehearsed}");

    writes.survive(&cluster, &["db", "upgrade", "db", "--version", "18"])?;
    ensure!(sql(&cluster, "db", VERSION)? == "18" && url(&cluster, "db")? == owner);
    let kept = as_app(&cluster, "db", &owner, KEPT)?.ok()?;
    ensure!(kept.trim() == "2|1|large|5MB|77s|1|3", "{kept}");
    let nearest = "SELECT id FROM notes WHERE text = 'KEPT 🛟' ORDER BY place <-> '[0,0]'";
    ensure!(as_app(&cluster, "db", "postgresql://reports:secret@127.0.0.1/app", nearest)?.ok()?.trim() == "1");
    ensure!(sql(&cluster, "db", "SELECT count(*) > 0 FROM pg_stat_statements")? == "t");
    service(&cluster, &["fork", "db", "copy"])?.ok()?;
    ensure!(sql(&cluster, "copy", VERSION)? == "18");

    sql(&cluster, "db", "DELETE FROM notes")?;
    let went_back = service(&cluster, &["upgrade", "db", "--back", "--yes"])?;
    let back = went_back.stderr.clone() + &went_back.ok()?;
    ensure!(back.contains("without all writes since"), "{back}");
    ensure!(sql(&cluster, "db", VERSION)? == "17" && sql(&cluster, "db", nearest)? == "1");
    let undo = back.split('`').find(|command| command.contains(" restore ")).context(back.clone())?;
    sql(&cluster, "db", "UPDATE notes SET text = 'abandoned'")?;
    cluster.run(&Vec::from_iter(undo.split(' ').skip(1).chain(["--yes"])))?.ok()?;
    service(&cluster, &["upgrade", "db", "--back", "--yes"])?.ok()?;
    ensure!(sql(&cluster, "db", nearest)? == "1", "it has not gone back to the files from before the upgrade");
    let newer = service(&cluster, &["import", "db", "--from", "copy", "--replace", "--yes"])?.failed(1)?;
    ensure!(newer.contains("db upgrade"), "{newer}");
    service(&cluster, &["import", "copy", "--from", "db", "--replace", "--yes"])?.ok().map(drop)
}

#[test]
fn the_oldest_version_is_replicated_and_restored_and_reports_changed_collations() -> Result<()> {
    if !skip::root_or_skip("versions of PostgreSQL") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    create(&cluster, folder.path(), &["postgres", "db", "--version", "15"])?;
    as_app(&cluster, "db", &url(&cluster, "db")?, OF_APP)?.ok()?;
    let dump = folder.path().join("db.dump").to_string_lossy().into_owned();
    service(&cluster, &["export", "db", &dump])?.ok()?;
    service(&cluster, &["import", "db", &dump, "--replace", "--yes"])?.ok()?;
    service(&cluster, &["backup", "db"])?.ok()?;
    sql(&cluster, "db", "DELETE FROM notes")?;
    service(&cluster, &["restore", "db", "--yes"])?.ok()?;
    service(&cluster, &["replicas", "db", "2"])?.ok()?;

    sql(&cluster, "db", "UPDATE pg_collation SET collversion = '2.27' WHERE collname = 'en_US.utf8'")?;
    cluster.run(&["restart", "--app", "db"])?.ok()?;
    cluster.until_problem("the library that sorts its text has changed")?;
    let script = |verb| cluster.run(&["exec", "--app", "db", &format!("bash service.sh {verb}")])?.ok();
    script("reindex")?;
    ensure!(script("collations")?.is_empty());
    ensure!(sql(&cluster, "db", &format!("{VERSION}, count(*) FROM notes"))? == "15|1");
    Ok(())
}

#[test]
fn an_upgrade_with_replicas_refuses_unlogged_tables_and_a_restore_names_the_older_version() -> Result<()> {
    if !skip::root_or_skip("upgrades with replicas") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    create(&cluster, folder.path(), &["postgres", "db", "--replicas", "2"])?;
    sql(&cluster, "db", "CREATE UNLOGGED TABLE sessions AS SELECT 1 AS id")?;
    let upgrade = || service(&cluster, &["upgrade", "db", "--version", "18"]);
    let refused = upgrade()?.failed(1)?;
    let advice = "ALTER TABLE public.sessions SET LOGGED";
    ensure!(refused.contains(advice), "{refused}");
    sql(&cluster, "db", advice)?;
    upgrade()?.ok()?;
    ensure!(sql(&cluster, "db", &format!("{VERSION}, count(*) FROM sessions"))? == "18|1");

    let versions = cluster.json(&["volume", "show", "--app", "db"])?["postgres_of_backups"].take();
    let older = versions.as_object().into_iter().flatten().rfind(|(_, version)| **version == 17);
    let (number, change) = (older.context("no backup of 17")?.0, "from PostgreSQL 18 to PostgreSQL 17");
    let asked = service(&cluster, &["restore", "db", number])?.failed(2)?;
    let done = service(&cluster, &["restore", "db", number, "--yes"])?;
    ensure!(asked.contains(change) && done.stderr.contains(change), "{asked}\n{}", done.stderr);
    done.ok().map(drop)
}

#[test]
fn the_jobs_of_pg_cron_run_after_an_import() -> Result<()> {
    if !skip::root_or_skip("imports with pg_cron") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    create(&cluster, folder.path(), &["postgres", "db"])?;
    service(&cluster, &["extension", "db", "pg_cron"])?.ok()?;
    let owner = url(&cluster, "db")?;
    let job = "CREATE TABLE ticks (); SELECT cron.schedule('1 seconds', 'INSERT INTO ticks DEFAULT VALUES')";
    as_app(&cluster, "db", &owner, job)?.ok()?;
    let (own, path) = (service(&cluster, &["export", "db", "--format", "plain"])?.ok()?, folder.path().join("db.sql"));
    // As a server with another database and role would have written it.
    for dump in [own.replace("\tapp\tapp\t", "\tshop\tdeploy\t"), own] {
        std::fs::write(&path, dump)?;
        service(&cluster, &["import", "db", &path.to_string_lossy(), "--replace", "--yes"])?.ok()?;
        sql(&cluster, "db", "TRUNCATE ticks")?;
        until("the job to run", Duration::from_secs(30), || {
            let found = as_app(&cluster, "db", &owner, "SELECT count(*), EXISTS (TABLE ticks) FROM cron.job")?.ok()?;
            ensure!(found.trim() == "1|t", "{found}");
            Ok(())
        })?;
    }
    Ok(())
}
