//! Deploys a commit on a controller. The current folder is the app's repository, and the environment has the address and token for
//! [`Session`].

use std::fs::{self, File};

use anyhow::Context as _;
use pontoon_api::call;
use pontoon_model::{AppName, Digest};
use pontoon_source::commit::{PackedCommit, Repository, Wanted};

use crate::args::AppArg;
use crate::output;
use crate::pack::Packed;
use crate::session::Session;
use crate::verb::builds::compose;
use crate::verb::builds::deploy;
use crate::verb::builds::deploy_args::DeployArgs;

const HERE: Repository<'_> = Repository { git: &|| std::process::Command::new("git") };
/// Locked while a commit is deployed.
const LOCK_FILE: &str = "push.lock";
/// Tells the controller which bundle, or deploy of a project, this repository's branch has made live.
const BUNDLE_FILE: &str = "deployed";

/// Whether the commit's compose file is deployed. Its build contexts have their own ignore files.
fn is_project() -> bool {
    std::env::var_os("PONTOON_PUSHED_PROJECT").is_some()
}

/// Whether the push had `-o OPTION`.
fn has_push_option(option: &str) -> bool {
    (0..).map_while(|at| std::env::var_os(format!("GIT_PUSH_OPTION_{at}"))).any(|given| given == option)
}

/// The app's own setting, instead of `main` and `master`.
pub(super) fn branch() -> Option<String> {
    std::env::var("PONTOON_GIT_BRANCH").ok()
}

pub(super) fn lock_file() -> anyhow::Result<File> {
    File::create(LOCK_FILE).context("cannot open the repository's lock")
}

pub(super) fn packed(id: &str) -> anyhow::Result<Packed> {
    let [folder, manifest] = ["PONTOON_GIT_DIR", "PONTOON_GIT_MANIFEST"].map(|name| std::env::var(name).ok());
    let wanted = Wanted { commit: id.to_owned(), folder, manifest, with_ignored: is_project() };
    let PackedCommit { mut packed, missing } = HERE.pack(&wanted, &std::env::temp_dir())?;
    packed.warnings.drain(..).for_each(|warning| output::note(&warning));
    // A project's ignore files are only applied to its build contexts.
    if let Some(first) = missing.first().filter(|_| !is_project()) {
        anyhow::bail!("{first}");
    }
    missing.iter().for_each(|file| output::note(&format!("warning: {file}")));
    Ok(packed)
}

pub(super) async fn run(session: &Session, app: &AppName, id: &str, packed: Packed) -> anyhow::Result<()> {
    if is_project() {
        let id = compose::upload(session, &app.into(), (packed.file.path(), packed.size), &Default::default()).await?;
        let _ = fs::write(BUNDLE_FILE, Digest::of(&id.to_be_bytes()).to_string());
        return Ok(());
    }
    let named = AppArg { app: Some(app.clone()) };
    let commit = Some(HERE.describe(id)?);
    let no_database = has_push_option("no-database");
    let args = DeployArgs { app: named, packed: Some(packed), commit, no_database, ..DeployArgs::for_dev(".".into()) };
    deploy::run(session, args).await?;
    // Without it, the next push only sends the branch as a new one.
    let _ = note_bundle(session, app).await;
    Ok(())
}

async fn note_bundle(session: &Session, app: &AppName) -> anyhow::Result<()> {
    let live = session.client.send(call::show_app(app)).await?.live;
    let releases = session.client.send(call::list_releases(app)).await?;
    if let Some(release) = releases.iter().find(|release| Some(release.number) == live) {
        fs::write(BUNDLE_FILE, release.bundle.to_string()).context("cannot write to the repository")?;
    }
    Ok(())
}
