//! The options with which a backup target is opened.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use pontoon_api::data::backups::Access;

use crate::aws::{AccessArgs, session_token};
use crate::error::Usage;
use crate::output;
use crate::small_file::{self, MOST_PEM};

#[derive(Debug, Clone, Args)]
pub struct TargetArgs {
    // Before `bucket`, which takes its values out of the matches.
    #[command(flatten)]
    typed: Typed,
    #[command(flatten)]
    bucket: AccessArgs,
    /// For SFTP: the file of a private key without a passphrase
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// For SFTP: the server's public key, as in "ssh-ed25519 AAAA…" [default: the one that it shows first]
    #[arg(long, value_name = "KEY")]
    host_key: Option<String>,
}

/// The values of [`AccessArgs`] that come from the command line, and not from variables. It adds no options.
#[derive(Debug, Clone)]
struct Typed(AccessArgs);

impl FromArgMatches for Typed {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let typed = |id| match matches.value_source(id) {
            Some(ValueSource::CommandLine) => matches.get_one::<String>(id).cloned(),
            _ => None,
        };
        Ok(Self(AccessArgs { endpoint: typed("endpoint"), region: typed("region"), access_key: typed("access_key") }))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Typed {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl TargetArgs {
    /// Only what this kind of target needs: the variables of AWS may be set for another purpose.
    pub(crate) fn access(&self, url: &str) -> anyhow::Result<Access> {
        if url.starts_with("sftp://") {
            let path =
                self.identity.as_ref().ok_or_else(|| Usage("SFTP needs a private key; add --identity FILE".into()))?;
            let key = read_key(path)?;
            return Ok(Access { secret_key: Some(key), host_key: self.host_key.clone(), ..Access::default() });
        }
        self.refuse_options_of_sftp()?;
        if url.starts_with('/') {
            return Ok(Access::default());
        }
        let secret_key = self.bucket.secret_key()?;
        let AccessArgs { endpoint, region, access_key } = self.bucket.clone();
        let session_token = secret_key.as_ref().and_then(|_| session_token());
        Ok(Access { endpoint, region, access_key, secret_key, session_token, host_key: None })
    }

    /// Asks at the terminal for what this kind of target needs, unless its keys were given.
    pub(crate) fn completed_for(&self, url: &str) -> anyhow::Result<Self> {
        let ask = |question: &str| anyhow::Ok(Some(crate::confirm::ask(question)?).filter(|text| !text.is_empty()));
        let mut all = self.clone();
        if url.starts_with("sftp://") && all.identity.is_none() {
            all.identity = ask("File of a private key for it, without a passphrase: ")?.map(PathBuf::from);
        }
        if !url.starts_with("s3://") || all.bucket.access_key.is_some() {
            return Ok(all);
        }
        if all.bucket.endpoint.is_none() {
            all.bucket.endpoint = ask("URL of the store; Enter for AWS: ")?;
        }
        if all.bucket.region.is_none() {
            all.bucket.region = ask("Region; Enter for us-east-1: ")?;
        }
        all.bucket.access_key = ask("Access key: ")?;
        Ok(all)
    }

    /// Replaces the values of a recovery kit by those of the command line. Variables replace nothing: they may be
    /// set for another purpose.
    pub(crate) fn replace_in(&self, access: &mut Access, url: &str) -> anyhow::Result<()> {
        if !url.starts_with("sftp://") {
            self.refuse_options_of_sftp()?;
        }
        let (Typed(typed), is_bucket) = (&self.typed, url.starts_with("s3://"));
        for (option, typed, given, value) in [
            ("--endpoint", &typed.endpoint, &self.bucket.endpoint, &mut access.endpoint),
            ("--region", &typed.region, &self.bucket.region, &mut access.region),
            ("--access-key", &typed.access_key, &self.bucket.access_key, &mut access.access_key),
        ] {
            if typed.is_some() {
                ensure!(is_bucket, Usage(format!("the recovery kit is not for a bucket; leave {option} out")));
                value.clone_from(typed);
            } else if is_bucket && given.is_some() && given != value {
                output::note(&format!("note: an AWS variable differs from the recovery kit; to use it, add {option}"));
            }
        }
        if let Some(secret_key) = typed.secret_key()? {
            (access.secret_key, access.session_token) = (Some(secret_key), session_token());
        }
        if let Some(path) = &self.identity {
            access.secret_key = Some(read_key(path)?);
        }
        if self.host_key.is_some() {
            access.host_key.clone_from(&self.host_key);
        }
        Ok(())
    }

    fn refuse_options_of_sftp(&self) -> Result<(), Usage> {
        if self.identity.is_some() || self.host_key.is_some() {
            return Err(Usage("--identity and --host-key are only for an sftp:// URL; leave them out".into()));
        }
        Ok(())
    }
}

fn read_key(path: &Path) -> anyhow::Result<String> {
    small_file::read(path, MOST_PEM).with_context(|| format!("cannot read {}", path.display()))
}
