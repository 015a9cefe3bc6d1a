//! The plan for a new app, which clients show and a controller carries out (decision 0067).
//!
//! It follows from declared files: lists of dependencies, the manifest, and `.env.example`. The code counts only in
//! that an app gets no database whose variable it never names.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use pontoon_api::builds::proposal::{Proposal, ProposedDatabase, SecretFormat};
use pontoon_api::data::services::Kind;
use pontoon_api::manifest::{Variable, default_size, initial_scale};
use pontoon_model::{AppName, InvalidName, Language, Release, SettingKey, SettingOrigin, Size};

use crate::database::drivers::{Drivers, is_sql};
use crate::detect::Detected;
use crate::history::History;
use crate::inspect::Inspection;
use crate::languages::ruby;
use crate::note::listed;

const SQLITE_DRIVERS: &str = "aiosqlite better-sqlite3 sqlite3 ext-pdo_sqlite sqlite-jdbc github.com/mattn/go-sqlite3 \
                              modernc.org/sqlite gorm.io/driver/sqlite github.com/glebarez/sqlite";
const LARAVEL: &str = "laravel/framework";
/// Packages that do not work without a secret.
const SECRETS: [(&str, &str, SecretFormat); 5] = [
    ("rails", "SECRET_KEY_BASE", SecretFormat::Hex),
    (LARAVEL, "APP_KEY", SecretFormat::Laravel),
    ("symfony/framework-bundle", "APP_SECRET", SecretFormat::Hex),
    ("next-auth", "NEXTAUTH_SECRET", SecretFormat::Hex),
    ("better-auth", "BETTER_AUTH_SECRET", SecretFormat::Hex),
];
/// The variables of an example file for which any random value is right.
const EXAMPLE_SECRETS: [&str; 7] = [
    "AUTH_SECRET",
    "COOKIE_SECRET",
    "DJANGO_SECRET_KEY",
    "FLASK_SECRET_KEY",
    "JWT_SECRET",
    "SECRET_KEY",
    "SESSION_SECRET",
];

struct NewApp<'a> {
    files: &'a Inspection,
    detected: &'a Detected,
    history: &'a History,
    drivers: Drivers<'a>,
}

/// Leaves out what the app has already.
pub fn of(files: &Inspection, detected: &Detected, history: &History) -> Proposal {
    let drivers = if is_program(detected) { Drivers::of(files) } else { Drivers::none(files) };
    let app = NewApp { files, detected, history, drivers };
    let databases = app.databases();
    let folders = detected.data_folders.iter().flat_map(|folders| folders.iter().chain(&detected.dockerfile_volumes));
    let generated = detected.manifest.env.iter().filter(|(_, variable)| matches!(variable, Variable::Generate(_)));
    Proposal {
        settings: detected.effective.clone(),
        memory: history.memory.or_else(|| app.declared_memory()).unwrap_or(Size::default().memory),
        data_folders: folders.filter(|path| !detected.settings.has_mount_at(path)).cloned().collect(),
        migration: if databases.iter().any(ProposedDatabase::is_sql) { app.migration() } else { None },
        migrating_start: if databases.iter().any(ProposedDatabase::is_sql) { None } else { app.migrating_start() },
        databases,
        secrets: app.secrets(),
        generated: generated.map(|(name, _)| name.clone()).filter(|name| !history.variables.contains(name)).collect(),
        has_stored_settings: true,
    }
}

/// Static sites and services need neither databases nor secrets.
fn is_program(detected: &Detected) -> bool {
    detected.language != Language::Static && detected.manifest.service.is_none()
}

fn database(kind: Kind, variable: &str, because: String) -> ProposedDatabase {
    ProposedDatabase { kind: kind.name.into(), variable: variable.into(), because, suffix: kind.name.into() }
}

