//! `pontoon canary`, `pontoon preview` and `pontoon promote`: side releases, which run beside the live one.

use std::str::FromStr;

use anyhow::anyhow;
use clap::{Args, Subcommand};
use pontoon_api::apps::side_release::{Promote, PromoteFrom, SetSideRelease, SideRelease};
use pontoon_api::{Changed, Deployment, call};
use pontoon_model::{AppName, CanaryPlan, ReleaseNumber};

use crate::args::{AppArg, WaitArg};
use crate::output::{self, age, table};
use crate::progress::Progress;
use crate::release_ref::ReleaseRef;
use crate::session::{Session, app_of};
use crate::wait;

#[derive(Debug, Subcommand)]
pub enum Canary {
    /// Start an existing release as a canary (for new source, use `pontoon deploy --canary 10%`)
    Start(StartArgs),
    /// Change the canary's share of the requests
    Set(SetArgs),
    /// Show the canary
    Show(AppArg),
    /// Stop the canary; the live release gets all requests again
    Stop(AppArg),
}

#[derive(Debug, Subcommand)]
pub enum Preview {
    /// Start an existing release as a preview (for new source, use `pontoon deploy --preview`)
    Start(PreviewArgs),
    /// List previews and canaries
    List(AppArg),
    /// Stop a preview
    Stop(WhichArgs),
}

/// Arguments of `canary start`.
#[derive(Debug, Args)]
pub struct StartArgs {
    /// Release to start, e.g. v2
    pub release: ReleaseNumber,
    /// Percentage of requests that the canary gets, e.g. 10%
    #[arg(long, value_name = "SHARE", value_parser = parse_share)]
    pub share: u8,
    /// Number of servos [default: the same share of the live release's servos, rounded up]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub servos: Option<u32>,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

/// Arguments of `canary set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Percentage of requests that the canary gets, e.g. 50%
    #[arg(value_parser = parse_share)]
    pub share: u8,
    /// Number of servos [default: the same share of the live release's servos, rounded up]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub servos: Option<u32>,
    #[command(flatten)]
    pub app: AppArg,
}

