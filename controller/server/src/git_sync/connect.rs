//! Connects a repository after trying it, and disconnects it.

use axum::extract::State as Context;
use pontoon_api::Source;
use pontoon_api::builds::source::MAX_PACKED;
use pontoon_api::git_sync::{ConnectGit, FindRepositories, GitChanged, Repositories};
use pontoon_api::projects::{InspectGitProject, ProjectPlan};
use pontoon_api::query::{DeployProjectQuery, InspectQuery};
use pontoon_core::State;
use pontoon_core::command::{ChangeGit, GitChange};
use pontoon_kit::network::is_public;
use pontoon_model::accounts::Role;
use pontoon_model::git::{Forge, ForgeKind, GitRemote, GitRow, GitSource};
use pontoon_model::{AppName, ProjectName};
use reqwest::Url;

use super::address::{Address, apis, host_of, web_url};
use super::attempt::FETCHED;
use super::branch::NEEDS_FORGE;
use super::checkout::{Checkout, Credentials};
use super::forge::{ForgeClient, ForgeError};
use super::{GitSync, compose, open, seal};
use crate::blobs::Incoming;
use crate::builds::source;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query};

const POLL_SECONDS: u32 = 60;
/// In bytes: an RSA key of 16,384 bits fits.
const LONGEST_SECRET: usize = 16 * 1024;

pub(crate) async fn connect(
    Context(sync): Context<GitSync>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<ConnectGit>,
) -> ApiResult<Applied<GitChanged>> {
    let (api, address) = (&sync.api, Address::parse(&body.url)?);
    let state = api.cluster.newest_state().await?;
    state.check_takes_git(&app)?;
    let project = state.pushed_project(&app).map(|project| &project.name);
    if let Some(project) = project {
        // Its commits may add services.
        caller.check_role(project, Role::Admin)?;
        compose::check_no_root(&state, project)?;
    }
    let before = state.git_of(&app).map_or_else(|| GitRow::new(app.clone()), |row| GitRow::clone(row));
    // Credentials never go to another server than the one that they were given for.
    let same = before.remote.as_ref().filter(|remote| remote.url == address.text);
    let poll_secs = body.poll_seconds.or(same.map(|remote| remote.poll_secs)).unwrap_or(POLL_SECONDS);
    if !ConnectGit::POLL_RANGE.contains(&poll_secs) {
        return Err(ApiError::invalid("a repository can be polled every 10 s to once a day"));
    }
    let controller = body.controller_url.as_deref().map(|url| web_url(url, "--controller-url")).transpose()?;
    let known = same.map(|remote| Credentials::of(api, &app, remote)).transpose()?;
    let credentials = credentials(&body, &address, known.unwrap_or_default()).await?;
    let kept = if same.is_some() || before.remote.is_none() { before.source.clone() } else { GitSource::default() };
    let source = body.source.clone().or(kept);

    let mut checkout = Checkout::new(&sync, address.clone(), credentials.clone()).await?;
    let (source, tip) = tried(&mut checkout, source.checked().map_err(ApiError::invalid)?).await?;
    if let Some(project) = project {
        checkout.check_has_compose_file(project, &source).await?;
    }
    let mut notes = Vec::new();
    let forge = find_forge(&sync, &address, &body, same.and_then(|remote| remote.forge.clone()), &mut notes).await?;
    if source.wait_for_ci.is_some() && forge.is_none() {
        return Err(ApiError::invalid(NEEDS_FORGE));
    }
    if let Some((forge, token)) = forge.clone().zip(credentials.token.clone()) {
        notes.extend(try_permissions(ForgeClient::new(&sync.downloads, forge, token)?, &source, &tip).await?);
    }
    if before.previews.is_some() && (same.is_none() || forge.is_none()) {
        notes.push("previews are off, since they were set up for the previous connection".to_owned());
    }
    let webhook_url = webhook_url(&app, &address, controller).await;
    let secret = same.map_or_else(
        || Ok(format!("{:032x}", rand::random::<u128>())),
        |remote| open(&api.cluster, &app, &remote.webhook_secret),
    )?;
    let host_key = checkout.host_key()?;
    if let Some(line) = host_key.as_ref().filter(|_| credentials.host_key.is_none()) {
        notes.push(format!(
            "from now on, {} must have this SSH host key: {}",
            address.host(),
            line.trim_start_matches("forge").trim()
        ));
    }
    let command = |state: &State| {
        let sealed =
            |text: &Option<String>| text.as_ref().map(|text| seal(&api.cluster, state, &app, text)).transpose();
        let remote = GitRemote {
            url: address.text.clone(),
            token: sealed(&credentials.token)?,
            deploy_key: sealed(&credentials.deploy_key)?,
            host_key: host_key.clone(),
            forge: forge.clone(),
            webhook_secret: seal(&api.cluster, state, &app, &secret)?,
            webhook_url: webhook_url.clone(),
            poll_secs,
        };
        Ok(ChangeGit { app: app.clone(), change: GitChange::Connect(source.clone(), remote.into()) })
    };
    let (_, index) = api.cluster.propose_sealed(key, command).await?;
    if api.cluster.is_dry_run() {
        return Ok(Applied { index, body: GitChanged { index, notes } });
    }
    if same.is_none_or(|remote| remote.webhook_url != webhook_url) {
        notes.extend(remove_webhook(&sync, &before).await);
    }
    notes.push(match webhook_url {
        Some(url) => add_webhook(&sync, forge.zip(credentials.token), &url, &secret).await,
        None => {
            "there is no webhook, as the forge has no public URL of a controller; give the dashboard an address (or use --controller-url), and connect again".to_owned()
        }
    });
    notes.push(format!("the repository is polled every {poll_secs} s"));
    Ok(Applied { index, body: GitChanged { index, notes } })
}

