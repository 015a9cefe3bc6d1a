//! What people do with a database: connect, import and export, rotate its password, update it and change its settings.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::{Output, PATIENCE};
use pontoon_testbed::{Cluster, Options, app, docker, skip, until};

use super::{Writes, create, ledger};

/// As `pg_dump` writes it on Heroku: with another owner, extensions in a schema of Heroku's, and Heroku's event trigger.
const HEROKU: &str = include_str!("heroku.sql");

pub(super) fn service(cluster: &Cluster, args: &[&str]) -> Result<Output> {
    cluster.run(&[&["db"], args].concat())
}

/// As the operator.
pub(super) fn sql(cluster: &Cluster, name: &str, query: &str) -> Result<String> {
    Ok(service(cluster, &["connect", name, "--", "-qAtc", query])?.ok()?.trim().to_owned())
}

/// The URL of an app, for use in the service's own servo.
pub(super) fn url(cluster: &Cluster, name: &str) -> Result<String> {
    let url = service(cluster, &["url", name])?.ok()?;
    let (account, address) = url.trim().rsplit_once('@').context("a host")?;
    Ok(format!("{account}@127.0.0.1:{}?sslmode=require", address.split_once(':').context("a port")?.1))
}

pub(super) fn as_app(cluster: &Cluster, name: &str, url: &str, query: &str) -> Result<Output> {
    cluster.run(&["exec", "--app", name, "--", "psql", url, "-qAtc", query])
}

/// Runs the first block of commands in the manual that contains `part`.
fn follow_manual(cluster: &Cluster, folder: &Path, part: &str) -> Result<()> {
    let pages =
        [include_str!("../../../docs/data/databases.md"), include_str!("../../../docs/data/database-import.md")];
    let mut blocks = pages.iter().flat_map(|page| page.split("```")).filter_map(|block| block.strip_prefix("sh\n"));
    let block = blocks.find(|block| block.contains(part)).with_context(|| format!("the manual lacks {part}"))?;
    crate::manual::type_in(cluster, folder, block).map(drop).with_context(|| block.to_owned())
}

fn ensure_left_out(output: Output, names: &[&str]) -> Result<()> {
    ensure!(names.iter().all(|name| output.stderr.contains(&format!("\"{name}\""))), "{output:?}");
    output.ok().map(drop)
}

#[test]
fn postgres_gets_a_read_only_user_and_its_copy_names_what_it_lacks() -> Result<()> {
    if !skip::root_or_skip("copies of PostgreSQL") {
        return Ok(());
    }
    let (cluster, folder, db) = (Cluster::start(Options::docker())?, tempfile::tempdir()?, "shop-db");
    create(&cluster, folder.path(), &["postgres", db])?;
    create(&cluster, folder.path(), &["postgres", "shop-db2"])?;
    let (owner, reader) = (url(&cluster, db)?, "postgresql://reports:secret@127.0.0.1/app");
    as_app(&cluster, db, &owner, "CREATE TABLE early AS SELECT 1")?.ok()?;
    follow_manual(&cluster, folder.path(), "CREATE ROLE reports")?;
    as_app(&cluster, db, &owner, "CREATE SCHEMA s; CREATE TABLE s.later AS SELECT 2")?.ok()?;
    sql(&cluster, db, "CREATE TABLE by_hand AS SELECT 3")?;
    ensure!(as_app(&cluster, db, reader, "SELECT * FROM early, s.later, by_hand")?.ok()?.trim() == "1|2|3");
    for write in ["DELETE FROM s.later", "CREATE TABLE mine ()"] {
        ensure!(as_app(&cluster, db, reader, write)?.failed(1)?.contains("permission denied"));
    }

    as_app(&cluster, db, &owner, "CREATE DATABASE app_queue")?.ok()?;
    let in_queue = |name, query| as_app(&cluster, name, &owner.replace("/app?", "/app_queue?"), query)?.ok();
    in_queue(db, "CREATE TABLE jobs AS SELECT 4")?;
    sql(&cluster, db, "ALTER SYSTEM SET work_mem = '5MB'")?;
    let (file, names) = (folder.path().join("dump"), ["app_queue", "reports", "work_mem"]);
    ensure_left_out(service(&cluster, &["export", db, &file.to_string_lossy()])?, &names)?;
    ensure_left_out(service(&cluster, &["import", "shop-db2", "--from", db])?, &names)?;
    follow_manual(&cluster, folder.path(), "--create app_queue")?;
    ensure!(in_queue("shop-db2", "TABLE jobs")?.trim() == "4");
    let elsewhere = format!("{owner}&host=server.internal");
    ensure_left_out(service(&cluster, &["import", db, "--from", &elsewhere, "--replace", "--yes"])?, &["app_queue"])
}

