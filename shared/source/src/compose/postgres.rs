//! Replaces a project's PostgreSQL with one of Pontoon's services, whose user and database are both `app`. That is only possible if each
//! client plainly says where it has these names.

use std::collections::BTreeSet;

use pontoon_model::{AppName, ServiceSettings};

use super::{Project, Service, Values};

const NAME: &str = ServiceSettings::USERS[0];
/// The variables of the image that a managed service does without.
const KNOWN: [&str; 6] = ["POSTGRES_USER", "POSTGRES_PASSWORD", "POSTGRES_DB", "PGDATA", "PGUSER", "TZ"];

/// The service that was taken out of a project.
pub struct Postgres {
    pub service: String,
    pub app: AppName,
    pub aliases: BTreeSet<String>,
    pub password: String,
    user: String,
    database: String,
}

impl Project {
    /// The service that [`Self::replace_postgres`] would replace.
    pub fn replaceable_postgres(&self) -> Option<Postgres> {
        self.services.iter().filter_map(Postgres::of).find(|postgres| {
            let mut others = self.services.iter().filter(|service| service.name != postgres.service);
            let rewritten: Option<Vec<bool>> =
                others.by_ref().map(|service| Some(postgres.rewritten(service)?.is_some())).collect();
            rewritten.is_some_and(|all| all.contains(&true))
        })
    }

    /// Takes the service out, and gives its clients the names of the managed one.
    pub fn replace_postgres(&mut self) -> Option<Postgres> {
        let postgres = self.replaceable_postgres()?;
        self.services.retain(|service| service.name != postgres.service);
        for service in &mut self.services {
            for (name, value) in postgres.rewritten(service).flatten().unwrap_or_default() {
                if service.env.contains_key(&name) { &mut service.env } else { &mut service.overrides.env }
                    .insert(name, value);
            }
        }
        Some(postgres)
    }
}

impl Postgres {
    /// Only the official image without scripts or settings of its own.
    fn of(service: &Service) -> Option<Self> {
        let image = service.image.description.trim_start_matches("docker.io/").trim_start_matches("library/");
        let is_plain = image.split([':', '@']).next() == Some("postgres")
            && (service.overrides.command.as_ref(), service.overrides.entrypoint.as_ref()) == (None, None)
            && service.image.copies.is_empty()
            && service.host.is_empty()
            && service.env.keys().all(|name| KNOWN.contains(&name.as_str()));
        let value = |name| service.env.get(name).filter(|value| !value.is_empty()).cloned();
        let user = value("POSTGRES_USER").unwrap_or("postgres".into());
        Some(Self {
            service: service.name.clone(),
            app: service.app.clone(),
            aliases: service.aliases.clone(),
            password: value("POSTGRES_PASSWORD").filter(|password| is_plain && password.len() <= 100)?,
            database: value("POSTGRES_DB").unwrap_or(user.clone()),
            user,
        })
    }

    /// The variables that change for a service; the inner `None` if it is no client, and the outer one if it is not plain enough.
    fn rewritten(&self, service: &Service) -> Option<Option<Values>> {
        let all = || service.env.iter().chain(&service.overrides.env);
        let is_host = |text: &str| self.aliases.contains(text.trim_end_matches(":5432"));
        let has = |name: &str, parts: &[&str]| parts.iter().any(|part| name.to_ascii_uppercase().contains(part));
        let urls: Values = all().filter_map(|(name, value)| Some((name.clone(), self.rewritten_url(value)?))).collect();
        let names_host = all().any(|(name, value)| has(name, &["HOST", "SERVER", "ADDR"]) && is_host(value));
        let is_of_database = |name: &str| has(name, &["DB", "DATABASE", "POSTGRES", "PG", "SQL"]);
        let users: Vec<_> = all()
            .filter(|(name, value)| **value == self.user && is_of_database(name) && has(name, &["USER"]))
            .collect();
        let is_database = |name: &str| {
            let name = name.to_ascii_uppercase();
            !name.contains("USER")
                && !name.contains("HOST")
                && ["DB", "DATABASE", "NAME"].iter().any(|end| name.ends_with(end))
        };
        let databases: Vec<_> = all()
            .filter(|(name, value)| **value == self.database && is_of_database(name) && is_database(name))
            .collect();
        let words = [&service.overrides.command, &service.overrides.entrypoint].into_iter().flatten().flatten();
        let mut other_texts = words.chain(all().filter(|(name, _)| !urls.contains_key(*name)).map(|(_, value)| value));
        let is_hidden = other_texts.any(|text| *text != self.password && text.contains(&self.password));
        let has_password = all().any(|(_, value)| *value == self.password);
        if is_hidden
            || names_host && (users.is_empty() || databases.is_empty())
            || has_password && !names_host && urls.is_empty()
        {
            return None;
        }
        let names = users.into_iter().chain(databases).map(|(name, _)| (name.clone(), NAME.to_owned()));
        Some((names_host || !urls.is_empty()).then(|| urls.clone().into_iter().chain(names).collect()))
    }

    fn rewritten_url(&self, url: &str) -> Option<String> {
        let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| scheme.starts_with("postgres"))?;
        let (host, path) = rest.strip_prefix(&format!("{}:{}@", self.user, self.password))?.split_once('/')?;
        let query = path.strip_prefix(&self.database).filter(|query| query.is_empty() || query.starts_with('?'))?;
        self.aliases
            .contains(host.trim_end_matches(":5432"))
            .then(|| format!("{scheme}://{NAME}:{}@{host}/{NAME}{query}", self.password))
    }
}