/// Arguments of `promote`.
#[derive(Debug, Args)]
pub struct WaitedArgs {
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

/// Arguments of `preview start`.
#[derive(Debug, Args)]
pub struct PreviewArgs {
    /// Release to start, e.g. v2
    pub release: ReleaseNumber,
    /// Number of servos
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub servos: Option<u32>,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

/// Arguments of `preview stop`.
#[derive(Debug, Args)]
pub struct WhichArgs {
    /// Release to stop; required if there are several previews or canaries
    pub release: Option<ReleaseNumber>,
    #[command(flatten)]
    pub app: AppArg,
}

#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Release to promote, e.g. v3 or 1.1.0-rc1; required if there are several previews or canaries
    pub release: Option<ReleaseRef>,
    /// Deploy the build of this other app: its live release, unless you name one
    #[arg(long, value_name = "APP")]
    pub from: Option<AppName>,
    /// Give the release this version, e.g. 1.1.0
    #[arg(long = "as", value_name = "VERSION")]
    pub version: Option<String>,
    /// Promote it although the other app's values of variables such as VITE_… are built into its files
    #[arg(long, requires = "from")]
    pub force: bool,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

/// Runs a subcommand of `canary`.
pub async fn canary(session: &Session, verb: Canary) -> anyhow::Result<()> {
    match verb {
        Canary::Start(args) => {
            let settings = SetSideRelease { share: args.share, servos: args.servos };
            start(session, &app_of(&args.app)?, args.release, &settings, &args.wait).await
        }
        Canary::Set(args) => {
            let app = app_of(&args.app)?;
            let release = the_canary(session, &app).await?;
            let settings = SetSideRelease { share: args.share, servos: args.servos };
            let changed = session.client.send(call::set_beside(&app, release, &settings)).await?;
            Ok(output::print(session.format, &changed, |_| format!("{release} gets {} % of the requests", args.share))?)
        }
        Canary::Show(app) => {
            let mut all = session.client.send(call::list_beside(&app_of(&app)?)).await?;
            all.retain(|beside| beside.share > 0);
            Ok(output::print(session.format, &all, |all| list(all))?)
        }
        Canary::Stop(app) => {
            let app = app_of(&app)?;
            let release = the_canary(session, &app).await?;
            stop(session, &app, release).await
        }
    }
}

/// Runs a subcommand of `preview`.
pub async fn preview(session: &Session, verb: Preview) -> anyhow::Result<()> {
    match verb {
        Preview::Start(args) => {
            let settings = SetSideRelease { share: 0, servos: args.servos };
            start(session, &app_of(&args.app)?, args.release, &settings, &args.wait).await
        }
        Preview::List(app) => {
            let all = session.client.send(call::list_beside(&app_of(&app)?)).await?;
            Ok(output::print(session.format, &all, |all| list(all))?)
        }
        Preview::Stop(args) => {
            let app = app_of(&args.app)?;
            let release = side_release(session, &app, args.release, "pontoon preview stop").await?;
            stop(session, &app, release).await
        }
    }
}

/// `pontoon promote`: makes a side release, or the build of another app, the live release.
pub async fn promote(session: &Session, args: PromoteArgs) -> anyhow::Result<()> {
    let app = app_of(&args.app)?;
    let named = match args.release {
        Some(release) => Some(release.find(session, args.from.as_ref().unwrap_or(&app)).await?),
        None => None,
    };
    if let Some(from) = args.from {
        let wanted = PromoteFrom { from, release: named, version: args.version, force: args.force };
        let changed = session.client.send(call::promote_from(&app, &wanted)).await?;
        return wait::change(session, &app, changed, &args.wait, "promoting").await;
    }
    let release = side_release(session, &app, named, "pontoon promote").await?;
    let changed = session.client.send(call::promote_beside(&app, release, &Promote { version: args.version })).await?;
    wait::change(session, &app, changed, &args.wait, "promoting").await
}

/// The share of `deploy --canary`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CanaryShare {
    Fixed(u8),
    /// It grows by itself.
    Growing(CanaryPlan),
}

impl FromStr for CanaryShare {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "auto" {
            return Ok(Self::Growing(CanaryPlan::default()));
        }
        let steps = text.split(',').map(parse_share).collect::<Result<Vec<u8>, String>>()?;
        Ok(match steps[..] {
            [share] => Self::Fixed(share),
            _ => Self::Growing(CanaryPlan { steps, ..CanaryPlan::default() }),
        })
    }
}

impl CanaryShare {
    /// Its share of the requests at first.
    pub(super) fn first(&self) -> Option<u8> {
        match self {
            Self::Fixed(share) => Some(*share),
            Self::Growing(plan) => plan.steps.first().copied(),
        }
    }

    pub(super) fn plan(&self) -> Option<CanaryPlan> {
        match self {
            Self::Fixed(_) => None,
            Self::Growing(plan) => Some(plan.clone()),
        }
    }
}

/// Parses a share: `10%` or `10`.
pub(super) fn parse_share(text: &str) -> Result<u8, String> {
    let share: Option<u8> = text.strip_suffix('%').unwrap_or(text).parse().ok();
    share.filter(|share| (1..=99).contains(share)).ok_or_else(|| format!("{text:?} is not a share; write 1% to 99%"))
}

async fn start(
    session: &Session,
    app: &AppName,
    release: ReleaseNumber,
    settings: &SetSideRelease,
    wait: &WaitArg,
) -> anyhow::Result<()> {
    let changed = session.client.send(call::set_beside(app, release, settings)).await?;
    let Changed { deployment: Some(id), .. } = changed else {
        let message = format!("{release} gets {} % of the requests", settings.share);
        return Ok(output::print(session.format, &changed, |_| message)?);
    };
    if wait.no_wait {
        return Ok(output::print(session.format, &changed, |_| format!("starting {release}"))?);
    }
    let progress = Progress::start();
    let on_interrupt = format!("the release is still starting; `pontoon preview list --app {app}` shows its progress");
    let deployment =
        wait::unless_interrupted(wait::deployment(&session.client, app, id, &progress), &on_interrupt).await?;
    print_running(session, app, &deployment, progress).await
}

