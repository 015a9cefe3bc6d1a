//! `pontoon env`: an app's environment variables. Any value may be a secret, so values are shown only on request.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use pontoon_api::apps::staged::StagedEnv;
use pontoon_api::{App, ChangeEnv, call};
use pontoon_kit::dotenv;
use pontoon_model::CollectMap;

use crate::args::{AppArg, Format, WaitArg};
use crate::error::Usage;
use crate::output::{self, table};
use crate::session::{Session, app_of};
use crate::small_file::{self, MOST_ENV};
use crate::{staged_env, wait};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Set variables; deploys a new release if the app is live
    Set(SetArgs),
    /// Set variables from a file or standard input; deploys a new release if the app is live
    Import(ImportArgs),
    /// Remove variables; deploys a new release if the app is live
    #[command(visible_alias = "remove")]
    Unset(UnsetArgs),
    /// List the variables; values are hidden by default
    List(ListArgs),
    /// Print one variable's value
    Get(GetArgs),
    /// Deploy the staged changes of variables now
    Apply(ApplyArgs),
    /// Forget the staged changes of variables; the app is not restarted
    Discard(AppArg),
}

/// How a change of the variables takes effect.
#[derive(Debug, Clone, Default, Args)]
pub struct ChangeArgs {
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
    /// Deploy nothing now; the change takes effect with the next release
    #[arg(long, conflicts_with = "no_wait")]
    pub stage: bool,
}

/// Arguments of `env set`.
#[derive(Debug, Args)]
#[command(
    after_help = "Other users of this machine can see the values in its list of processes, and they stay in the shell's \
                  history.\nFor secrets, use: pontoon env import FILE, or - for standard input."
)]
pub struct SetArgs {
    /// Variables to set
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = parse_pair)]
    pub pairs: Vec<(String, String)>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Arguments of `env import`.