#[test]
fn mariadb_gets_a_read_only_user_and_its_copy_names_what_it_lacks() -> Result<()> {
    if !skip::root_or_skip("copies of MariaDB") {
        return Ok(());
    }
    let (cluster, folder, db) = (Cluster::start(Options::docker())?, tempfile::tempdir()?, "shop-db");
    let sql = |name, query| service(&cluster, &["connect", name, "--", "-Ne", query])?.ok();
    create(&cluster, folder.path(), &["mariadb", db])?;
    create(&cluster, folder.path(), &["mariadb", "shop-db2"])?;
    follow_manual(&cluster, folder.path(), "SHOW VIEW")?;
    sql(db, "CREATE TABLE later SELECT 1; CREATE DATABASE app_queue; CREATE TABLE app_queue.jobs SELECT 2")?;
    let reader = "mariadb -h 127.0.0.1 -u reports -psecret app -Ne";
    let as_reader = |query| cluster.run(&["exec", "--app", db, &format!("{reader} '{query}'")]);
    ensure!(as_reader("SELECT * FROM later")?.ok()?.trim() == "1");
    ensure!(as_reader("DELETE FROM later")?.failed(1)?.contains("command denied"));

    ensure_left_out(service(&cluster, &["import", "shop-db2", "--from", db])?, &["app_queue", "reports"])?;
    follow_manual(&cluster, folder.path(), "-B app_queue")?;
    let dump = fs::File::open(folder.path().join("queue.sql"))?;
    ensure!(cluster.command(&["db", "connect", "shop-db2"])?.stdin(dump).status()?.success());
    ensure!(sql("shop-db2", "SELECT * FROM later, app_queue.jobs")?.trim() == "1\t2");
    // In capitals, the CLI does not take the one-off's name for its own server for a service.
    let elsewhere = service(&cluster, &["url", db])?.ok()?.trim().replace("shop-db.internal", "SERVER.INTERNAL");
    ensure_left_out(service(&cluster, &["import", db, "--from", &elsewhere, "--replace", "--yes"])?, &["app_queue"])
}

#[test]
fn a_database_is_removed_once_unlocked_and_comes_back_with_its_extension() -> Result<()> {
    if !skip::root_or_skip("a removed database") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    let run = |line: &str| cluster.run(&Vec::from_iter(line.split(' ')));
    run("project create maps")?.ok()?;
    run("project lock maps")?.ok()?;
    run("db create postgres db --extension postgis --memory 300M --project maps")?.ok()?;
    sql(&cluster, "db", "CREATE EXTENSION postgis; CREATE TABLE places AS SELECT ST_Point(1, 2) AS place")?;
    for line in ["db remove db --yes", "db unlock db", "app move db --to default", "project remove maps --yes"] {
        ensure!(run(line)?.failed(1)?.contains("pontoon project unlock maps"), "{line}");
    }
    run("db lock db")?.ok()?;
    run("project unlock maps")?.ok()?;
    ensure!(run("db remove db --yes")?.failed(1)?.contains("db is locked"));
    run("app unlock db")?.ok()?;
    let scale = cluster.json(&["app", "show", "db"])?["scale"].clone();
    run("db remove db --yes")?.ok()?;

    let data = cluster.json(&["volume", "show", "--app", "db"])?;
    let last = &data["snapshots"].as_array().and_then(|all| all.last()).context("no backup")?["number"];
    let restore_into = |copy: &str| {
        run(&format!("db restore db {last} --into {copy} --yes"))?.ok()?;
        ensure!(sql(&cluster, copy, "SELECT ST_X(place) FROM places")? == "1");
        let app = cluster.json(&["app", "show", copy])?;
        ensure!(app["project"] == "maps" && app["scale"] == scale, "{app}");
        Ok(())
    };
    restore_into("copy")?;
    run("db create postgres db --project maps")?.ok()?;
    restore_into("second")?;
    let refused = run(&format!("db restore db {last} --yes"))?.failed(1)?;
    ensure!(refused.contains("--extension postgis"), "{refused}");
    Ok(())
}

