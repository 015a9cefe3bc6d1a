//! Dumps of a group's PostgreSQL and MariaDB. Their images are made from Debian's packages, and take the variables of the official ones.

use std::fs::{self, File};
use std::io::Read;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::docker::docker;
use pontoon_testbed::{Cluster, Options, app, skip, until};

const IMAGE: &str = "pontoon-test/databases:2";
const DOCKERFILE: &str = "FROM pontoon/run-base-13:1
USER root
RUN /pontoon/add-packages postgresql-17 postgresql-17-cron mariadb-server && rm -rf /var/lib/mysql/*
RUN install -d -o mysql /run/mysqld
ENV PATH=/usr/lib/postgresql/17/bin:$PATH
";
const COMPOSE: &str = r#"
services:
  pg:
    image: pontoon-test/databases:2
    user: postgres
    environment: { POSTGRES_USER: Wiki Admin, POSTGRES_PASSWORD: "se'cret", PGDATA: /var/lib/postgresql/data }
    command:
      - bash
      - -c
      - |
        initdb -U "$$POSTGRES_USER" --auth scram-sha-256 --pwfile <(echo "$$POSTGRES_PASSWORD")
        echo 'cron.database_name = wiki' >>$$PGDATA/postgresql.conf
        exec postgres -c shared_preload_libraries=pg_cron
    volumes: ["pg:/var/lib/postgresql"]
  maria:
    image: pontoon-test/databases:2
    user: mysql
    environment: { MARIADB_RANDOM_ROOT_PASSWORD: "1", MYSQL_USER: wiki, MYSQL_PASSWORD: secret }
    command:
      - bash
      - -c
      - |
        mariadb-install-db --skip-test-db
        printf '%s\n' 'CREATE DATABASE IF NOT EXISTS wiki;' 'GRANT ALL ON wiki.* TO wiki IDENTIFIED BY "secret";' >/tmp/init.sql
        printf '%s\n' '[mariadbd]' 'innodb_strict_mode = off' >/tmp/more.cnf
        exec mariadbd --defaults-extra-file=/tmp/more.cnf --init-file=/tmp/init.sql --plugin-load-add=ha_archive
    volumes: ["maria:/var/lib/mysql"]
  other:
    image: pontoon/run-base-13:1
    command: sleep infinity
    volumes: ["other:/var/lib/mysql"]
"#;
const PSQL: &str = r#"PGPASSWORD=$POSTGRES_PASSWORD psql -U "$POSTGRES_USER" -v ON_ERROR_STOP=1 -At"#;
const MARIADB: &str = "mariadb -uwiki -psecret -N";

#[test]
fn the_databases_of_a_group_get_dumps_that_are_tested_and_can_be_loaded() -> Result<()> {
    if !skip::root_or_skip("dumps of groups") {
        return Ok(());
    }
    let place = tempfile::tempdir()?;
    docker(&[
        "build",
        "--tag",
        IMAGE,
        &app::write(place.path(), "image", &[("Dockerfile", DOCKERFILE)])?.to_string_lossy(),
    ])?;
    let cluster = Cluster::start(Options::docker())?;
    let folder = app::write(place.path(), "wiki", &[("compose.yaml", COMPOSE)])?;
    cluster.run_in(Some(&folder), &["deploy", "compose.yaml"])?.ok()?;
    let exec =
        |app: &str, command: &str| until(command, PATIENCE, || cluster.run(&["exec", "--app", app, command])?.ok());
    let postgres = |database: &str, sql: &str| exec("wiki-pg", &format!("{PSQL} {database} -c \"{sql}\""));
    let mariadb = |sql: &str| exec("wiki-maria", &format!("{MARIADB} wiki -e \"{sql}\""));
    postgres("postgres", "CREATE DATABASE wiki")?;
    postgres(
        "wiki",
        "CREATE ROLE reader; CREATE TABLE pages AS SELECT n, 'Zoë' AS text FROM generate_series(1, 50000) n",
    )?;
    mariadb("CREATE TABLE pages ENGINE=Aria AS SELECT seq, 'Zoë' AS text FROM seq_1_to_50000")?;
    // These need the settings of their servers.
    postgres("wiki", "CREATE EXTENSION pg_cron")?;
    mariadb("CREATE TABLE loose (n int) ROW_FORMAT=FIXED; CREATE TABLE old (n int) ENGINE=ARCHIVE")?;

    let snapshot = || cluster.run(&["volume", "snapshot", "--app", "wiki-pg"])?.ok();
    let taken = snapshot()?;
    for part in [
        "dump of wiki-pg, test restore passed",
        "dump of wiki-maria, test restore passed",
        "no dump of wiki-other, which",
    ] {
        ensure!(taken.contains(part), "{taken}");
    }

    postgres("wiki", "DELETE FROM pages")?;
    mariadb("DELETE FROM pages")?;
    let out = place.path().join("out");
    cluster
        .run(&["volume", "export", &out.to_string_lossy(), "--snapshot", "1", "--path", "_dumps", "--app", "wiki-pg"])?
        .ok()?;
    let load = |app: &str, client: &str, dump: &str| {
        fs::write(out.join("given"), dump)?;
        anyhow::Ok(cluster.command(&["exec", "--app", app, client])?.stdin(File::open(out.join("given"))?).output()?)
    };
    let (psql, dump) = (format!("{PSQL} postgres"), fs::read_to_string(out.join("wiki-pg.sql"))?);
    let count = "SELECT count(*) FROM pages WHERE text = 'Zoë'";
    ensure!(!load("wiki-pg", &psql, &dump.replace("pg_cron", "missing"))?.status.success());
    ensure!(postgres("wiki", count)?.trim() == "0");
    ensure!(!load("wiki-pg", &psql, &dump.replace("CREATE TABLE public.pages", "nonsense"))?.status.success());
    postgres("pontoon_load", "SELECT undo()")?;
    ensure!(postgres("wiki", count)?.trim() == "0");

    // Neither a role that cannot be dropped nor a client stops a load.
    postgres("postgres", "CREATE DATABASE later OWNER reader")?;
    let in_postgres = format!("{PSQL} wiki -c 'SELECT 1' -c 'SELECT pg_sleep(100)'");
    let in_mariadb = format!("{MARIADB} -n wiki -e 'BEGIN; SELECT count(*) FROM loose; DO sleep(100)'");
    for (app, client, session) in [("wiki-pg", psql.as_str(), in_postgres), ("wiki-maria", MARIADB, in_mariadb)] {
        let mut session = cluster.command(&["exec", "--app", app, &session])?.stdout(Stdio::piped()).spawn()?;
        session.stdout.as_mut().context("its output")?.read_exact(&mut [0])?;
        let loaded = load(app, client, &fs::read_to_string(out.join(format!("{app}.sql")))?)?;
        ensure!(!session.wait()?.success() && loaded.status.success(), "{loaded:?}");
    }
    ensure!(postgres("later", "SELECT count(*) FROM pg_database")?.trim() == "5");
    ensure!([postgres("wiki", count)?, mariadb(count)?].iter().all(|found| found.trim() == "50000"));

    // Pontoon's own services take these dumps, too.
    let without_cron =
        Vec::from_iter(dump.split("\n\n").filter(|part| part.contains("pontoon:") || !part.contains("cron")));
    fs::write(out.join("wiki-pg.sql"), without_cron.join("\n\n"))?;
    cluster.run(&["db", "create", "postgres", "own"])?.ok()?;
    cluster.run(&["db", "import", "own", &out.join("wiki-pg.sql").to_string_lossy()])?.ok()?;
    ensure!(cluster.run(&["db", "connect", "own", "--", "-Atc", count])?.ok()?.trim() == "50000");

    // A row that breaks its table's rule, which only a restore notices.
    postgres(
        "wiki",
        "CREATE FUNCTION fits(int) RETURNS bool AS 'SELECT true' LANGUAGE sql; CREATE TABLE odd (n int CHECK (fits(n))); \
         INSERT INTO odd VALUES (1); CREATE OR REPLACE FUNCTION fits(int) RETURNS bool AS 'SELECT false' LANGUAGE sql",
    )?;
    mariadb("SET PASSWORD = PASSWORD('changed')")?;
    let taken = snapshot()?;
    ensure!(taken.contains("violates check constraint") && taken.contains("Access denied"), "{taken}");
    cluster.until_problem("dump of wiki-pg, test restore failed")?;
    cluster.until_problem("no dump of wiki-maria")?;
    cluster.run(&["volume", "restore", "1", "--yes", "--app", "wiki-pg"])?.ok()?;
    ensure!(mariadb(count)?.trim() == "50000");
    Ok(())
}
