//! The repositories that take pushes. Each is a cache in this controller's data folder, so that a push sends only what is new. It can be
//! missing or older than that of another controller, which must not refuse a push.

use std::env;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use pontoon_consensus::StateFeed;
use pontoon_core::State;
use pontoon_kit::{CancellationToken, file};
use pontoon_model::{App, Digest};
use tempfile::TempDir;

use crate::rest::caller::Caller;
use crate::rest::error::ApiError;
use crate::rest::worker::on_worker;

/// Largest push in bytes: a source of 256 MiB with some history.
pub(super) const MAX_PUSH: usize = 1024 * 1024 * 1024;
/// Size at which a repository is deleted before the next push, which then sends everything.
const MAX_REPOSITORY: u64 = 2 * MAX_PUSH as u64;
/// How long a repository is kept after the last push.
const KEPT: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// How often unused repositories are deleted.
const CLEAN_EVERY: Duration = Duration::from_secs(60 * 60);

/// Git's configuration for all repositories. Large files are not read into memory. Continuous integration often pushes a clone without
/// its history.
const CONFIG: &str = "\
[core]
\thooksPath = ../hooks
\tbigFileThreshold = 16m
[receive]
\tadvertisePushOptions = true
\tmaxInputSize = 1g
\tshallowUpdate = true
[safe]
\tdirectory = *
";
const HOOK: &str = "#!/bin/sh\nexec \"$PONTOON_PROGRAM\" git pre-receive --app \"$PONTOON_APP\"\n";
/// No file may be larger than a push, in blocks of 512 bytes.
const FETCH: &str =
    r#"ulimit -f 2097152 && git fetch --quiet --depth=1 --no-tags -- "$1" "$2" && git archive -o files.tar FETCH_HEAD"#;
/// All files of a commit are its source, also those that it leaves out of its archives.
const ATTRIBUTES: &str = "* -export-ignore -export-subst\n";
/// In each repository, the sha256 of the bundle that its last push has made live. The hook writes it.
const DEPLOYED: &str = "deployed";
/// Moves the branches that are deployed aside.
const MOVE_BRANCHES: [&str; 4] = [
    "for-each-ref",
    "--format=update refs/earlier/%(refname:lstrip=2) %(objectname)%0adelete %(refname)",
    "refs/heads/main",
    "refs/heads/master",
];

#[derive(Debug, thiserror::Error)]
pub(super) enum GitError {
    #[error(
        "git is not installed on this controller: install it there, as with `apt-get install git`, or use `pontoon deploy`"
    )]
    NotInstalled,
    #[error("`git {command}` failed: {why}")]
    Failed { command: String, why: String },
    #[error("cannot use a repository for pushes")]
    Disk(#[from] io::Error),
}

impl GitError {
    /// For an error when git was started.
    pub(super) fn from_start(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound { Self::NotInstalled } else { Self::Disk(error) }
    }
}

impl From<GitError> for ApiError {
    fn from(error: GitError) -> Self {
        match error {
            GitError::NotInstalled => Self::unavailable(error.to_string()),
            GitError::Failed { .. } | GitError::Disk(_) => Self::internal(&error),
        }
    }
}

/// Clones share everything.
#[derive(Debug, Clone)]
pub struct Repositories {
    folder: Arc<Path>,
    /// The program `pontoon`.
    program: Option<Arc<Path>>,
    /// Set once the files for all repositories are written.
    is_ready: Arc<Mutex<bool>>,
}

impl Repositories {
    /// In a folder of `data_dir`. What is pushed is deployed with `program`.
    pub fn new(data_dir: &Path, program: Option<PathBuf>) -> Self {
        // Git runs in several folders.
        let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
        Self { folder: data_dir.join("git").into(), program: program.map(Arc::from), is_ready: Arc::default() }
    }

    fn path(&self, app: &App) -> PathBuf {
        self.folder.join(name_of(app))
    }