#[derive(Debug, Args)]
#[command(
    after_help = "The file has one NAME=VALUE per line, like a .env file. Other variables of the app are kept. A value in 'single' \
                  quotes is taken literally; in \"double\" quotes, \\n, \\t, \\\" and \\\\ are replaced. Quoted values may have \
                  several lines. $ is never expanded.\n\nExamples:\n  pontoon env import .env\n  \
                  pontoon env import - <.env\n  pontoon env import --as TLS_KEY key.pem"
)]
pub struct ImportArgs {
    /// File to read, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Set this one variable to the whole content of the file, without the final line break
    #[arg(long = "as", value_name = "NAME")]
    pub name: Option<String>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Arguments of `env unset`.
#[derive(Debug, Args)]
pub struct UnsetArgs {
    /// Variables to remove
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Arguments of `env list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Show the values
    #[arg(long)]
    pub show: bool,
    #[command(flatten)]
    pub app: AppArg,
}

/// Arguments of `env apply`.
#[derive(Debug, Args)]
pub struct ApplyArgs {
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

/// Arguments of `env get`.
#[derive(Debug, Args)]
pub struct GetArgs {
    /// Name of the variable
    pub name: String,
    #[command(flatten)]
    pub app: AppArg,
}

pub(crate) fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write NAME=VALUE".into()),
    }
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Set(args) => {
            Usage::unless_once(args.pairs.iter().map(|(name, _)| name))?;
            change_env(session, &args.change, args.pairs.into_iter().collect(), Vec::new()).await
        }
        Verb::Import(args) => change_env(session, &args.change, imported(&args)?, Vec::new()).await,
        Verb::Unset(args) => change_env(session, &args.change, BTreeMap::new(), args.names).await,
        Verb::List(args) => {
            let app = app_of(&args.app)?;
            list(&session.client.send(call::show_env(&app)).await?, args.show, session.format)?;
            let staged = staged_env::of(&session.client, &app).await;
            if !staged.0.is_empty() {
                output::note(&format!(
                    "staged, and not in the servos yet: {}. `pontoon env apply --app {app}` deploys that, and \
                     `pontoon env discard --app {app}` forgets it",
                    staged.summary()
                ));
            }
            Ok(())
        }
        Verb::Apply(args) => end_staging(session, &args, StagedEnv::applying, "applied").await,
        Verb::Discard(app) => {
            end_staging(session, &ApplyArgs { app, wait: WaitArg::default() }, StagedEnv::discarding, "discarded").await
        }
        Verb::Get(args) => {
            let app = app_of(&args.app)?;
            let env = session.client.send(call::show_env(&app)).await?;
            match env.get(&args.name) {
                Some(value) => Ok(output::value(session.format, value)?),
                None => bail!("{app} has no variable {}; `pontoon env list --app {app}` lists them", args.name),
            }
        }
    }
}

async fn end_staging(
    session: &Session,
    args: &ApplyArgs,
    change: fn(&StagedEnv) -> ChangeEnv,
    verb: &str,
) -> anyhow::Result<()> {
    let app = app_of(&args.app)?;
    let staged = session.client.send(call::show_staged_env(&app)).await?;
    ensure!(!staged.0.is_empty(), "{app} has no staged variables, so nothing was changed");
    let changed = session.client.send(call::change_env(&app, &change(&staged))).await?;
    wait::change(session, &app, changed, &args.wait, &format!("{verb} {}", staged.summary())).await
}

fn imported(args: &ImportArgs) -> anyhow::Result<BTreeMap<String, String>> {
    if let Some(name) = &args.name {
        let (_, text) = read(&args.file)?;
        let value = text.strip_suffix('\n').map_or(text.as_str(), |text| text.strip_suffix('\r').unwrap_or(text));
        return Ok(BTreeMap::from([(name.clone(), value.to_owned())]));
    }
    let mut set = parse_file(&args.file)?;
    if set.remove("PORT").is_some() {
        output::note("skipped PORT: Pontoon sets it for each servo");
    }
    if set.is_empty() {
        return Err(Usage("it contains no variables other than PORT".into()).into());
    }
    Ok(set)
}

/// What to call the file, and its text.
fn read(file: &Path) -> anyhow::Result<(String, String)> {
    let what = if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() };
    let text = small_file::read_or_stdin(file, MOST_ENV).with_context(|| format!("cannot read {what}"))?;
    Ok((what, text))
}

pub(crate) fn parse_file(file: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let (what, text) = read(file)?;
    let set = dotenv::parse(&text).with_context(|| format!("cannot parse {what}; nothing was set"))?;
    if set.is_empty() {
        return Err(Usage(format!("{what} contains no variables; use one NAME=VALUE per line")).into());
    }
    let referring = dotenv::with_references(&text);
    if !referring.is_empty() {
        output::note(&format!(
            "warning: ${{…}} is not expanded, so it is stored as text in {}; write the values out, or put them in ' if that is meant",
            pontoon_source::listed(&referring)
        ));
    }
    Ok(set)
}

pub(crate) async fn change_env(
    session: &Session,
    args: &ChangeArgs,
    set: BTreeMap<String, String>,
    unset: Vec<String>,
) -> anyhow::Result<()> {
    let app = app_of(&args.app)?;
    let change = ChangeEnv { set, unset, stage: args.stage };
    let before = session.client.send(call::show_env(&app)).await?;
    if !change.stage && changes(&before, &change) {
        staged_env::note(&session.client, &app, |name| change.set.contains_key(name) || change.unset.contains(name))
            .await;
    }
    let changed = session.client.send(call::change_env(&app, &change)).await?;
    let done = match changed.release {
        Some(release) => format!("changed, in the new release {release}"),
        None if !changes(&before, &change) => "nothing changed".to_owned(),
        None => "changed; it takes effect with the next release".to_owned(),
    };
    // A deployment that is followed has this warning itself.
    let is_followed = changed.deployment.is_some() && !args.wait.no_wait;
    wait::change(session, &app, changed, &args.wait, &done).await?;
    if !is_followed
        && let Ok(App { failed_build: Some(failed), live, .. }) = session.client.send(call::show_app(&app)).await
    {
        output::note(&match live {
            Some(_) => format!("warning: {}", App::old_code_warning(&app, failed)),
            None => format!("nothing is live yet; retry the failed deploy with `pontoon deploy --retry --app {app}`"),
        });
    }
    Ok(())
}

/// Whether `change` would change `env`.
fn changes(env: &BTreeMap<String, String>, change: &ChangeEnv) -> bool {
    change.set.iter().any(|(name, value)| env.get(name) != Some(value))
        || change.unset.iter().any(|name| env.contains_key(name))
}

pub(crate) fn list(env: &BTreeMap<String, String>, show: bool, format: Format) -> anyhow::Result<()> {
    if show {
        output::print(format, env, shown)?;
    } else {
        // In JSON hidden values are null, so that no program mistakes a placeholder for the value.
        let hidden: BTreeMap<&String, Option<String>> = env.keys().map(|name| (name, None)).collect_map();
        output::print(format, &hidden, |_| {
            table(["NAME", "VALUE"], env.keys().map(|name| [name.clone(), "(hidden)".into()]))
        })?;
        if format == Format::Table && !env.is_empty() && io::stderr().is_terminal() {
            output::note("add --show to see the values");
        }
    }
    Ok(())
}

/// One line per variable, in the format of `pontoon env import`, so that line breaks in a value are escaped.
fn shown(env: &BTreeMap<String, String>) -> String {
    env.iter().map(|(name, value)| dotenv::line(name, value)).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_may_hold_equals_signs_and_be_empty() {
        assert_eq!(parse_pair("A=b=c"), Ok(("A".into(), "b=c".into())));
        assert_eq!(parse_pair("A="), Ok(("A".into(), String::new())));
        assert!(parse_pair("A").is_err() && parse_pair("=b").is_err());
    }

    #[test]
    fn each_variable_is_shown_on_one_line() {
        let env =
            |pairs: [(&str, &str); 2]| BTreeMap::from(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(shown(&env([("B", "2"), ("A", "1 x")])), "A=1 x\nB=2");
        assert_eq!(shown(&env([("A", "1\nB=2\x1b[2J"), ("C", "3")])), "A=\"1\\nB=2\\u{1b}[2J\"\nC=3");
    }
}
