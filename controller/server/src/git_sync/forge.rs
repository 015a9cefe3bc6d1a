//! The APIs of GitHub, GitLab and Gitea: pull requests, commit statuses, comments and webhooks. Gitea's is mostly that of GitHub.

mod checks;
#[cfg(test)]
mod tests;

use std::time::Duration;

use http::{HeaderMap, Method, StatusCode};
use pontoon_kit::clock;
use pontoon_model::Commit;
use pontoon_model::git::{Forge, ForgeKind, GitSource};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::shortened;
use crate::builds::download::Downloads;
use crate::causes::with_causes;
use crate::rest::error::{ApiError, ApiResult};

const TIMEOUT: Duration = Duration::from_secs(20);
/// In bytes: a page of pull requests with the longest descriptions.
const MAX_ANSWER: usize = 16 * 1024 * 1024;
/// Gitea's largest page is 50 items.
const PAGE: &str = "per_page=50&limit=50";
/// Of the checks of one commit.
const MOST_PAGES: u32 = 20;
const REPOSITORY_PAGES: u32 = 4;
/// In seconds, after a rate limit: if the forge does not say how long, and at most.
const PAUSE: (u64, u64) = (60, 3_600);

#[derive(Debug, thiserror::Error)]
pub(super) enum ForgeError {
    #[error("the forge limits the rate of requests; Pontoon waits as long as it asks")]
    RateLimited,
    #[error("the forge answers {status} ({message}){}", hint(*status))]
    Refused { status: StatusCode, message: String },
    #[error("the token may not read the workflow runs; give it the permission \"Actions: read\"")]
    HiddenWorkflows,
    #[error("the forge does not answer: {0}")]
    Unreachable(String),
    #[error("the forge's answer is not that of an API that Pontoon knows")]
    Unknown,
}

fn hint(status: StatusCode) -> &'static str {
    match status.as_u16() {
        403 => "; check that the token is valid and has this permission, or connect with USER:TOKEN, which uses no API",
        401 | 404 => "; check that the token is valid and has this permission",
        _ => "",
    }
}

impl ForgeError {
    pub(super) fn failed_to(self, what: &str) -> ApiError {
        ApiError::conflict(format!("cannot {what}: {self}"))
    }

    pub(super) fn is_gone(&self) -> bool {
        matches!(self, Self::Refused { status: StatusCode::NOT_FOUND, .. })
    }

    fn is_forbidden(&self) -> bool {
        matches!(self, Self::Refused { status: StatusCode::FORBIDDEN, .. })
    }
}

/// An open pull request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pull {
    pub(super) number: u32,
    /// With the author and the title of the pull request.
    pub(super) head: Commit,
    /// `None` if it comes from a fork or a bot.
    pub(super) branch: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Success,
    Pending,
    Failure,
}

pub(super) struct Status<'a> {
    pub(super) commit: &'a str,
    pub(super) context: &'a str,
    pub(super) verdict: Verdict,
    pub(super) description: &'a str,
    pub(super) url: Option<&'a str>,
}

pub(super) struct ForgeClient {
    forge: Forge,
    token: String,
    http: reqwest::Client,
    paused_until: Instant,
}

impl ForgeClient {
    pub(super) fn new(downloads: &Downloads, forge: Forge, token: String) -> ApiResult<Self> {
        Ok(Self { http: downloads.api_client(&forge.api)?, forge, token, paused_until: Instant::now() })
    }

    /// One of two values, by the kind of API.
    fn or_gitlab<T>(&self, usual: T, gitlab: T) -> T {
        if self.forge.kind == ForgeKind::GitLab { gitlab } else { usual }
    }

    /// Whether it is this kind of forge, and the token may see the repository.
    pub(super) async fn check(&mut self) -> Result<(), ForgeError> {
        let repository = self.send(Method::GET, "", None).await?;
        repository.get(self.or_gitlab("full_name", "path_with_namespace")).map(drop).ok_or(ForgeError::Unknown)
    }

