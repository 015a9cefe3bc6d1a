//! Webhooks: after a push to a repository on GitHub or elsewhere, a controller fetches the branch and deploys it, as `git push` to the
//! controller would.

use std::time::Duration;

use axum::extract::{Request, State as Context};
use data_encoding::BASE64;
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use pontoon_api::ErrorCode;
use pontoon_api::query::PullQuery;
use pontoon_kit::program;
use pontoon_model::{AppName, SecretPlace};
use serde::Deserialize;
use tokio::time::timeout;

use super::backend::Running;
use super::{Git, app_of, deploy_with, open, owner, permit, source_of};
use crate::apps::env;
use crate::builds::download::Downloads;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Path, Query};
use crate::rest::params::find_app;
use crate::rest::{Cluster, auth};

/// Largest event in bytes. GitHub sends up to 25 MB, but for a push at most 2,048 commits.
const MAX_EVENT: usize = 8 * 1024 * 1024;
/// Gitea and Forgejo wait 5 s for an answer, and GitHub 10 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// Time limit for a deploy, which may wait for an earlier one.
const DEPLOY_TIMEOUT: Duration = Duration::from_secs(2 * 60 * 60);
/// The app's variable with the password for a private repository.
const PASSWORD: &str = "GIT_TOKEN";
/// Bitbucket wants this user name with a token; others take any.
const USER: &str = "x-token-auth";