pub(crate) async fn inspect(
    Context(sync): Context<GitSync>,
    caller: Caller,
    Query(query): Query<InspectQuery>,
    Json(body): Json<ConnectGit>,
) -> ApiResult<Json<Source>> {
    let (api, _permit) = (&sync.api, source::permit(&sync.api)?);
    let (checkout, commit, source) = newest_commit(&sync, &body).await?;
    let packed = checkout.pack(&commit, &source, true).await?;
    let mut found =
        source::for_new_app(api, &caller, &query, api.store.copy(packed.file.path(), MAX_PACKED).await?).await?;
    found.notes.extend(packed.warnings);
    Ok(Json(found))
}

pub(crate) async fn inspect_project(
    Context(sync): Context<GitSync>,
    caller: Caller,
    Path(project): Path<ProjectName>,
    Json(InspectGitProject { repository, set, addresses }): Json<InspectGitProject>,
) -> ApiResult<Json<ProjectPlan>> {
    caller.check_role(&project, Role::Admin)?;
    let _permit = source::permit(&sync.api)?;
    let (checkout, commit, source) = newest_commit(&sync, &repository).await?;
    let (mut files, query, warnings) = checkout.compose_files(&commit, &source, true).await?;
    files.settings.variables = set;
    let if_preferred = sync.api.cluster.feed.look(|state| state.project(&project).is_none());
    let query = DeployProjectQuery { dry_run: true, propose: true, if_preferred, ..query }.with_choices(&addresses);
    let mut plan = checkout.deploy_files(&caller, &project, files, &query).await?;
    plan.notes.extend(warnings);
    Ok(Json(plan))
}

/// Fetches it from a repository that is not connected. Also returns the checked settings.
async fn newest_commit(sync: &GitSync, body: &ConnectGit) -> ApiResult<(Checkout, String, GitSource)> {
    let address = Address::parse(&body.url)?;
    let credentials = credentials(body, &address, Credentials::default()).await?;
    let mut checkout = Checkout::new(sync, address, credentials).await?;
    let source = body.source.clone().checked().map_err(ApiError::invalid)?;
    let branch = GitSource { branch: source.branch.clone(), ..GitSource::default() };
    let branch = tried(&mut checkout, branch).await?.0.branch.unwrap_or_default();
    checkout.fetch(&[(&format!("refs/heads/{branch}"), FETCHED)], 1).await?;
    let commit = checkout.inspect(|repository, _| repository.describe(FETCHED)).await?;
    Ok((checkout, commit.id, source))
}

