//! The variables under which frameworks look for the database that `DATABASE_URL` names. They are derived whenever a servo or a build
//! starts, so they follow each new password, fork and failover.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Link;

/// A set of variables that belong together. An app that sets one of them itself gets none of the others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DatabaseVariables {
    /// `PGHOST` and its siblings.
    Libpq,
    Laravel,
    Spring,
    /// A further database of a Rails app, such as `cache`. It is on the same server, and Rails creates it.
    Rails(String),
    /// Heroku's for Java. From feature level 7 on, like those below.
    Jdbc,
    Quarkus,
    /// No variables of its own. The JDBC URLs of the others are for MariaDB's driver, which refuses MySQL's scheme.
    MariaDbDriver,
    /// No variable of its own: the URL in `variable` gets the scheme that names the app's driver, such as
    /// `postgresql+asyncpg`. Only beside [`crate::ReleaseSettings::follows_declarations`], so from feature level 8 on.
    Scheme {
        variable: String,
        is_postgres: bool,
        scheme: String,
    },
}

/// The URL of an attached service.
struct Url<'a> {
    whole: &'a str,
    is_postgres: bool,
    user: &'a str,
    password: String,
    escaped_password: &'a str,
    host: &'a str,
    port: &'a str,
    database: &'a str,
}

impl<'a> Url<'a> {
    /// `None` for any other. Its options could not be passed on.
    fn parse(whole: &'a str) -> Option<Self> {
        let (scheme, rest) = whole.split_once("://").filter(|_| !whole.contains(['?', '#']))?;
        let ((login, rest), is_postgres) = (rest.split_once('@')?, ["postgresql", "postgres"].contains(&scheme));
        let ((user, escaped_password), (server, database)) = (login.split_once(':')?, rest.split_once('/')?);
        let (host, port) = server.split_once(':').filter(|(host, _)| host.ends_with(Link::SUFFIX))?;
        let password = unescaped(escaped_password).filter(|_| !user.contains('%') && !database.contains('%'))?;
        let url = Self { whole, is_postgres, user, password, escaped_password, host, port, database };
        (is_postgres || scheme == "mysql").then_some(url)
    }
}

