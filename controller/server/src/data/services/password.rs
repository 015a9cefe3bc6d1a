//! Rotates the password of a service. The service accepts both passwords while its apps change over. They are in its variables, so
//! another operation can continue one that has stopped.

use std::collections::BTreeMap;

use pontoon_api::states::ServiceState;
use pontoon_core::State;
use pontoon_core::command::{ChangeEnv, ChangeLinks, StepCommand};
use pontoon_core::operations::steps;
use pontoon_model::CollectMap;
use pontoon_model::accounts::Role;
use pontoon_model::operations::Kind;
use pontoon_model::{AppName, Capability, Link, ServiceSettings};

use super::{credentials_of, find, random_password, settings_of, url_of};
use crate::apps::env;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::operation::{Started, started_before};

type Variables = BTreeMap<String, String>;

pub(super) async fn start(
    cluster: &Cluster,
    caller: &Caller,
    key: Key,
    name: &AppName,
    keep_old: bool,
) -> ApiResult<Started> {
    let state = cluster.state_to_seal_by().await?;
    if let Some(started) = started_before(&state, key)? {
        return Ok(started);
    }
    if let Some(primary) = state.primary_of(name) {
        return Err(ApiError::conflict(format!(
            "{name} is a standby; `pontoon db rotate-password {primary}` changes the password of both"
        )));
    }
    // One that runs is refused by name, although it has restarted a server.
    let is_rotating = state
        .running_operations()
        .any(|other| other.plan.kind == Kind::RotatePassword && other.plan.app.as_ref() == Some(name));
    for server in steps::servers_of(&state, name) {
        caller.check_change(&state, server)?;
        let service = find(&state, server)?;
        if let Some(why) = service.lacks(Capability::PreviousPassword, "rotate its password") {
            return Err(ApiError::conflict(why));
        }
        if service.state != ServiceState::Ready && !is_rotating {
            return Err(ApiError::conflict(format!(
                "{server} is {}, so nothing was changed; try again when it is ready",
                service.state
            )));
        }
    }
    if caller.is_of_projects() && !attachments(&state, name).keys().all(|app| caller.can_read(app)) {
        return Err(ApiError::forbidden(format!(
            "{name} is attached to an app of another project, which would restart; ask somebody of both projects"
        )));
    }
    attachments(&state, name).keys().try_for_each(|app| caller.check_access(&state, app, Role::Developer))?;
    let plan = steps::rotate_password(&state, name, keep_old, caller.as_author());
    cluster.start_operation(key, plan, Some(vec![add(cluster, &state, name)?])).await
}

/// The command that makes a server accept the new password.
pub(crate) fn add(cluster: &Cluster, state: &State, server: &AppName) -> ApiResult<StepCommand> {
    let set = match state.primary_of(server) {
        Some(primary) => passwords_of(cluster, state, primary)?,
        None => {
            let alternates = settings_of(state, server)?.supports.contains(&Capability::AlternateUser);
            rotated(passwords_of(cluster, state, server)?, alternates)
        }
    };
    Ok(ChangeEnv { app: server.clone(), set: env::sealed(cluster, state, server, &set)?, unset: Vec::new() }.into())
}

fn passwords_of(cluster: &Cluster, state: &State, service: &AppName) -> ApiResult<Variables> {
    let mut variables = credentials_of(cluster, state, service)?;
    variables.remove(ServiceSettings::REPLICATION_PASSWORD);
    Ok(variables)
}

/// The variables of a new rotation, or of the one that has begun.
fn rotated(mut env: Variables, alternates_user: bool) -> Variables {
    if env.contains_key(ServiceSettings::PREVIOUS_PASSWORD) {
        return env;
    }
    let old = env.insert(ServiceSettings::PASSWORD.to_owned(), random_password());
    env.extend(old.map(|old| (ServiceSettings::PREVIOUS_PASSWORD.to_owned(), old)));
    if alternates_user {
        let [first, second] = ServiceSettings::USERS;
        let next = if env.get(ServiceSettings::USER).is_some_and(|now| now == second) { first } else { second };
        env.insert(ServiceSettings::USER.to_owned(), next.to_owned());
    }
    env
}

