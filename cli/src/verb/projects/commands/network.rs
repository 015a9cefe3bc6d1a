//! `pontoon project network`: what a project's apps and builds may reach.

use anyhow::ensure;
use clap::Args;
use pontoon_api::call;
use pontoon_api::projects::{Project, ProjectNetwork};
use pontoon_model::Destination;

use super::Name;
use crate::session::Session;
use crate::{output, wait};

#[derive(Debug, Args)]
pub struct NetworkArgs {
    #[command(flatten)]
    name: Name,
    /// Let it reach an IPv4 address, a network or `host`, e.g. 192.168.1.5:5432 or host:11434; can be repeated
    #[arg(long, value_name = "DESTINATION")]
    allow: Vec<Destination>,
    /// Take that back; can be repeated
    #[arg(long, value_name = "DESTINATION", conflicts_with = "close")]
    revoke: Vec<Destination>,
    /// Allow nothing but what --allow names; the apps of a project that could reach everything restart
    #[arg(long)]
    close: bool,
}

pub(super) async fn run(session: &Session, args: NetworkArgs) -> anyhow::Result<()> {
    let (client, NetworkArgs { name: Name { project }, allow, revoke, close }) = (&session.client, args);
    if close || !allow.is_empty() || !revoke.is_empty() {
        let known = client.send(call::show_project(&project).linearizable()).await?.network;
        ensure!(close || known.is_some(), "{project} can reach everything; add --close to limit it");
        let mut allowed = known.filter(|_| !close).unwrap_or_default();
        for gone in &revoke {
            ensure!(
                allowed.remove(gone),
                "{gone} is not among what {project} may reach; see `pontoon project network {project}`"
            );
        }
        allowed.extend(allow);
        let changed = client.send(call::set_project_network(&project, &ProjectNetwork { allowed })).await?;
        wait::restarts(
            client,
            &changed,
            "the network is closed, but these apps reach everything until `pontoon restart` succeeds",
        )
        .await?;
    }
    let shown = client.send(call::show_project(&project).linearizable()).await?;
    Ok(output::print(session.format, &shown, |shown| format!("{project} reaches {}", describe(shown)))?)
}

pub(super) fn describe(project: &Project) -> String {
    let Some(allowed) = &project.network else { return "everything that its hosts reach".to_owned() };
    let usual = ["the internet", "its links", "the balancers"].map(str::to_owned);
    Vec::from_iter(usual.into_iter().chain(allowed.iter().map(Destination::to_string))).join(", ")
}
