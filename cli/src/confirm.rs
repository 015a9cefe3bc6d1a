//! Asks before a command takes data out of use.

use std::io::{self, IsTerminal};

use anyhow::{Context, bail};
use clap::Args;

use crate::error::Usage;
use crate::output;

#[derive(Debug, Args)]
pub struct YesArg {
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
}

impl YesArg {
    /// `effect` continues a sentence that begins with "This".
    pub(crate) fn confirm(&self, name: &impl std::fmt::Display, effect: &str) -> anyhow::Result<()> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            return Err(Usage(format!("this {effect}; add --yes to confirm without a terminal")).into());
        }
        if !types_name(name, &format!("This {effect}.\nType {name} to confirm: "))? {
            bail!("the name does not match {name}; nothing was changed");
        }
        Ok(())
    }
}

pub(crate) fn types_name(name: &impl std::fmt::Display, prompt: &str) -> anyhow::Result<bool> {
    Ok(ask(prompt)? == name.to_string())
}

/// Asks a question whose answer is no by default.
pub(crate) fn agrees(question: &str) -> anyhow::Result<bool> {
    Ok(matches!(ask(&format!("{question} [y/N] "))?.to_ascii_lowercase().as_str(), "y" | "yes"))
}

pub(crate) fn ask(prompt: &str) -> anyhow::Result<String> {
    output::prompt(prompt)?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    Ok(answer.trim().to_owned())
}

pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}
