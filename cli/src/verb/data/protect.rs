//! `pontoon protect`: closes the gaps that `status --sites` shows for an app.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use pontoon_api::call;
use pontoon_api::data::replication::SetReplicas;
use pontoon_api::observability::outages::{Gap, Remedy, RemedyChange, SiteGap, Verdict};
use pontoon_api::problems::Severity;
use pontoon_api::states::Survival;
use pontoon_model::{AppName, ProcessName, SiteName};
use serde::Serialize;
use serde_json::json;

use super::service::replicas;
use crate::confirm::{self, YesArg};
use crate::error::Usage;
use crate::session::Session;
use crate::verb::scaling::scale::until_scaled;
use crate::{output, wait};

/// Twice the time between two updates of a replica.
const NEXT_UPDATE: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
#[command(after_help = "To keep an app from being deleted, use `pontoon app lock`.")]
pub struct ProtectArgs {
    /// App, database or compose project
    app: AppName,
    #[command(flatten)]
    yes: YesArg,
}

#[derive(Serialize)]
struct PrintedGap<'a> {
    site: &'a SiteName,
    #[serde(flatten)]
    gap: &'a Gap,
}

pub(super) async fn run(session: &Session, ProtectArgs { app, yes }: ProtectArgs) -> anyhow::Result<()> {
    let Verdict { mut needs, .. } = verdict(session, &app).await?;
    needs.push(app.clone());
    replicas::until_joined(session, &needs).await?;
    let mut remedies = Vec::from_iter(verdict(session, &app).await?.gaps.into_iter().filter_map(|one| one.gap.remedy));
    // Databases first: an app's second servo needs less.
    remedies.sort_by_key(|remedy| (remedy.app == app, remedy.app.clone()));
    remedies.dedup_by_key(|remedy| remedy.app.clone());
    if !remedies.is_empty() {
        remedies.iter().for_each(|remedy| output::note(&format!("{remedy}.")));
        if remedies.iter().any(|remedy| matches!(remedy.change, RemedyChange::Replicas(_))) {
            output::note("A database or an app with volumes restarts once for this.");
        }
        let no_terminal = Usage("add --yes to confirm without a terminal".into());
        ensure!(yes.yes || io::stdin().is_terminal(), no_terminal);
        ensure!(yes.yes || confirm::agrees("Go on?")?, "nothing was changed");
    }
    for remedy in &remedies {
        let left = || format!("{} did not get {}; `pontoon protect {app}` continues", remedy.app, remedy.what);
        apply(session, remedy).await.with_context(left)?;
    }
    let after = until_in_effect(session, &app, &remedies).await?;
    let line = |SiteGap { site, gap }: &SiteGap| {
        let step = gap.next_step.as_ref().map(|step| format!("; {step}")).unwrap_or_default();
        format!("\n  if {site} fails: {}", output::one_line(&format!("{}{step}", gap.message)))
    };
    let survives = after.survival == Survival::Survives;
    let gaps = Vec::from_iter(after.gaps.iter().map(|SiteGap { site, gap }| PrintedGap { site, gap }));
    let report = json!({ "made": remedies, "survives": survives, "verdict": after.to_string(), "gaps": gaps });
    let text = output::one_line(&after.to_string()).into_owned() + &String::from_iter(after.gaps.iter().map(line));
    output::print(session.format, &report, |_| text)?;
    ensure!(survives, "{app} needs more than this command can do; take the steps above, and run it again");
    Ok(())
}

async fn verdict(session: &Session, app: &AppName) -> anyhow::Result<Verdict> {
    if let Some(verdict) = session.client.send(call::show_outages()).await?.verdict_of(app) {
        return Ok(verdict.clone());
    }
    let row = session.client.send(call::show_app(app)).await?;
    ensure!(row.live.is_some(), "{app} has not been deployed yet");
    bail!("the cluster has no verdict for {app}: it is a standby, or `pontoon upgrade` must come first")
}

/// A replica takes over by itself only after its next update. Returns the last verdict, also if that takes too long.
async fn until_in_effect(session: &Session, app: &AppName, made: &[Remedy]) -> anyhow::Result<Verdict> {
    let is_replica = |remedy: &&Remedy| matches!(&remedy.change, RemedyChange::Replicas(set) if set.failover.is_some());
    let is_open = |SiteGap { gap, .. }: &SiteGap| {
        gap.severity == Severity::Critical && made.iter().filter(is_replica).any(|one| gap.subject == one.app.as_str())
    };
    let began = Instant::now();
    loop {
        let verdict = verdict(session, app).await?;
        if !verdict.gaps.iter().any(is_open) || began.elapsed() > NEXT_UPDATE {
            return Ok(verdict);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn apply(session: &Session, Remedy { app, change, streams, .. }: &Remedy) -> anyhow::Result<()> {
    match change {
        _ if *streams => replicas::change(session, app, &SetReplicas::STREAMING).await.map(drop),
        RemedyChange::Replicas(wanted) => replicas::change(session, app, wanted).await.map(drop),
        RemedyChange::Scale(scale) => {
            session.client.send(call::set_scale(app, scale)).await?;
            let continues = format!("the cluster continues to start it; see `pontoon ps --app {app}`");
            wait::unless_interrupted(until_scaled(&session.client, app, &[ProcessName::web()]), &continues)
                .await
                .map(drop)
        }
    }
}