/// Prints that a side release runs, and its URL.
pub(super) async fn print_running(
    session: &Session,
    app: &AppName,
    deployment: &Deployment,
    progress: Progress,
) -> anyhow::Result<()> {
    let all = session.client.send(call::list_beside(app)).await?;
    drop(progress);
    let beside = all.into_iter().find(|beside| beside.release == Some(deployment.release));
    let beside =
        beside.ok_or_else(|| anyhow!("{} of {app} was stopped or promoted in the meantime", deployment.release))?;
    output::print(session.format, &beside, |beside| summary(deployment.release, beside))?;
    deployment.warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
    Ok(())
}

fn summary(release: ReleaseNumber, beside: &SideRelease) -> String {
    let url = match beside.urls.first() {
        Some(url) => url.as_str(),
        None => "no URL yet, as the cluster has no balancer",
    };
    match beside.share {
        0 => format!("{release} runs beside the live release: {url}"),
        share => format!("{release} gets {share} % of the requests; its own URL: {url}"),
    }
}

async fn stop(session: &Session, app: &AppName, release: ReleaseNumber) -> anyhow::Result<()> {
    let changed = session.client.send(call::stop_beside(app, release)).await?;
    Ok(output::print(session.format, &changed, |_| format!("stopping {release} of {app}"))?)
}

async fn the_canary(session: &Session, app: &AppName) -> anyhow::Result<ReleaseNumber> {
    let all = session.client.send(call::list_beside(app)).await?;
    let canary = all.into_iter().find(|beside| beside.share > 0);
    let canary = canary.ok_or_else(|| {
        anyhow!("{app} has no canary; start one with `pontoon deploy --canary 10%` or `pontoon canary start`")
    })?;
    canary.release.ok_or_else(|| anyhow!("the canary of {app} is still being built; try again when it runs"))
}

/// The side release that was named, or the only one.
async fn side_release(
    session: &Session,
    app: &AppName,
    named: Option<ReleaseNumber>,
    command: &str,
) -> anyhow::Result<ReleaseNumber> {
    if let Some(release) = named {
        return Ok(release);
    }
    let all = session.client.send(call::list_beside(app)).await?;
    match all.iter().filter_map(|beside| beside.release).collect::<Vec<_>>().as_slice() {
        [only] => Ok(*only),
        [] => Err(anyhow!("{app} has no preview or canary; start a preview with `pontoon deploy --preview`")),
        several => {
            let names: Vec<_> = several.iter().map(ToString::to_string).collect();
            Err(anyhow!(
                "{} of {app} run beside the live release; name one, as in `{command} {} --app {app}`",
                names.join(" and "),
                names[0]
            ))
        }
    }
}

fn list(all: &[SideRelease]) -> String {
    let row = |one: &SideRelease| {
        [
            one.release
                .map_or_else(|| one.build.map_or("-".into(), |build| format!("build {build}")), |v| v.to_string()),
            one.state.to_string(),
            if one.share == 0 { "-".to_owned() } else { format!("{} %", one.share) },
            format!("{} of {}", one.ready, one.servos),
            one.urls.first().cloned().unwrap_or_else(|| "-".to_owned()),
            age(one.since),
        ]
    };
    table(["RELEASE", "STATE", "SHARE", "SERVOS", "URL", "AGE"], all.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn shares_are_from_1_to_99_percent() {
        assert_eq!((parse_share("10%"), parse_share("99")), (Ok(10), Ok(99)));
        for bad in ["0", "100%", "0.5", "ten", "", "%", "-1", "300"] {
            assert!(parse_share(bad).unwrap_err().contains("1% to 99%"), "{bad}");
        }
    }

    #[test]
    fn the_list_shows_each_releases_share() {
        let beside = |release, share, state: &str| SideRelease {
            release,
            build: Some(pontoon_model::BuildId(7)),
            deployment: None,
            state: state.into(),
            share,
            servos: 2,
            ready: 1,
            urls: release.map(|v: ReleaseNumber| format!("http://shop--{v}.localhost/")).into_iter().collect(),
            since: u64::MAX,
        };
        let all = [beside(Some(ReleaseNumber(2)), 10, "serving"), beside(None, 0, "building")];
        expect![[r#"
            RELEASE    STATE      SHARE   SERVOS   URL                          AGE
            v2         serving    10 %    1 of 2   http://shop--v2.localhost/   0s
            build b7   building   -       1 of 2   -                            0s"#]]
        .assert_eq(&list(&all));
    }
}