#[test]
fn the_app_owns_its_database_and_the_operator_always_gets_in() -> Result<()> {
    if !skip::root_or_skip("PostgreSQL's roles") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    create(&cluster, folder.path(), &["postgres", "db"])?;
    let url = url(&cluster, "db")?;
    sql(&cluster, "db", "CREATE SCHEMA s; CREATE TABLE s.t (id serial); CREATE TYPE s.e AS ENUM ()")?;
    let migration = "CREATE EXTENSION IF NOT EXISTS vector; ALTER TYPE s.e ADD VALUE 'a'; \
                     ALTER TABLE s.t ADD v vector(2), ADD name text COLLATE \"en_US.utf8\"; \
                     INSERT INTO s.t (name) VALUES ('B'), ('a'); SELECT min(name) FROM s.t";
    ensure!(as_app(&cluster, "db", &url, migration)?.ok()?.trim() == "a");
    for forbidden in ["COPY s.t TO '/tmp/t'", "CREATE EXTENSION file_fdw", "SET ROLE postgres"] {
        let refused = as_app(&cluster, "db", &url, forbidden)?.failed(1)?;
        ensure!(refused.contains("permission denied"), "{refused}");
    }

    sql(&cluster, "db", "ALTER SYSTEM SET max_connections = 8")?;
    cluster.run(&["restart", "--app", "db"])?.ok()?;
    let hog = r#"for n in 1 2 3 4 5 6 7 8; do psql "$0" -c 'SELECT pg_sleep(600)' & done; wait"#;
    let _hog = Running(cluster.command(&["exec", "--app", "db", "--", "sh", "-c", hog, &url])?.spawn()?);
    until("the app to use up its connections", PATIENCE, || {
        let refused = as_app(&cluster, "db", &url, "SELECT")?.failed(2)?;
        ensure!(refused.contains("reserved for roles with the SUPERUSER"), "{refused}");
        Ok(())
    })?;
    sql(&cluster, "db", "ALTER ROLE app PASSWORD 'changed'; ALTER DATABASE app SET role = app")?;
    ensure!(sql(&cluster, "db", "SHOW is_superuser")? == "on");
    cluster.run(&["exec", "--app", "db", "--", "bash", "service.sh", "check"])?.ok().map(drop)
}

