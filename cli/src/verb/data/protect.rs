//! `pontoon protect`: closes the gaps that `status --sites` shows for an app.

mod setting;

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use clap::{ArgGroup, Args};
use pontoon_api::call;
use pontoon_api::data::protection::SetSecondCopies;
use pontoon_api::data::replication::SetReplicas;
use pontoon_api::observability::outages::{Gap, Remedy, RemedyChange, SiteGap, Verdict};
use pontoon_api::problems::Severity;
use pontoon_api::states::Survival;
use pontoon_model::{Action, AppName, ProcessName, ProjectName, Safeguard, SiteName};
use serde::Serialize;
use serde_json::json;

use super::service::replicas;
use super::volume::replica;
use crate::confirm::{self, YesArg};
use crate::error::Usage;
use crate::progress::Progress;
use crate::session::Session;
use crate::verb::scaling::scale::until_scaled;
use crate::{output, wait};
use setting::Scope;

/// Twice the time between two updates of a replica.
const NEXT_UPDATE: Duration = Duration::from_secs(120);
/// The cluster gives the servos three minutes to stop.
const RESTART_TIMEOUT: Duration = Duration::from_mins(4);
/// The leader checks the sites every two seconds, and pauses for 30 s after a refused change.
const SITES_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("what").args(["app", "project", "cluster"]),
    after_help = "With several sites, all data gets a second copy without this command. Without arguments, it shows \
        the settings, and which data has none yet.\n\nTo keep an app from being deleted, use `pontoon app lock`."
)]
pub struct ProtectArgs {
    /// App, database or compose project to protect now
    app: Option<AppName>,
    /// Turn second copies on for the apps of this project that have no setting of their own
    #[arg(long, value_name = "NAME")]
    project: Option<ProjectName>,
    /// The same for the whole cluster; they are on by default
    #[arg(long)]
    cluster: bool,
    /// Turn second copies off instead, and remove those that the cluster has made by itself
    #[arg(long, requires = "what")]
    off: bool,
    #[command(flatten)]
    yes: YesArg,
}

#[derive(Serialize)]
struct PrintedGap<'a> {
    site: &'a SiteName,
    #[serde(flatten)]
    gap: &'a Gap,
}

pub(super) async fn run(session: &Session, args: ProtectArgs) -> anyhow::Result<()> {
    let ProtectArgs { app, project, cluster, off, yes } = args;
    let scope = match (app, project) {
        (Some(app), _) if !off => return protect(session, app, &yes).await,
        (Some(app), _) => Scope::App(app),
        (_, Some(project)) => Scope::Project(project),
        _ if cluster => Scope::Cluster,
        _ => return setting::show(session).await,
    };
    if off { setting::turn_off(session, &scope, &yes).await } else { setting::turn_on(session, &scope).await }
}

