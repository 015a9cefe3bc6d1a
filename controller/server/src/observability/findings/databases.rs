//! Databases that an app does not use, that have no tables, or that it looks for on localhost.

use std::time::Duration;

use futures_util::future::join_all;
use pontoon_api::apps::findings::Finding;
use pontoon_api::states::FindingCode as Code;
use pontoon_core::State;
use pontoon_model::{Action, Advice, App, AppName, ProcessName, SettingKey, advice};
use pontoon_proto::observed::DATABASE_PORTS;

use super::{Case, files, finding};
use crate::rest::Api;
use crate::sessions::empty_databases::Content;

/// Pools connect at the first query, and a first page may need none.
const PATIENCE: Duration = Duration::from_mins(10);
/// Tables show that something has connected, most likely the release command.
const PATIENCE_WITH_TABLES: Duration = Duration::from_hours(24);

pub(super) struct Attached<'a> {
    /// Its internal name.
    pub(super) link: &'a str,
    pub(super) service: &'a AppName,
    pub(super) variable: &'a str,
    pub(super) content: Content,
}

pub(super) async fn attached<'a>(api: &Api, state: &'a State, app: &App) -> Vec<Attached<'a>> {
    let links = state.links_of(&app.name).filter_map(|(name, link)| Some((name, &link.app, link.variable.as_ref()?)));
    let mut asking = Vec::new();
    for (link, service, variable) in Vec::from_iter(links) {
        asking.push(async move {
            let content = match app.live {
                Some(live) => api.empty_databases().content(&api.terminals, state, service, live.deployment).await,
                None => Content::Unknown,
            };
            Attached { link, service, variable, content }
        });
    }
    join_all(asking).await
}

pub(super) fn findings(case: &Case<'_>) -> Vec<Finding> {
    case.attached.iter().filter_map(|attached| unused(case, attached).or_else(|| empty(case, attached))).collect()
}

/// For how long no servo has connected to it.
fn unused_for(case: &Case<'_>, attached: &Attached<'_>) -> Option<Duration> {
    let of_servo = |servo| {
        let observed = case.observed(servo).filter(|observed| observed.unused_names.contains(attached.link))?;
        Some(case.now.since(observed.since?))
    };
    case.servos().map(of_servo).min()?
}

fn own_database<'a>(case: &'a Case<'_>) -> Option<&'a str> {
    case.all_observed().flat_map(|observed| &observed.written).find_map(|place| place.database.as_deref())
}

fn unused(case: &Case<'_>, attached: &Attached<'_>) -> Option<Finding> {
    let (service, time) = (attached.service, unused_for(case, attached)?);
    let patience = if attached.content == Content::HasTables { PATIENCE_WITH_TABLES } else { PATIENCE };
    let evidence = match own_database(case) {
        Some(file) if attached.content != Content::Unknown => {
            format!("it writes to {file}, and has not connected to {service}")
        }
        _ if time >= patience => format!("it has not connected to {service} in {} minutes", time.as_secs() / 60),
        _ => return None,
    };
    Some(finding(Code::DatabaseUnused, service.as_str(), evidence, how_to_use(attached)))
}

fn empty(case: &Case<'_>, attached: &Attached<'_>) -> Option<Finding> {
    if attached.content != Content::Empty {
        return None;
    }
    let mut evidence = format!("{} has no tables", attached.service);
    if unused_for(case, attached).is_some() {
        evidence += ", and the app has not connected to it yet";
    }
    Some(finding(Code::DatabaseEmpty, attached.service.as_str(), evidence, how_to_migrate(case).text))
}

fn how_to_use(Attached { service, variable, .. }: &Attached<'_>) -> String {
    format!("Check that the app reads ${variable}, or give its own settings the values from `pontoon db url {service}`")
}

fn how_to_create(case: &Case<'_>, kind: &str) -> String {
    format!("Create the database with `pontoon db create {kind} {app}-{kind} --attach {app}`", app = case.app.name)
}

/// For a variable that attaching a database sets.
pub(super) fn how_to_get(case: &Case<'_>, variable: &str) -> Option<Advice> {
    let kinds = [("DATABASE_URL", "postgres"), ("REDIS_URL", "valkey"), ("MONGODB_URI", "mongodb")];
    let (_, kind) = kinds.into_iter().find(|(name, _)| *name == variable)?;
    let (app, variable) = (&case.app.name, variable.to_owned());
    let name = format!("{app}-{kind}").parse().ok().filter(|name| case.state.app(name).is_none())?;
    let set = case.set_variable(&variable);
    // Only a first build waits for a database.
    let retries = case.to_retry().filter(|_| case.app.live.is_none());
    let create = Action::CreateDatabase { app: app.clone(), name, engine: kind.to_owned(), variable, retries };
    Some(advice!("Create the database with {}, or set the variable with {}", create, set))
}