#[test]
fn dumps_are_imported_whole_or_not_at_all() -> Result<()> {
    if !skip::root_or_skip("imports") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
    let import = |name: &str, bytes: &[u8], more: &[&str]| {
        fs::write(path("given"), bytes)?;
        service(&cluster, &[&["import", name, &path("given")], more].concat())
    };
    let (replace, notes) =
        (["--replace", "--yes"], "SELECT count(*) || ' ' || greeting() FROM notes WHERE title = 'FIRST'::citext");
    let expected = "1 \nALTER TABLE notes OWNER TO nobody;";
    create(&cluster, folder.path(), &["postgres", "db"])?;
    create(&cluster, folder.path(), &["postgres", "copy"])?;
    import("db", HEROKU.as_bytes(), &[])?.ok()?;
    let migrated = as_app(&cluster, "db", &url(&cluster, "db")?, &format!("ALTER TABLE notes ADD more int; {notes}"))?;
    ensure!(migrated.ok()?.trim() == expected);
    let refused = import("db", b"CREATE TABLE other ();", &[])?.failed(1)?;
    ensure!(refused.contains("not empty") && refused.contains("--replace"), "{refused}");

    service(&cluster, &["import", "copy", "--from", "db"])?.ok()?;
    for (name, start) in [("d.sql", &b"--"[..]), ("d.sql.gz", b"\x1f\x8b"), ("d.dump", b"PGDMP")] {
        service(&cluster, &["export", "copy", &path(name)])?.ok()?;
        let dump = fs::read(path(name))?;
        ensure!(dump.starts_with(start), "{name}");
        sql(&cluster, "copy", "DELETE FROM notes")?;
        let refused = import("copy", &dump[..dump.len() * 2 / 3], &replace)?.failed(1)?;
        ensure!(refused.contains("truncated") && sql(&cluster, "copy", notes)?.starts_with("0 "), "{name}: {refused}");
        import("copy", &dump, &replace)?.ok()?;
        ensure!(sql(&cluster, "copy", notes)? == expected, "{name}");
    }
    let bad: [(&[u8], &str); 4] = [
        (b"BEGIN; CREATE TABLE a (); COMMIT;\nSELECT 1 / 0;", "line 2: ERROR:  division by zero"),
        (b"CREATE EXTENSION postgis;", "--extension"),
        (b"\xff\xfeS\0", "UTF-16"),
        (b"", "empty"),
    ];
    for (dump, cause) in bad {
        let refused = import("copy", dump, &replace)?.failed(1)?;
        ensure!(refused.contains(cause) && refused.contains("unchanged"), "{refused}");
    }
    ensure!(sql(&cluster, "copy", notes)? == expected);
    ensure!(sql(&cluster, "copy", "SELECT count(*) FROM pg_database")? == "4");

    // The one-off reaches its own server under that name, which here stands for one elsewhere.
    let own = service(&cluster, &["url", "copy"])?.ok()?.trim().replace("copy.internal", "elsewhere")
        + "?host=server.internal";
    service(&cluster, &["import", "copy", "--from", &own, "--replace", "--yes"])?.ok()?;
    ensure!(sql(&cluster, "copy", notes)? == expected);

    // A crash empties unlogged tables.
    sql(&cluster, "db", "CREATE UNLOGGED TABLE witness AS SELECT 1")?;
    sql(&cluster, "db", "CREATE TABLE upload AS SELECT convert_to(repeat(md5('x'), 50 * 32768), 'UTF8')")?;
    let refused = service(&cluster, &["export", "db", &path("large")])?.failed(1)?;
    ensure!(refused.contains("pontoon scale --memory") && !Path::new(&path("large")).exists(), "{refused}");
    ensure!(sql(&cluster, "db", "SELECT count(*) FROM witness")? == "1");
    cluster.run(&["scale", "--memory", "600M", "--app", "db"])?.ok()?;
    service(&cluster, &["export", "db", &path("large")])?.ok()?;
    sql(&cluster, "copy", "CREATE UNLOGGED TABLE witness AS SELECT 1")?;
    let refused = import("copy", &fs::read(path("large"))?, &replace)?.failed(1)?;
    ensure!(refused.contains("pontoon scale --memory"), "{refused}");
    ensure!(sql(&cluster, "copy", "SELECT count(*) FROM witness")? == "1");
    Ok(())
}