/// The source that a connected app would deploy now. `None` if it waits for its first tag.
pub(crate) async fn newest_source(sync: &GitSync, row: &GitRow) -> ApiResult<Option<Incoming>> {
    let Some(remote) = &row.remote else { return Ok(None) };
    let credentials = Credentials::of(&sync.api, &row.app, remote)?;
    let mut checkout = Checkout::new(sync, Address::parse(&remote.url)?, credentials).await?;
    let reference = match &row.source.tags {
        Some(pattern) => checkout.highest_tag(pattern).await?.map(|(reference, _)| reference),
        None => Some(format!("refs/heads/{}", row.branch())),
    };
    let Some(reference) = reference else { return Ok(None) };
    checkout.fetch(&[(&reference, FETCHED)], 1).await?;
    let commit = checkout.inspect(|repository, _| repository.describe(FETCHED)).await?;
    let packed = checkout.pack(&commit.id, &row.source, true).await?;
    Ok(Some(sync.api.store.copy(packed.file.path(), MAX_PACKED).await?))
}

pub(crate) async fn find_repositories(
    Context(sync): Context<GitSync>,
    Json(body): Json<FindRepositories>,
) -> ApiResult<Json<Repositories>> {
    let (start, _permit) = (web_url(&body.forge_url, "the forge")?, source::permit(&sync.api)?);
    let (token, mut refusals) = (checked_token(&body.token, std::slice::from_ref(&start)).await?, Vec::new());
    for forge in apis(&start) {
        match ForgeClient::new(&sync.downloads, forge, token.clone())?.repositories().await {
            Ok(urls) => return Ok(Json(Repositories { urls })),
            Err(error) => refusals.push(error),
        }
    }
    Err(ApiError::invalid(no_api(&refusals)))
}

pub(crate) async fn disconnect(
    Context(sync): Context<GitSync>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
) -> ApiResult<Applied<GitChanged>> {
    let before = sync.api.cluster.newest_state().await?.git_of(&app).cloned();
    if before.as_ref().is_some_and(|row| row.is_compose) {
        caller.check_role(&(&app).into(), Role::Admin)?;
    }
    let (_, index) = sync.api.cluster.propose(key, ChangeGit { app, change: GitChange::Disconnect }).await?;
    let mut notes = Vec::new();
    if let Some(row) = before.filter(|_| !sync.api.cluster.is_dry_run()) {
        notes.extend(remove_webhook(&sync, &row).await);
    }
    Ok(Applied { index, body: GitChanged { index, notes } })
}

async fn credentials(body: &ConnectGit, address: &Address, mut known: Credentials) -> ApiResult<Credentials> {
    if let Some(token) = &body.token {
        known.token = Some(
            checked_token(token, &[address.forge_url(None)?, address.forge_url(body.forge_url.as_deref())?]).await?,
        );
    } else if body.forge_url.is_some() {
        return Err(ApiError::invalid("--forge-url needs a token; add --token-stdin"));
    }
    if let Some(key) = &body.deploy_key {
        if !key.contains("PRIVATE KEY-----") || key.len() > LONGEST_SECRET {
            return Err(ApiError::invalid(
                "the deploy key is not a private key of OpenSSH; give the file without .pub",
            ));
        }
        // OpenSSH reads neither CRLF nor a last line without its end.
        let lines: Vec<_> = key.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty()).collect();
        (known.deploy_key, known.host_key) = (Some(lines.join("\n") + "\n"), None);
    }
    match (address.is_ssh(), &known.deploy_key) {
        (true, None) => Err(ApiError::invalid(
            "an SSH URL needs a deploy key: run `ssh-keygen -t ed25519 -N '' -f deploy-key`, add deploy-key.pub to the repository, \
             and give --deploy-key deploy-key. Or use the https:// URL",
        )),
        (false, Some(_)) => {
            Err(ApiError::invalid("a deploy key needs the repository's SSH URL, as in git@HOST:OWNER/NAME.git"))
        }
        _ => Ok(known),
    }
}

