//! Has a controller try a plan on a copy of its state, and adds the answer to the plan.

use std::collections::BTreeMap;

use anyhow::Context;
use pontoon_api::call;
use pontoon_api::dry_run::{self, AppChange, DryRun, Refusal};
use pontoon_model::AppName;

use super::current::Current;
use super::load::Wanted;
use super::plan::{Action, Change, Plan, Problem};
use crate::client::Client;
use crate::pack::Packed;
use crate::verb::builds::origin;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SiteLoss {
    Shown,
    /// It takes seconds if a name server is slow.
    Skipped,
}

pub(super) async fn complete(
    client: &Client,
    wanted: &Wanted,
    current: &Current,
    plan: &mut Plan,
    site_loss: SiteLoss,
) -> anyhow::Result<()> {
    let (mut changes, mut archives) = (Vec::new(), Vec::new());
    for (position, change) in plan.changes.iter().enumerate() {
        let is_joined = plan.changes.get(position + 1).is_some_and(|next| change.is_joined_with(next));
        let described = describe(change, is_joined, &mut archives).await;
        changes.push(described.with_context(|| format!("cannot try \"{change}\"; nothing was changed"))?);
    }
    let site_loss = site_loss == SiteLoss::Shown && plan.problems.is_empty();
    let mut head = serde_json::to_vec(&DryRun { changes, shared: wanted.shared.clone(), site_loss })?;
    head.push(b'\n');
    let asking = client.upload_after(call::dry_run_project(&plan.project), head.into(), &archives);
    let forecast = asking.await.context("the cluster cannot try the changes; nothing was changed")?;

    for (position, change) in plan.changes.iter_mut().enumerate() {
        change.restarts |= forecast.restarts.contains(&position);
    }
    for Refusal { change, error, lacks_right } in forecast.refusals {
        let change = plan.changes.get(change).context("the cluster has refused a change that was not asked for")?;
        let line = change.line;
        if lacks_right {
            let message = format!("you may not do this: {change}; {}", error.message);
            plan.forbidden.push(Problem { line, message });
        } else {
            let message = taken_domain(current, change).unwrap_or_else(|| format!("{change}: {}", error.message));
            plan.problems.push(Problem { line, message });
        }
    }
    plan.notes.extend(forecast.notes);
    plan.site_loss = forecast.site_loss;
    check_restarts(wanted, current, plan);
    plan.problems.sort_by_key(|problem| problem.line);
    Ok(())
}

async fn describe(change: &Change, is_joined: bool, archives: &mut Vec<Packed>) -> anyhow::Result<dry_run::Change> {
    let of_app = match &change.action {
        Action::CreateProject => return Ok(dry_run::Change::CreateProject),
        Action::ShareSecrets(set) => return Ok(dry_run::Change::ShareSecrets(set.clone())),
        Action::Deploy { source, manifest, variables } => {
            let packed = archives.push_mut(origin::pack(source, manifest.as_deref()).await?);
            AppChange::Deploy { bytes: packed.size, variables: variables.clone() }
        }
        Action::Request(request) => request.clone(),
    };
    let app = change.app.clone().context("it is not a change of a project")?;
    Ok(dry_run::Change::Of { app, change: of_app, is_joined })
}

/// The cluster advises to remove the domain from its app, which for a copy of a project is production.
fn taken_domain(current: &Current, change: &Change) -> Option<String> {
    let Action::Request(AppChange::AddDomain(add)) = &change.action else { return None };
    let (domain, owner) = current.domains.get_key_value(&add.domain.parse().ok()?)?;
    Some(format!(
        "the domain {domain} belongs to {owner}; choose another one, or leave all domains out with --no-domains"
    ))
}

/// `apply` restarts an app at most once. A change that needs a build or a copy cannot take over another's deployment.
pub(super) fn check_restarts(wanted: &Wanted, current: &Current, plan: &mut Plan) {
    let mut restarts: BTreeMap<&AppName, Vec<&Action>> = BTreeMap::new();
    for change in plan.changes.iter().filter(|change| change.restarts) {
        if let Some(app) = change.app.as_ref().filter(|app| current.facts.get(*app).is_some_and(|it| it.is_live)) {
            restarts.entry(app).or_default().push(&change.action);
        }
    }
    for (app, actions) in restarts {
        if current.facts[app].has_canary {
            plan.notes.push(format!("the restart of {app} can end its canary"));
        }
        let alone = actions.iter().find_map(|action| match action {
            Action::Request(AppChange::Settings(_)) => Some("settings"),
            Action::Request(AppChange::Connect(_) | AppChange::Sync) => Some("repository"),
            Action::Request(AppChange::Replicas(_)) => Some("replicas"),
            _ => None,
        });
        if let Some(key) = alone.filter(|_| actions.len() > 1) {
            let message = format!("{app} would restart twice; change its {key} in an apply of its own");
            plan.problems.push(Problem { line: wanted.line(Some(app), &[key]), message });
        }
    }
}
