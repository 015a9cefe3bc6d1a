//! Dumps of a group's PostgreSQL and MariaDB. Their images are made from Debian's packages, and take the variables of the official ones.

use anyhow::{Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::docker::docker;
use pontoon_testbed::{Cluster, Options, app, skip, until};

const IMAGE: &str = "pontoon-test/databases:1";
const DOCKERFILE: &str = "FROM pontoon/run-base-13:1
USER root
RUN /pontoon/add-packages postgresql-17 mariadb-server && rm -rf /var/lib/mysql/*
RUN install -d -o mysql /run/mysqld
ENV PATH=/usr/lib/postgresql/17/bin:$PATH
";
const COMPOSE: &str = r#"
services:
  pg:
    image: pontoon-test/databases:1
    user: postgres
    environment: { POSTGRES_USER: Wiki Admin, POSTGRES_PASSWORD: "se'cret", PGDATA: /var/lib/postgresql/data }
    command:
      - bash
      - -c
      - initdb -U "$$POSTGRES_USER" --auth scram-sha-256 --pwfile <(echo "$$POSTGRES_PASSWORD"); exec postgres
    volumes: ["pg:/var/lib/postgresql"]
  maria:
    image: pontoon-test/databases:1
    user: mysql
    environment: { MARIADB_RANDOM_ROOT_PASSWORD: "1", MYSQL_USER: wiki, MYSQL_PASSWORD: secret }
    command:
      - bash
      - -c
      - |
        mariadb-install-db --skip-test-db
        printf '%s\n' 'CREATE DATABASE IF NOT EXISTS wiki;' 'GRANT ALL ON wiki.* TO wiki IDENTIFIED BY "secret";' >/tmp/init.sql
        exec mariadbd --init-file=/tmp/init.sql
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
    for (app, load) in [("wiki-pg", format!("{PSQL} postgres")), ("wiki-maria", MARIADB.to_owned())] {
        let dump = std::fs::File::open(out.join(format!("{app}.sql")))?;
        let loaded = cluster.command(&["exec", "--app", app, &load])?.stdin(dump).output()?;
        ensure!(loaded.status.success(), "{loaded:?}");
    }
    let count = "SELECT count(*) FROM pages WHERE text = 'Zoë'";
    ensure!([postgres("wiki", count)?, mariadb(count)?].iter().all(|found| found.trim() == "50000"));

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
