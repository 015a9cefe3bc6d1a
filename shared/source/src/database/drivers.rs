//! Which databases an app has drivers for, in which variable it looks for each, and how it takes the URL.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::data::services::Kind;
use pontoon_kit::dotenv;
use pontoon_model::DatabaseVariables;

use super::dependencies;
use crate::inspect::Inspection;
use crate::languages::{java, python_packages, versions};

/// A kind of database, and its drivers. Of the SQL databases, the first that fits is taken.
const DRIVERS: [(&str, &str); 4] = [
    (
        "postgres",
        "psycopg psycopg2 psycopg2-binary asyncpg pg8000 django-heroku django-on-heroku pg postgres pg-promise \
         prisma[postgresql] ext-pdo_pgsql ext-pgsql postgresql quarkus-jdbc-postgresql github.com/lib/pq \
         github.com/jackc/pgx gorm.io/driver/postgres tokio-postgres sqlx[postgres] diesel[postgres]",
    ),
    (
        "mariadb",
        "mysqlclient pymysql aiomysql mysql-connector-python flask-mysqldb mysql mysql2 mariadb trilogy prisma[mysql] \
         ext-pdo_mysql ext-mysqli mysql-connector-j mysql-connector-java quarkus-jdbc-mysql mariadb-java-client \
         quarkus-jdbc-mariadb github.com/go-sql-driver/mysql gorm.io/driver/mysql sqlx[mysql] diesel[mysql]",
    ),
    (
        "mongodb",
        "pymongo flask-pymongo motor mongoengine mongodb mongoose mongoid mongodb/mongodb go.mongodb.org/mongo-driver",
    ),
    (
        "valkey",
        "redis django-redis rq ioredis bull bullmq sidekiq github.com/redis/go-redis github.com/go-redis/redis \
         github.com/gomodule/redigo",
    ),
];
/// Packages that read the usual variable of an SQL database, or those that follow from it, without being told.
const READ_SQL_VARIABLES: &str = "rails railties activerecord sinatra-activerecord hanami-db laravel/framework \
    doctrine/doctrine-bundle dj-database-url dj_database_url django-environ environs django-configurations \
    django-heroku django-on-heroku pg postgres pg-promise";
/// The same for `REDIS_URL`. Ruby's `redis` is another.
const READ_REDIS_URL: &str = "sidekiq resque laravel/framework django-environ";
/// Names that say which kind of database they are for, besides the usual one.
const OTHER_VARIABLES: [(&str, &str); 4] = [
    ("postgres", "POSTGRES_URL DATABASE_URI"),
    ("mariadb", "MYSQL_URL DATABASE_URI"),
    ("mongodb", "MONGO_URI MONGO_URL MONGODB_URL"),
    ("valkey", "REDIS_URI VALKEY_URL"),
];
const SQLALCHEMY: &str = "sqlalchemy flask-sqlalchemy flask_sqlalchemy sqlmodel advanced-alchemy";
/// SQLAlchemy loads the driver that a URL names. For a plain one it has a default, whatever is installed.
const SQLALCHEMY_SCHEMES: [(&str, &str); 8] = [
    ("asyncpg", "postgresql+asyncpg"),
    ("psycopg", "postgresql+psycopg"),
    ("psycopg2 psycopg2-binary", PSYCOPG2),
    ("pg8000", "postgresql+pg8000"),
    ("pymysql", "mysql+pymysql"),
    ("aiomysql", "mysql+aiomysql"),
    ("mysql-connector-python", "mysql+mysqlconnector"),
    ("mysqlclient", "mysql"),
];
/// The default before SQLAlchemy 2.1.
const PSYCOPG2: &str = "postgresql+psycopg2";
/// Active Record takes the scheme for the name of its adapter.
const ACTIVE_RECORD_SCHEMES: [(&str, &str); 2] = [("mysql2", "mysql2"), ("trilogy", "trilogy")];

pub(crate) struct Drivers<'a> {
    files: &'a Inspection,
    pub(crate) packages: BTreeSet<String>,
    /// The variables of its example file.
    pub(crate) example: BTreeMap<String, String>,
}

impl<'a> Drivers<'a> {
    pub(crate) fn of(files: &'a Inspection) -> Self {
        let (_, example) = files.env_example().unwrap_or_default();
        Self { files, packages: dependencies::of(files), example: dotenv::parse(example).unwrap_or_default() }
    }

    pub(crate) fn none(files: &'a Inspection) -> Self {
        Self { files, packages: BTreeSet::new(), example: BTreeMap::new() }
    }

    pub(crate) fn one_of(&self, packages: &'static str) -> Option<&'static str> {
        packages.split_whitespace().find(|package| self.packages.contains(*package))
    }

    /// Each kind of server with its driver.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = (Kind, &'static str)> {
        DRIVERS.into_iter().filter_map(|(kind, drivers)| Some((Kind::named(kind).ok()?, self.one_of(drivers)?)))
    }