    /// Creates the repository of `app`, if there is none.
    pub(super) fn create(&self, app: &App) -> Result<(), GitError> {
        self.write_common_files()?;
        let path = self.path(app);
        if !path.join("HEAD").exists() {
            self.init(&path)?;
        }
        Ok(())
    }

    fn init(&self, path: &Path) -> Result<(), GitError> {
        fs::create_dir_all(path.join("info"))?;
        fs::write(path.join("info/attributes"), ATTRIBUTES)?;
        self.git(path, &["init", "--quiet", "--bare", "--template="], "").map(drop)
    }

    /// Makes the repository of `app` ready for a push. `live` is the bundle that the app runs.
    pub(super) fn open(&self, app: &App, live: Option<Digest>, branch: Option<&str>) -> Result<(), GitError> {
        let path = self.path(app);
        if size_of(&path) > MAX_REPOSITORY {
            fs::remove_dir_all(&path)?;
        }
        self.create(app)?;
        let deployed = fs::read_to_string(path.join(DEPLOYED)).unwrap_or_default();
        if deployed != live.map(|digest| digest.to_string()).unwrap_or_default() {
            // The app has been deployed in another way since. So git must neither refuse this push because it lacks older commits, nor say
            // that everything is up to date.
            let own = branch.map(|branch| format!("refs/heads/{branch}"));
            let updates = self.git(&path, &[&MOVE_BRANCHES[..], own.as_deref().as_slice()].concat(), "")?;
            self.git(&path, &["update-ref", "--stdin"], &updates)?;
        }
        Ok(())
    }

    fn write_common_files(&self) -> io::Result<()> {
        // Held throughout, or a second caller would delete the temporary folder of the first.
        let mut is_ready = self.is_ready.lock().unwrap_or_else(PoisonError::into_inner);
        if *is_ready {
            return Ok(());
        }
        let temporary = self.folder.join("tmp");
        if temporary.exists() {
            fs::remove_dir_all(&temporary)?;
        }
        fs::create_dir_all(temporary)?;
        fs::create_dir_all(self.folder.join("hooks"))?;
        file::replace(&self.folder.join(".gitconfig"), CONFIG.as_bytes(), 0o644)?;
        file::replace(&self.folder.join("hooks/pre-receive"), HOOK.as_bytes(), 0o755)?;
        *is_ready = true;
        Ok(())
    }

    /// A folder for the files of a push.
    pub(super) fn temporary_folder(&self) -> io::Result<TempDir> {
        TempDir::new_in(self.folder.join("tmp"))
    }

