//! Waits for the deployment that a change started, and shows its progress.

use std::future::Future;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use pontoon_api::observability::usage::UnkeptFiles;
use pontoon_api::query::OutputQuery;
use pontoon_api::states::{BuildState, DeploymentState, FindingCode, ServoState};
use pontoon_api::{App, Build, Changed, Deployment, LogLine, Servo, call};
use pontoon_model::{AppName, DeploymentId, ProcessName, ReleaseNumber};

use crate::args::{Format, WaitArg};
use crate::client::{Client, ClientError};
use crate::error::Interrupted;
use crate::follow::{FollowError, Follower};
use crate::progress::Progress;
use crate::session::Session;
use crate::{findings, output, scale};
use pontoon_api::projects::ProjectChanged;

/// Interval between two requests: short compared with the start of a container, long compared with a request.
pub(crate) const POLL: Duration = Duration::from_millis(100);
/// Between two questions why a servo is not ready yet.
const OBSTACLE_POLL: Duration = Duration::from_secs(1);
/// How long a new object may be unknown to a controller that lags behind.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(5);

/// Prints the build's log until it ends, and returns the deployment that it started.
pub(crate) async fn build(
    client: &Client,
    app: &AppName,
    mut build: Build,
    progress: &Progress,
) -> anyhow::Result<DeploymentId> {
    let id = build.id;
    let mut log = Follower::default();
    loop {
        match build.state {
            BuildState::Failed => {
                if !log.has_seen_any() {
                    last_lines(progress, &build.last_lines);
                }
                let reason = build.reason.as_deref().unwrap_or("unknown reason");
                bail!("the build of {app} failed: {reason}");
            }
            BuildState::Succeeded => {
                if let Some(deployment) = build.deployment {
                    build.notes.iter().for_each(|note| progress.line(&output::escaped(note)));
                    return Ok(deployment);
                }
            }
            BuildState::Queued => match &build.reason {
                Some(reason) => progress.now(&format!("the build is waiting: {reason}")),
                None => progress.now("the build is waiting for a host"),
            },
            _ => {
                progress.now("building");
                let shown = log
                    .follow(
                        async || client.lines(call::build_log(app, id, &OutputQuery::FOLLOW)).await,
                        |line| {
                            progress.line(&line.text);
                            Ok(())
                        },
                    )
                    .await;
                // Not fatal: only the build's state counts, and the log is unavailable while its host or a controller
                // is down.
                if let Err(FollowError::Log(error)) = shown {
                    tracing::debug!(%error, "cannot read the build log");
                }
            }
        }
        tokio::time::sleep(POLL).await;
        build = appeared(async || client.send(call::show_build(app, id)).await).await?;
    }
}

/// Waits until a deployment is live; if it fails, the error has its reason.
pub(crate) async fn deployment(
    client: &Client,
    app: &AppName,
    id: DeploymentId,
    progress: &Progress,
) -> anyhow::Result<Deployment> {
    tokio::select! {
        ended = Box::pin(until_over(client, app, id, progress)) => ended,
        never = Box::pin(name_obstacle(client, app, progress)) => match never {},
    }
}

/// The deployment goes on until its timeout, since the app may yet open the right port, or recover.
async fn name_obstacle(client: &Client, app: &AppName, progress: &Progress) -> ! {
    let mut at_first = None;
    loop {
        tokio::time::sleep(OBSTACLE_POLL).await;
        let Ok(found) = client.send(call::show_findings(app)).await else { continue };
        let at_first = at_first.get_or_insert_with(|| found.findings.clone());
        let obstacle = found.findings.iter().find_map(|finding| match finding.code {
            FindingCode::WrongAddress => Some(findings::describe(finding)),
            FindingCode::PageFails if !at_first.contains(finding) => Some(output::one_line(&finding.evidence).into()),
            _ => None,
        });
        if let Some(text) = obstacle {
            text.lines().for_each(|line| progress.line(line));
            progress.line("in case the app is still starting, the deploy may wait until its health check times out");
            std::future::pending::<!>().await;
        }
    }
}