/// For the servers at `urls`.
async fn checked_token(given: &str, urls: &[Url]) -> ApiResult<String> {
    let token = given.trim();
    if token.is_empty() || token.len() > LONGEST_SECRET || token.contains(char::is_control) {
        return Err(ApiError::invalid("the token is empty, too long, or has several lines"));
    }
    for url in urls {
        if url.scheme() == "http" && is_on_internet(host_of(url)).await {
            return Err(ApiError::invalid("the token would cross the internet unencrypted; use an https:// URL"));
        }
    }
    Ok(token.to_owned())
}

/// Checks that the branch and the paths exist, and fills in the default branch. Also returns its newest commit.
async fn tried(checkout: &mut Checkout, source: GitSource) -> ApiResult<(GitSource, String)> {
    let default = checkout.default_branch().await?.filter(|name| GitSource::is_branch(name));
    let branch = source.branch.clone().or_else(|| default.clone());
    let branch = branch.ok_or_else(|| {
        ApiError::invalid("the repository has no default branch; push a commit, or name one with --branch")
    })?;
    let Some(tip) = checkout.tips(&[&branch]).await?.remove(&branch) else {
        let hint = default.map(|name| format!("; its default branch is {name}")).unwrap_or_default();
        return Err(ApiError::invalid(format!("the repository has no branch {branch}{hint}")));
    };
    let (dir, paths) =
        (source.dir.clone(), Vec::from_iter(source.watch.iter().flatten().chain(&source.manifest).cloned()));
    if dir.is_some() || !paths.is_empty() {
        checkout.fetch(&[(&format!("refs/heads/{branch}"), FETCHED)], 1).await?;
        let looking = checkout.inspect(move |repository, _| {
            let commit = repository.describe(FETCHED)?.id;
            repository
                .tree(&commit, dir.as_deref())
                .map(|_| paths.into_iter().find(|path| !repository.has_path(&commit, path)))
        });
        if let Some(path) = looking.await? {
            return Err(ApiError::invalid(format!(
                "the branch {branch} has no {path}; write a path from the top of the repository"
            )));
        }
    }
    Ok((GitSource { branch: Some(branch), ..source }, tip))
}

/// Refuses a token with which nothing would ever be deployed. Returns warnings about what else it may not do.
async fn try_permissions(mut forge: ForgeClient, source: &GitSource, tip: &str) -> ApiResult<Vec<String>> {
    const NO_APPS: &str = "note: Pontoon waits for GitHub Actions and for commit statuses. This token cannot read the \
        checks of other apps; use a classic token if you need those";
    const NO_STATUSES: &str = "warning: the token may not set commit statuses; let it write them, or connect with \
        USER:TOKEN, which uses no API";
    const NO_COMMENTS: &str = "note: the token may not comment on pull requests; for previews, let it write pull \
        requests (at Gitea: issues)";
    let mut notes = Vec::new();
    if source.wait_for_ci.is_some() {
        let checks = forge.checks(tip).await.map_err(|error| error.failed_to("wait for CI"))?;
        notes.extend(checks.lacks_apps.then(|| NO_APPS.to_owned()));
    }
    if !forge.may_set_statuses().await {
        notes.push(NO_STATUSES.to_owned());
    }
    if !forge.may_comment().await {
        notes.push(NO_COMMENTS.to_owned());
    }
    Ok(notes)
}

