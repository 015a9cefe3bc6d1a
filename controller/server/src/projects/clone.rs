//! Copies the set-up of a project. Its apps get no release, since they would start with production's keys to other services.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::projects::{CloneProject, ClonedProject};
use pontoon_core::State;
use pontoon_core::command::{CreateProject, ProjectCopy};
use pontoon_core::operations::steps::{self, Clones};
use pontoon_model::{AppName, CollectMap, Link, ProjectName, Secret};

use super::variables::{sealed, variables};
use crate::apps::env::place;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path};
use crate::rest::params::{find_app, find_project};

/// For a request that waits. The operation goes on after that.
const TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
/// Parts of the schemes of their URLs.
const DATABASE_SCHEMES: [&str; 8] =
    ["postgres", "mysql", "mariadb", "mongodb", "redis", "valkey", "sqlserver", "libsql"];
const HOST_KEYS: [&str; 2] = ["host", "server"];

pub(crate) async fn clone(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(of): Path<ProjectName>,
    Json(body): Json<CloneProject>,
) -> ApiResult<Applied<ClonedProject>> {
    let mut cloned = start(&cluster, &caller, key, &of, &body).await?;
    if let Some(operation) = cloned.body.operation
        && !body.detach
    {
        cluster.until_succeeded(operation, TIMEOUT).await?;
        cloned.index = cluster.feed.look(State::index);
    }
    Ok(cloned)
}

async fn start(
    cluster: &Cluster,
    caller: &Caller,
    key: Key,
    of: &ProjectName,
    CloneProject { to, with_data, .. }: &CloneProject,
) -> ApiResult<Applied<ClonedProject>> {
    caller.check_admin("")?;
    let state = cluster.state_to_seal_by().await?;
    let mut cloned = plan(&state, of, to, *with_data)?;
    let mut apps = BTreeMap::new();
    for (old, new) in &cloned.apps {
        let mut values = variables_of(cluster, &state, old)?;
        cloned.notes.extend(drop_outside_databases(old, &mut values));
        let seal = |(name, value): (&String, &String)| {
            ApiResult::Ok((name.clone(), cluster.sealing.seal(state.trust(), &place(new, name), value)?))
        };
        apps.insert(old.clone(), (new.clone(), values.iter().map(seal).try_collect_map()?));
    }
    for (old, new) in &cloned.databases {
        apps.insert(old.clone(), (new.clone(), BTreeMap::new()));
    }
    let mut values = variables(cluster, &state, of)?;
    cloned.notes.extend(drop_outside_databases(of, &mut values));
    let variables = sealed(cluster, &state, to, &values)?;
    let create = CreateProject { project: to.clone(), copy: Some(ProjectCopy { of: of.clone(), variables, apps }) };
    let clones = Clones { apps: &cloned.apps, databases: &cloned.databases, with_data: *with_data };
    let plan = steps::clone_project(&state, of, to, clones, caller.as_author());
    let Applied { index, body: operation } = cluster.start_operation(key, plan, Some(vec![create.into()])).await?;
    Ok(Applied { index, body: ClonedProject { operation: Some(operation.id), ..cloned } })
}

