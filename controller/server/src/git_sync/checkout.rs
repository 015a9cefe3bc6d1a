//! A temporary bare repository, into which git fetches from a connected one.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use pontoon_api::ErrorCode;
use pontoon_api::builds::source::DOWNLOAD_TIMEOUT;
use pontoon_kit::program::{self, ProgramError};
use pontoon_model::AppName;
use pontoon_model::git::{GitRemote, GitSource};
use pontoon_source::commit::Repository;
use tempfile::{NamedTempFile, TempDir};

use super::address::Address;
use super::{GitSync, open, shortened};
use crate::builds::git::{login_setting, remote_settings};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::worker::on_worker;

const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// How much of git's output is read, in bytes.
const MAX_OUTPUT: u64 = 1024 * 1024;
/// No file may be larger than a push, in blocks of 512 bytes.
const GIT: &str = r#"ulimit -f 2097152 && exec git "$@" >stdout 2>stderr"#;
/// Only the deploy key, the address that was checked, and the host key in the folder count.
const SSH: &str = r#"ssh -F /dev/null -i "$KEY" -o IdentitiesOnly=yes -o BatchMode=yes -o HostName="$IP" -o HostKeyAlias=forge \
    -o UserKnownHostsFile=known_hosts -o GlobalKnownHostsFile=/dev/null -o StrictHostKeyChecking="$STRICT" -o UpdateHostKeys=no \
    -o CheckHostIP=no -o ConnectTimeout=10 -o ServerAliveInterval=10 -o LogLevel=ERROR"#;

#[derive(Clone, Default)]
pub(super) struct Credentials {
    pub(super) token: Option<String>,
    pub(super) deploy_key: Option<String>,
    /// Without one, the first that the server shows is accepted.
    pub(super) host_key: Option<String>,
}

impl Credentials {
    pub(super) fn of(api: &Api, app: &AppName, remote: &GitRemote) -> ApiResult<Self> {
        let [token, deploy_key] = [&remote.token, &remote.deploy_key]
            .map(|sealed| sealed.as_ref().map(|one| open(&api.cluster, app, one)).transpose());
        Ok(Self { token: token?, deploy_key: deploy_key?, host_key: remote.host_key.clone() })
    }
}

pub(super) type Remote<'a> = (&'a Address, &'a Credentials);

pub(super) struct Checkout {
    pub(super) sync: GitSync,
    pub(super) address: Address,
    pub(super) credentials: Credentials,
    pub(super) folder: TempDir,
}

impl Checkout {
    pub(super) async fn new(sync: &GitSync, address: Address, credentials: Credentials) -> ApiResult<Self> {
        let folder = sync.repositories.scratch().await?;
        let known = credentials.host_key.as_deref().unwrap_or_default();
        tokio::fs::write(folder.path().join("known_hosts"), known).await.map_err(disk)?;
        Ok(Self { sync: sync.clone(), address, credentials, folder })
    }

    /// The SSH server's key, once git has talked to it.
    pub(super) fn host_key(&self) -> ApiResult<Option<String>> {
        Ok(Some(self.read("known_hosts")?).filter(|known| !known.is_empty()))
    }

    pub(super) async fn default_branch(&self) -> ApiResult<Option<String>> {
        let listed = self.git(&["ls-remote", "--symref"], &["HEAD".into()], LIST_TIMEOUT).await?;
        Ok(listed
            .lines()
            .find_map(|line| line.strip_prefix("ref: refs/heads/")?.strip_suffix("\tHEAD"))
            .map(str::to_owned))
    }

    /// The newest commits of those `branches` that exist.
    pub(super) async fn tips(&self, branches: &[&str]) -> ApiResult<BTreeMap<String, String>> {
        if branches.is_empty() {
            return Ok(BTreeMap::new());
        }
        let wanted: Vec<_> = branches.iter().map(|branch| format!("refs/heads/{branch}")).collect();
        let listed = self.git(&["ls-remote", "--heads"], &wanted, LIST_TIMEOUT).await?;
        let found = listed.lines().filter_map(|line| line.split_once("\trefs/heads/"));
        Ok(found.map(|(id, branch)| (branch.to_owned(), id.to_owned())).collect())
    }

