//! Sets up an app for its first build, whichever client asks (docs/decisions/0067).
//!
//! All parts are tried on a copy of the state. Then one entry creates the app, and one more has all the rest, so a
//! controller that dies leaves at most an empty app.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use axum::extract::State as Context;
use data_encoding::{BASE64, HEXLOWER};
use pontoon_api::builds::proposal::{AppSetUp, ProposedDatabase, SecretFormat, SetUpApp};
use pontoon_api::data::services::{AttachTo, ChangeLinks, CreateService};
use pontoon_core::command::{StageEnv, StoreSettings};
use pontoon_core::{Command, State, check_env_value};
use pontoon_model::AppName;
use pontoon_model::accounts::Role;
use pontoon_model::operations::{Kind, Step};

use crate::apps::{env, membership};
use crate::builds::start::Builder;
use crate::data::links;
use crate::data::services::create;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, state_at};
use crate::rest::params::find_app;
use crate::rest::state_copy::StateCopy;
use crate::rest::{Api, Cluster};

pub(crate) async fn run(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Json(body): Json<SetUpApp>,
) -> ApiResult<Applied<AppSetUp>> {
    set_up(&api, &caller, key, &body).await
}

pub(crate) async fn set_up(api: &Api, caller: &Caller, key: Key, body: &SetUpApp) -> ApiResult<Applied<AppSetUp>> {
    if body.databases.len() > SetUpApp::MOST_DATABASES {
        let most = SetUpApp::MOST_DATABASES;
        return Err(ApiError::invalid(format!(
            "a new app gets at most {most} databases; create the others afterwards"
        )));
    }
    let (cluster, app) = (&api.cluster, &body.app);
    let state = cluster.state_to_seal_by().await?;
    if let Some(earlier) = key.of_item(0).and_then(|key| state.answer_to(key)) {
        earlier?;
        return Ok(answer(&state, body));
    }

    let (copy, unkeyed) = (StateCopy::of(State::clone(&state)), Key::none().sent_by(caller));
    let trial = cluster.around(&copy);
    if body.create {
        membership::create(&trial, caller, unkeyed, (app, body.project.clone())).await?;
    }
    let commands = commands(&Builder::of(api), caller, &copy.get(), body).await?;
    propose(&trial, unkeyed, commands.clone()).await?;

    let mut index = state.index();
    if body.create {
        let key = if commands.is_empty() { key } else { unkeyed };
        index = membership::create(cluster, caller, key, (app, body.project.clone())).await?;
    }
    if !commands.is_empty() {
        let partly = |error: ApiError| error.within(&format!("{app} may be set up only in part, so deploy it again"));
        index = propose(cluster, key, commands).await.map_err(partly)?;
    }
    Ok(answer(&*state_at(&cluster.feed, index).await?, body))
}

async fn propose(cluster: &Cluster, key: Key, commands: Vec<Command>) -> ApiResult<u64> {
    let (outcomes, index) = cluster.propose_all(key, commands).await?;
    outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?;
    Ok(index)
}

/// All but the creation of the app, which `state` has.
async fn commands(builder: &Builder, caller: &Caller, state: &State, body: &SetUpApp) -> ApiResult<Vec<Command>> {
    // A caller knows only the apps that existed when it was made.
    let caller = Caller::new(caller.token().clone(), caller.from(), state);
    let (cluster, name) = (&builder.cluster, &body.app);
    caller.check_access(state, name, Role::Developer)?;
    let app = find_app(state, name)?;
    if state.service(name).is_some() {
        return Err(ApiError::invalid(format!("{name} is a database or another service; see `pontoon db --help`")));
    }

    let mut commands = Vec::new();
    let lacking = body.secrets.iter().filter(|(variable, _)| !app.env.contains_key(*variable));
    let generated = lacking.map(|(variable, format)| (variable.clone(), generate(*format)));
    let variables = BTreeMap::from_iter(generated.chain(body.variables.clone()));
    variables.iter().try_for_each(|(variable, value)| check_env_value(variable, value))?;
    if !variables.is_empty() {
        let set = env::sealed(cluster, state, name, &variables)?;
        commands.push(StageEnv { app: name.clone(), set, unset: Vec::new() }.into());
    }
    if !body.links.is_empty() {
        let change = ChangeLinks { set: body.links.clone(), stage: true, ..ChangeLinks::default() };
        commands.push(links::command(cluster, &caller, state, name, &change)?.into());
    }
    if !body.settings.is_empty() {
        state.check_takes_settings(app)?;
        let settings = app.settings.clone().into_iter().chain(body.settings.clone()).collect();
        commands
            .push(StoreSettings { app: name.clone(), previous: app.settings.clone(), settings, deploy: None }.into());
    }

    let mut taken = state.pending_attachments(name);
    taken.extend(app.env.keys().cloned().chain(variables.into_keys()));
    taken.extend(body.links.values().filter_map(|link| link.variable.clone()));
    for database in body.databases.iter().filter(|database| taken.insert(database.variable.clone())) {
        let creation = creation(state, &caller, name, database)?;
        commands.push(create::operation(builder, &caller, state, &creation).await?.into());
    }
    Ok(commands)
}

fn generate(format: SecretFormat) -> String {
    let bytes = rand::random::<[u8; 32]>();
    match format {
        SecretFormat::Hex => HEXLOWER.encode(&bytes),
        SecretFormat::Laravel => format!("base64:{}", BASE64.encode(&bytes)),
    }
}

/// A database that merely has the name is refused: it may hold anybody's data.
fn creation(state: &State, caller: &Caller, app: &AppName, database: &ProposedDatabase) -> ApiResult<CreateService> {
    let name = database.name(app).map_err(|why| ApiError::invalid(why.to_string()))?;
    if state.app(&name).is_some() && caller.can_read(&name) {
        return Err(ApiError::conflict(format!(
            "{name} exists already, and is not attached to {app}. Give the app another name. Or, to use its data, run \
             `pontoon app create {app}` if necessary, then `pontoon db attach {name} --as {} --app {app}`, and deploy \
             again. Nothing was changed",
            database.variable
        )));
    }
    Ok(CreateService {
        kind: Some(database.kind.clone()),
        attach: Some(AttachTo { app: app.clone(), variable: database.variable.clone(), replace: false }),
        remove_if_failed: true,
        ..CreateService::named(name)
    })
}

fn answer(state: &State, body: &SetUpApp) -> Applied<AppSetUp> {
    let creating = |database: &ProposedDatabase| {
        let name = database.name(&body.app).ok()?;
        let mut creations = state.running_operations().filter(|row| row.plan.kind == Kind::CreateService);
        let is_for_app = |steps: &[Step]| steps.last().and_then(Step::app) == Some(&body.app);
        let operation = creations.find(|row| row.plan.app.as_ref() == Some(&name) && is_for_app(&row.plan.steps))?;
        Some((name, operation.id))
    };
    Applied { index: state.index(), body: AppSetUp { databases: body.databases.iter().filter_map(creating).collect() } }
}