async fn find_forge(
    sync: &GitSync,
    address: &Address,
    body: &ConnectGit,
    known: Option<Forge>,
    notes: &mut Vec<String>,
) -> ApiResult<Option<Forge>> {
    let token = match body.token.as_deref().map(str::trim) {
        None if known.is_some() => return Ok(known),
        Some(token) if !token.contains(':') => token,
        _ => {
            notes.push("without a token for the forge's API, there are no commit statuses and no previews".to_owned());
            return Ok(None);
        }
    };
    let is_expected = known.is_some() || address.is_ssh() || body.forge_url.is_some();
    let start = address.forge_url(body.forge_url.as_deref())?;
    let mut refusals = Vec::new();
    for forge in known.filter(|_| body.forge_url.is_none()).map_or_else(|| address.forges(&start), |known| vec![known])
    {
        match ForgeClient::new(&sync.downloads, forge.clone(), token.to_owned())?.check().await {
            Ok(()) => return Ok(Some(forge)),
            Err(error) => refusals.push(error),
        }
    }
    let message = no_api(&refusals);
    if is_expected {
        return Err(ApiError::invalid(format!("{message}. If the forge is not at {start}, add --forge-url")));
    }
    notes.push(format!("warning: there are no commit statuses and no previews, since {message}"));
    Ok(None)
}

fn no_api(refusals: &[ForgeError]) -> String {
    // The APIs that it does not have answer 404.
    let why = refusals.iter().min_by_key(|error| error.is_gone()).map(ToString::to_string).unwrap_or_default();
    format!("no API of GitHub, GitLab, Gitea or Forgejo accepts the token: {why}")
}

async fn is_on_internet(host: &str) -> bool {
    let found = tokio::time::timeout(std::time::Duration::from_secs(10), tokio::net::lookup_host((host, 0))).await;
    // An unknown host counts as public, which is the careful answer for tokens.
    found.ok().and_then(Result::ok).is_none_or(|mut found| found.any(|address| is_public(address.ip())))
}

/// `None` if a forge on the internet would have to call a private address.
async fn webhook_url(app: &AppName, address: &Address, controller: Option<Url>) -> Option<String> {
    let controller = controller?;
    let may_reach = is_on_internet(host_of(&controller)).await || !is_on_internet(address.host()).await;
    may_reach.then(|| format!("{}/git/{app}/events", controller.as_str().trim_end_matches('/')))
}

/// Returns a note for the user.
async fn add_webhook(sync: &GitSync, forge: Option<(Forge, String)>, url: &str, secret: &str) -> String {
    let by_hand = format!("to deploy right after each push, add a webhook for {url} with the secret {secret}");
    let Some((forge, token)) = forge else { return by_hand };
    let hint = match forge.kind {
        ForgeKind::Gitea => {
            "; Gitea and Forgejo need ALLOWED_HOST_LIST under [webhook] for a private address, and SKIP_TLS_VERIFY for the cluster's own certificate"
        }
        ForgeKind::GitHub | ForgeKind::GitLab => "",
    };
    let state = sync.api.cluster.feed.snapshot();
    let is_dashboard = |url: Url| state.edge().dashboard().is_some_and(|dashboard| dashboard.host == host_of(&url));
    let adding = async {
        let mut client = ForgeClient::new(&sync.downloads, forge, token)?;
        client
            .add_webhook(url, secret, url.parse().is_ok_and(is_dashboard))
            .await
            .map_err(|error| error.failed_to("add a webhook"))
    };
    match adding.await {
        Ok(()) => format!("added a webhook for {url}{hint}"),
        Err(error) => format!("warning: {}\n{by_hand}{hint}", error.into_detail().message),
    }
}

/// Returns a note for the user if it may be left.
async fn remove_webhook(sync: &GitSync, row: &GitRow) -> Option<String> {
    let url = row.remote.as_ref()?.webhook_url.as_ref()?;
    let is_removed = match sync.forge(row) {
        Ok(Some(mut client)) => client.remove_webhook(url).await.is_ok(),
        Ok(None) | Err(_) => false,
    };
    (!is_removed).then(|| {
        format!("if {} has a webhook for {url}, remove it", row.remote.as_ref().map_or("", |remote| &remote.url))
    })
}