pub(super) fn on_localhost(case: &Case<'_>, port: u16) -> Option<Finding> {
    let (_, kind) = DATABASE_PORTS.into_iter().find(|(usual, _)| *usual == port)?;
    let is_of_kind = |one: &&Attached<'_>| case.state.service(one.service).is_some_and(|service| service.kind == kind);
    let create = || format!("{}, and let the app read the variable that this sets", how_to_create(case, kind));
    let fix = case.attached.iter().find(is_of_kind).map_or_else(create, how_to_use);
    Some(finding(
        Code::LocalDatabase,
        kind,
        format!("it looks for a database on localhost:{port}, where none runs"),
        fix,
    ))
}

/// Migrations do not help an app that uses another database.
pub(super) fn how_to_migrate(case: &Case<'_>) -> Advice {
    let may_be_unused = |one: &&Attached<'_>| {
        let is_sql = case.state.service(one.service).is_some_and(|service| service.variable == "DATABASE_URL");
        is_sql && (case.app.live.is_none() || unused_for(case, one).is_some())
    };
    let first = case.attached.iter().find(may_be_unused).map(|one| format!("{}. ", how_to_use(one)));
    Advice::from(first.unwrap_or_default()).and(how_to_run_migrations(case))
}

/// Of the newest release, which may not have gone live.
fn has_release_command(case: &Case<'_>) -> bool {
    let newest = case.state.releases(&case.app.name).next_back();
    newest.is_some_and(|release| release.processes.contains_key(&ProcessName::release()))
}

fn how_to_run_migrations(case: &Case<'_>) -> Advice {
    let known = case.all_observed().find_map(|observed| observed.migrate_command.as_deref());
    let mut places = case.all_observed().flat_map(|observed| &observed.written);
    let volume = places.find(|place| place.database.is_some()).map(|place| files::how_to_keep(case, place));
    let release = case.set(SettingKey::Release, known);
    // A command such as `init-db` may drop the tables first, so it must not run with each release.
    let once = format!("create them with the app's own command: `pontoon exec --app {} -- COMMAND`", case.app.name);
    // `exec` runs the live code, which lacks the migrations of a newer release.
    let newest = case.state.releases(&case.app.name).next_back().map(|release| release.number);
    let is_held_back = case.app.live.is_some_and(|live| !case.app.been_live.contains(&newest.unwrap_or(live.release)));
    match (volume, known, case.attached.first()) {
        (Some(volume), Some(_), _) => {
            let migrate =
                if has_release_command(case) { "deploy again".into() } else { advice!("add one: {}", release) };
            let why = Advice::from("A release command creates tables, but those in a file last only in a volume. ");
            why.and(volume).and(". Then ").and(migrate)
        }
        (Some(volume), None, _) => {
            volume.within(|volume| format!("Tables in a file last only in a volume. {volume}. Then {once}"))
        }
        (None, _, Some(_)) if has_release_command(case) => {
            let settings = case.command("settings list");
            Advice::from(format!(
                "The app has a release command, which {settings} shows. Make sure that it runs the migrations, \
                 add any that are missing, and deploy again"
            ))
        }
        (None, _, None) if has_release_command(case) => advice!(
            "The release command runs in a container of its own, so a SQLite file keeps its tables only in a volume. \
             Make the file's folder one, with {}. For a database server, check that the command migrates",
            case.add_volume(None)
        ),
        (None, Some(_), _) => advice!("Run the app's migrations before each release: {}", release),
        (None, None, Some(Attached { service, .. })) => advice!(
            "Run the app's migrations with {}. If {service} is empty, you can also load its schema with \
             `pontoon db import {service} FILE`",
            release
        ),
        (None, None, None) if is_held_back => advice!("Run the app's migrations before each release: {}", release),
        (None, None, None) if case.app.live.is_some() => format!("To get its tables, {once}").into(),
        (None, None, None) => advice!(
            "Run the app's migrations first. For a SQLite file, begin its start command with `MIGRATE &&`: {}. For a \
             server: {}",
            case.set(SettingKey::Start, None),
            release
        ),
    }
}