/// What GitHub, GitLab, Gitea, Forgejo and Bitbucket send after a push, as far as it is needed.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Event {
    /// As in `refs/heads/main`.
    #[serde(rename = "ref")]
    reference: Option<String>,
    repository: Repository,
    /// Bitbucket's form of `reference`.
    push: Changes,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Repository {
    #[serde(alias = "git_http_url")]
    clone_url: Option<String>,
    links: Links,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Links {
    html: Link,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Link {
    href: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Changes {
    changes: Vec<Change>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Change {
    new: Option<Branch>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Branch {
    name: String,
}

impl Event {
    /// GitHub sends JSON, or a form with JSON in the field `payload`.
    fn parse(body: &[u8]) -> Result<Self, serde_json::Error> {
        let form = body.starts_with(b"payload=").then(|| form_urlencoded::parse(body).next()).flatten();
        form.map_or_else(|| serde_json::from_slice(body), |(_, json)| serde_json::from_str(&json))
    }

    fn url(&self) -> Option<String> {
        let page = || self.repository.links.html.href.as_ref().map(|page| format!("{page}.git"));
        self.repository.clone_url.clone().or_else(page)
    }

    /// The branches to which something was pushed.
    fn branches(&self) -> impl Iterator<Item = &str> {
        let first = self.reference.as_deref().and_then(|reference| reference.strip_prefix("refs/heads/"));
        first.into_iter().chain(self.push.changes.iter().filter_map(|change| Some(change.new.as_ref()?.name.as_str())))
    }
}

/// Deploys the branch to which somebody has pushed. If that takes longer than the repository's host waits, it continues.
pub(crate) async fn pull(
    git: Git,
    Context(downloads): Context<Downloads>,
    Path(name): Path<String>,
    Query(PullQuery { branch }): Query<PullQuery>,
    request: Request,
) -> ApiResult<(StatusCode, String)> {
    let app = app_of(&name)?;
    owner(&git.api.cluster.feed.snapshot(), &app)?;
    let token = auth::bearer(request.headers()).unwrap_or_default().to_owned();
    let body = Limited::new(request.into_body(), MAX_EVENT).collect().await;
    let body = body.map_err(|_| ApiError::new(ErrorCode::TooLarge, "the event is larger than 8 MiB"))?.to_bytes();
    let event = Event::parse(&body).map_err(|error| ApiError::invalid(format!("the event is not valid: {error}")))?;
    let url = event.url().ok_or_else(|| {
        ApiError::invalid("the event names no repository: this URL is for a webhook that reports pushes")
    })?;
    let branch = branch.or_else(|| git.api.cluster.feed.look(|state| source_of(state, &app).branch));
    let is_wanted = |pushed: &&str| match &branch {
        Some(branch) => pushed == branch,
        None => ["main", "master"].contains(pushed),
    };
    let Some(branch) = event.branches().find(is_wanted).map(str::to_owned) else {
        let branch = branch.as_deref().unwrap_or("main or master");
        return Ok((StatusCode::OK, format!("nothing to do: {app} is deployed after a push to {branch}\n")));
    };

    let deploying = deploy(git, downloads, app.clone(), token, url, branch.clone());
    match timeout(ANSWER_WITHIN, pontoon_kit::spawn(deploying)).await {
        Ok(done) => {
            done.map_err(|error| ApiError::internal(&error))??;
            Ok((StatusCode::OK, format!("deployed {branch} to {app}\n")))
        }
        Err(_) => Ok((StatusCode::ACCEPTED, format!("deploying {branch} to {app}; `pontoon events` shows it\n"))),
    }
}

async fn deploy(
    git: Git,
    downloads: Downloads,
    app: AppName,
    token: String,
    url: String,
    branch: String,
) -> ApiResult<()> {
    let mut running = Running::default();
    running.keep(permit(&git)?);
    let row = open(&git, &app).await?;
    let settings = settings(&git.api.cluster, &downloads, &app, &url).await?;
    let command = git.repositories.pull(&row, &url, &branch, &settings);
    let mut command = command.ok_or_else(|| ApiError::unavailable("this controller cannot find its own executable"))?;
    deploy_with(&git, &app, &token, &mut command, &mut running).await.map_err(|error| ApiError::internal(&error))?;
    let ended = tokio::select! {
        ended = program::run(&mut command, DEPLOY_TIMEOUT) => ended,
        () = git.api.shutdown.cancelled() => return Err(ApiError::unavailable("this controller is stopping")),
    };
    ended.map_err(|error| {
        tracing::warn!(%app, branch, %error, "a push was not deployed");
        ApiError::new(ErrorCode::BadSource, format!("{branch} was not deployed: the deploy {error}"))
    })
}

/// Git's settings for a repository that somebody else has named.
pub(crate) async fn remote_settings(downloads: &Downloads, url: &str) -> ApiResult<Vec<(&'static str, String)>> {
    Ok(vec![
        // Only the addresses that were checked.
        ("http.curloptResolve", downloads.pinned(url).await?),
        ("http.followRedirects", "false".to_owned()),
        ("http.lowSpeedLimit", "1000".to_owned()),
        ("http.lowSpeedTime", "30".to_owned()),
    ])
}

/// With the password of the app or the project.
async fn settings(
    cluster: &Cluster,
    downloads: &Downloads,
    app: &AppName,
    url: &str,
) -> ApiResult<Vec<(&'static str, String)>> {
    let (mut settings, state) = (remote_settings(downloads, url).await?, cluster.feed.snapshot());
    let (variables, place) = match state.pushed_project(app) {
        Some(project) => {
            (&project.variables, SecretPlace::Project { project: project.name.clone(), name: PASSWORD.into() })
        }
        None => (&find_app(&state, app)?.env, env::place(app, PASSWORD)),
    };
    if let Some(password) = variables.get(PASSWORD) {
        settings.push(login_setting(&cluster.sealing.open_one(&place, password)?));
    }
    Ok(settings)
}

/// Git's setting for a token, or for `USER:PASSWORD`.
pub(crate) fn login_setting(given: &str) -> (&'static str, String) {
    ("http.extraHeader", format!("Authorization: {}", basic_login(given)))
}

pub(crate) fn basic_login(given: &str) -> String {
    let login = if given.contains(':') { given.to_owned() } else { format!("{USER}:{given}") };
    format!("Basic {}", BASE64.encode(login.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fields that matter, as in the hosts' documentation.
    #[test]
    fn pushes_are_read_from_the_events_of_each_host() {
        for (event, url, branch) in [
            (
                r#"{"ref":"refs/heads/main","after":"0d1a","repository":{"full_name":"me/shop","clone_url":"https://github.com/me/shop.git"},"commits":[{"message":"a&payload=b"}]}"#,
                "https://github.com/me/shop.git",
                Some("main"),
            ),
            (
                "payload=%7B%22ref%22%3A%22refs%2Fheads%2Fa%2Fb%22%2C%22repository%22%3A%7B%22clone_url%22%3A%22https%3A%2F%2Fgithub.com%2Fme%2Fshop.git%22%7D%7D",
                "https://github.com/me/shop.git",
                Some("a/b"),
            ),
            (
                r#"{"object_kind":"push","ref":"refs/heads/master","repository":{"url":"git@gitlab.com:me/shop.git","git_http_url":"https://gitlab.com/me/shop.git"}}"#,
                "https://gitlab.com/me/shop.git",
                Some("master"),
            ),
            (
                r#"{"push":{"changes":[{"new":null,"old":{"name":"gone"}},{"new":{"type":"branch","name":"main"}}]},"repository":{"links":{"html":{"href":"https://bitbucket.org/me/shop"}}}}"#,
                "https://bitbucket.org/me/shop.git",
                Some("main"),
            ),
            (
                r#"{"ref":"refs/tags/v1","repository":{"clone_url":"https://codeberg.org/me/shop.git"}}"#,
                "https://codeberg.org/me/shop.git",
                None,
            ),
            (
                r#"{"zen":"Keep it simple.","hook_id":1,"repository":{"clone_url":"https://github.com/me/shop.git"}}"#,
                "https://github.com/me/shop.git",
                None,
            ),
        ] {
            let parsed = Event::parse(event.as_bytes()).unwrap();
            assert_eq!((parsed.url().as_deref(), parsed.branches().next()), (Some(url), branch), "{event}");
        }
        assert_eq!(Event::parse(b"{}").unwrap().url(), None);
        assert!(Event::parse(b"").is_err() && Event::parse(b"payload=x").is_err());
    }
}
