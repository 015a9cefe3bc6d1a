//! What an app's lists of packages say about where it keeps its data.

use std::collections::BTreeSet;

use crate::{Inspection, java, python_packages};

/// A kind of `pontoon db create`, its name for people, its variable, and the packages that talk to it.
pub(super) const SERVERS: [(&str, &str, &str, &str); 4] = [
    (
        "postgres",
        "PostgreSQL",
        "DATABASE_URL",
        "psycopg psycopg2 psycopg2-binary psycopg-binary asyncpg pg8000 pg postgres pg-promise postgresql postgrex tokio-postgres pq pgx \
         ext-pdo_pgsql ext-pgsql",
    ),
    (
        "mariadb",
        "MySQL or MariaDB",
        "DATABASE_URL",
        "mysql mysql2 mariadb mysqlclient pymysql aiomysql mysql-connector-python flask-mysqldb mysql-connector-j mysql-connector-java \
         mariadb-java-client trilogy myxql ext-pdo_mysql ext-mysqli",
    ),
    (
        "mongodb",
        "MongoDB",
        "MONGODB_URI",
        "mongodb mongoose pymongo flask-pymongo motor mongoengine mongoid mongo-driver spring-boot-starter-data-mongodb",
    ),
    (
        "valkey",
        "Redis",
        "REDIS_URL",
        "redis ioredis bull bullmq sidekiq rq django-redis go-redis redigo predis spring-boot-starter-data-redis",
    ),
];
/// They work with any SQL database.
pub(super) const MAPPERS: &str = "sqlalchemy flask-sqlalchemy sqlmodel peewee dj-database-url doctrine/orm doctrine-bundle typeorm sequelize spring-boot-starter-data-jpa";
/// Databases in a file, and what stores uploads on the disk by default.
pub(super) const LOCAL_FILES: &str = "sqlite sqlite3 better-sqlite3 aiosqlite go-sqlite3 rusqlite sqlite-jdbc ext-pdo_sqlite lowdb nedb tinydb bbolt bolt badger sled multer carrierwave laravel-medialibrary";

pub(super) struct Packages(BTreeSet<String>);

impl Packages {
    /// Of all languages, since a Dockerfile may build any. Those for development are left out where a file tells them apart.
    pub(super) fn of(files: &Inspection) -> Self {
        let mut names = python_packages::packages(files);
        for (file, key) in [("package.json", "dependencies"), ("composer.json", "require")] {
            // An invalid file gives no hints; the build that reads it says what is wrong.
            let json: serde_json::Value =
                serde_json::from_str(files.text(file).unwrap_or_default()).unwrap_or_default();
            for name in json[key].as_object().into_iter().flat_map(|all| all.keys()) {
                names.extend([name.as_str(), name.rsplit('/').next().unwrap_or(name)].map(str::to_owned));
            }
        }
        let lists = ["Gemfile", "go.mod", "Cargo.toml", "pom.xml", "mix.exs"].into_iter().chain(java::GRADLE);
        let lines = lists.filter_map(|file| files.text(file)).flat_map(str::lines);
        let providers = files
            .text("prisma/schema.prisma")
            .into_iter()
            .flat_map(str::lines)
            .filter(|line| line.contains("provider"));
        for line in lines.chain(providers).map(str::trim) {
            // Go also lists what its packages need. An ORM brings SQLite only if it is used.
            if !line.starts_with(['#', '/']) && (!line.ends_with("// indirect") || line.contains("go-sqlite3")) {
                let words = line.split(|sign: char| !sign.is_ascii_alphanumeric() && !"-_".contains(sign));
                names.extend(words.map(str::to_ascii_lowercase));
            }
        }
        Self(names)
    }

    /// The first of `names`, which are separated by spaces, that the app has.
    pub(super) fn find<'a>(&self, names: &'a str) -> Option<&'a str> {
        names.split_whitespace().find(|name| self.0.contains(*name))
    }
}
