//! `pontoon git webhook`: deploys a pushed branch once, without a connection, and with the rights of the webhook's token.

use std::time::Duration;

use axum::extract::{Request, State as Context};
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use pontoon_api::builds::proposal::SetUpApp;
use pontoon_api::query::{PullQuery, UploadQuery};
use pontoon_api::{ErrorCode, StartBuild};
use pontoon_core::State;
use pontoon_model::git::Outcome;
use pontoon_model::{AppName, BuildId, Commit, OperationId, ProjectName, SecretPlace};
use tokio::time::timeout;

use super::address::Address;
use super::attempt::{self, FETCHED};
use super::checkout::{Checkout, Credentials};
use super::push_event::Event;
use super::{GitSync, compose};
use crate::apps::env;
use crate::builds::git::{app_of, owner, permit, source_of};
use crate::builds::start::Builder;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, Path, Query};
use crate::rest::params::find_app;
use crate::setup;

/// Largest event in bytes. GitHub sends up to 25 MB, but for a push at most 2,048 commits.
const MAX_EVENT: usize = 8 * 1024 * 1024;
/// Gitea and Forgejo wait 5 s for an answer, and GitHub 10 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// For the deploy of an earlier push.
const EARLIER_TIMEOUT: Duration = Duration::from_secs(2 * 60 * 60);
/// The app's variable with the password for a private repository.
const PASSWORD: &str = "GIT_TOKEN";

#[derive(Clone, Copy)]
enum Started {
    /// The commit is live already.
    Nothing,
    Build(BuildId),
    Project(OperationId),
}

/// If the deploy takes longer than the repository's host waits, it continues.
pub(crate) async fn receive(
    Context(sync): Context<GitSync>,
    caller: Caller,
    Path(name): Path<String>,
    Query(PullQuery { branch }): Query<PullQuery>,
    request: Request,
) -> ApiResult<(StatusCode, String)> {
    let (app, cluster) = (app_of(&name)?, sync.api.cluster.clone());
    owner(&cluster.feed.snapshot(), &app)?;
    let body = Limited::new(request.into_body(), MAX_EVENT).collect().await;
    let body = body.map_err(|_| ApiError::new(ErrorCode::TooLarge, "the event is larger than 8 MiB"))?.to_bytes();
    let event = Event::parse(&body).map_err(|error| ApiError::invalid(format!("the event is not valid: {error}")))?;
    let url = event.url().ok_or_else(|| {
        ApiError::invalid("the event names no repository: this URL is for a webhook that reports pushes")
    })?;
    let branch = branch.or_else(|| cluster.feed.look(|state| source_of(state, &app).branch));
    let is_wanted = |pushed: &&str| match &branch {
        Some(branch) => pushed == branch,
        None => ["main", "master"].contains(pushed),
    };
    let Some(branch) = event.branches().find(is_wanted).map(str::to_owned) else {
        let branch = branch.as_deref().unwrap_or("main or master");
        return Ok((StatusCode::OK, format!("nothing to do: {app} is deployed after a push to {branch}\n")));
    };

    let starting = pontoon_kit::spawn({
        let (app, branch) = (app.clone(), branch.clone());
        async move {
            let started = start(&sync, &caller, &app, &url, &branch).await;
            started.inspect_err(|error| tracing::warn!(%app, branch, ?error, "a push was not deployed"))
        }
    });
    let ending = async {
        let started = starting.await.map_err(|error| ApiError::internal(&error))??;
        cluster.until(ANSWER_WITHIN, |state| result_of(state, started)).await.transpose()
    };
    match timeout(ANSWER_WITHIN, ending).await.unwrap_or(Ok(None)) {
        Ok(Some(())) => Ok((StatusCode::OK, format!("deployed {branch} to {app}\n"))),
        Ok(None) => Ok((StatusCode::ACCEPTED, format!("deploying {branch} to {app}; `pontoon events` shows it\n"))),
        Err(error) => Err(error.within(&format!("{branch} was not deployed"))),
    }
}

/// `None` while it is being deployed.
fn result_of(state: &State, started: Started) -> Option<ApiResult<()>> {
    let outcome = match started {
        Started::Nothing => return Some(Ok(())),
        Started::Build(build) => attempt::outcome_of(state, state.build(build)?)?,
        Started::Project(operation) => compose::outcome_of(state, operation)?,
    };
    match outcome {
        Outcome::Failed(reason) => Some(Err(ApiError::new(ErrorCode::BadSource, reason))),
        outcome => outcome.is_live().then_some(Ok(())),
    }
}

