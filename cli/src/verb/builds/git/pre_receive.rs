//! Git's hook `pre-receive` on a controller: deploys the pushed commit. Git shows its output to whoever pushes, and refuses the push if it
//! fails.

use std::io;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use pontoon_model::AppName;

use super::{deploy, git};
use crate::output;
use crate::session::Session;

/// The branches that are deployed by default.
const DEPLOYED: [&str; 2] = ["main", "master"];

#[derive(Debug, Args)]
pub struct HookArgs {
    #[arg(long)]
    app: AppName,
}

/// A line of the hook's input: a reference and the ids that it had and shall have. One that does not exist has only zeros.
#[derive(Debug, PartialEq, Eq)]
struct Update<'a> {
    old: &'a str,
    new: &'a str,
    name: &'a str,
}

pub(super) async fn run(session: &Session, args: HookArgs) -> anyhow::Result<()> {
    let app = args.app;
    let input = io::read_to_string(io::stdin()).context("cannot read what was pushed")?;
    let updates: Vec<Update<'_>> = input.lines().filter_map(update).collect();
    let own = deploy::branch();
    let branches = own.as_deref().map_or(DEPLOYED.to_vec(), |own| vec![own]);
    let Some(update) = to_deploy(&updates, &app, &branches)? else {
        if let Some(hint) = hint(&updates, branches[0]) {
            output::note(&hint);
        }
        return Ok(());
    };
    let lock = deploy::lock_file()?;
    if lock.try_lock().is_err() {
        bail!("another push to {app} is being deployed; push again when it has finished");
    }
    let packed = deploy::packed(update.new)?;
    // Otherwise git would refuse the push after the deploy.
    let current = git(&["rev-parse", "--quiet", "--verify", update.name], "").unwrap_or_default();
    ensure!(current == existing(update.old), "someone else pushed to {app} in the meantime; push again");
    deploy::run(session, &app, update.new, packed).await
}

fn update(line: &str) -> Option<Update<'_>> {
    let mut words = line.splitn(3, ' ');
    Some(Update { old: words.next()?, new: words.next()?, name: words.next()? })
}

/// An id, or nothing if it has only zeros.
fn existing(id: &str) -> &str {
    if id.bytes().all(|digit| digit == b'0') { "" } else { id }
}

/// The update that is deployed, if there is one.
fn to_deploy<'a, 'b>(
    updates: &'a [Update<'b>],
    app: &AppName,
    branches: &[&str],
) -> anyhow::Result<Option<&'a Update<'b>>> {
    let mut deployed = updates
        .iter()
        .filter(|update| update.name.strip_prefix("refs/heads/").is_some_and(|name| branches.contains(&name)));
    let first = deployed.next();
    ensure!(
        deployed.next().is_none(),
        "main and master were pushed together, and only one can be deployed: push one of them"
    );
    if let Some(update) = first.filter(|update| existing(update.new).is_empty()) {
        let branch = short(update.name);
        bail!("{branch} cannot be deleted, as {app} was deployed from it; `pontoon app remove {app}` removes the app");
    }
    Ok(first)
}

/// How to deploy another branch or a tag that was pushed.
fn hint(updates: &[Update<'_>], branch: &str) -> Option<String> {
    let pushed = updates.iter().find(|update| !existing(update.new).is_empty())?;
    let name = short(pushed.name);
    // What is behind a tag.
    let commit = if pushed.name.starts_with("refs/tags/") { "^{}" } else { "" };
    Some(format!(
        "{name} was stored, but not deployed; to deploy it, push it to {branch}: git push pontoon '{name}{commit}:{branch}'"
    ))
}

fn short(name: &str) -> &str {
    name.splitn(3, '/').nth(2).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ZERO: &str = "0000000000000000000000000000000000000000";

    fn decide(input: &str) -> Result<Option<String>, String> {
        let updates: Vec<Update<'_>> = input.lines().filter_map(update).collect();
        let chosen = to_deploy(&updates, &"shop".parse().unwrap(), &DEPLOYED).map_err(|error| error.to_string())?;
        Ok(chosen.map(|update| update.name.to_owned()).or_else(|| hint(&updates, "main")))
    }

    #[test]
    fn only_main_or_master_is_deployed() {
        let deployed = |name: &str| Ok(Some(name.to_owned()));
        assert_eq!(decide("1 2 refs/heads/main"), deployed("refs/heads/main"));
        assert_eq!(decide("1 2 refs/tags/v1\n1 2 refs/heads/master\n1 2 refs/heads/x"), deployed("refs/heads/master"));
        let hint = decide("1 2 refs/heads/feature/a").unwrap().unwrap();
        assert!(hint.contains("not deployed") && hint.ends_with("git push pontoon 'feature/a:main'"), "{hint}");
        assert!(decide("1 2 refs/tags/v1").unwrap().unwrap().ends_with("'v1^{}:main'"));
        assert_eq!(decide(&format!("1 {ZERO} refs/heads/feature")), Ok(None));
        for (input, part) in [
            ("1 2 refs/heads/main\n1 2 refs/heads/master".to_owned(), "push one of them"),
            (format!("1 {ZERO} refs/heads/main"), "`pontoon app remove shop`"),
        ] {
            let refusal = decide(&input).unwrap_err();
            assert!(refusal.contains(part), "{refusal}");
        }
    }
}
