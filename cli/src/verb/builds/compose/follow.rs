//! Shows what a deploy of a project changes, and follows it. The cluster needs no help with it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use pontoon_api::projects::{ProjectDeploy, ProjectPlan, Step};
use pontoon_api::query::OutputQuery;
use pontoon_api::states::{BuildState, ProjectDeployState, StepState, ValueSource};
use pontoon_api::{LogLine, call};
use pontoon_model::{BuildId, ProjectName};

use crate::client::Client;
use crate::follow::Follower;
use crate::output::{self, or_none, table};
use crate::progress::Progress;
use crate::session::Session;
use crate::wait;

const POLL: Duration = Duration::from_millis(200);

pub(crate) fn print_changes(plan: &ProjectPlan) {
    plan.notes.iter().for_each(|note| output::note(&format!("note: {note}")));
    for service in &plan.services {
        output::note(&match service.changes.as_slice() {
            [] => format!("{} is unchanged", service.name),
            changes => format!("{}: {}", service.name, changes.join("; ")),
        });
    }
    super::plan::show(plan);
}

/// Prints the apps once the deploy has succeeded, and returns its id.
pub(crate) async fn to_its_end(session: &Session, plan: &ProjectPlan) -> anyhow::Result<u64> {
    let (name, id) = (&plan.project, plan.deploy.context("the cluster did not start a deploy")?);
    let on_interrupt = format!(
        "the deploy continues; `pontoon project show {name}` shows it, and `pontoon project cancel {name}` stops it"
    );
    wait::unless_interrupted(follow(&session.client, name, id), &on_interrupt).await?;
    let mut apps = Vec::new();
    for service in &plan.services {
        apps.push(session.client.send(call::show_app(&service.app)).await?);
    }
    let rows = plan.services.iter().zip(&apps);
    let rows = rows.map(|(service, app)| {
        [service.name.clone(), app.name.to_string(), or_none(app.live), or_none(service.url.as_ref())]
    });
    output::print(session.format, &apps, |_| table(["SERVICE", "APP", "LIVE", "URL"], rows))?;
    if plan.template_digest.is_none() && plan.values.iter().any(|value| value.source == ValueSource::Generated) {
        output::note(&format!("`pontoon project env list {name} --show` prints the generated values"));
    }
    let names = Vec::from_iter(plan.services.iter().map(|service| service.app.clone()));
    crate::second_copies::warn_of_only_copies(&session.client, &names).await;
    Ok(id)
}

async fn follow(client: &Client, name: &ProjectName, id: u64) -> anyhow::Result<()> {
    let (progress, mut states, mut logs) = (Progress::start(), BTreeMap::new(), BTreeSet::new());
    loop {
        let deploy = wait::appeared(async || client.send(call::show_project(name)).await).await?.deploy;
        let deploy = deploy.filter(|deploy| deploy.id == id);
        let deploy = deploy.with_context(|| {
            format!("{name} has been deployed again or destroyed; see `pontoon project show {name}`")
        })?;
        for step in &deploy.steps {
            print_build_log(client, step, &mut logs, &progress).await;
            if states.insert(step.service.clone(), step.state.clone()).is_none_or(|before| before != step.state) {
                print_step(client, step, &progress).await;
            }
        }
        match deploy.state {
            ProjectDeployState::Running => progress.now(&running(&deploy)),
            ProjectDeployState::Done => return Ok(()),
            _ => return failure(name, &deploy),
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Builds may run at the same time, but their logs are printed one after the other. Only their outcome counts, so errors are passed over.
async fn print_build_log(client: &Client, step: &Step, printed: &mut BTreeSet<BuildId>, progress: &Progress) {
    let Some(id) = step.build.filter(|id| !printed.contains(id) && step.state != StepState::Skipped) else { return };
    let Some(build) =
        client.send(call::show_build(&step.app, id)).await.ok().filter(|build| build.state != BuildState::Queued)
    else {
        return;
    };
    progress.now(&format!("building {}", step.service));
    let each = |line: LogLine| {
        progress.line(&format!("{} | {}", step.service, line.text));
        Ok(())
    };
    let mut log = Follower::default();
    let _ = log.follow(async || client.lines(call::build_log(&step.app, id, &OutputQuery::FOLLOW)).await, each).await;
    if log.has_seen_any() || build.state != BuildState::Running {
        printed.insert(id);
        wait::last_lines(progress, if log.has_seen_any() { &[] } else { &build.last_lines });
    }
}

async fn print_step(client: &Client, step: &Step, progress: &Progress) {
    let deployment = match step.deployment.filter(|_| step.state != StepState::Starting) {
        Some(id) => client.send(call::show_deployment(&step.app, id)).await.ok(),
        None => None,
    };
    match step.state {
        StepState::Starting => progress.step(&format!("{} is starting", step.service)),
        StepState::Done => progress.step(&format!("{} is deployed", step.service)),
        StepState::Failed => progress.step(&format!("{} has failed", step.service)),
        _ => {}
    }
    if let Some(deployment) = deployment {
        wait::last_lines(progress, &deployment.last_lines);
        deployment.warnings.iter().for_each(|warning| progress.line(&format!("warning: {}: {warning}", step.service)));
    }
}

fn running(deploy: &ProjectDeploy) -> String {
    let active = deploy.steps.iter().filter(|step| matches!(step.state, StepState::Building | StepState::Starting));
    let text = |step: &Step| {
        format!(
            "{} is {}{}",
            step.service,
            step.state,
            step.reason.as_ref().map_or(String::new(), |why| format!(" ({why})"))
        )
    };
    Some(active.map(text).collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty()).unwrap_or("waiting".into())
}

fn failure(name: &ProjectName, deploy: &ProjectDeploy) -> anyhow::Result<()> {
    let with = |state: StepState| deploy.steps.iter().filter(move |step| step.state == state);
    let names = |state, what: &str| {
        let names: Vec<&str> = with(state).map(|step| step.service.as_str()).collect();
        (!names.is_empty()).then(|| format!("\n{what}: {}", names.join(", ")))
    };
    let left: String =
        [names(StepState::Done, "deployed"), names(StepState::Skipped, "not deployed")].into_iter().flatten().collect();
    let reasons: String =
        with(StepState::Failed).map(|step| format!("\n{}: {}", step.service, or_none(step.reason.as_ref()))).collect();
    ensure!(!reasons.is_empty(), "the deploy of {name} was cancelled{left}");
    bail!("the deploy of {name} has failed{reasons}{left}\nNo data was removed. Correct the cause, and deploy again")
}