async fn protect(session: &Session, app: AppName, yes: &YesArg) -> anyhow::Result<()> {
    until_sites_are_recorded(session).await?;
    let Verdict { mut needs, .. } = verdict(session, &app).await?;
    needs.push(app.clone());
    until_copied(session, &needs).await?;
    let offers = verdict(session, &app).await?.gaps.into_iter().flat_map(|one| one.gap.actions);
    let mut steps = Vec::from_iter(offers.filter_map(|offer| Step::of(offer.action)));
    // Databases first: an app's second servo needs less.
    steps.sort_by_key(|step| (step.remedy.app == app, step.remedy.app.clone()));
    steps.dedup_by_key(|step| step.remedy.app.clone());
    let remedies = Vec::from_iter(steps.iter().map(|step| step.remedy.clone()));
    if !remedies.is_empty() {
        remedies.iter().for_each(|remedy| output::note(&format!("{remedy}.")));
        for Step { remedy, .. } in steps.iter().filter(|step| Remedy::restarts(step.by)) {
            output::note(&format!("{} restarts once for this.", remedy.app));
        }
        let no_terminal = Usage("add --yes to confirm without a terminal".into());
        ensure!(yes.yes || io::stdin().is_terminal(), no_terminal);
        ensure!(yes.yes || confirm::agrees("Go on?")?, "nothing was changed");
    }
    setting::undo_off(session, &app).await?;
    for Step { by, remedy } in &steps {
        let left = || format!("{} did not get {}; `pontoon protect {app}` continues", remedy.app, remedy.what);
        apply(session, *by, remedy).await.with_context(left)?;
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

/// An offered action that this command takes.
struct Step {
    by: Safeguard,
    remedy: Remedy,
}

impl Step {
    fn of(action: Action) -> Option<Self> {
        let Action::Protect { by, .. } = action else { return None };
        Some(Self { by, remedy: Remedy::of(&action)? })
    }
}

/// Right after a third site has joined, the gaps would still ask for copies that the cluster is about to make itself.
async fn until_sites_are_recorded(session: &Session) -> anyhow::Result<()> {
    let began = Instant::now();
    // The previous version lacks this endpoint, and the verdict then says what to do.
    while session.client.send(call::show_second_copies()).await.is_ok_and(|copies| copies.is_failover_stale) {
        ensure!(
            began.elapsed() < SITES_TIMEOUT,
            "the leader has not recorded the latest change of sites, so nothing was changed; see `pontoon status`"
        );
        tokio::time::sleep(wait::POLL).await;
    }
    Ok(())
}

/// Waits for the copies that the cluster is making. The verdict says what hinders the others.
async fn until_copied(session: &Session, apps: &[AppName]) -> anyhow::Result<()> {
    replicas::until_joined(session, apps).await?;
    for app in apps {
        let data = session.client.send(call::show_data(app)).await;
        if data.ok().and_then(|data| data.replica).is_some_and(|one| one.is_default && one.error.is_none()) {
            replica::until_synced(session, app).await?;
        }
    }
    Ok(())
}

async fn make_second_copy(session: &Session, app: &AppName, is_replica: bool) -> anyhow::Result<()> {
    session.client.send(call::set_app_second_copies(app, &SetSecondCopies { enabled: true })).await?;
    if !is_replica {
        return replicas::until_replicated(session, app).await.map(drop);
    }
    let (progress, began) = (Progress::start(), Instant::now());
    progress.now(&format!("restarting {app}"));
    while session.client.send(call::show_data(app)).await?.replica.is_none() {
        ensure!(began.elapsed() < RESTART_TIMEOUT, "{app} has not restarted; see `pontoon operation list`");
        tokio::time::sleep(wait::POLL).await;
    }
    drop(progress);
    replica::until_synced(session, app).await.map(drop)
}

async fn verdict(session: &Session, app: &AppName) -> anyhow::Result<Verdict> {
    if let Some(verdict) = session.client.send(call::show_outages()).await?.verdict_of(app) {
        return Ok(verdict.clone());
    }
    let row = session.client.send(call::show_app(app)).await?;
    ensure!(row.live.is_some(), "{app} has not been deployed yet");
    let services = session.client.send(call::list_services()).await?;
    match services.into_iter().find(|service| service.name == *app).and_then(|service| service.standby_of) {
        Some(primary) => bail!("{app} is the standby of {primary}; protect that instead"),
        None => bail!("the controllers are too old to give a verdict for {app}; run `pontoon upgrade` first"),
    }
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

async fn apply(session: &Session, by: Safeguard, Remedy { app, change, .. }: &Remedy) -> anyhow::Result<()> {
    match (by, change) {
        (Safeguard::DefaultStandby, _) => make_second_copy(session, app, false).await,
        (Safeguard::DefaultReplica | Safeguard::VolumeWithReplica, _) => make_second_copy(session, app, true).await,
        (Safeguard::ValkeyStandby, _) => replicas::change(session, app, &SetReplicas::STREAMING).await.map(drop),
        (_, RemedyChange::Replicas(wanted)) => replicas::change(session, app, wanted).await.map(drop),
        (_, RemedyChange::Scale(scale)) => {
            session.client.send(call::set_scale(app, scale)).await?;
            let continues = format!("the cluster continues to start it; see `pontoon ps --app {app}`");
            wait::unless_interrupted(until_scaled(&session.client, app, &[ProcessName::web()]), &continues)
                .await
                .map(drop)
        }
    }
}