fn plan(state: &State, of: &ProjectName, to: &ProjectName, with_data: bool) -> ApiResult<ClonedProject> {
    let project = find_project(state, of)?;
    let mut plan =
        ClonedProject { apps: BTreeMap::new(), databases: BTreeMap::new(), notes: Vec::new(), operation: None };
    if !project.services.is_empty() {
        plan.notes.push(format!(
            "the services of its compose file or template were not copied, nor their data; deploy that as {to}"
        ));
    }
    let is_copied = |name: &&AppName| project.service_of(name).is_none() && state.primary_of(name).is_none();
    let copied: Vec<_> =
        state.apps_in(of).filter(|app| app.preview_of.is_none()).map(|app| &app.name).filter(is_copied).collect();
    for &old in &copied {
        let new = pontoon_api::projects::name_in_copy(old, of, to).map_err(ApiError::invalid)?;
        let is_database = state.service(old).is_some();
        if is_database && state.live_release(old).is_none() {
            return Err(ApiError::conflict(format!(
                "{old} has not started yet, so it cannot be copied; wait for it, or destroy it"
            )));
        }
        if is_database { &mut plan.databases } else { &mut plan.apps }.insert(old.clone(), new);
        let left = [
            (state.edge().domains_of(old).next().is_some(), "its domains"),
            (state.edge().ports_of(old).next().is_some(), "its TCP ports"),
            (state.app(old).is_some_and(|app| !app.jobs.is_empty()), "the cron jobs that are not in its source"),
            (state.git_of(old).is_some(), "its git settings"),
            (state.replication_of(old).is_some() || state.standby_of(old).is_some(), "its standbys"),
            (with_data && !is_database && state.volumes_of(old).is_some(), "the files in its volumes"),
        ];
        let links = state
            .links_of(old)
            .filter(|(_, link)| !copied.contains(&&link.app))
            .map(|(_, link)| format!("its link to {}", link.app));
        let left: Vec<_> =
            left.into_iter().filter(|(is_left, _)| *is_left).map(|(_, what)| what.to_owned()).chain(links).collect();
        plan.notes.extend((!left.is_empty()).then(|| format!("not copied from {old}: {}", left.join(", "))));
    }
    Ok(plan)
}

/// Without the URLs of attached databases.
fn variables_of(cluster: &Cluster, state: &State, app: &AppName) -> ApiResult<BTreeMap<String, String>> {
    let is_attachment = |name: &String| state.links_of(app).any(|(_, link)| link.variable.as_ref() == Some(name));
    let open =
        |(name, value): (&String, &Secret)| Ok((name.clone(), cluster.sealing.open_one(&place(app, name), value)?));
    find_app(state, app)?.env.iter().filter(|(name, _)| !is_attachment(name)).map(open).try_collect_map()
}

/// The copy's migrations would change production's data. Returns a note if there were any.
fn drop_outside_databases(owner: &dyn Display, values: &mut BTreeMap<String, String>) -> Option<String> {
    let names = Vec::from_iter(values.extract_if(.., |_, value| is_outside_database(value)).map(|(name, _)| name));
    let why = "a copy must not use the same database outside the cluster";
    (!names.is_empty()).then(|| format!("not copied from {owner}: {}, since {why}", names.join(", ")))
}

/// Whether it is a URL, or a string such as `host=… password=…`. The names of compose services have no dot.
fn is_outside_database(value: &str) -> bool {
    let host = match value.split_once("://") {
        Some((scheme, rest)) if DATABASE_SCHEMES.iter().any(|known| scheme.contains(known)) => {
            rest.rsplit('@').next().and_then(|address| address.split(['/', '?', ':']).next())
        }
        _ => {
            let mut pairs = value.split([' ', ';']).filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| HOST_KEYS.contains(&key.to_lowercase().as_str())).map(|(_, host)| host)
        }
    };
    host.is_some_and(|host| host.contains('.') && !host.starts_with("127.") && !host.ends_with(Link::SUFFIX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_urls_of_outside_databases_are_left_out() {
        let outside = ["postgresql://a:b@db.example.com/shop", "jdbc:mysql://10.0.0.5:3306", "mongodb+srv://a.example"];
        let others = ["postgres://a.b:c.d@db:5432/a.b", "redis://127.0.0.1", "https://api.example.com", "mysql"];
        assert!(outside.into_iter().all(is_outside_database));
        assert!(
            ["user=a host=db.example.com", "Server=db.example.com;Password=a"].into_iter().all(is_outside_database)
        );
        assert!(!is_outside_database("postgres://a:b@db.internal:5432/app"));
        assert!(!others.into_iter().any(is_outside_database));
    }
}