#[test]
fn a_rotation_breaks_neither_the_app_nor_the_standby() -> Result<()> {
    if !skip::root_or_skip("a new password") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    ledger(&cluster, folder.path())?;
    service(&cluster, &["standby", "db", "second"])?.ok()?;
    let (writes, first) = (Writes::start(&cluster), url(&cluster, "db")?);
    let refused = cluster.run(&["env", "set", "SERVICE_PASSWORD=other", "--app", "db"])?.failed(1)?;
    ensure!(refused.contains("rotate-password db"), "{refused}");
    // As Rails does for its cache. Only `PGHOST` and its siblings lead to the server.
    let with_libpq = |database: &str, query: &str| {
        let connect = format!("import psycopg2; c = psycopg2.connect('{database}'); c.autocommit = True");
        let script = format!("{connect}; c.cursor().execute('{query}')");
        cluster.run(&["run", "--app", "ledger", "--", "python3", "-c", &script])?.ok()
    };
    with_libpq("", "CREATE DATABASE app_cache")?;

    writes.survive(&cluster, &["db", "rotate-password", "db", "--keep-old"])?;
    let second = url(&cluster, "db")?;
    as_app(&cluster, "db", &first, "SELECT")?.ok()?;
    ensure!(as_app(&cluster, "db", &second, "SELECT current_user")?.ok()?.trim() == "app");
    writes.survive(&cluster, &["db", "rotate-password", "db"])?;
    ensure!(url(&cluster, "db")? == second && second != first, "the second run finishes the first");
    ensure!(as_app(&cluster, "db", &first, "SELECT")?.failed(2)?.contains("password authentication failed"));
    // Each of the two restarts can cut the one connection that is open.
    let failed = writes.failed.load(Ordering::Relaxed);
    ensure!(failed <= 2, "{failed} writes failed");
    with_libpq("dbname=app_cache", "CREATE TABLE entries (key text)")?;

    writes.survive(&cluster, &["db", "failover", "second", "--yes"])?;
    writes.survive(&cluster, &["db", "rotate-password", "second"])?;
    ensure!(as_app(&cluster, "second", &second, "SELECT")?.failed(2)?.contains("password authentication failed"));
    Ok(())
}

#[test]
fn a_released_service_is_updated_with_its_standby_and_keeps_its_privileges() -> Result<()> {
    if !skip::root_or_skip("an update") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let released = |name: &str| -> Result<String> {
        let object = format!("1291371d:images/services/{name}");
        let shown = Command::new("git").args(["-C", env!("CARGO_MANIFEST_DIR"), "show", &object]).output()?;
        ensure!(shown.status.success(), "git has no {object}");
        Ok(String::from_utf8(shown.stdout)?)
    };
    let (manifest, script, common) =
        (released("postgres/pontoon.toml")?, released("postgres/service.sh")?, released("common.sh")?);
    let deploy = |name: &str, script: &str| -> Result<String> {
        let files = [("pontoon.toml", manifest.as_str()), ("service.sh", script), ("common.sh", &common)];
        Ok(app::write(folder.path(), name, &files)?.to_string_lossy().into_owned())
    };
    service(&cluster, &["create", &deploy("adapted", &format!("{script}# mine\n"))?, "db"])?.ok()?;
    let refused = service(&cluster, &["update", "db"])?.failed(1)?;
    ensure!(refused.contains("a source of your own"), "{refused}");
    cluster.run(&["env", "unset", "SERVICE_REPLICATION_PASSWORD", "--app", "db"])?.ok()?;
    cluster.run(&["deploy", &deploy("released", &script)?, "--app", "db"])?.ok()?;
    service(&cluster, &["standby", "db", "second"])?.ok()?;
    sql(&cluster, "db", "CREATE TABLE kept AS SELECT 'a' AS name")?;
    service(&cluster, &["backup", "db"])?.ok()?;
    let refused = service(&cluster, &["rotate-password", "db"])?.failed(1)?;
    ensure!(refused.contains("pontoon db update db"), "{refused}");

    let told = service(&cluster, &["update", "db", "--extension", "postgis"])?.ok()?;
    ensure!(
        told.contains("db is updated") && told.contains("second is updated") && told.contains("postgres 17."),
        "{told}"
    );
    let runtime = cluster.json(&["release", "list", "--app", "db"])?.to_string();
    let label = runtime.split(",@").nth(1).and_then(|rest| rest.split('"').next()).context(runtime.clone())?;
    let images = docker::docker(&["images", "--quiet", "pontoon/run-base-13-*"])?;
    let has_label = |image: &&str| {
        docker::docker(&["history", "--no-trunc", image])
            .is_ok_and(|steps| steps.contains(&format!("postgis-3,@{label}")))
    };
    let fresh = images.lines().find(has_label).context("no image was installed anew")?.to_owned();

    let check = "SELECT current_setting('is_superuser'), name COLLATE \"en_US.utf8\" FROM kept";
    ensure!(as_app(&cluster, "db", &url(&cluster, "db")?, check)?.ok()?.trim() == "on|a");
    sql(
        &cluster,
        "db",
        "CREATE ROLE plain; GRANT CREATE ON DATABASE app TO plain; SET ROLE plain; CREATE EXTENSION postgis",
    )?;
    service(&cluster, &["rotate-password", "db"])?.ok()?;
    sql(&cluster, "db", "CREATE TABLE later AS SELECT ST_AsText(ST_Point(1, 2))")?;
    until("the standby to follow", PATIENCE, || {
        ensure!(sql(&cluster, "second", "TABLE later")? == "POINT(1 2)");
        Ok(())
    })?;
    service(&cluster, &["restore", "db", "1", "--yes"])?.ok()?;
    ensure!(as_app(&cluster, "db", &url(&cluster, "db")?, check)?.ok()?.trim() == "on|a");
    drop(cluster);
    // Each run would leave another one.
    let _ = docker::docker(&["image", "rm", &fresh]);
    Ok(())
}