    /// Runs git in `folder` and returns its output.
    fn git(&self, folder: &Path, arguments: &[&str], input: &str) -> Result<String, GitError> {
        let mut command = Command::new("git");
        self.set_environment(&mut command);
        command.args(arguments).current_dir(folder).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(GitError::from_start)?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes())?;
        }
        let output = child.wait_with_output()?;
        if !output.status.success() {
            let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(GitError::Failed { command: arguments.join(" "), why });
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Nothing but our own configuration counts, whoever runs this controller.
    fn set_environment(&self, command: &mut Command) {
        command.env_clear().env("HOME", &*self.folder).env("GIT_CONFIG_NOSYSTEM", "1");
        if let Some(path) = env::var_os("PATH") {
            command.env("PATH", path);
        }
    }

    /// The command for a request of `caller` to the repository of `app`.
    pub(super) fn backend(&self, app: &App, path: &str, caller: &Caller) -> tokio::process::Command {
        let mut command = Command::new("git");
        self.set_environment(&mut command);
        command.arg("http-backend").env("GIT_PROJECT_ROOT", &*self.folder).env("GIT_HTTP_EXPORT_ALL", "1");
        command.env("PATH_INFO", format!("/{}/{path}", name_of(app)));
        command.env("REMOTE_USER", caller.token().id.to_string()).env("REMOTE_ADDR", caller.from().to_string());
        if let Some(program) = &self.program {
            command.env("PONTOON_PROGRAM", &**program);
        }
        command.into()
    }

    /// An empty bare repository.
    pub(crate) async fn scratch(&self) -> Result<TempDir, ApiError> {
        let repositories = self.clone();
        let prepare = move || {
            repositories.write_common_files()?;
            let folder = repositories.temporary_folder()?;
            repositories.init(folder.path()).map(|()| folder)
        };
        on_worker(move || Ok(prepare()?)).await
    }

    /// Whether a repository should be begun anew.
    pub(crate) async fn is_too_large(&self, folder: &Path) -> Result<bool, ApiError> {
        let folder = folder.to_owned();
        on_worker(move || Ok(size_of(&folder) > MAX_REPOSITORY)).await
    }

    /// A command that runs in `folder`, with these settings of git.
    pub(crate) fn command(&self, program: &str, folder: &Path, settings: &[(&str, String)]) -> Command {
        let mut command = Command::new(program);
        self.set_environment(&mut command);
        configure_remote(command.current_dir(folder), settings);
        command
    }

    /// The files of a branch, a tag or a commit of the repository at `url`, as a tar archive.
    pub(crate) async fn fetch(
        &self,
        url: &str,
        reference: &str,
        settings: &[(&str, String)],
    ) -> Result<fs::File, ApiError> {
        let folder = self.scratch().await?;
        let mut command = self.command("sh", folder.path(), settings);
        command.args(["-c", FETCH, "sh", url, reference]);
        let fetched =
            pontoon_kit::program::run(&mut command.into(), pontoon_api::builds::source::DOWNLOAD_TIMEOUT).await;
        fetched.map_err(|error| ApiError::new(pontoon_api::ErrorCode::BadSource, format!("git {error}")))?;
        Ok(fs::File::open(folder.path().join("files.tar")).map_err(GitError::Disk)?)
    }

    /// Deletes the repositories of apps that are gone, and of those to which nobody pushes any more.
    fn clean_up(&self, state: &State, now: SystemTime) -> io::Result<()> {
        for entry in fs::read_dir(&*self.folder)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            let Some(name) = name.filter(|name| name.ends_with(".git")) else { continue };
            let app = name.split('.').next().and_then(|app| super::owner(state, &app.parse().ok()?).ok());
            let exists = app.is_some_and(|app| name_of(&app) == name);
            // Git receives new objects there.
            let pushed = fs::metadata(path.join("objects")).and_then(|folder| folder.modified());
            if !exists || pushed.is_ok_and(|pushed| now.duration_since(pushed).is_ok_and(|age| age > KEPT)) {
                fs::remove_dir_all(&path)?;
            }
        }
        Ok(())
    }
}

fn configure_remote(command: &mut Command, settings: &[(&str, String)]) {
    command.env("GIT_ALLOW_PROTOCOL", "http:https").env("GIT_TERMINAL_PROMPT", "0");
    command.env("GIT_CONFIG_COUNT", settings.len().to_string());
    for (at, (key, value)) in settings.iter().enumerate() {
        command.env(format!("GIT_CONFIG_KEY_{at}"), key).env(format!("GIT_CONFIG_VALUE_{at}"), value);
    }
}

/// The name of an app's repository. It includes the time of creation, so that an app does not inherit the commits of a
/// destroyed one.
fn name_of(app: &App) -> String {
    format!("{}.{}.git", app.name, app.created_at.0)
}

fn size_of(folder: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => size_of(&entry.path()),
        found => found.map_or(0, |found| found.len()),
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(size).sum()
}

/// Deletes unused repositories until `shutdown`.
pub async fn remove_unused(repositories: Repositories, feed: StateFeed, shutdown: CancellationToken) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(CLEAN_EVERY) => {}
            () = shutdown.cancelled() => return,
        }
        let (repositories, state) = (repositories.clone(), feed.snapshot());
        let clean = move || repositories.clean_up(&state, SystemTime::now());
        match pontoon_kit::spawn_blocking(clean).await {
            // Nobody has pushed yet.
            Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot delete unused repositories"),
            Ok(Ok(())) | Err(_) => {}
        }
    }
}