impl NewApp<'_> {
    /// Whether the variable has a value, or its source says how it gets one.
    fn provides(&self, variable: &str) -> bool {
        let manifest = &self.detected.manifest;
        self.history.variables.contains(variable)
            || manifest.secrets.contains_key(variable)
            || manifest.env.get(variable).is_some_and(|declared| *declared != Variable::Required)
    }

    fn declared_memory(&self) -> Option<pontoon_model::MemoryBytes> {
        let (scale, main) = (&self.detected.manifest.scale, Release::main_of(&self.detected.processes));
        let own = initial_scale(scale).ok()?.into_iter().find(|one| one.process.as_ref() == main);
        own.and_then(|own| own.memory).or(default_size(scale).ok()?.memory)
    }

    /// A source that names its services gets no others.
    fn databases(&self) -> Vec<ProposedDatabase> {
        let mut declared = Vec::<ProposedDatabase>::new();
        for (name, variable) in &self.detected.manifest.env {
            let Variable::Service(kind) = variable else { continue };
            let Ok(kind) = Kind::named(kind) else { continue };
            let mut next = database(kind, name, "its settings ask for it".into());
            let same_kind = declared.iter().filter(|other| other.kind == next.kind).count();
            if same_kind > 0 {
                next.suffix = format!("{}-{}", kind.name, same_kind + 1);
            }
            declared.push(next);
        }
        if declared.is_empty() {
            return self.databases_of_packages();
        }
        declared.retain(|database| !self.history.variables.contains(&database.variable));
        declared
    }

    fn sql_server_drivers(&self) -> usize {
        self.drivers.kinds().filter(|(kind, _)| is_sql(*kind)).count()
    }

    /// An app with drivers for every SQL database lets its admin choose, and begins with SQLite.
    fn offers_a_choice(&self) -> bool {
        self.drivers.one_of(SQLITE_DRIVERS).is_some()
            && self.sql_server_drivers() == 2
            && !self.drivers.packages.contains(LARAVEL)
    }

    fn databases_of_packages(&self) -> Vec<ProposedDatabase> {
        if self.offers_a_choice() {
            return Vec::new();
        }
        let is_for_mysql =
            self.drivers.example.get("DB_CONNECTION").is_some_and(|kind| kind == "mysql" || kind == "mariadb");
        let of_laravel = Kind::named(if is_for_mysql { "mariadb" } else { "postgres" }).ok();
        let of_laravel = of_laravel.zip(self.drivers.one_of(LARAVEL));
        // With an embedded database in production, the other drivers are only options.
        let is_java = self.files.has_file("pom.xml") || self.detected.builder.name().starts_with("java");
        let mut has_sql =
            ruby::sqlite_folder(self.files).is_some() || (is_java && self.drivers.packages.contains("h2"));
        let mut found = Vec::new();
        for (kind, package) in of_laravel.into_iter().chain(self.drivers.kinds()) {
            let Some(variable) = self.drivers.variable_for(kind) else { continue };
            let next = database(kind, variable, format!("it depends on {package}"));
            if next.is_sql() && has_sql {
                continue;
            }
            has_sql |= next.is_sql();
            let is_taken = found.iter().any(|other: &ProposedDatabase| other.variable == next.variable);
            if !is_taken && !self.provides(&next.variable) && !self.provides(kind.variable) {
                found.push(next);
            }
        }
        found
    }

    fn migration(&self) -> Option<String> {
        // Nothing says where an image has these files, or whether its entrypoint migrates.
        if self.detected.builder.is_image() || self.detected.effective.contains_key(&SettingKey::Release) {
            return None;
        }
        // Flask apps have a manage.py too.
        let is_meant = |path: &str| path != "manage.py" || self.drivers.packages.contains("django");
        let has = |path: &str| is_meant(path) && (self.files.has_file(path) || self.files.has_folder(path));
        // Other runtimes have npm only while they build.
        let is_node = self.detected.builder.name().starts_with("node");
        let has_script = is_node && crate::languages::node::scripts(self.files).contains_key("migrate");
        crate::languages::migrations::command(&has).or(has_script.then_some("npm run migrate")).map(str::to_owned)
    }

    /// A release command would migrate a file in a container of its own.
    fn migrating_start(&self) -> Option<String> {
        let start = self.detected.effective.get(&SettingKey::Start)?;
        let is_python = self.detected.builder.name().starts_with("python");
        let has_sqlite =
            is_python || self.drivers.one_of(SQLITE_DRIVERS).or(self.drivers.one_of("prisma[sqlite]")).is_some();
        let has_server = self.provides("DATABASE_URL") || (self.sql_server_drivers() > 0 && !self.offers_a_choice());
        let is_up_to_us = start.origin == SettingOrigin::Detected && ruby::sqlite_folder(self.files).is_none();
        if !has_sqlite || has_server || !is_up_to_us {
            return None;
        }
        Some(format!("{} && {}", self.migration()?, start.value))
    }

    /// Also in a comment: the app then has a default, which everybody can read.
    fn is_in_example(&self, variable: &str) -> bool {
        let (_, text) = self.files.env_example().filter(|_| is_program(self.detected)).unwrap_or_default();
        let mut commented = text.lines().filter_map(|line| line.trim_start().strip_prefix('#')?.split_once('='));
        self.drivers.example.contains_key(variable) || commented.any(|(name, _)| name.trim() == variable)
    }

    fn secrets(&self) -> BTreeMap<String, SecretFormat> {
        // A variable would hide the key with which the app has encrypted its data so far.
        let has_credentials = self.files.has_file("config/master.key") || self.provides("RAILS_MASTER_KEY");
        let has_value = |name: &str| {
            self.provides(name)
                || (name == "APP_KEY" && self.files.has_file(".env"))
                || (name == "SECRET_KEY_BASE" && has_credentials)
        };
        let of_packages = SECRETS.into_iter().filter(|(package, ..)| self.drivers.packages.contains(*package));
        let of_example = EXAMPLE_SECRETS.into_iter().filter(|name| self.is_in_example(name));
        let all =
            of_packages.map(|(_, name, format)| (name, format)).chain(of_example.map(|name| (name, SecretFormat::Hex)));
        all.filter(|(name, _)| !has_value(name)).map(|(name, format)| (name.to_owned(), format)).collect()
    }
}

