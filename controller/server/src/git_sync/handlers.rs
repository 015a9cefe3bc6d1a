//! Shows and changes an app's git settings.

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::git_sync::{ApprovePull, CommitDeploy, GitConnection, GitStatus, Previews, PullRequest, SetPreviews};
use pontoon_api::states::CommitState;
use pontoon_core::command::{ChangeGit, GitChange};
use pontoon_core::{State, check_env_value};
use pontoon_model::accounts::Role;
use pontoon_model::git::{Attempt, Check, GitRow, GitSource, Outcome, Part, PreviewRules};
use pontoon_model::{AppName, CollectMap};

use super::attempt::url_of;
use super::{GitSync, seal};
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::{Api, Cluster};
use crate::traffic::app_access::hashed;

type Answer = ApiResult<Applied<Changed>>;

pub(crate) async fn show(Path(app): Path<AppName>, Snapshot(state): Snapshot) -> ApiResult<Json<GitStatus>> {
    if state.git_of(&app).is_none() {
        state.check_takes_git(&app)?;
    }
    let row = state.git_of(&app).cloned().unwrap_or_else(|| GitRow::new(app).into());
    let Check { asked: checked, error } = row.checks.get(&Part::Branch).cloned().unwrap_or_default();
    let error = state.check_repository_not_paused(&row.app).err().map(|why| why.message).or(error);
    let connection = row.remote.as_ref().map(|remote| GitConnection {
        url: remote.url.clone(),
        forge: remote.forge.as_ref().map(|forge| forge.kind),
        poll_seconds: remote.poll_secs,
        controller_url: remote.webhook_url.as_ref().and_then(|url| Some(url.rsplit_once("/git/")?.0.to_owned())),
        last_webhook_at: row.deliveries.last().map(|(at, _)| at.0),
        checked,
        error,
        head: row.head.as_ref().map(|attempt| head(&state, &row.app, attempt)),
    });
    let previews = row.previews.as_ref().map(|rules| previews(&state, &row, rules));
    Ok(Json(GitStatus {
        source: row.source.clone(),
        connection,
        previews,
        compose: state.pushed_project(&row.app).is_some(),
    }))
}

/// The newest commit of the branch, with a warning if something else has replaced it.
fn head(state: &State, app: &AppName, attempt: &Attempt) -> CommitDeploy {
    let mut head = deploy(attempt);
    let other = state.live_release(app).filter(|live| live.settings.commit.as_ref() != Some(&attempt.commit));
    if let Some((own, live)) = head.release.zip(other) {
        let live = live.number;
        head.notes.insert(0, format!(
            "warning: this commit is no longer live, because {live} has replaced it; push another, or run `pontoon rollback {own} --app {app}`"
        ));
    }
    head
}

fn previews(state: &State, row: &GitRow, rules: &PreviewRules) -> Previews {
    let Check { asked: checked, error } = row.checks.get(&Part::PullRequests).cloned().unwrap_or_default();
    let pull_requests = row.pulls.iter().map(|(number, pull)| {
        let app = state.preview_apps(&row.app, *number)[0].map(|app| app.name.clone());
        let url = app.as_ref().and_then(|app| url_of(state, app));
        PullRequest { number: *number, app, url, head: pull.attempt.as_ref().map(deploy) }
    });
    Previews {
        members: rules.members,
        limit: rules.limit,
        sleep_after_seconds: rules.sleep_after_secs,
        variables: rules.env.keys().cloned().collect(),
        processes: rules.processes.clone(),
        user: rules.login.as_ref().map(|login| login.user.clone()),
        fork: rules.fork.clone(),
        empty: rules.is_fork_empty,
        checked,
        error,
        pull_requests: pull_requests.collect(),
    }
}

fn deploy(attempt: &Attempt) -> CommitDeploy {
    let (state, release, reason) = match &attempt.outcome {
        Outcome::NeedsApproval => (CommitState::NeedsApproval, None, None),
        Outcome::Waiting => (CommitState::Waiting, None, None),
        Outcome::Deploying => (CommitState::Deploying, None, None),
        Outcome::Live(release) => (CommitState::Deployed, Some(*release), None),
        Outcome::ProjectLive => (CommitState::Deployed, None, None),
        Outcome::Unchanged => (CommitState::Unchanged, None, None),
        Outcome::Failed(reason) => (CommitState::Failed, None, Some(reason.clone())),
        Outcome::Closed => (CommitState::Removed, None, None),
        Outcome::Skipped => (CommitState::Skipped, None, None),
        Outcome::AwaitsCi => (CommitState::AwaitsCi, None, None),
    };
    CommitDeploy {
        commit: attempt.commit.clone(),
        state,
        build: attempt.build,
        operation: attempt.operation,
        release,
        reason,
        notes: attempt.notes.clone(),
    }
}

pub(crate) async fn set_source(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(source): Json<GitSource>,
) -> Answer {
    cluster
        .change(key, ChangeGit { app, change: GitChange::Source(source.checked().map_err(ApiError::invalid)?) })
        .await
}

pub(crate) async fn sync(Context(cluster): Context<Cluster>, key: Key, Path(app): Path<AppName>) -> Answer {
    cluster.change(key, ChangeGit { app, change: GitChange::Sync }).await
}

pub(crate) async fn approve(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(ApprovePull { number, commit }): Json<ApprovePull>,
) -> Answer {
    api.cluster.change(key, ChangeGit { app, change: GitChange::Approve { number, commit } }).await
}

pub(crate) async fn end_previews(Context(cluster): Context<Cluster>, key: Key, Path(app): Path<AppName>) -> Answer {
    cluster.change(key, ChangeGit { app, change: GitChange::Previews(None) }).await
}

pub(crate) async fn set_previews(
    Context(sync): Context<GitSync>,
    caller: crate::rest::caller::Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<SetPreviews>,
) -> Answer {
    body.fork.iter().try_for_each(|service| caller.check_app(service, Role::Admin))?;
    if body.empty && body.fork.is_none() {
        return Err(ApiError::invalid("an empty database needs an attached one as its model; name that"));
    }
    let (api, login) = (&sync.api, body.login.as_deref().map(hashed).transpose()?);
    body.env.iter().try_for_each(|(name, value)| check_env_value(name, value))?;
    if let Some(row) = api.cluster.newest_state().await?.git_of(&app)
        && let Some(mut forge) = sync.forge(row)?
    {
        forge.open_pulls(row.branch()).await.map_err(|error| error.failed_to("list the pull requests"))?;
    }
    let command = |state: &State| {
        let env = body.env.iter().map(|(name, value)| Ok((name.clone(), seal(&api.cluster, state, &app, value)?)));
        let rules = PreviewRules {
            limit: body.limit,
            sleep_after_secs: body.sleep_after_seconds,
            env: env.try_collect_map::<_, _, ApiError>()?,
            processes: body.processes.clone(),
            members: !body.public && login.is_none(),
            login: login.clone(),
            fork: body.fork.clone(),
            is_fork_empty: body.empty,
        };
        Ok(ChangeGit { app: app.clone(), change: GitChange::Previews(Some(rules.into())) })
    };
    Ok(api.cluster.propose_sealed(key, command).await?.into())
}
