//! The passphrase of a backup: from a file, a variable or the terminal.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use pontoon_backup::seal::SecretString;

use crate::error::Usage;
use crate::silent::ask_silently;
use crate::small_file::{self, MOST_SECRET};

const VARIABLE: &str = "PONTOON_PASSPHRASE";
/// Shortest passphrase for a new file, in characters: who copies the file can try passphrases for as long as they want.
const MIN_PASSPHRASE: usize = 12;

/// The option for the passphrase.
#[derive(Debug, Clone, Args)]
pub struct PassphraseArgs {
    /// File whose first line is the passphrase [default: PONTOON_PASSPHRASE, or ask at the terminal]
    #[arg(long, value_name = "FILE")]
    pub(crate) passphrase_file: Option<PathBuf>,
}

impl PassphraseArgs {
    /// The passphrase for a new file: checks its length, and asks twice at the terminal.
    pub fn for_new_file(&self) -> anyhow::Result<SecretString> {
        let (text, was_typed) = self.get()?;
        if text.chars().count() < MIN_PASSPHRASE {
            let message = format!("the passphrase has fewer than {MIN_PASSPHRASE} characters; choose a longer one");
            return Err(Usage(message).into());
        }
        if was_typed && ask_silently("Repeat the passphrase")? != text {
            return Err(Usage("the passphrases do not match; no file was written, try again".into()).into());
        }
        Ok(text.into())
    }

    /// The passphrase of an existing file.
    pub fn for_existing_file(&self) -> anyhow::Result<SecretString> {
        Ok(self.get()?.0.into())
    }

    /// The passphrase, and whether it was typed at the terminal.
    fn get(&self) -> anyhow::Result<(String, bool)> {
        if let Some(path) = &self.passphrase_file {
            let text =
                small_file::read(path, MOST_SECRET).with_context(|| format!("cannot read {}", path.display()))?;
            return Ok((first_line(&text), false));
        }
        if let Ok(text) = std::env::var(VARIABLE) {
            return Ok((text, false));
        }
        if !io::stdin().is_terminal() {
            let message =
                format!("there is no terminal to ask for the passphrase; set {VARIABLE} or add --passphrase-file FILE");
            return Err(Usage(message).into());
        }
        Ok((ask_silently("Passphrase").context("cannot read the passphrase")?, true))
    }
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().to_owned()
}