#[test]
fn mariadb_keeps_large_rows_and_settings_and_imports_dumps() -> Result<()> {
    if !skip::root_or_skip("MariaDB") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let sql =
        |query: &str| anyhow::Ok(service(&cluster, &["connect", "db", "--", "-Ne", query])?.ok()?.trim().to_owned());
    create(&cluster, folder.path(), &["mariadb", "db"])?;
    // SQL can neither dump nor restore a view whose table is gone.
    sql("CREATE TABLE upload (body longblob) SELECT repeat(md5('x'), 50 * 32768) AS body; \
         CREATE TABLE gone (a int); CREATE VIEW broken AS SELECT a FROM gone; DROP TABLE gone")?;
    let as_app = r#"MYSQL_PWD=$SERVICE_PASSWORD mariadb -h 127.0.0.1 -u app -e "SET GLOBAL time_zone = '+09:00'""#;
    cluster.run(&["exec", "--app", "db", as_app])?.ok()?;
    cluster.run(&["restart", "--app", "db"])?.ok()?;
    ensure!(service(&cluster, &["backup", "db"])?.ok()?.contains("test restore passed"));
    sql("DROP TABLE upload; SET GLOBAL time_zone = '+01:00'")?;
    service(&cluster, &["restore", "db", "--yes"])?.ok()?;
    ensure!(sql("SELECT @@time_zone, length(body) FROM upload")? == "+09:00\t52428800");

    let file = folder.path().join("dump.sql").to_string_lossy().into_owned();
    sql(
        "DROP VIEW broken; DROP TABLE upload; CREATE TABLE t (a text) SELECT 'kept 🛟' AS a; CREATE VIEW v AS SELECT a FROM t",
    )?;
    service(&cluster, &["rotate-password", "db"])?.ok()?;
    service(&cluster, &["export", "db", &file])?.ok()?;
    let dump = fs::read_to_string(&file)?.replace("DEFINER=`app`", "DEFINER=`former`");
    sql("UPDATE t SET a = 'changed'")?;
    ensure!(service(&cluster, &["import", "db", &file])?.failed(1)?.contains("not empty"));
    let import = |text: &str| {
        fs::write(&file, text)?;
        service(&cluster, &["import", "db", &file, "--replace", "--yes"])
    };
    let half = &dump[..dump.find("INSERT INTO").context("rows")?];
    for (bad, cause) in [(half, "truncated"), (&dump.replace("INSERT INTO `t`", "INSERT INTO `u`"), "ERROR 1")] {
        let refused = import(bad)?.failed(1)?;
        ensure!(refused.contains(cause) && sql("SELECT a FROM v")? == "changed", "{refused}");
    }
    sql("CREATE TABLE `or``ders` (n int)")?;
    let write = "export MYSQL_PWD=$SERVICE_PASSWORD; for n in $(seq 20000); do \
                 mariadb -h 127.0.0.1 -u app app -e 'INSERT INTO `or``ders` VALUES (1)' || break; \
                 echo; done >/tmp/acks";
    let mut writer = Running(cluster.command(&["exec", "--app", "db", write])?.stdin(Stdio::null()).spawn()?);
    import(&dump)?.ok()?;
    ensure!(sql("SELECT a FROM v")? == "kept 🛟");
    writer.0.wait()?;
    let read = |command| cluster.run(&["exec", "--app", "db", command])?.ok();
    import(&read("cat /data/replaced-by-import.sql")?)?.ok()?;
    let (acknowledged, saved) = (read("wc -l </tmp/acks")?, sql("SELECT count(*) FROM `or``ders`")?);
    ensure!(saved != "0" && saved == acknowledged.trim(), "{saved} of {acknowledged} rows came back");
    Ok(())
}

