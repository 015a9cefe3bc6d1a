//! Where a rescue gets the backup target and its keys from.

use std::path::Path;

use anyhow::Context;
use clap::Args;
use pontoon_api::data::recovery_kit::RecoveryKit;
use pontoon_backup::seal::ExposeSecret;

use crate::backup_target::TargetArgs;
use crate::error::Usage;
use crate::passphrase::PassphraseArgs;
use crate::small_file::{self, MOST_SECRET};

#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// File of the recovery kit, or - for standard input. Without a kit: the URL of the backup target, or its folder on the first machine
    #[arg(value_name = "KIT|TARGET")]
    target: String,
    #[command(flatten)]
    access: TargetArgs,
    #[command(flatten)]
    passphrase: PassphraseArgs,
}

impl SourceArgs {
    pub(super) fn kit(&self) -> anyhow::Result<RecoveryKit> {
        let (target, path) = (&self.target, Path::new(&self.target));
        // A folder is on the new machine, so only its name can tell it from a kit that is missing.
        let is_folder = target.starts_with('/') && (path.is_dir() || (!path.exists() && path.extension().is_none()));
        if target.contains("://") || is_folder {
            let access = self.access.access(target)?;
            let passphrase = self.passphrase.for_existing_file()?.expose_secret().to_owned();
            return Ok(RecoveryKit { cluster: None, url: target.clone(), passphrase, access });
        }
        let text = small_file::read_or_stdin(path, MOST_SECRET)
            .with_context(|| format!("cannot read the recovery kit {target}"))?;
        let mut kit =
            RecoveryKit::parse(&text).map_err(|why| Usage(format!("{target} is not a recovery kit: {why}")))?;
        self.access.replace_in(&mut kit.access, &kit.url)?;
        if self.passphrase.passphrase_file.is_some() {
            kit.passphrase = self.passphrase.for_existing_file()?.expose_secret().to_owned();
        }
        Ok(kit)
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    /// `FILE` in `options` is a file that contains "new".
    fn kit(url: &str, options: &str) -> anyhow::Result<RecoveryKit> {
        let folder = tempfile::tempdir()?;
        let (kit, file) = (folder.path().join("kit.txt"), folder.path().join("file"));
        std::fs::write(&kit, format!("url = '{url}'\npassphrase = 'old'\nregion = 'old'\nsecret_key = 'old'"))?;
        std::fs::write(&file, "new")?;
        let line = format!("rescue {} {}", kit.display(), options.replace("FILE", &file.to_string_lossy()));
        // A variable that is always set stands in for AWS_REGION.
        let command = SourceArgs::augment_args(Command::new("rescue")).mut_arg("region", |arg| arg.env("PATH"));
        SourceArgs::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)?.kit()
    }

    #[test]
    fn options_replace_the_values_of_a_kit_and_variables_do_not() {
        let RecoveryKit { passphrase, access, .. } = kit("s3://b", "--endpoint new --passphrase-file FILE").unwrap();
        assert_eq!([passphrase, access.endpoint.unwrap()], ["new", "new"]);
        assert_eq!([access.region.unwrap(), access.secret_key.unwrap()], ["old", "old"]);
        let access = kit("sftp://me@nas/b", "--identity FILE --host-key new").unwrap().access;
        assert_eq!([access.secret_key.unwrap(), access.host_key.unwrap()], ["new", "new"]);
    }

    #[test]
    fn options_for_another_kind_of_target_are_refused() {
        for (url, options) in [("s3://b", "--identity FILE"), ("sftp://me@nas/b", "--access-key new")] {
            assert!(kit(url, options).is_err_and(|error| error.is::<Usage>()), "{url} {options}");
        }
    }
}