/// Undoes the percent-encoding of [`crate::ServiceSettings::url_for`]. `None` if no variable could hold the result.
fn unescaped(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(code, 16).ok().filter(|byte| *byte != 0)?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

impl DatabaseVariables {
    pub const URL: &str = "DATABASE_URL";

    /// For people.
    pub fn names(&self) -> Option<String> {
        Some(match self {
            Self::Libpq => "PG*".into(),
            Self::Laravel => "DB_URL".into(),
            Self::Spring => "SPRING_DATASOURCE_*".into(),
            Self::Rails(name) => Self::of_rails(name),
            Self::Jdbc => "JDBC_DATABASE_*".into(),
            Self::Quarkus => "QUARKUS_DATASOURCE_*".into(),
            Self::MariaDbDriver | Self::Scheme { .. } => return None,
        })
    }

    fn of_rails(database: &str) -> String {
        format!("{}_{}", database.to_ascii_uppercase(), Self::URL)
    }

    pub fn add(all: &BTreeSet<Self>, env: &mut BTreeMap<String, String>) {
        Self::add_other_forms(all, env);
        for wanted in all {
            let Self::Scheme { variable, is_postgres, scheme } = wanted else { continue };
            let Some(url) = env.get_mut(variable) else { continue };
            let is_for_driver = Url::parse(url).is_some_and(|url| url.is_postgres == *is_postgres);
            if let Some(end) = url.find("://").filter(|_| is_for_driver) {
                url.replace_range(..end, scheme);
            }
        }
    }

    fn add_other_forms(all: &BTreeSet<Self>, env: &mut BTreeMap<String, String>) {
        let Some(text) = env.get(Self::URL).cloned() else { return };
        let Some(url) = Url::parse(&text) else { return };
        let driver = match url.is_postgres {
            true => "postgresql",
            false if all.contains(&Self::MariaDbDriver) => "mariadb",
            false => "mysql",
        };
        for wanted in all {
            let variables = wanted.of(&url, driver);
            // Laravel's own example says which kind of database it is, and nothing else.
            let is_other = |(name, value): &(String, String)| {
                env.get(name).is_some_and(|own| name != "DB_CONNECTION" || own != value)
            };
            let is_in_parts =
                *wanted == Self::Laravel && ["DB_HOST", "DB_DATABASE"].iter().any(|name| env.contains_key(*name));
            if !is_in_parts && !variables.iter().any(is_other) {
                env.extend(variables);
            }
        }
    }

    fn of(&self, url: &Url<'_>, driver: &str) -> Vec<(String, String)> {
        let &Url { whole, is_postgres, user, ref password, escaped_password, host, port, database } = url;
        let jdbc = format!("jdbc:{driver}://{host}:{port}/{database}");
        let named =
            |pairs: &[(&str, &str)]| pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        match self {
            Self::Libpq if !is_postgres => Vec::new(),
            Self::Libpq => named(&[
                ("PGHOST", host),
                ("PGPORT", port),
                ("PGUSER", user),
                ("PGPASSWORD", password),
                ("PGDATABASE", database),
            ]),
            Self::Laravel => {
                named(&[("DB_URL", whole), ("DB_CONNECTION", if is_postgres { "pgsql" } else { "mysql" })])
            }
            Self::Spring => named(&[
                ("SPRING_DATASOURCE_URL", &jdbc),
                ("SPRING_DATASOURCE_USERNAME", user),
                ("SPRING_DATASOURCE_PASSWORD", password),
            ]),
            Self::Jdbc => named(&[
                ("JDBC_DATABASE_URL", &format!("{jdbc}?user={user}&password={escaped_password}")),
                ("JDBC_DATABASE_USERNAME", user),
                ("JDBC_DATABASE_PASSWORD", password),
            ]),
            Self::Quarkus => named(&[
                ("QUARKUS_DATASOURCE_JDBC_URL", &jdbc),
                ("QUARKUS_DATASOURCE_USERNAME", user),
                ("QUARKUS_DATASOURCE_PASSWORD", password),
            ]),
            Self::Rails(_) if !is_postgres => Vec::new(),
            Self::Rails(name) => named(&[(&Self::of_rails(name), &format!("{whole}_{name}"))]),
            Self::MariaDbDriver | Self::Scheme { .. } => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DatabaseVariables::{Laravel, Libpq, Rails, Spring};
    use super::*;

    const POSTGRES: &str = "postgresql://app_alt:0f@db.internal:5432/app";

    fn added(wanted: DatabaseVariables, url: &str, own: &[(&str, &str)]) -> String {
        let own = own
            .iter()
            .chain(&[("DATABASE_URL", url)])
            .map(|&(name, value)| (name.into(), value.into()))
            .collect::<BTreeMap<_, _>>();
        let mut env = own.clone();
        DatabaseVariables::add(&[wanted].into(), &mut env);
        assert!(own.iter().all(|(name, value)| env[name] == *value), "it has changed a variable of the app");
        let new = env.iter().filter(|(name, _)| !own.contains_key(*name));
        Vec::from_iter(new.map(|(name, value)| format!("{name}={value}"))).join(" ")
    }

    #[test]
    fn each_framework_gets_its_own_form() {
        assert_eq!(
            added(Libpq, POSTGRES, &[]),
            "PGDATABASE=app PGHOST=db.internal PGPASSWORD=0f PGPORT=5432 PGUSER=app_alt"
        );
        assert_eq!(added(Laravel, POSTGRES, &[]), format!("DB_CONNECTION=pgsql DB_URL={POSTGRES}"));
        assert_eq!(added(Laravel, POSTGRES, &[("DB_CONNECTION", "pgsql")]), format!("DB_URL={POSTGRES}"));
        assert_eq!(added(Rails("queue".into()), POSTGRES, &[]), format!("QUEUE_DATABASE_URL={POSTGRES}_queue"));
        assert_eq!(
            added(Spring, "mysql://app:0f@db.internal:3306/app", &[]),
            "SPRING_DATASOURCE_PASSWORD=0f SPRING_DATASOURCE_URL=jdbc:mysql://db.internal:3306/app SPRING_DATASOURCE_USERNAME=app"
        );
    }

    #[test]
    fn only_the_url_of_an_attached_database_of_the_drivers_kind_gets_its_scheme() {
        let (variable, scheme) = (DatabaseVariables::URL.to_owned(), "postgresql+asyncpg".to_owned());
        let all = [Libpq, DatabaseVariables::Scheme { variable: variable.clone(), is_postgres: true, scheme }].into();
        let with = |url: &str| {
            let mut env = [(variable.clone(), url.to_owned())].into();
            DatabaseVariables::add(&all, &mut env);
            env
        };
        assert_eq!(with(POSTGRES)[&variable], "postgresql+asyncpg://app_alt:0f@db.internal:5432/app");
        assert_eq!(with(POSTGRES)["PGHOST"], "db.internal");
        for own in ["mysql://app:0f@db.internal:3306/app", "postgresql://a:b@example.org:5432/c", "sqlite://"] {
            assert_eq!(with(own)[&variable], own);
        }
    }

    #[test]
    fn a_password_is_given_without_its_percent_encoding() {
        let with = |password: &str| added(Libpq, &POSTGRES.replace("0f", password), &[]);
        assert!(with("a%40%C3%BC%2541").contains("PGPASSWORD=a@ü%41 "));
        assert_eq!(["%", "%zz", "%00", "%FF"].map(with), [""; 4]);
    }

    #[test]
    fn nothing_is_mixed_into_the_apps_own_settings_or_taken_from_other_urls() {
        assert_eq!(added(Libpq, POSTGRES, &[("PGHOST", "elsewhere")]), "");
        assert_eq!(added(Laravel, POSTGRES, &[("DB_CONNECTION", "sqlite")]), "");
        assert_eq!(added(Laravel, POSTGRES, &[("DB_DATABASE", "/data/app.sqlite")]), "");
        for url in [
            "postgres://a:b@example.org:5432/c",
            &format!("{POSTGRES}?sslmode=require"),
            "redis://:a@db.internal:6379/0",
            "",
        ] {
            assert_eq!(added(Spring, url, &[]), "", "{url}");
        }
    }
}
