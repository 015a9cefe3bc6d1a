//! What `pontoon deploy` was asked to do.

mod addresses;

use std::path::PathBuf;

use clap::Args;
use pontoon_api::PreviewSettings;
use pontoon_api::apps::side_release::SetSideRelease;
use pontoon_model::{ProcessName, SettingKey};

pub(crate) use self::addresses::AddressArgs;
use super::canary::CanaryShare;
use crate::args::AppArg;
use crate::confirm::can_ask;
use crate::error::Usage;
use crate::manifest::Manifest;
use crate::output;
use crate::pack::{PackError, Packed};
use crate::verb::apps::env::parse_pair;

#[derive(Debug, Args)]
#[command(mut_arg("app", |app| app.help("Name of the app [default: the name in the source's pontoon.toml]")))]
pub struct DeployArgs {
    /// Directory with the app's source, a .zip or .tar.gz of it, or a compose file
    #[arg(default_value = ".")]
    pub path: PathBuf,
    #[command(flatten)]
    pub app: AppArg,
    /// For a new app or project: carry out its plan without asking, which may create databases, secrets and addresses
    #[arg(short, long)]
    pub yes: bool,
    /// Leave the databases out of a new app's plan
    #[arg(long)]
    pub no_database: bool,
    /// Store a setting first, as in `pontoon settings set`; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting, conflicts_with = "beside")]
    pub set: Vec<(SettingKey, String)>,
    /// Retry the latest deploy, which has failed, with the present variables and settings and without an upload
    #[arg(long, conflicts_with_all = ["path", "file", "manifest", "archive_url", "image", "beside", "version"])]
    #[arg(conflicts_with_all = ["pull", "dry_run", "set", "no_database", "env", "with", "servos", "migrate"])]
    pub retry: bool,
    /// Deploy this compose file without its override file; later ones are merged into the first, as in Docker Compose
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["path", "archive_url"])]
    pub file: Vec<PathBuf>,
    /// Deploy the folder as one app, although it has a compose file
    #[arg(long, conflicts_with_all = ["file", "domain", "public", "private"])]
    pub no_compose: bool,
    #[command(flatten)]
    pub addresses: AddressArgs,
    /// Use this file as the source's pontoon.toml, for one of several apps that are built from the same folder
    #[arg(long, value_name = "FILE", conflicts_with_all = ["archive_url", "image"])]
    pub manifest: Option<PathBuf>,
    /// Deploy the archive at this URL, which a controller downloads
    #[arg(long, value_name = "URL", conflicts_with_all = ["path", "image", "dry_run"])]
    pub archive_url: Option<String>,
    /// Deploy an image instead of the source: a `docker save` archive, or an image in a registry that the hosts can
    /// reach
    #[arg(long, value_name = "FILE|NAME")]
    pub image: Option<String>,
    /// Deploy as a preview, at a host name that nobody can guess; `pontoon promote` makes it live
    #[arg(long, group = "beside")]
    pub preview: bool,
    /// Deploy as a canary that gets a share of the requests, e.g. 10%; `pontoon promote` makes it live. With
    /// `auto`, or steps such as 5%,25%,50%, automatic canary analysis raises the share and promotes the release, unless
    /// it performs worse than the live one
    #[arg(long, value_name = "SHARE", group = "beside")]
    pub canary: Option<CanaryShare>,
    /// Name this version, e.g. 1.1.0-rc1
    #[arg(long, value_name = "VERSION", conflicts_with = "dry_run")]
    pub version: Option<String>,
    /// Set an environment variable for the preview only; can be repeated
    #[arg(long, value_name = "NAME=VALUE", requires = "preview", value_parser = parse_pair)]
    pub env: Vec<(String, String)>,
    /// Also run this process type in the preview, e.g. worker or worker=2; can be repeated
    #[arg(long, value_name = "TYPE", requires = "preview", value_parser = parse_process)]
    pub with: Vec<(ProcessName, u32)>,
    /// Run the preview's release command, although that may change the live release's databases
    #[arg(long, requires = "preview")]
    pub migrate: bool,
    /// Number of servos of the preview or canary [default: its share of the live release's servos, rounded up]
    #[arg(long, value_name = "N", requires = "beside", value_parser = clap::value_parser!(u32).range(1..))]
    pub servos: Option<u32>,
    /// Also wait until the new release has stayed up for the watch time (30 s, or `watch` under [deploy] in
    /// pontoon.toml)
    #[arg(long, conflicts_with = "beside")]
    pub watch: bool,
    /// Deploy the release even if it is worse than the live one, or serves private files
    #[arg(long, conflicts_with = "dry_run")]
    pub force: bool,
    /// For a compose file: restart all services with the newest images of their tags, such as latest
    #[arg(long)]
    pub pull: bool,
    /// Only show how the source would be built and started, and which files would be uploaded. Needs no cluster
    #[arg(long, conflicts_with_all = ["beside", "watch"])]
    pub dry_run: bool,
    /// Print each file that an ignore file excludes
    #[arg(short, long)]
    pub verbose: bool,
    /// If pontoon.toml has no name, use the folder's without asking.
    #[arg(skip)]
    pub take_folder_name: bool,
    /// Deployed instead of `path`.
    #[arg(skip)]
    pub packed: Option<Packed>,
    /// The commit that `packed` has.
    #[arg(skip)]
    pub commit: Option<pontoon_model::Commit>,
}

