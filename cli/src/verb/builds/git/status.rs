//! `pontoon git show`, and following what the cluster does with a commit.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use pontoon_api::call;
use pontoon_api::git_sync::{CommitDeploy, GitStatus, Previews, PullRequest};
use pontoon_api::states::CommitState;
use pontoon_model::{AppName, Commit, OperationId};

use crate::args::AppArg;
use crate::output::{self, age, exactly, or_none, pairs, table};
use crate::progress::Progress;
use crate::session::{Session, app_of};
use crate::{operation, wait};

const POLL: Duration = Duration::from_millis(250);
/// Longer than a fetch and a build may take.
const TIMEOUT: Duration = Duration::from_secs(3_600);

pub(super) async fn show(session: &Session, app: &AppArg) -> anyhow::Result<()> {
    let app = app_of(app)?;
    let status = session.client.send(call::show_git(&app)).await?;
    Ok(output::print(session.format, &status, |status| text(&app, status))?)
}

pub(super) async fn until(
    session: &Session,
    app: &AppName,
    what: &str,
    is_done: impl Fn(&GitStatus) -> bool,
) -> anyhow::Result<GitStatus> {
    let (progress, began) = (Progress::start(), Instant::now());
    let continues = format!("the cluster continues; see `pontoon git show --app {app}`");
    let waiting = async {
        loop {
            let status = session.client.send(call::show_git(app)).await?;
            if is_done(&status) {
                return Ok(status);
            }
            ensure!(began.elapsed() < TIMEOUT, "still {what} after an hour; {continues}");
            progress.now(what);
            tokio::time::sleep(POLL).await;
        }
    };
    wait::unless_interrupted(waiting, &continues).await
}

/// Shows the build and the deployment of a commit in `app`, if they are still in progress.
pub(super) async fn follow(session: &Session, app: &AppName, head: &CommitDeploy) -> anyhow::Result<()> {
    let (client, progress) = (&session.client, Progress::start());
    progress.line(&output::escaped(&commit(&head.commit)));
    head.notes.iter().for_each(|note| progress.line(&output::escaped(note)));
    let build = match (&head.state, head.build) {
        (CommitState::Deploying, Some(build)) => build,
        (CommitState::Deploying, None) if let Some(id) = head.operation => {
            drop(progress);
            return follow_project(session, id).await;
        }
        (CommitState::Failed | CommitState::NeedsApproval, _) => {
            bail!("{} was not deployed: {}", head.commit.short(), head.reason.as_deref().unwrap_or("it needs approval"))
        }
        (CommitState::Waiting, _) => bail!(
            "{} is approved but not deployed yet, because the limit of previews is reached; close another pull request, or raise the limit",
            head.commit.short()
        ),
        _ => return Ok(output::print(session.format, head, state)?),
    };
    let deploying = async {
        let build = wait::appeared(async || client.send(call::show_build(app, build)).await).await?;
        let deployment = wait::build(client, app, build, &progress).await?;
        wait::deployment(client, app, deployment, &progress).await
    };
    let deployment = wait::unless_interrupted(deploying, "the deployment continues in the cluster").await?;
    wait::live(session, app, &deployment, progress).await
}

async fn follow_project(session: &Session, id: OperationId) -> anyhow::Result<()> {
    let name = operation::until_done(&session.client, id).await?.project;
    let project = session.client.send(call::show_project(&name)).await?;
    let urls =
        project.services.iter().filter_map(|service| Some(format!("\n{}: {}", service.app, service.url.as_ref()?)));
    Ok(output::print(session.format, &project, |_| format!("{name} is live{}", urls.collect::<String>()))?)
}

fn commit(commit: &Commit) -> String {
    format!("{} {} ({})", commit.short(), commit.subject, commit.author)
}

fn state(head: &CommitDeploy) -> String {
    match head.state {
        CommitState::Deployed if let Some(release) = head.release => format!("deployed as {release}"),
        CommitState::Deploying if let Some(build) = head.build => format!("deploying build {build}"),
        CommitState::NeedsApproval => "needs approval".into(),
        CommitState::Waiting => "waiting: limit of previews reached".into(),
        CommitState::Unchanged => "no changes in the watched paths".into(),
        CommitState::Skipped => "skipped, as its message asks; `pontoon git sync` deploys it".into(),
        CommitState::AwaitsCi => "not deployed yet: waiting for CI".into(),
        ref other => other.to_string(),
    }
}