/// Ends a command when the test does.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Returns all replies.
fn valkey(address: &str, commands: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(format!("{commands}\r\nQUIT\r\n").as_bytes())?;
    let mut replies = String::new();
    stream.read_to_string(&mut replies)?;
    Ok(replies)
}

#[test]
fn a_local_port_leads_to_valkey_which_keeps_its_settings() -> Result<()> {
    if !skip::root_or_skip("a proxy") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    service(&cluster, &["create", "valkey", "cache"])?.ok()?;
    let mut proxy = Running(cluster.command(&["db", "proxy", "cache"])?.stdout(Stdio::piped()).spawn()?);
    let mut url = String::new();
    BufReader::new(proxy.0.stdout.take().context("its output")?).read_line(&mut url)?;
    let (password, address) = url.trim().trim_start_matches("redis://default:").split_once('@').context(url.clone())?;
    ensure!(address.starts_with("127.0.0.1:"), "{url}");
    let send = |commands: &str| valkey(address, &format!("AUTH {password}\r\n{commands}"));
    thread::scope(|scope| {
        // Each one waits in the server until all have connected.
        let clients: Vec<_> = (0..80).map(|_| scope.spawn(|| send("BLPOP jobs 60"))).collect();
        until("80 connections", PATIENCE, || {
            ensure!(send("INFO clients")?.contains("blocked_clients:80"));
            send(&format!("RPUSH jobs{}", " done".repeat(80)))
        })?;
        for client in clients {
            ensure!(client.join().expect("no panic")?.contains("done"));
        }
        Ok(())
    })?;
    let large = "x".repeat(5 << 20);
    ensure!(send(&format!("*2\r\n$4\r\nECHO\r\n${}\r\n{large}", large.len()))?.contains(&large));

    send("CONFIG SET maxmemory-policy allkeys-lru")?;
    cluster.run(&["restart", "--app", "cache"])?.ok()?;
    service(&cluster, &["backup", "cache"])?.ok()?;
    send("CONFIG SET maxmemory-policy volatile-ttl")?;
    service(&cluster, &["restore", "cache", "--yes"])?.ok()?;
    ensure!(send("CONFIG GET maxmemory-policy")?.contains("allkeys-lru"));

    service(&cluster, &["rotate-password", "cache", "--keep-old"])?.ok()?;
    ensure!(send("PING")?.contains("PONG"));
    service(&cluster, &["rotate-password", "cache"])?.ok()?;
    ensure!(send("PING")?.contains("WRONGPASS"));
    Ok(())
}