/// For people: pairs of a label and its value.
pub fn describe(proposal: &Proposal, app: &AppName) -> Result<Vec<(String, String)>, InvalidName> {
    let mut rows =
        Vec::from_iter(proposal.settings.iter().map(|(key, one)| match (key, describe_start_command(proposal)) {
            (SettingKey::Start, Some(text)) => (key.to_string(), text),
            _ => (key.to_string(), one.to_string()),
        }));
    let mut add = |label: &str, text: String| rows.push((label.to_owned(), text));
    let has_volume = proposal.settings.keys().any(|key| matches!(key, SettingKey::Volume(_)));
    if !proposal.data_folders.is_empty() {
        add("volume", format!("{} (detected)", proposal.data_folders.join(", ")));
    } else if !has_volume {
        add("volume", "none declared".into());
    }
    for one in &proposal.databases {
        add("database", format!("{}, a new {} in {} ({})", one.name(app)?, one.kind, one.variable, one.because));
    }
    if proposal.databases.is_empty() {
        add("database", "none to create".into());
    }
    if let Some(text) = describe_release_command(proposal) {
        add("release", text);
    }
    if let Some(text) = describe_secrets(proposal) {
        add("secrets", text);
    }
    add("memory", proposal.memory.to_string());
    Ok(rows)
}

/// The start command, if it runs the migrations first.
pub fn describe_start_command(proposal: &Proposal) -> Option<String> {
    proposal.migrating_start.as_ref().map(|command| format!("{command} (with migrations for SQLite)"))
}

/// The release command that runs the migrations.
pub fn describe_release_command(proposal: &Proposal) -> Option<String> {
    proposal.migration.as_ref().map(|command| format!("{command} (for the new database)"))
}

/// The names of the secrets that are generated, if there are any.
pub fn describe_secrets(proposal: &Proposal) -> Option<String> {
    let secrets = Vec::from_iter(proposal.secrets.keys().chain(&proposal.generated));
    (!secrets.is_empty()).then(|| format!("{} (generated)", listed(&secrets)))
}
