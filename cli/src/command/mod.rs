//! The command tree: joins the commands of all features, and runs the one that was typed.

mod completions;
mod help;
mod schema;
#[cfg(all(test, feature = "server"))]
mod tests;
mod typos;

use std::sync::LazyLock;

use clap::{CommandFactory, Parser, Subcommand};
use pontoon_model::version::{VERSION, commit};

use crate::args::GlobalArgs;
#[cfg(not(feature = "server"))]
use crate::args::ServerOnly;
#[cfg(feature = "server")]
use crate::dev;
use crate::output;
use crate::verb::{access, apps, builds, data, machines, mcp, observability, projects, scaling, traffic};

/// Below the help of `pontoon` itself: how to get a cluster.
#[cfg(feature = "server")]
const FIRST_STEP: &str = "To start, set up a server with `pontoon machine add root@HOST --site NAME`, or try it on \
                          this machine with `pontoon dev`.";
/// Below the help of `pontoon` itself: how to get a cluster.
#[cfg(not(feature = "server"))]
const FIRST_STEP: &str = "This binary is only the client. To start, create a cluster with `pontoon machine add`, or \
                          log in to one with `pontoon login URL`.";

/// Scripts take the first word for the version.
static VERSION_TEXT: LazyLock<String> =
    LazyLock::new(|| commit().map_or_else(|| VERSION.to_owned(), |commit| format!("{VERSION} ({commit})")));

/// Run apps and databases on your own machines. With three, you can lose a site and lose nothing
#[derive(Debug, Parser)]
#[command(name = "pontoon", version = VERSION_TEXT.as_str(), max_term_width = 100)]
#[command(help_template = help::short(), after_help = FIRST_STEP)]
pub struct Cli {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    command: Command,
}

/// Each variant is a group in [`help::GROUPS`].
#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Builds(builds::Command),
    #[command(flatten)]
    Apps(apps::Command),
    #[command(flatten)]
    Projects(projects::Command),
    #[command(flatten)]
    Traffic(traffic::Command),
    #[command(flatten)]
    Scaling(scaling::Command),
    #[command(flatten)]
    Data(data::Command),
    #[command(flatten)]
    Observability(observability::Command),
    #[command(flatten)]
    Machines(machines::Command),
    #[command(flatten)]
    Access(access::Command),
    #[command(flatten)]
    Other(Other),
}

/// The commands that belong to no feature.
#[derive(Debug, Subcommand)]
enum Other {
    /// Run a whole cluster on this machine, in one process
    #[cfg(feature = "server")]
    Dev(dev::DevArgs),
    /// Needs the full Pontoon; this binary is only the client
    #[cfg(not(feature = "server"))]
    #[command(name = "dev", aliases = ["agent", "setup"], hide = true, disable_help_flag = true)]
    ServerOnly(ServerOnly),
    /// Print the version and its commit
    Version,
    /// Print a short guide for coding agents
    Guide,
    /// Serve tools to a coding agent, with the Model Context Protocol on standard input and output
    Mcp(mcp::McpArgs),
    /// Print the JSON Schema of a configuration file, for editors
    Schema(schema::SchemaArgs),
    /// Print the completion script for a shell
    Completions(completions::CompletionsArgs),
}

/// Runs the command line of this process, and returns its exit code.
pub(crate) fn run() -> anyhow::Result<u8> {
    // Clap's own `help` takes no options.
    if std::env::args_os().skip(1).eq(help::ALL) {
        Cli::command().help_template(help::all()).print_help()?;
        return Ok(0);
    }
    Cli::try_parse().unwrap_or_else(|error| typos::without_guesses(error).exit()).run()
}

impl Cli {
    fn run(self) -> anyhow::Result<u8> {
        let global = &self.global;
        match self.command {
            Command::Builds(command) => builds::run(command, global),
            Command::Apps(command) => apps::run(command, global),
            Command::Projects(command) => projects::run(command, global),
            Command::Traffic(command) => traffic::run(command, global),
            Command::Scaling(command) => scaling::run(command, global),
            Command::Data(command) => data::run(command, global),
            Command::Observability(command) => observability::run(command, global),
            Command::Machines(command) => machines::run(command, global),
            Command::Access(command) => access::run(command, global),
            Command::Other(command) => run_other(command, global).map(|()| 0),
        }
    }
}

fn run_other(command: Other, global: &GlobalArgs) -> anyhow::Result<()> {
    match command {
        #[cfg(feature = "server")]
        Other::Dev(args) => dev::run(args, global.output),
        #[cfg(not(feature = "server"))]
        Other::ServerOnly(_) => Err(crate::error::only_the_client()),
        Other::Version => {
            let level = pontoon_model::NEWEST_LEVEL;
            let version = serde_json::json!({ "version": VERSION, "commit": commit(), "feature_level": level });
            Ok(output::print(global.output, &version, |_| format!("pontoon {}", *VERSION_TEXT))?)
        }
        Other::Guide => {
            let guide = include_str!("../../../docs/coding-agents.md").trim_end();
            Ok(output::print(global.output, guide, str::to_owned)?)
        }
        Other::Mcp(args) => mcp::run(global, &args),
        Other::Schema(args) => schema::run(&args),
        Other::Completions(args) => completions::run(&args, Cli::command()),
    }
}
