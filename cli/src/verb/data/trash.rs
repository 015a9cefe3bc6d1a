//! `pontoon trash`: what was deleted in the last 48 hours.

use std::time::Duration;

use anyhow::bail;
use clap::Subcommand;
use pontoon_api::call;
use pontoon_api::data::trash::Deletion;
use pontoon_kit::clock;
use pontoon_model::{Deleted, DeletionId};

use crate::args::GlobalArgs;
use crate::confirm::YesArg;
use crate::operation;
use crate::output::{self, age, or_none, short, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the apps, databases, projects, volumes and snapshots that can be brought back
    List,
    /// Bring something back, with the data of it that was deleted later
    Restore {
        /// Name of the app, database or project, or an id from `pontoon trash list`
        #[arg(value_name = "NAME|ID")]
        which: String,
        #[command(flatten)]
        yes: YesArg,
    },
    /// Delete something for good before its 48 hours are over; run this as root on a controller
    #[cfg(feature = "server")]
    Purge {
        /// Id from `pontoon trash list`
        id: DeletionId,
        /// This controller's configuration file (TOML)
        #[arg(long, value_name = "FILE", value_parser = crate::role::parse_config, default_value = "/etc/pontoon/controller.toml")]
        config: std::path::PathBuf,
        #[command(flatten)]
        yes: YesArg,
    },
}

pub fn run(verb: Verb, global: &GlobalArgs) -> anyhow::Result<()> {
    match verb {
        Verb::List => Session::run(global, async |session| {
            Ok(output::print(session.format, &session.client.send(call::list_trash()).await?, |all| list(all))?)
        }),
        Verb::Restore { which, yes } => Session::run(global, async |session| restore(session, &which, &yes).await),
        #[cfg(feature = "server")]
        Verb::Purge { id, config, yes } => {
            let config = pontoon_controller::Config::load(&config)?;
            yes.confirm(&id, &format!("deletes {id} for good"))?;
            crate::runtime::block_on(async {
                Ok(pontoon_controller::data::trash::purge_on_controller(&config, id).await?)
            })?;
            Ok(output::print(global.output, &serde_json::json!({ "id": id }), |_| {
                format!("{id} is no longer in the trash")
            })?)
        }
    }
}

async fn restore(session: &Session, which: &str, yes: &YesArg) -> anyhow::Result<()> {
    let all = session.client.send(call::list_trash().linearizable()).await?;
    let found = choose(&all, which)?;
    if let Some(downgrade) = &found.downgrade {
        yes.confirm(&downgrade.service, &downgrade.to_string())?;
    }
    let undeleted = session.client.send(call::undelete(found.id)).await?;
    undeleted.notes.iter().for_each(|note| output::note(&format!("warning: {note}")));
    operation::until_done(&session.client, undeleted.operation).await?;
    Ok(output::print(session.format, &undeleted, |_| format!("brought back {}", found.what))?)
}

/// Of those with this name, the one that brings back most. Between equals a person must choose.
fn choose<'a>(all: &'a [Deletion], which: &str) -> anyhow::Result<&'a Deletion> {
    let rank = |one: &Deletion| match one.what {
        _ if one.id.to_string() == which => Some(0),
        _ if one.what.name() != which => (which.parse::<DeletionId>() == Ok(one.id)).then_some(4),
        Deleted::App(_) | Deleted::Project(_) => Some(1),
        Deleted::Volume(_) => Some(2),
        Deleted::Files(_) => Some(3),
    };
    let Some(best) = all.iter().filter_map(rank).min() else {
        bail!("{which} is not in the trash; see `pontoon trash list`");
    };
    match Vec::from_iter(all.iter().filter(|one| rank(one) == Some(best)))[..] {
        [only] => Ok(only),
        ref several => bail!(
            "{which} is in the trash {} times, so nothing was restored; choose one with `pontoon trash restore ID`\n{}",
            several.len(),
            list(&Vec::from_iter(several.iter().copied().cloned()))
        ),
    }
}

fn list(all: &[Deletion]) -> String {
    let row = |one: &Deletion| {
        let left = short(Duration::from_millis(one.kept_until.saturating_sub(clock::unix_millis())));
        let (project, user) = (or_none(one.project.as_ref()), or_none(one.user.as_ref()));
        [one.id.to_string(), one.what.to_string(), project, format!("{} ago", age(one.deleted_at)), user, left]
    };
    table(["ID", "WHAT", "PROJECT", "DELETED", "BY", "KEPT FOR"], all.iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_is_in_the_trash_twice_is_refused_with_both_ids() {
        let app = |name: &str| Deleted::App(name.parse().unwrap());
        let all = [app("db"), app("db"), app("shop"), Deleted::Files("shop".parse().unwrap()), app("del1")];
        let deletion = |(id, what)| Deletion {
            id: DeletionId(id),
            what,
            project: None,
            user: None,
            deleted_at: 0,
            kept_until: 0,
            downgrade: None,
        };
        let all = Vec::from_iter((1..).zip(all).map(deletion));
        let refusal = choose(&all, "db").unwrap_err().to_string();
        assert!(refusal.contains("del1") && refusal.contains("del2") && !refusal.contains("del3"), "{refusal}");
        assert_eq!(["shop", "del1", "2"].map(|which| choose(&all, which).unwrap().id.0), [3, 1, 2]);
        assert!(choose(&all, "blog").is_err());
    }
}
