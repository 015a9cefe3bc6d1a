//! `git push`: git's own `git http-backend` receives the commits. The hook that it then runs is `pontoon`, which deploys the pushed commit
//! as `pontoon deploy` would, with the token of the push. If that fails, git refuses the push.

mod backend;
mod remote;
mod repositories;

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{FromRef, FromRequestParts, Request};
use axum::response::Response;
use http::request::Parts;
use pontoon_api::query::GitServiceQuery;
use pontoon_core::State;
use pontoon_model::git::GitSource;
use pontoon_model::{App, AppName, Digest};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::sync::OwnedSemaphorePermit;

pub(crate) use remote::{basic_login, login_setting, remote_settings};
pub use repositories::{Repositories, remove_unused};

use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{CaughtUp, Path, Query};
use crate::rest::params::find_app;
use crate::rest::{Api, Rest, auth, serve, worker};
use backend::Running;
use repositories::GitError;

/// What every request of git needs.
pub(crate) struct Git {
    api: Api,
    repositories: Repositories,
    /// The whole API, for the hook.
    rest: Rest,
}

impl<S: Send + Sync> FromRequestParts<S> for Git
where
    Api: FromRef<S>,
    Repositories: FromRef<S>,
{
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, shared: &S) -> ApiResult<Self> {
        let rest = Extension::<Rest>::from_request_parts(parts, shared).await;
        let Extension(rest) = rest.map_err(|error| ApiError::internal(&error))?;
        Ok(Self { api: Api::from_ref(shared), repositories: Repositories::from_ref(shared), rest })
    }
}

/// `APP.git`, or just `APP`.
pub(crate) fn app_of(name: &str) -> ApiResult<AppName> {
    let name = name.strip_suffix(".git").unwrap_or(name);
    name.parse::<AppName>().map_err(|error| ApiError::invalid(error.to_string()))
}

/// The first request of a push: git asks what the repository has.
pub(crate) async fn references(
    git: Git,
    caller: Caller,
    Path(name): Path<String>,
    Query(GitServiceQuery { service }): Query<GitServiceQuery>,
    _: CaughtUp,
    request: Request,
) -> ApiResult<Response> {
    if service.as_deref() != Some("git-receive-pack") {
        return Err(ApiError::invalid(
            "this repository only accepts pushes, as the cluster does not keep your history",
        ));
    }
    let app = open(&git, &app_of(&name)?).await?;
    let command = git.repositories.backend(&app, "info/refs", &caller);
    backend::run(&git.api, command, request, Running::default()).await
}

/// The second request: git sends its commits, and what it shall change.
pub(crate) async fn push(git: Git, caller: Caller, Path(name): Path<String>, request: Request) -> ApiResult<Response> {
    let app = owner(&git.api.cluster.feed.snapshot(), &app_of(&name)?)?;
    let permit = permit(&git.api)?;
    // The first request may have gone to another controller.
    let named = app.clone();
    on_worker(&git, move |repositories| repositories.create(&named)).await?;
    let mut command = git.repositories.backend(&app, "git-receive-pack", &caller);
    let mut running = Running::default();
    running.keep(permit);
    let token = auth::bearer(request.headers()).unwrap_or_default();
    deploy_with(&git, &app.name, token, &mut command, &mut running)
        .await
        .map_err(|error| ApiError::internal(&error))?;
    backend::run(&git.api, command, request, running).await
}

/// Makes the repository of an app ready for new commits.
async fn open(git: &Git, name: &AppName) -> ApiResult<Arc<App>> {
    let state = git.api.cluster.feed.snapshot();
    let app = owner(&state, name)?;
    let live = match state.pushed_project(name) {
        Some(project) => project.deploy.as_ref().map(|deploy| Digest::of(&deploy.id.to_be_bytes())),
        None => state.live_release(name).map(|release| release.bundle.digest),
    };
    let (opened, branch) = (app.clone(), source_of(&state, name).branch);
    on_worker(git, move |repositories| repositories.open(&opened, live, branch.as_deref())).await?;
    Ok(app)
}

pub(crate) fn source_of(state: &State, name: &AppName) -> GitSource {
    state
        .git_of(name)
        .filter(|_| state.pushed_project(name).is_none())
        .map(|row| row.source.clone())
        .unwrap_or_default()
}

/// The app that a repository belongs to. A project counts as an app of its name and age.
pub(crate) fn owner(state: &State, name: &AppName) -> ApiResult<Arc<App>> {
    match state.pushed_project(name) {
        Some(project) => Ok(App::new(name.clone(), project.created_at).into()),
        None => find_app(state, name).cloned(),
    }
}

pub(crate) fn permit(api: &Api) -> ApiResult<OwnedSemaphorePermit> {
    let permit = Arc::clone(&api.limits.pushes).try_acquire_owned();
    permit.map_err(|_| ApiError::busy("this controller is receiving too many pushes; try again soon"))
}

async fn on_worker(
    git: &Git,
    work: impl FnOnce(Repositories) -> Result<(), GitError> + Send + 'static,
) -> ApiResult<()> {
    let repositories = git.repositories.clone();
    worker::on_worker(move || Ok(work(repositories)?)).await
}

/// Prepares what the hook needs: a folder for its files, and a REST port that ends with the push. The controller's usual port may have a
/// certificate that the hook cannot verify.
async fn deploy_with(
    git: &Git,
    app: &AppName,
    token: &str,
    command: &mut Command,
    running: &mut Running,
) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let folder = git.repositories.temporary_folder()?;
    command.env("PONTOON_URL", format!("http://{}", listener.local_addr()?));
    command.env("PONTOON_TOKEN", token).env("PONTOON_APP", app.as_str()).env("TMPDIR", folder.path());
    if git.api.cluster.feed.look(|state| state.pushed_project(app).is_some()) {
        command.env("PONTOON_PUSHED_PROJECT", app.as_str());
    }
    let GitSource { branch, dir, manifest, .. } = git.api.cluster.feed.look(|state| source_of(state, app));
    command.envs(branch.map(|branch| ("PONTOON_GIT_BRANCH", branch))).envs(dir.map(|dir| ("PONTOON_GIT_DIR", dir)));
    command.envs(manifest.map(|path| ("PONTOON_GIT_MANIFEST", path)));
    let stop = git.api.shutdown.child_token();
    running.keep((folder, stop.clone().drop_guard()));
    pontoon_kit::spawn(serve(listener, git.rest.clone(), None, (Default::default(), stop)));
    Ok(())
}
