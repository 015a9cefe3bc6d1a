//! `pontoon completions`: completion scripts for shells.

use clap::{Args, Command};
use clap_complete::Shell;

use crate::output;

#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// Shell to print the script for
    pub shell: Shell,
}

pub fn run(args: &CompletionsArgs, mut pontoon: Command) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut pontoon, "pontoon", &mut script);
    Ok(output::line(String::from_utf8_lossy(&script).trim_end())?)
}