/// By app: its links to the service that have a variable, with their names.
fn attachments<'a>(state: &'a State, service: &'a AppName) -> BTreeMap<&'a AppName, Vec<(&'a String, &'a Link)>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for (app, name, link) in state.links_to(service).filter(|(_, _, link)| link.variable.is_some()) {
        found.entry(app).or_default().push((name, link));
    }
    found
}

/// The commands that deploy the apps that are attached now with the new password.
pub(crate) fn give(
    cluster: &Cluster,
    caller: &Caller,
    state: &State,
    service: &AppName,
) -> ApiResult<Vec<StepCommand>> {
    let passwords = passwords_of(cluster, state, service)?;
    if !passwords.contains_key(ServiceSettings::PREVIOUS_PASSWORD) {
        return Err(ApiError::conflict(format!("the passwords of {service} were changed meanwhile")));
    }
    let accounts = Accounts::of(&passwords);
    let mut commands = Vec::new();
    for (app, links) in attachments(state, service) {
        caller.check_access(state, app, Role::Developer)?;
        let mut current = env::opened(cluster, state, app)?;
        let mut set = Variables::new();
        for (name, link) in links {
            let mut renewed = match link.read_only {
                true => super::urls::current(cluster, state, app, name, link)?,
                false => accounts.renewed(current.clone(), name),
            };
            if let Some(variable) = link.variable.as_ref().filter(|variable| !renewed.contains_key(*variable)) {
                // It has an even older password.
                renewed.insert(variable.clone(), url_of(cluster, state, name, link)?);
            }
            current.extend(renewed.clone());
            set.extend(renewed);
        }
        // Unlike `ChangeEnv`, this makes them variables that a rollback leaves alone.
        let env = env::sealed(cluster, state, app, &set)?;
        commands.push(ChangeLinks { app: app.clone(), set: [].into(), unset: Vec::new(), env, stage: false }.into());
    }
    Ok(commands)
}

/// The beginnings of URLs, up to the host name.
struct Accounts {
    old: String,
    new: String,
}

impl Accounts {
    fn of(env: &BTreeMap<String, String>) -> Self {
        let [first, second] = ServiceSettings::USERS;
        let (old_user, new_user) = match env.get(ServiceSettings::USER) {
            Some(user) if user == second => (format!("//{first}"), format!("//{second}")),
            Some(_) => (format!("//{second}"), format!("//{first}")),
            None => Default::default(),
        };
        let account = |user: String, variable: &str| {
            let pattern = ServiceSettings { url: user + ":{password}@", ..ServiceSettings::default() };
            pattern.url_for("", env.get(variable).map_or("", String::as_str))
        };
        Self {
            old: account(old_user, ServiceSettings::PREVIOUS_PASSWORD),
            new: account(new_user, ServiceSettings::PASSWORD),
        }
    }

    /// The variables with a URL of the link. Users add parameters to it, and copy it into other variables.
    fn renewed(&self, env: BTreeMap<String, String>, link: &str) -> BTreeMap<String, String> {
        let [old, new] = [&self.old, &self.new].map(|account| format!("{account}{link}{}", Link::SUFFIX));
        let renewed = env.into_iter().map(|(name, value)| (name, value.replace(&old, &new)));
        renewed.filter(|(_, value)| value.contains(&new)).collect_map()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    #[test]
    fn copies_of_the_url_keep_their_parameters_and_other_services_their_password() {
        let accounts = Accounts::of(&map([
            (ServiceSettings::USER, "app_alt"),
            (ServiceSettings::PASSWORD, "new"),
            (ServiceSettings::PREVIOUS_PASSWORD, "o/d"),
        ]));
        let env = map([
            ("COPY", "postgres://app:o%2Fd@db.internal:5432/app?pool=5"),
            ("OTHER", "postgres://app:o%2Fd@other.internal:5432/app"),
        ]);
        assert_eq!(accounts.renewed(env, "db"), map([("COPY", "postgres://app_alt:new@db.internal:5432/app?pool=5")]));
    }
}