fn text(app: &AppName, GitStatus { source, connection, previews, compose }: &GitStatus) -> String {
    let mut rows = vec![
        ("repository", connection.as_ref().map_or("not connected".into(), |connection| connection.url.clone())),
        ("branch", source.branch.clone().unwrap_or("main or master".into())),
        ("folder", source.dir.clone().unwrap_or(".".into())),
    ];
    rows.extend(source.manifest.clone().map(|path| ("manifest", path)));
    rows.extend(source.watch.as_ref().map(|paths| ("watched", paths.join(", "))));
    rows.extend(source.tags.clone().map(|pattern| ("deployed tags", pattern)));
    rows.extend(source.wait_for_ci.map(|_| ("waits for CI", "yes".into())));
    let Some(connection) = connection else { return pairs(rows) };
    let webhook = connection
        .last_webhook_at
        .map_or("no webhook has arrived yet".into(), |at| format!("last webhook {} ago", age(at)));
    rows.push(("polled", format!("every {}; {webhook}", exactly(Duration::from_secs(connection.poll_seconds.into())))));
    rows.extend(connection.head.iter().flat_map(|head| [("commit", commit(&head.commit)), ("state", state(head))]));
    rows.push(("previews", previews.as_ref().map_or("off".into(), |previews| rules(previews, *compose))));
    let errors = connection.error.iter().chain(previews.iter().flat_map(|previews| &previews.error));
    rows.extend(errors.map(|error| ("error", error.clone())));
    let mut parts = vec![pairs(rows)];
    parts.extend(
        connection.head.iter().map(|head| Vec::from_iter(head.reason.iter().chain(&head.notes).cloned()).join("\n")),
    );
    parts.extend(
        previews
            .iter()
            .filter(|previews| !previews.pull_requests.is_empty())
            .flat_map(|previews| pulls(app, &previews.pull_requests)),
    );
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}

fn rules(previews: &Previews, is_compose: bool) -> String {
    let idle = exactly(Duration::from_secs(previews.sleep_after_seconds.into()));
    let mut parts = vec![format!("at most {}", previews.limit)];
    parts.push(if is_compose { "no scale to zero".to_owned() } else { format!("scale to zero after {idle}") });
    parts.extend(previews.processes.iter().map(|(process, count)| format!("{process}={count}")));
    parts.extend(previews.members.then(|| "only for members".to_owned()));
    parts.extend(previews.user.iter().map(|user| format!("basic auth as {user}")));
    parts.extend(
        previews.fork.iter().map(|service| {
            format!("{} {service}", if previews.empty { "an empty database like" } else { "a fork of" })
        }),
    );
    parts.extend((!previews.variables.is_empty()).then(|| format!("variables {}", previews.variables.join(", "))));
    parts.join("; ")
}

/// The table, and what does not fit into it.
fn pulls(app: &AppName, pulls: &[PullRequest]) -> [String; 2] {
    let row = |PullRequest { number, app, url, head }: &PullRequest| {
        let (state, commit) =
            head.as_ref().map_or(("preparing".into(), String::new()), |head| (state(head), commit(&head.commit)));
        [number.to_string(), state, or_none(app.as_ref()), or_none(url.as_ref()), commit]
    };
    let detail = |PullRequest { number, head, .. }: &PullRequest| match head.as_ref()? {
        head if head.state == CommitState::NeedsApproval => {
            Some(format!("{number}: after a review, run `pontoon git approve {number} {} --app {app}`", head.commit.id))
        }
        head => Some(format!("{number}: {}", head.reason.as_ref()?)),
    };
    [
        table(["PULL", "STATE", "APP", "URL", "COMMIT"], pulls.iter().map(row)),
        Vec::from_iter(pulls.iter().filter_map(detail)).join("\n"),
    ]
}
