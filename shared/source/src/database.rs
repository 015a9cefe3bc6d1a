//! Detects under which variables an app looks for its database.

pub(crate) mod dependencies;
pub(crate) mod drivers;

use std::collections::BTreeSet;

use pontoon_api::manifest::Manifest;
use pontoon_model::{DatabaseVariables, Runtime};

use self::drivers::Drivers;
use crate::history::History;
use crate::inspect::Inspection;
use crate::inspect::read_files::GRADLE;
use crate::languages::{java, ruby};

pub(crate) fn variables(files: &Inspection, manifest: &Manifest, history: &History) -> BTreeSet<DatabaseVariables> {
    // A compose file says what its services get, and a database server would take `PGHOST` for its own address.
    if manifest.service.is_some() || files.has_file(Runtime::COMPOSE_DOCKERFILE) {
        return BTreeSet::new();
    }
    let mentions = |file: &str, text: &str| files.text(file).is_some_and(|all| all.contains(text));
    let is_spring = GRADLE.into_iter().chain(["pom.xml"]).any(|file| mentions(file, "org.springframework.boot"));
    let mut all = BTreeSet::from([DatabaseVariables::Libpq]);
    all.extend(files.has_file("artisan").then_some(DatabaseVariables::Laravel));
    all.extend(is_spring.then_some(DatabaseVariables::Spring));
    all.extend(ruby::further_databases(files).into_iter().map(DatabaseVariables::Rails));
    if !history.ignores_declarations {
        all.extend(Drivers::of(files).schemes());
    }
    all
}

/// An app that also has MySQL's driver works with that, and may have the other only for its tests.
pub(crate) fn needs_mariadb_scheme(files: &Inspection) -> bool {
    let has_any = |drivers: &[&str]| drivers.iter().any(|driver| java::uses(files, driver));
    has_any(&["org.mariadb.jdbc", "quarkus-jdbc-mariadb"])
        && !has_any(&["com.mysql", "mysql-connector", "quarkus-jdbc-mysql"])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::Files;

    fn found(files: Files) -> String {
        format!("{:?}", variables(&Inspection::from_files(files), &Manifest::default(), &History::default()))
    }

    #[test]
    fn frameworks_are_known_by_their_files() {
        assert_eq!(found(&[("artisan", "")]), "{Libpq, Laravel}");
        assert_eq!(found(&[("build.gradle", "id 'org.springframework.boot'")]), "{Libpq, Spring}");
        assert_eq!(found(&[(Runtime::COMPOSE_DOCKERFILE, "FROM postgres")]), "{}");
    }

    #[test]
    fn a_url_names_the_driver_where_its_library_needs_that() {
        let scheme = |files: Files, history: &History| {
            let all = variables(&Inspection::from_files(files), &Manifest::default(), history);
            let named = all.into_iter().filter_map(|one| match one {
                DatabaseVariables::Scheme { variable, scheme, .. } => Some(format!("{variable}={scheme}")),
                _ => None,
            });
            named.collect::<String>()
        };
        let python = |packages| ("requirements.txt", packages);
        let cases: [(Files, &str); 12] = [
            (&[python("sqlalchemy[asyncio]\nasyncpg\naiosqlite")], "DATABASE_URL=postgresql+asyncpg"),
            (&[python("sqlmodel\npsycopg[binary]")], "DATABASE_URL=postgresql+psycopg"),
            (&[python("Flask-SQLAlchemy\nPyMySQL")], "DATABASE_URL=mysql+pymysql"),
            (&[python("SQLAlchemy>=2\npsycopg2-binary")], "DATABASE_URL=postgresql+psycopg2"),
            (&[python("SQLAlchemy==2.0.36\npsycopg2-binary")], ""),
            (&[python("sqlalchemy\nmysqlclient")], ""),
            (&[python("sqlalchemy\nasyncpg\npsycopg2")], ""),
            (&[python("asyncpg")], ""),
            (&[python("sqlalchemy\nasyncpg"), (".env.example", "DATABASE_URL=postgres://a")], ""),
            (&[python("asyncpg\npsycopg"), (".env.example", "DB=postgresql+asyncpg://a")], "DB=postgresql+asyncpg"),
            (&[("Gemfile", "gem 'rails'\ngem 'trilogy'")], "DATABASE_URL=trilogy"),
            (&[("package.json", r#"{"dependencies": {"mysql2": "3"}}"#)], ""),
        ];
        for (files, expected) in cases {
            assert_eq!(scheme(files, &History::default()), expected, "{files:?}");
            assert_eq!(scheme(files, &History { ignores_declarations: true, ..History::default() }), "");
        }
    }

    #[test]
    fn rails_gets_the_databases_of_production_that_have_no_server_of_their_own() {
        let config = "test:\n  other:\n    database: x\nproduction:\n  main: &main\n    <<: *default\n  # old:\n  cache:\n    <<: *main\n    \
            database: shop_cache\n  queue: &queue\n    database: shop_queue\n  copy:\n    replica: true\n  far:\n    host: example.org\n  \
            local:\n    adapter: sqlite3\n  file:\n    database: storage/a.sqlite3\nlast:\n  more:\n    database: y";
        assert_eq!(found(&[("config/database.yml", config)]), r#"{Libpq, Rails("cache"), Rails("queue")}"#);
        assert_eq!(
            found(&[("config/database.yml", "production:\n  database: shop\n  variables:\n    a: 1")]),
            "{Libpq}"
        );
    }
}