    /// Where the repository has the commits of a pull request, also of one from a fork.
    pub(super) fn reference(&self, number: u32) -> String {
        format!("refs/{}/{number}/head", self.or_gitlab("pull", "merge-requests"))
    }

    /// The most recently updated pull requests into `base`.
    pub(super) async fn open_pulls(&mut self, base: &str) -> Result<Vec<Pull>, ForgeError> {
        let branch: String = form_urlencoded::byte_serialize(base.as_bytes()).collect();
        let path = match self.forge.kind {
            ForgeKind::GitHub => format!("/pulls?state=open&sort=updated&direction=desc&base={branch}&{PAGE}"),
            ForgeKind::Gitea => format!("/pulls?state=open&sort=recentupdate&base_branch={branch}&{PAGE}"),
            ForgeKind::GitLab => {
                format!("/merge_requests?state=opened&order_by=updated_at&target_branch={branch}&{PAGE}")
            }
        };
        let listed = self.send(Method::GET, &path, None).await?;
        Ok(listed
            .as_array()
            .ok_or(ForgeError::Unknown)?
            .iter()
            .take(100)
            .filter_map(|pull| self.read_pull(pull, base))
            .collect())
    }

    /// `None` if it is closed or deleted, or has another base by now.
    pub(super) async fn open_pull(&mut self, number: u32, base: &str) -> Result<Option<Pull>, ForgeError> {
        match self.send(Method::GET, &format!("/{}/{number}", self.or_gitlab("pulls", "merge_requests")), None).await {
            Ok(pull) if pull["state"].is_string() => Ok(self.read_pull(&pull, base)),
            Ok(_) => Err(ForgeError::Unknown),
            Err(error) if error.is_gone() => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read_pull(&self, pull: &Value, base: &str) -> Option<Pull> {
        let field = |usual, gitlab| pull.pointer(self.or_gitlab(usual, gitlab)).unwrap_or(&Value::Null);
        if pull["state"] != self.or_gitlab("open", "opened") || field("/base/ref", "/target_branch") != base {
            return None;
        }
        let from = field("/head/repo/id", "/source_project_id");
        let is_own = from.is_u64() && from == field("/base/repo/id", "/target_project_id");
        let [author, title] =
            [field("/user/login", "/author/username"), &pull["title"]].map(|text| text.as_str().unwrap_or_default());
        let branch = field("/head/ref", "/source_branch").as_str();
        let is_trusted = is_own && pull["user"]["type"] != "Bot" && !is_of_bot(author, branch.unwrap_or_default());
        Some(Pull {
            number: field("/number", "/iid").as_u64()?.try_into().ok()?,
            head: Commit::new(field("/head/sha", "/sha").as_str()?, author, title).ok()?,
            branch: branch.filter(|name| is_trusted && GitSource::is_branch(name)).map(str::to_owned),
        })
    }

    /// GitLab gets none: there it would become a job of the commit's pipeline, and block or allow a merge.
    pub(super) async fn set_status(&mut self, status: &Status<'_>) -> Result<(), ForgeError> {
        let state = match status.verdict {
            _ if self.forge.kind == ForgeKind::GitLab => return Ok(()),
            Verdict::Pending => "pending",
            Verdict::Success => "success",
            Verdict::Failure => "failure",
        };
        // GitHub refuses a longer description.
        let mut body =
            json!({ "state": state, "context": status.context, "description": shortened(status.description, 140) });
        if let Some(url) = status.url {
            body["target_url"] = url.into();
        }
        self.send(Method::POST, &format!("/statuses/{}", status.commit), Some(body)).await.map(drop)
    }

    /// Tries that on a commit that cannot exist, since a status can never be removed.
    pub(super) async fn may_set_statuses(&mut self) -> bool {
        let commit = &"0".repeat(40);
        let status = Status { commit, context: "pontoon", verdict: Verdict::Pending, description: "", url: None };
        let Err(error) = self.set_status(&status).await else { return true };
        // GitHub answers 422 for the commit, and 404 to a classic token of somebody who may only read.
        !(error.is_forbidden() || error.is_gone() && self.forge.kind == ForgeKind::GitHub)
    }

    /// Tries that with an empty request, which no forge carries out.
    pub(super) async fn may_comment(&mut self) -> bool {
        let path = match self.forge.kind {
            // It needs the same permission, and no pull request has to exist.
            ForgeKind::GitHub => "/pulls",
            ForgeKind::Gitea => "/issues/0/comments",
            ForgeKind::GitLab => "/merge_requests/0/notes",
        };
        !self.send(Method::POST, path, Some(json!({}))).await.is_err_and(|error| error.is_forbidden())
    }

    /// For a client of the API's top: the URLs of the repositories that the token's owner works on.
    pub(super) async fn repositories(&mut self) -> Result<Vec<String>, ForgeError> {
        let path = self
            .or_gitlab("/user/repos?sort=pushed&", "/projects?membership=true&simple=true&order_by=last_activity_at&");
        let (listed, key) =
            (self.pages(path, "", REPOSITORY_PAGES).await?.0, self.or_gitlab("clone_url", "http_url_to_repo"));
        Ok(listed.iter().filter_map(|repository| Some(shortened(repository[key].as_str()?, 1_000))).collect())
    }

    async fn list(&mut self, path: &str, place: &str) -> Result<Vec<Value>, ForgeError> {
        let (items, is_whole) = self.pages(path, place, MOST_PAGES).await?;
        is_whole.then_some(items).ok_or(ForgeError::Unknown)
    }

    /// The items at `place` in each page, and whether that is all.
    async fn pages(&mut self, path: &str, place: &str, most: u32) -> Result<(Vec<Value>, bool), ForgeError> {
        let mut all = Vec::new();
        for page in 1..=most {
            let mut answer = self.send(Method::GET, &format!("{path}{PAGE}&page={page}"), None).await?;
            match answer.pointer_mut(place).map(Value::take) {
                Some(Value::Array(items)) if !items.is_empty() => all.extend(items),
                Some(Value::Array(_) | Value::Null) => return Ok((all, true)),
                _ => return Err(ForgeError::Unknown),
            }
        }
        Ok((all, false))
    }

    /// Rewrites the comment `known`, or adds one. Returns its id.
    pub(super) async fn comment(&mut self, number: u32, known: Option<u64>, text: &str) -> Result<u64, ForgeError> {
        let all = self.or_gitlab(format!("/issues/{number}/comments"), format!("/merge_requests/{number}/notes"));
        let body = Some(json!({ "body": text }));
        if let Some(id) = known {
            let (method, path) =
                self.or_gitlab((Method::PATCH, format!("/issues/comments/{id}")), (Method::PUT, format!("{all}/{id}")));
            return match self.send(method, &path, body).await {
                // Whoever has deleted it does not want another.
                Err(error) if error.is_gone() => Ok(id),
                sent => sent.map(|_| id),
            };
        }
        self.send(Method::POST, &all, body).await?["id"].as_u64().ok_or(ForgeError::Unknown)
    }

    /// `is_checked`: whether the forge checks the certificate, which it cannot for the cluster's own authority.
    pub(super) async fn add_webhook(&mut self, url: &str, secret: &str, is_checked: bool) -> Result<(), ForgeError> {
        self.remove_webhook(url).await?;
        let insecure_ssl = if is_checked { "0" } else { "1" };
        let config = json!({ "url": url, "content_type": "json", "secret": secret, "insecure_ssl": insecure_ssl });
        let body = match self.forge.kind {
            ForgeKind::GitHub => {
                json!({ "name": "web", "active": true, "events": ["push", "pull_request"], "config": config })
            }
            ForgeKind::Gitea => {
                json!({ "type": "gitea", "active": true, "events": ["push", "delete", "pull_request"], "config": config })
            }
            ForgeKind::GitLab => {
                json!({
                    "url": url, "token": secret, "push_events": true, "merge_requests_events": true,
                    "enable_ssl_verification": is_checked,
                })
            }
        };
        self.send(Method::POST, "/hooks", Some(body)).await.map(drop)
    }

    pub(super) async fn remove_webhook(&mut self, url: &str) -> Result<(), ForgeError> {
        let (hooks, place) =
            (self.send(Method::GET, &format!("/hooks?{PAGE}"), None).await?, self.or_gitlab("/config/url", "/url"));
        for hook in hooks.as_array().ok_or(ForgeError::Unknown)? {
            if let Some(id) = hook["id"].as_u64().filter(|_| hook.pointer(place).is_some_and(|found| found == url)) {
                self.send(Method::DELETE, &format!("/hooks/{id}"), None).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, method: Method, path: &str, body: Option<Value>) -> Result<Value, ForgeError> {
        if Instant::now() < self.paused_until {
            return Err(ForgeError::RateLimited);
        }
        let unreachable = |error: reqwest::Error| ForgeError::Unreachable(with_causes(&error.without_url()));
        let mut request =
            self.http.request(method, format!("{}{path}", self.forge.api)).bearer_auth(&self.token).timeout(TIMEOUT);
        if let Some(body) = body {
            request = request.json(&body);
        }
        let (mut response, mut bytes) = (request.send().await.map_err(unreachable)?, Vec::new());
        while let Some(part) = response.chunk().await.map_err(unreachable)? {
            bytes.extend_from_slice(&part);
            if bytes.len() > MAX_ANSWER {
                return Err(ForgeError::Unknown);
            }
        }
        let (status, answer) = (response.status(), serde_json::from_slice::<Value>(&bytes));
        if status.is_success() {
            return if bytes.is_empty() { Ok(Value::Null) } else { answer.map_err(|_| ForgeError::Unknown) };
        }
        let said = answer.ok().and_then(|answer| answer.get("message").or(answer.get("error")).map(Value::to_string));
        let message = shortened(said.as_deref().unwrap_or("no reason given"), 200);
        match rate_limit(status, response.headers(), &message, clock::unix_millis() / 1_000) {
            Some(pause) => {
                self.paused_until = Instant::now() + pause;
                Err(ForgeError::RateLimited)
            }
            None => Err(ForgeError::Refused { status, message }),
        }
    }
}

/// How long to wait, if a refusal is a rate limit. GitHub answers 403 or 429.
fn rate_limit(status: StatusCode, headers: &HeaderMap, message: &str, now: u64) -> Option<Duration> {
    let number = |name: &str| headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
    let reset = number("x-ratelimit-reset").filter(|_| number("x-ratelimit-remaining") == Some(0));
    let asked = number("retry-after").or(reset.map(|at| at.saturating_sub(now)));
    let is_limit = status == StatusCode::TOO_MANY_REQUESTS
        || (status == StatusCode::FORBIDDEN && (asked.is_some() || message.contains("rate limit")));
    is_limit.then(|| Duration::from_secs(asked.unwrap_or(PAUSE.0).clamp(1, PAUSE.1)))
}

/// Bots push new versions of packages that nobody has reviewed, so their pull requests count as those of outsiders. Gitea marks no
/// bots, and Renovate often runs as an ordinary user; its branches tell.
fn is_of_bot(author: &str, branch: &str) -> bool {
    let is_gitlab_token =
        ["project_", "group_"].iter().any(|start| author.starts_with(start)) && author.contains("_bot");
    author.ends_with("[bot]")
        || is_gitlab_token
        || author.starts_with("service_account_")
        || ["dependabot/", "renovate/"].iter().any(|start| branch.starts_with(start))
}
