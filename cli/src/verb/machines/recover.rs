//! `pontoon controller recover --from-this-copy`: for a cluster that has permanently lost a majority of its
//! controllers. This controller's copy of the state becomes the cluster, unless other controllers answer that the
//! cluster still works.

use std::io::{self, IsTerminal};
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use pontoon_consensus::{At, Member, StoreContents, Survivors, find_survivors, read_store, start_new_cluster};
use pontoon_controller::Config;
use pontoon_enrol::ControllersFile;
use pontoon_kit::{Credentials, FolderLock, Identity, Role, clock, file};
use pontoon_model::{ControllerName, MachineRole, Timestamp};

use super::init::new_id;
use super::start;
use crate::error::Usage;
use crate::output;
use crate::role::parse_config;
use crate::small_file::{self, MOST_TOML};

/// Arguments of `controller recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Confirm that the cluster is rebuilt from this controller's copy of the state
    #[arg(long, required = true)]
    from_this_copy: bool,
    /// This controller's configuration file (TOML)
    #[arg(long, value_name = "FILE", value_parser = parse_config)]
    config: PathBuf,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Proceed even if the cluster still works without this controller, or has revoked it
    #[arg(long)]
    force: bool,
}

/// Explains what will happen, asks for confirmation, and recovers.
pub async fn run(args: &RecoverArgs) -> anyhow::Result<()> {
    let config = Config::load(&args.config)?;
    // The folder's lock would show it too, but a message about a port is easier to act on.
    TcpListener::bind(config.grpc)
        .map(drop)
        .with_context(|| format!("port {} is in use: stop this controller first; nothing was changed", config.grpc))?;
    // A controller that is still starting may not listen yet.
    let _lock = match config.data_dir.is_dir() {
        true => Some(FolderLock::try_take(&config.data_dir).map_err(|error| {
            let message = error.in_words("stop this controller first");
            anyhow::Error::from(error).context(format!("{message}; nothing was changed"))
        })?),
        false => None,
    };
    let copy = read_store(&config.data_dir, config.id).await?;
    if !args.force {
        refuse_if_cluster_is_alive(&config, &copy, &args.config).await?;
    }
    output::note(&warning_for_older_state(&copy).unwrap_or_else(|| warning(&config, &copy)));
    if !args.yes && !confirmed()? {
        bail!("nothing was changed");
    }
    let StoreContents { id: former, state, members, .. } = copy;
    let machine = |name: &ControllerName| state.trust().machine(MachineRole::Controller, name.as_str());
    let own = machine(&config.name).map(|row| row.as_ref().clone());
    let others: Vec<_> = members.iter().map(|member| &member.name).filter(|name| **name != config.name).collect();
    // Controllers whose certificates came from outside the cluster: their keys are not known, so they cannot be
    // revoked.
    let unknown: Vec<_> = others.iter().filter(|name| machine(name).is_none()).map(|name| name.as_str()).collect();
    let others = advice_about_others(others.len(), &unknown);
    let state = state.into_next_epoch(own, Timestamp(clock::unix_millis()));
    let (epoch, id) = (state.epoch(), new_id());
    let member = Member { id, name: config.name.clone(), grpc: config.grpc_address() };
    // The configuration first. If this stops halfway, the new configuration refuses the old store, as it has another
    // id.
    let kept = rewrite(&args.config, &member)?;
    let aside = match start_new_cluster(&config.data_dir, member, state).await {
        Ok(aside) => aside,
        Err(error) => {
            std::fs::rename(&kept, &args.config).with_context(|| format!("cannot move {} back", kept.display()))?;
            return Err(error.into());
        }
    };
    Ok(output::line(&format!(
        "controller {} is now the only controller of the cluster (id {id}, epoch {epoch}; before: {former})\n\n  the old store is in \
         {}, the old configuration in {}\n  {others}\n\nstart it with\n\n    {}",
        config.name,
        aside.display(),
        kept.display(),
        start::command(Role::Controller, &args.config)
    ))?)
}