    /// In which the app looks for the URL. `None` if it reads none that is known, and so would not find the database.
    pub(crate) fn variable_for(&self, kind: Kind) -> Option<&str> {
        let of_kind = self.example.iter().filter(|(_, url)| kind_of(url).is_some_and(|named| named.name == kind.name));
        if let [(name, _)] = Vec::from_iter(of_kind)[..]
            && !self.example.contains_key(kind.variable)
        {
            return Some(name);
        }
        let mentions = &self.files.mentions;
        if !mentions.has_code || mentions.has(kind.variable) {
            return Some(kind.variable);
        }
        let others = OTHER_VARIABLES.iter().filter(|(name, _)| *name == kind.name);
        let other = others.flat_map(|(_, variables)| variables.split(' ')).find(|variable| mentions.has(variable));
        other.or((mentions.has_respelled(kind.variable) || self.reads_unnamed(kind)).then_some(kind.variable))
    }

    fn reads_unnamed(&self, kind: Kind) -> bool {
        let (files, has_any) = (self.files, |packages| self.one_of(packages).is_some());
        if kind.name == "valkey" {
            return has_any(READ_REDIS_URL) || files.has_file("Gemfile");
        }
        let derived = ["JDBC_DATABASE_URL", "PGHOST", "PGDATABASE"].iter().any(|name| files.mentions.has(name));
        let is_java_framework = ["org.springframework.boot", "io.quarkus"].iter().any(|group| java::uses(files, group));
        is_sql(kind) && (derived || is_java_framework || has_any(READ_SQL_VARIABLES))
    }

    /// For each SQL database whose driver does not take the usual URL.
    pub(crate) fn schemes(&self) -> impl Iterator<Item = DatabaseVariables> {
        self.kinds().filter(|(kind, _)| is_sql(*kind)).filter_map(|(kind, _)| {
            let variable = self.variable_for(kind).unwrap_or(kind.variable);
            let is_of_kind = |url: &&String| kind_of(url).is_some_and(|named| named.name == kind.name);
            let scheme = match self.example.get(variable).filter(is_of_kind) {
                Some(url) => url.split_once("://")?.0,
                None => self.scheme_of_only_driver(kind)?,
            };
            let is_plain = scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+_".contains(&byte));
            let (variable, is_postgres) = (variable.to_owned(), kind.name == "postgres");
            let is_usual = ["postgres", "postgresql", "mysql"].contains(&scheme);
            (is_plain && !is_usual).then(|| DatabaseVariables::Scheme { variable, is_postgres, scheme: scheme.into() })
        })
    }

    /// An app with several drivers changes the URL for each of them itself.
    fn scheme_of_only_driver(&self, kind: Kind) -> Option<&'static str> {
        let known: &[_] = match (self.one_of("rails activerecord"), self.one_of(SQLALCHEMY)) {
            (Some(_), _) => &ACTIVE_RECORD_SCHEMES,
            (None, Some(_)) if !self.packages.contains("django") => &SQLALCHEMY_SCHEMES,
            (None, _) => return None,
        };
        let is_of_kind = |scheme: &str| kind_of_scheme(scheme).is_some_and(|named| named.name == kind.name);
        let listed = known.iter().filter(|(drivers, scheme)| is_of_kind(scheme) && self.one_of(drivers).is_some());
        match Vec::from_iter(listed)[..] {
            [&(_, PSYCOPG2)] if self.has_older_sqlalchemy() => None,
            [&(_, scheme)] => Some(scheme),
            _ => None,
        }
    }

    fn has_older_sqlalchemy(&self) -> bool {
        python_packages::requirements(self.files).iter().any(|requirement| {
            let requirement = requirement.split([';', '#', '\\']).next().unwrap_or_default().to_ascii_lowercase();
            let Some((name, range)) = requirement.find(['<', '>', '=', '~']).map(|at| requirement.split_at(at)) else {
                return false;
            };
            name.split('[').next().map(str::trim) == Some("sqlalchemy") && !versions::satisfies("2.1", range)
        })
    }
}

pub(crate) fn is_sql(kind: Kind) -> bool {
    kind.variable == DatabaseVariables::URL
}

fn kind_of(url: &str) -> Option<Kind> {
    kind_of_scheme(url.split_once("://")?.0)
}

/// Also of `mongodb+srv` and `postgresql+asyncpg`.
fn kind_of_scheme(scheme: &str) -> Option<Kind> {
    match scheme.split('+').next()? {
        "mysql2" | "trilogy" => Kind::named("mysql").ok(),
        name => Kind::named(name).ok(),
    }
}