async fn start(sync: &GitSync, caller: &Caller, app: &AppName, url: &str, branch: &str) -> ApiResult<Started> {
    let (api, _permit) = (&sync.api, permit(&sync.api)?);
    let late = || ApiError::unavailable(format!("an earlier deploy of {app} has not ended; push again"));
    // The fetch follows, so that no older commit overtakes a newer one.
    let _turn = timeout(EARLIER_TIMEOUT, api.limits.turn_of(app)).await.map_err(|_| late())?;
    let is_idle = |state: &State| state.pushed_project(app).is_none_or(|project| project.running_deploy().is_none());
    api.cluster.until(EARLIER_TIMEOUT, |state| is_idle(state).then_some(())).await.ok_or_else(late)?;

    let state = api.cluster.newest_state().await?;
    let credentials = Credentials { token: password(&api.cluster, &state, app)?, ..Credentials::default() };
    let mut checkout = Checkout::new(sync, Address::parse(url)?, credentials).await?;
    checkout.fetch(&[(&format!("refs/heads/{branch}"), FETCHED)], 1).await?;
    let commit = checkout.inspect(|repository, _| repository.describe(FETCHED)).await?;
    let started = match state.pushed_project(app) {
        Some(project) => deploy_project(&checkout, caller, &project.name, &commit).await?,
        None => deploy_app(&checkout, caller, app, commit).await?,
    };
    // So that the next push finds it in this controller's state.
    api.cluster.newest_state().await.map(|_| started)
}

async fn deploy_project(
    checkout: &Checkout,
    caller: &Caller,
    name: &ProjectName,
    commit: &Commit,
) -> ApiResult<Started> {
    let (plan, _) = checkout.deploy_compose(caller, name, (&commit.id, &Default::default()), true).await?;
    Ok(plan.operation.map_or(Started::Nothing, Started::Project))
}

async fn deploy_app(checkout: &Checkout, caller: &Caller, app: &AppName, commit: Commit) -> ApiResult<Started> {
    let api = &checkout.sync.api;
    let state = api.cluster.feed.snapshot();
    if let Some(started) = started_before(&state, app, &commit) {
        return Ok(started);
    }
    let query = UploadQuery { plan: true, ..UploadQuery::default() };
    let source = checkout.store(app, (&commit.id, &source_of(&state, app)), true, &query).await?;
    if let Some(plan) = source.proposal.as_ref().filter(|plan| plan.has_steps()) {
        match setup::set_up(api, caller, Key::none(), &SetUpApp::of(app).following(plan)).await {
            // As for `git push`, a token that may only deploy does that.
            Err(error) if error.code() == ErrorCode::Forbidden => tracing::warn!(%app, ?error, "an app was not set up"),
            set_up => set_up.map(drop)?,
        }
    }
    let (key, wanted) =
        (Key::none().sent_by(caller), StartBuild { commit: Some(commit), ..StartBuild::of(source.digest) });
    Ok(Started::Build(Builder::of(api).start(caller, key, app, wanted).await?.body))
}

/// A git server may deliver an event again.
fn started_before(state: &State, app: &AppName, commit: &Commit) -> Option<Started> {
    let newest = state.builds().filter(|build| build.app == *app).last();
    let running = newest.filter(|build| attempt::outcome_of(state, build) == Some(Outcome::Deploying));
    match running {
        Some(build) => (build.settings.commit.as_ref() == Some(commit)).then_some(Started::Build(build.id)),
        None => (state.live_release(app)?.settings.commit.as_ref() == Some(commit)).then_some(Started::Nothing),
    }
}

/// That of the app or the project.
fn password(cluster: &Cluster, state: &State, app: &AppName) -> ApiResult<Option<String>> {
    let (variables, place) = match state.pushed_project(app) {
        Some(project) => {
            (&project.variables, SecretPlace::Project { project: project.name.clone(), name: PASSWORD.into() })
        }
        None => (&find_app(state, app)?.env, env::place(app, PASSWORD)),
    };
    Ok(variables.get(PASSWORD).map(|password| cluster.sealing.open_one(&place, password)).transpose()?)
}