impl DeployArgs {
    /// For `pontoon dev --deploy`: deploys `path` without asking anything.
    #[cfg(feature = "server")]
    pub fn for_dev(path: PathBuf) -> Self {
        Self {
            path,
            app: AppArg::default(),
            yes: false,
            no_database: false,
            set: Vec::new(),
            retry: false,
            file: Vec::new(),
            no_compose: false,
            addresses: AddressArgs::default(),
            manifest: None,
            archive_url: None,
            image: None,
            preview: false,
            canary: None,
            version: None,
            env: Vec::new(),
            with: Vec::new(),
            migrate: false,
            servos: None,
            watch: false,
            force: false,
            pull: false,
            dry_run: false,
            verbose: false,
            take_folder_name: true,
            packed: None,
            commit: None,
        }
    }

    /// Whether it has options that a compose file cannot have.
    pub(super) fn is_for_one_app(&self) -> bool {
        let is_side_release = self.preview || self.canary.is_some();
        let names_source = self.image.is_some() || self.manifest.is_some() || self.archive_url.is_some();
        is_side_release || names_source || self.version.is_some() || self.watch || self.force || !self.set.is_empty()
    }

    pub(super) fn manifest_file(&self) -> PathBuf {
        self.manifest.clone().unwrap_or_else(|| self.path.join(crate::manifest::FILE))
    }

    /// Whether the source comes in an archive, into which only the controllers look.
    pub(super) fn is_archive(&self) -> bool {
        let is_file = self.path.is_file() && self.image.is_none();
        self.packed.is_some() || self.archive_url.is_some() || is_file
    }

    /// Whether a new app gets a plan. Scripts get none, unless they ask for it.
    pub(super) fn shows_plan(&self) -> bool {
        self.yes || (!self.take_folder_name && self.packed.is_none() && can_ask())
    }

    pub(super) fn is_push(&self) -> bool {
        self.commit.is_some()
    }

    /// The settings of the side release, with `--preview` or `--canary`.
    pub(super) fn beside(&self) -> Option<SetSideRelease> {
        let share = match &self.canary {
            Some(share) => share.first()?,
            None => self.preview.then_some(0)?,
        };
        Some(SetSideRelease { share, servos: self.servos })
    }

    pub(super) fn preview_settings(&self) -> Option<PreviewSettings> {
        let (env, processes) = (self.env.iter().cloned().collect(), self.with.iter().cloned().collect());
        Some(PreviewSettings { env, processes, migrate: self.migrate }).filter(|own| *own != PreviewSettings::default())
    }
}

/// Parses `TYPE` or `TYPE=COUNT`.
pub(super) fn parse_process(text: &str) -> Result<(ProcessName, u32), String> {
    let (name, count) = text.split_once('=').unwrap_or((text, "1"));
    let count = count.parse().ok().filter(|count| *count > 0);
    let count = count.ok_or_else(|| format!("{text:?} has no number of servos; write worker or worker=2"))?;
    Ok((ProcessName::new(name).map_err(|error| error.to_string())?, count))
}

pub(super) fn manifest_of(args: &DeployArgs) -> anyhow::Result<Manifest> {
    // First, so that a missing directory is not reported as a missing pontoon.toml.
    if !args.path.is_dir() {
        return Err(PackError::NotADirectory { path: args.path.clone() }.into());
    }
    match (Manifest::load_whole(&args.manifest_file())?, &args.manifest) {
        (None, Some(named)) => Err(Usage(format!("there is no file {}; check --manifest", named.display())).into()),
        (found, _) => Ok(found.unwrap_or_default()),
    }
}

pub(super) fn note_compose_file(args: &DeployArgs) {
    let is_decided = args.no_compose || args.path.join(crate::manifest::FILE).exists();
    if let Some(file) = crate::compose::find_in(&args.path).files.first().filter(|_| !is_decided) {
        output::note(&format!(
            "this deploys the folder as one app; for its services, run `pontoon deploy {}`",
            args.path.join(file).display()
        ));
    }
}

pub(super) fn parse_setting(text: &str) -> Result<(SettingKey, String), String> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE, with quotes around a value that has spaces")?;
    let key: SettingKey = key.parse()?;
    key.check(value)?;
    Ok((key, value.to_owned()))
}