    /// The reference and the commit of the highest version among the tags that match.
    pub(super) async fn highest_tag(&self, pattern: &str) -> ApiResult<Option<(String, String)>> {
        let patterns = [format!("refs/tags/{pattern}"), format!("refs/tags/{pattern}^{{}}")];
        let list = ["-c", "versionsort.suffix=-", "ls-remote", "--tags", "--sort=-version:refname"];
        let listed = self.git(&list, &patterns, LIST_TIMEOUT).await?;
        let tags = || listed.lines().filter_map(|line| line.split_once('\t'));
        let Some((id, highest)) = tags().find(|(_, name)| GitSource::is_branch(name)) else { return Ok(None) };
        // An annotated tag has an id of its own.
        let commit =
            tags().find(|(_, name)| name.strip_suffix("^{}") == Some(highest)).map_or(id, |(commit, _)| commit);
        Ok(Some((highest.to_owned(), commit.to_owned())))
    }

    /// Fetches the last `depth` commits of each reference, and keeps it by the name beside it.
    pub(super) async fn fetch(&mut self, references: &[(&str, &str)], depth: u32) -> ApiResult<()> {
        if self.sync.repositories.is_too_large(self.folder.path()).await? {
            *self = Self::new(&self.sync, self.address.clone(), self.credentials.clone()).await?;
        }
        self.fetch_from((&self.address, &self.credentials), references, depth).await
    }

    pub(super) async fn fetch_from(
        &self,
        remote: Remote<'_>,
        references: &[(&str, &str)],
        depth: u32,
    ) -> ApiResult<()> {
        let _permit = self.sync.api.limits.fetches.acquire().await.map_err(|error| ApiError::internal(&error))?;
        let wanted: Vec<_> = references.iter().map(|(theirs, ours)| format!("+{theirs}:{ours}")).collect();
        // As one pack, to which the limit of a file applies.
        let fetch = [
            "fetch",
            "--quiet",
            "--no-tags",
            "--no-auto-gc",
            "--no-recurse-submodules",
            "--keep",
            &format!("--depth={depth}"),
        ];
        self.git_with(remote, &fetch, &wanted, DOWNLOAD_TIMEOUT).await.map(drop)
    }

    /// Reads what was fetched. `work` also gets a folder for temporary files.
    pub(super) async fn inspect<T: Send + 'static, E: std::fmt::Display>(
        &self,
        work: impl FnOnce(&Repository<'_>, &Path) -> Result<T, E> + Send + 'static,
    ) -> ApiResult<T> {
        let (repositories, folder) = (self.sync.repositories.clone(), self.folder.path().to_owned());
        on_worker(move || {
            let git = || repositories.command("git", &folder, &[]);
            work(&Repository { git: &git }, &folder)
                .map_err(|error| ApiError::new(ErrorCode::BadSource, format!("{error:#}")))
        })
        .await
    }

    async fn git(&self, arguments: &[&str], references: &[String], limit: Duration) -> ApiResult<String> {
        self.git_with((&self.address, &self.credentials), arguments, references, limit).await
    }