async fn until_over(
    client: &Client,
    app: &AppName,
    id: DeploymentId,
    progress: &Progress,
) -> anyhow::Result<Deployment> {
    let (mut log, mut followed) = (Follower::default(), None);
    loop {
        let deployment = appeared(async || client.send(call::show_deployment(app, id)).await).await?;
        if let Some(servo) = deployment.release_servo {
            // The postdeploy command comes after the release command.
            if followed.replace(servo).is_some_and(|before| before != servo) {
                log = Follower::default();
            }
            let command = if deployment.state == DeploymentState::Checking { "postdeploy" } else { "release" };
            progress.now(&format!("running the {command} command"));
            let each = |line: LogLine| {
                progress.line(&line.text);
                Ok(())
            };
            // Not fatal: only the result counts, and the log is unavailable while its host or a controller is down.
            if let Err(FollowError::Log(error)) =
                log.follow(async || client.lines(call::servo_log(app, servo, &OutputQuery::FOLLOW)).await, each).await
            {
                tracing::debug!(%error, "cannot read the log of a deployment's command");
            }
            tokio::time::sleep(POLL).await;
            continue;
        }
        match deployment.state {
            DeploymentState::Done => return Ok(deployment),
            DeploymentState::Failed => {
                let left = what_is_left(client, app).await.unwrap_or_default();
                let found = findings::paragraphs(app, &findings::soon(client, app).await);
                return Err(anyhow!("{}{found}", failure(&deployment, &left, progress)));
            }
            _ => progress.now(&step(&deployment)),
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the watch time of a live release is over; if it was rolled back, the error has the reason.
pub(crate) async fn watched(
    client: &Client,
    app: &AppName,
    mut deployment: Deployment,
    progress: &Progress,
) -> anyhow::Result<Deployment> {
    while deployment.watched {
        progress.now(&format!("{} is live; watching whether it stays up", deployment.release));
        tokio::time::sleep(POLL).await;
        deployment = appeared(async || client.send(call::show_deployment(app, deployment.id)).await).await?;
    }
    if deployment.state == DeploymentState::Failed {
        last_lines(progress, &deployment.last_lines);
        let reason = deployment.reason.as_deref().unwrap_or("unknown reason");
        return Err(anyhow!("{} did not stay up: {reason}", deployment.release));
    }
    Ok(deployment)
}

/// Retries while the answer is "not found", as the controller may not have applied the change yet.
pub(crate) async fn appeared<T>(request: impl AsyncFn() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let started = std::time::Instant::now();
    loop {
        match request().await {
            Err(error) if error.is_not_found() && started.elapsed() < APPEAR_TIMEOUT => {
                tokio::time::sleep(POLL).await;
            }
            answer => return answer,
        }
    }
}

/// Describes what a deployment is doing.
fn step(deployment: &Deployment) -> String {
    let Deployment { ready, wanted, .. } = deployment;
    let step = match deployment.state {
        DeploymentState::Switching => "switching traffic".to_owned(),
        DeploymentState::Releasing => "waiting to run the release command".to_owned(),
        _ if *wanted == 0 => "nothing to start".to_owned(),
        _ if *ready == 0 => format!("placing and starting {wanted} {}", servos(*wanted)),
        DeploymentState::Replacing => format!("{ready} of {wanted} {} ready, replacing the others", servos(*wanted)),
        _ => format!("{ready} of {wanted} {} ready", servos(*wanted)),
    };
    match &deployment.reason {
        Some(reason) => format!("{step}; waiting: {reason}"),
        None => step,
    }
}

pub(crate) fn servos(count: u32) -> &'static str {
    if count == 1 { "servo" } else { "servos" }
}

/// Continues the sentence that a deployment has failed. One in place has stopped the previous release, which may not start again.
async fn what_is_left(client: &Client, name: &AppName) -> Result<String, ClientError> {
    let app = client.send(call::show_app(name)).await?;
    let Some(live) = app.live else { return Ok(", and nothing is live yet".to_owned()) };
    let is_ready = |servo: &Servo| servo.release == live && servo.one_off.is_none() && servo.state == ServoState::Ready;
    let is_scaled_to_zero = app.scale.values().all(|wanted| scale::total(wanted) == 0);
    Ok(match is_scaled_to_zero || client.send(call::list_servos(name)).await?.iter().any(is_ready) {
        true => ", and the previous release stays live".to_owned(),
        false => format!(", and {live} has no ready servo now (`pontoon ps --app {name}` shows whether it returns)"),
    })
}

fn failure(deployment: &Deployment, left: &str, progress: &Progress) -> anyhow::Error {
    last_lines(progress, &deployment.last_lines);
    let reason = deployment.reason.as_deref().unwrap_or("unknown reason");
    if deployment.superseded {
        return anyhow!("the deployment of {} was superseded: {reason}", deployment.release);
    }
    anyhow!("the deployment of {} failed{left}: {reason}", deployment.release)
}

/// Prints the last lines of output before a failure.
pub(crate) fn last_lines(progress: &Progress, lines: &[String]) {
    if !lines.is_empty() {
        progress.line("last lines of output:");
        lines.iter().for_each(|line| progress.line(&format!("  {line}")));
    }
}

/// After a change: waits for the deployment that it started, if any, and prints the result. `done` is the message if
/// there is nothing to wait for.
pub(crate) async fn change(
    session: &Session,
    app: &AppName,
    changed: Changed,
    wait: &WaitArg,
    done: &str,
) -> anyhow::Result<()> {
    let Some(id) = changed.deployment.filter(|_| !wait.no_wait) else {
        return Ok(output::print(session.format, &changed, |_| done.to_owned())?);
    };
    let progress = Progress::start();
    warn_of_unkept_files(&session.client, app, &progress).await;
    let on_interrupt = format!("the deployment continues in the cluster; `pontoon ps --app {app}` shows its progress");
    let deployment = unless_interrupted(with_rebuild(&session.client, app, id, &progress), &on_interrupt).await?;
    live(session, app, &deployment, progress).await
}

/// Also waits for the build that a changed variable needs, and returns the last deployment.
async fn with_rebuild(
    client: &Client,
    app: &AppName,
    id: DeploymentId,
    progress: &Progress,
) -> anyhow::Result<Deployment> {
    let first = deployment(client, app, id, progress).await?;
    let Some(id) = first.rebuild else { return Ok(first) };
    progress.line("the built files have a variable that has changed, so they are built again");
    let rebuilding = async {
        let queued = appeared(async || client.send(call::show_build(app, id)).await).await?;
        deployment(client, app, build(client, app, queued, progress).await?, progress).await
    };
    rebuilding
        .await
        .with_context(|| format!("{} has the new variables, but its built files have the old ones", first.release))
}

/// The change is under way, so a failure to ask must not end the command.
pub(crate) async fn warn_of_unkept_files(client: &Client, app: &AppName, progress: &Progress) {
    let usage = client.send(call::show_usage()).await.unwrap_or_default();
    if let Some(text) = UnkeptFiles::warning(&usage.unkept_files, app) {
        progress.line(&output::escaped(&format!("warning: {text}")));
    }
}

/// The same before a change that replaces the servos of these apps.
pub(crate) async fn warn_before_restart(client: &Client, apps: &[AppName]) {
    let usage = client.send(call::show_usage()).await.unwrap_or_default();
    warn_of(&usage.unkept_files, apps);
}

/// The same for the servos of a host.
pub(crate) async fn warn_before_drain(client: &Client, host: &pontoon_model::HostName) {
    let mut usage = client.send(call::show_usage()).await.unwrap_or_default();
    usage.unkept_files.retain(|files| usage.servos.iter().any(|one| one.servo == files.servo && one.host == *host));
    let apps = std::collections::BTreeSet::from_iter(usage.unkept_files.iter().map(|files| &files.app));
    warn_of(&usage.unkept_files, apps);
}

fn warn_of<'a>(files: &[UnkeptFiles], apps: impl IntoIterator<Item = &'a AppName>) {
    for text in apps.into_iter().filter_map(|app| UnkeptFiles::warning(files, app)) {
        output::note(&format!("warning: {text}"));
    }
}

/// Prints that a release is live, its URL, and its findings.
pub(crate) async fn live(
    session: &Session,
    app: &AppName,
    deployment: &Deployment,
    progress: Progress,
) -> anyhow::Result<()> {
    let summary = match session.format {
        Format::Json => String::new(),
        Format::Table => live_summary(deployment.release, &session.client.send(call::show_app(app)).await?),
    };
    let found = findings::soon(&session.client, app).await;
    drop(progress);
    output::print(session.format, &findings::added_to(deployment, &found), |_| summary)?;
    deployment.warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
    findings::paragraphs(app, &found).lines().skip(1).for_each(output::note);
    Ok(())
}

/// Names the URL only if the app has web servos.
fn live_summary(release: ReleaseNumber, app: &App) -> String {
    let web = ProcessName::web();
    let wanted = |process: &ProcessName| app.scale.get(process).map_or(0, scale::total);
    if wanted(&web) > 0 {
        return match app.urls.first() {
            Some(url) => format!("{release} is live: {url}"),
            None => format!("{release} is live; it has no URL yet, as the cluster has no balancer"),
        };
    }
    let running: Vec<_> = app.scale.keys().filter(|process| wanted(process) > 0).map(ToString::to_string).collect();
    // Preferably the process type that serves requests.
    let to_start =
        app.scale.keys().filter(|process| **process != ProcessName::release()).min_by_key(|process| **process != web);
    match (to_start, running.as_slice()) {
        (None, []) => format!("{release} is live, but runs nothing, as it has only a release command"),
        (Some(process), []) => format!(
            "{release} is live, but has no servos, as the app is scaled to 0; \
             `pontoon scale {process}=1 --app {}` starts one",
            app.name
        ),
        (Some(process), running) if *process == web => format!(
            "{release} is live and runs {}; it has no URL, as web is scaled to 0; \
             `pontoon scale web=1 --app {}` starts a servo",
            running.join(", "),
            app.name
        ),
        (_, running) => {
            format!("{release} is live and runs {}; it has no URL, as it has no web process", running.join(", "))
        }
    }
}

/// Runs `work` until Ctrl-C; the error is then [`Interrupted`] with the message `on_interrupt`, which says what
/// continues in the cluster.
pub(crate) async fn unless_interrupted<T>(
    work: impl Future<Output = anyhow::Result<T>>,
    on_interrupt: &str,
) -> anyhow::Result<T> {
    crate::silent::COMMAND_HANDLES_CTRL_C.store(true, std::sync::atomic::Ordering::SeqCst);
    tokio::select! {
        result = work => result.map_err(|error| with_outcome(error, on_interrupt)),
        signal = tokio::signal::ctrl_c() => match signal {
            Ok(()) => Err(Interrupted(on_interrupt.to_owned()).into()),
            Err(error) => Err(error.into()),
        },
    }
}

/// Losing the connection leaves the cluster as Ctrl-C does.
pub(crate) fn with_outcome(error: anyhow::Error, outcome: &str) -> anyhow::Error {
    match error.downcast_ref() {
        Some(ClientError::Unreachable { .. }) => anyhow!("{error:#}\n{outcome}"),
        _ => error,
    }
}

/// Prints the notes of a change, and waits for the apps that it restarts. `unless_restarted` begins the error for those that do not.
pub async fn restarts(client: &Client, changed: &ProjectChanged, unless_restarted: &str) -> anyhow::Result<()> {
    changed.changed.notes.iter().for_each(|note| output::note(note));
    let mut failed = Vec::new();
    for (app, id) in &changed.restarted {
        output::note(&format!("restarting {app}"));
        let ended = deployment(client, app, *id, &Progress::start()).await;
        failed.extend(ended.err().map(|error| format!("{app}: {error:#}")));
    }
    anyhow::ensure!(failed.is_empty(), "{unless_restarted}:\n{}", failed.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use expect_test::expect;
    use pontoon_api::AppScale;
    use pontoon_model::{CpuMillis, MemoryBytes};

    use super::*;

    #[test]
    fn a_lost_connection_says_what_continues() {
        let lost = ClientError::Unreachable { urls: "a".into(), reason: "refused".into() };
        assert!(with_outcome(lost.into(), "the cluster goes on").to_string().ends_with("\nthe cluster goes on"));
        assert_eq!(with_outcome(anyhow::anyhow!("it failed"), "the build continues").to_string(), "it failed");
    }

    #[test]
    fn each_state_of_a_deployment_is_described() {
        let mut deployment = Deployment {
            id: DeploymentId(1),
            app: "guestbook".parse().unwrap(),
            release: "v3".parse().unwrap(),
            state: "starting".into(),
            ready: 0,
            wanted: 2,
            reason: None,
            last_lines: Vec::new(),
            release_servo: None,
            watched: false,
            warnings: Vec::new(),
            started_at: 0,
            ended_at: None,
            superseded: false,
            cancelled: false,
            is_rollback: false,
            for_base_image: false,
            rebuild: None,
            user: None,
        };
        assert_eq!(step(&deployment), "placing and starting 2 servos");
        deployment.reason = Some("0 of 2 hosts fit".into());
        assert_eq!(step(&deployment), "placing and starting 2 servos; waiting: 0 of 2 hosts fit");
        deployment.reason = None;
        deployment.ready = 2;
        assert_eq!(step(&deployment), "2 of 2 servos ready");
        deployment.state = "switching".into();
        assert_eq!(step(&deployment), "switching traffic");
    }

    #[test]
    fn the_url_is_printed_only_if_there_are_web_servos() {
        let mut app = App {
            locked: false,
            protected: false,
            members: None,
            released_at: None,
            newest: None,
            failed_build: None,
            commit: None,
            name: "queue".parse().unwrap(),
            created_at: 0,
            domains: vec!["queue.localhost".into()],
            urls: vec!["http://queue.localhost:8000/".into()],
            live: None,
            deployment: None,
            labels: Default::default(),
            scale: BTreeMap::new(),
            ready: 0,
            waiting: Vec::new(),
            project: None,
        };
        let mut summary = |scale: &[(&str, u32)]| {
            let one = |(process, count): &(&str, u32)| {
                let (memory, cpu) = (MemoryBytes::mib(256), CpuMillis(500));
                (process.parse().unwrap(), AppScale { count: *count, sites: BTreeMap::new(), memory, cpu })
            };
            app.scale = scale.iter().map(one).collect();
            live_summary("v1".parse().unwrap(), &app)
        };
        assert_eq!(summary(&[("web", 1), ("worker", 0)]), "v1 is live: http://queue.localhost:8000/");
        expect![
            "v1 is live, but has no servos, as the app is scaled to 0; `pontoon scale worker=1 --app queue` starts one"
        ]
        .assert_eq(&summary(&[("worker", 0)]));
        expect![
            "v1 is live, but has no servos, as the app is scaled to 0; `pontoon scale web=1 --app queue` starts one"
        ]
        .assert_eq(&summary(&[("web", 0), ("worker", 0)]));
        expect!["v1 is live and runs worker; it has no URL, as web is scaled to 0; `pontoon scale web=1 --app queue` starts a servo"].assert_eq(&summary(&[("web", 0), ("worker", 2)]));
        expect!["v1 is live and runs worker; it has no URL, as it has no web process"]
            .assert_eq(&summary(&[("worker", 2)]));
    }
}