/// Asks all controllers that this one knows of. If a majority still works without it, a recovery would lose what they
/// have acknowledged since.
async fn refuse_if_cluster_is_alive(config: &Config, copy: &StoreContents, path: &Path) -> anyhow::Result<()> {
    let credentials = match Identity::load(&config.tls_dir).and_then(Credentials::new) {
        Ok(credentials) => credentials,
        Err(error) => {
            output::note(&format!(
                "warning: cannot ask the other controllers whether the cluster still works: {error}\n"
            ));
            return Ok(());
        }
    };
    let remembered = ControllersFile::in_folder(&config.data_dir).load().known.into_iter().map(|known| known.grpc);
    let configured = config.members.iter().map(|member| member.grpc);
    let mut others: Vec<_> =
        copy.members.iter().map(|member| member.grpc).chain(configured).chain(remembered).collect();
    others.sort_unstable();
    others.dedup();
    others.retain(|address| *address != config.grpc_address());
    let name_of =
        |address| copy.members.iter().find(|member| member.grpc == address).map(|member| member.name.to_string());
    match find_survivors(&credentials, copy.id, &others).await {
        Survivors::Nobody => Ok(()),
        Survivors::Leads(address) => bail!(
            "the cluster is still running: {} at {address} is its leader and has a quorum. A recovery would destroy \
             it, with everything that was acknowledged since this copy. Start this controller instead \
             (`pontoon controller --config {}`); if it was removed, \
             move its folder away and join again with a new token. To recover anyway, add --force; nothing was changed",
            name_of(address).unwrap_or_else(|| "the controller".to_owned()),
            path.display()
        ),
        Survivors::Refuses(address, why) => bail!(
            "{} at {address} runs, but refuses to tell this one whether the cluster still works ({why}). If it does, a recovery would \
             destroy it. Check there first, with `pontoon controller list`; to recover anyway, add --force; nothing was changed",
            name_of(address).unwrap_or_else(|| "the controller".to_owned()),
        ),
        Survivors::ShutOut => bail!(
            "the cluster is still running, and has removed this controller: another controller reports that its \
             certificate is revoked, so its copy is outdated. To recover from it anyway, add --force; \
             nothing was changed"
        ),
    }
}

fn advice_about_others(count: usize, unknown: &[&str]) -> String {
    let mut advice = Vec::new();
    if unknown.len() < count {
        advice.push(
            "the certificates of the other controllers are revoked: one that comes back is refused and stops. To use its machine \
             again, move its folder away and run `pontoon controller join` there"
                .to_owned(),
        );
    }
    if !unknown.is_empty() {
        advice.push(format!(
            "the certificates of {} were not issued by the cluster, so they cannot be revoked: never start these controllers with \
             their old data again",
            unknown.join(", ")
        ));
    }
    advice.join("\n  ")
}

/// For the only controller of a cluster that has gone back in time.
fn warning_for_older_state(copy: &StoreContents) -> Option<String> {
    let place = copy.state.newer_places().next().filter(|_| copy.members.len() == 1)?.describe();
    Some(format!(
        "This cluster has gone back in time, and will go on with its older data. The newer data stays in {place}, but \
         apps will not have it.\n\nTo use the newer data instead, start the controller again, and follow \
         `pontoon status`.\n"
    ))
}

fn warning(config: &Config, copy: &StoreContents) -> String {
    let at = |at: &Option<At>| {
        at.map_or_else(
            || "none".to_owned(),
            |at| format!("index {}, term {}, {} ago", at.index, at.term, output::age(at.time.0)),
        )
    };
    let members: Vec<_> = copy.members.iter().map(|member| member.name.as_str()).collect();
    format!(
        "controller {} of the members {}\n\n  last entry known to be committed:  {}\n  last entry:                        {}\n\n\
         This creates a new cluster with only this controller, from its copy of the state. Changes that were acknowledged after the \
         last entry are permanently lost. Entries after the last committed one are kept, although they may never have been \
         acknowledged.\n\n\
         If a majority of the controllers can still be started, start them instead. If they cannot find each other at new \
         addresses, use `pontoon controller reconnect`. If other controllers have a copy too, recover from the one with the highest \
         term, and of those the highest index; run this command there without --yes to see them.\n",
        config.name,
        members.join(", "),
        at(&copy.committed),
        at(&copy.last)
    )
}

fn confirmed() -> anyhow::Result<bool> {
    if !io::stdin().is_terminal() {
        return Err(Usage(
            "there is no terminal to ask for confirmation; add --yes to skip the question; nothing was changed".into(),
        )
        .into());
    }
    output::note("Type yes to continue:");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    Ok(answer.trim() == "yes")
}

/// Rewrites the configuration for `own` as the only member. Returns the path of the old one.
fn rewrite(path: &Path, own: &Member) -> anyhow::Result<PathBuf> {
    let text = small_file::read(path, MOST_TOML).with_context(|| format!("cannot read {}", path.display()))?;
    let mut table: toml::Table = text.parse().with_context(|| format!("cannot read {}", path.display()))?;
    let id = toml::Value::try_from(own.id)?;
    let mut member = toml::Table::new();
    member.insert("id".into(), id.clone());
    member.insert("name".into(), own.name.as_str().into());
    member.insert("grpc".into(), own.grpc.to_string().into());
    table.insert("id".into(), id);
    table.insert("members".into(), toml::Value::Array(vec![member.into()]));
    // The only member is a voter and joins nobody.
    table.remove("join");
    table.remove("voter");
    let kept = path.with_extension("toml.before-recovery");
    let write = |path: &Path, text: &str| {
        file::replace(path, text.as_bytes(), 0o600).with_context(|| format!("cannot write {}", path.display()))
    };
    write(&kept, &text)?;
    write(path, &toml::to_string(&table)?)?;
    Ok(kept)
}