    async fn git_with(
        &self,
        (address, credentials): Remote<'_>,
        arguments: &[&str],
        references: &[String],
        limit: Duration,
    ) -> ApiResult<String> {
        let (GitSync { downloads, repositories, .. }, url) = (&self.sync, &address.text);
        let mut settings = Vec::new();
        let addresses = downloads.addresses(address.host(), 0).await?;
        if !address.is_ssh() {
            settings = remote_settings(downloads, url).await?;
            settings.extend(credentials.token.as_deref().map(login_setting));
        }
        let mut command = repositories.command("sh", self.folder.path(), &settings);
        command.args(["-c", GIT, "sh"]).args(arguments).args(["--", url]).args(references);
        let key = credentials.deploy_key.as_deref().map(|key| self.key_file(key)).transpose().map_err(disk)?;
        if let Some((key, address)) = key.as_ref().zip(addresses.first()) {
            command.env("GIT_ALLOW_PROTOCOL", "ssh").env("GIT_SSH_COMMAND", SSH).env("GIT_SSH_VARIANT", "ssh");
            command.env("KEY", key.path()).env("IP", address.ip().to_string());
            command.env("STRICT", if credentials.host_key.is_some() { "yes" } else { "accept-new" });
        }
        let (why, may_pass) = match program::run(&mut command.into(), limit).await {
            Ok(()) => return self.read("stdout"),
            Err(ProgramError::Failed { .. }) => self.read("stderr").map(|said| (explained(&said), is_outage(&said)))?,
            Err(error) => (format!("git {error}"), false),
        };
        // The repository itself is polled anyway, but a commit is tried again only after a transient error.
        let is_submodule = *url != self.address.text;
        let code = if may_pass && is_submodule { ErrorCode::Unavailable } else { ErrorCode::Conflict };
        Err(ApiError::new(code, format!("cannot read {url}: {why}")))
    }

    /// SSH reads keys only from files. This one is in memory where the system has such a folder.
    fn key_file(&self, key: &str) -> io::Result<NamedTempFile> {
        let file = NamedTempFile::new_in("/dev/shm").or_else(|_| NamedTempFile::new_in(&self.folder))?;
        std::fs::write(&file, key).map(|()| file)
    }

    fn read(&self, name: &str) -> ApiResult<String> {
        let (file, mut bytes) = (std::fs::File::open(self.folder.path().join(name)), Vec::new());
        file.and_then(|file| file.take(MAX_OUTPUT).read_to_end(&mut bytes)).map_err(disk)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

pub(super) fn disk(error: io::Error) -> ApiError {
    ApiError::internal(&error)
}

fn is_outage(stderr: &str) -> bool {
    ["returned error: 429", "returned error: 50", "Failed to connect", "ssh: connect to host"]
        .iter()
        .any(|words| stderr.contains(words))
}

/// Git and SSH have no error codes. They run without a locale, so their words are English.
fn explained(stderr: &str) -> String {
    const NO_ACCESS: &str = "it does not exist, or needs a valid token; check the URL and the access token \
                             (`pontoon git connect --token-stdin`, or the variable GIT_TOKEN for a webhook)";
    const KNOWN: [(&str, &str); 12] = [
        ("ssh: not found", "a controller has no SSH client; install openssh-client on all of them"),
        (
            "Host key verification failed",
            "the server's SSH host key has changed; if you expect that, run `pontoon git connect --deploy-key` again",
        ),
        ("Load key", "the deploy key is damaged; give the private key, as ssh-keygen has written it"),
        (
            "Permission denied",
            "the server refuses the deploy key; add its public half to the repository, and use a key without a passphrase",
        ),
        ("could not read Username", NO_ACCESS),
        ("Authentication failed", NO_ACCESS),
        ("returned error: 403", NO_ACCESS),
        ("' not found", NO_ACCESS),
        ("returned error: 30", "the server redirects; use the repository's present clone URL, with .git at its end"),
        ("returned error: 429", "the server limits the rate of requests; it is asked again later"),
        ("Failed to connect", "the server does not accept connections; check that it is up"),
        ("signal 25", "a commit is larger than 1 GiB"),
    ];
    match KNOWN.iter().find(|(words, _)| stderr.contains(words)) {
        Some((_, meaning)) => (*meaning).to_owned(),
        None => shortened(&stderr.split_whitespace().collect::<Vec<_>>().join(" "), 300),
    }
}
