//! `pontoon scale`: the number, sites and size of an app's servos.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::bail;
use clap::Args;
use pontoon_api::states::{ServiceState, ServoState};
use pontoon_api::{App, Changed, Servo, SetScale, call};
use pontoon_model::{AppName, CpuMillis, MemoryBytes, ProcessName, SiteName};

use crate::args::{AppArg, WaitArg};
use crate::client::Client;
use crate::error::Usage;
use crate::findings::adopted_volumes;
use crate::progress::Progress;
use crate::scale::{list, total};
use crate::session::{Session, app_of};
use crate::{output, wait};

/// How long to wait for the new scale. A servo that is not ready by then has missed its readiness deadline.
const SCALE_TIMEOUT: Duration = Duration::from_secs(180);
/// Restarts after which a servo that has exited again is not waited for.
const CRASH_LOOP: u32 = 2;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  pontoon scale 3\n  pontoon scale web=2 worker=1 --memory 256M\n  \
                        pontoon scale 0 --site home.attic=1 --site do.nyc3=2\n  pontoon scale        # shows the current scale")]
pub struct ScaleArgs {
    /// Number of servos, of `web` or of the named process type, on any site
    #[arg(value_name = "N | PROCESS=N")]
    pub counts: Vec<CountArg>,
    /// Memory of each servo, e.g. 256M or 1G
    #[arg(long)]
    pub memory: Option<MemoryBytes>,
    /// CPU of each servo in cores, e.g. 0.5
    #[arg(long)]
    pub cpu: Option<CpuMillis>,
    /// Number of additional servos on this site; can be repeated, and replaces all earlier site counts
    #[arg(long = "site", value_name = "SITE=N")]
    pub sites: Vec<SiteCount>,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

/// `3` or `worker=3`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CountArg {
    process: ProcessName,
    count: u32,
}

impl FromStr for CountArg {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let (process, count) = match text.split_once('=') {
            Some((process, count)) => (process.parse().map_err(|error| format!("{error}"))?, count),
            None => (ProcessName::web(), text),
        };
        let count = count.parse().map_err(|_| format!("{count:?} is not a number of servos"))?;
        Ok(Self { process, count })
    }
}

/// `home.attic=2`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteCount {
    site: SiteName,
    count: u32,
}

impl FromStr for SiteCount {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let (site, count) = text.split_once('=').ok_or("write SITE=N, as in home.attic=2")?;
        let site = site.parse().map_err(|error| format!("{error}"))?;
        let count = count.parse().map_err(|_| format!("{count:?} is not a number of servos"))?;
        Ok(Self { site, count })
    }
}

/// Changes the scale and waits until all servos are ready; without arguments, prints the current scale.
pub async fn run(session: &Session, args: ScaleArgs) -> anyhow::Result<()> {
    let mut changes = changes(&args)?;
    let app = app_of(&args.app)?;
    if changes.is_empty() {
        let scale = session.client.send(call::show_app(&app)).await?.scale;
        return Ok(output::print(session.format, &scale, list)?);
    }
    // A size alone is for web, or for the only process type, such as that of a service.
    if let [SetScale { process: process @ None, .. }] = &mut changes[..] {
        let App { live, scale, .. } = session.client.send(call::show_app(&app)).await?;
        *process = scale.keys().next().filter(|_| live.is_some() && scale.len() == 1).cloned();
    }
    let mut last = Changed::default();
    for change in &changes {
        last = session.client.send(call::set_scale(&app, change)).await?;
    }
    note_autoscaling(&session.client, &app, &changes).await;
    let processes =
        Vec::from_iter(changes.iter().map(|change| change.process.clone().unwrap_or_else(ProcessName::web)));
    if args.wait.no_wait {
        return wait::change(session, &app, last, &args.wait, "scale is set").await;
    }
    // A new size starts a deployment; then wait for that.
    if last.deployment.is_some() {
        wait::change(session, &app, last, &args.wait, "scale is set").await?;
        return check_still_set(&session.client, &app, &changes).await;
    }
    let on_interrupt = format!("scaling continues in the cluster; `pontoon ps --app {app}` shows its progress");
    let message = wait::unless_interrupted(until_scaled(&session.client, &app, &processes), &on_interrupt).await?;
    check_still_set(&session.client, &app, &changes).await?;
    note_shared_files(&session.client, &app).await;
    Ok(output::print(session.format, &last, |_| message)?)
}

/// The cluster goes back to one servo if it finds files that several cannot share. Asking again gets the reason.
pub(crate) async fn check_still_set(client: &Client, app: &AppName, changes: &[SetScale]) -> anyhow::Result<()> {
    let scale = client.send(call::show_app(app)).await?.scale;
    for change in changes.iter().filter(|change| change.count > Some(1)) {
        if scale.get(&change.process.clone().unwrap_or_else(ProcessName::web)).map(total) == Some(1) {
            client.send(call::set_scale(app, change)).await?;
        }
    }
    Ok(())
}

/// The files of an only servo become a volume before the second one starts.
async fn note_shared_files(client: &Client, app: &AppName) {
    // Not fatal: the scale is set.
    let Ok(data) = client.send(call::show_data(app)).await else { return };
    for line in adopted_volumes(app, &data) {
        output::note(&format!(
            "note: {line}, so all its servos run there. If these files do not matter, remove that volume; see \
             `pontoon volume show --app {app}`"
        ));
    }
}

async fn note_autoscaling(client: &Client, app: &AppName, changes: &[SetScale]) {
    // Not fatal: the scale is set.
    let Ok(autoscale) = client.send(call::show_autoscale(app)).await else { return };
    for process in changes.iter().filter(|change| change.count.is_some()).filter_map(|change| change.process.as_ref()) {
        if autoscale.rules.contains_key(process) {
            output::note(&format!(
                "note: {process} has autoscaling rules, which may change this number again; `pontoon autoscale off --app {app}` removes them"
            ));
        }
    }
}

/// One change for each named process type.
fn changes(args: &ScaleArgs) -> Result<Vec<SetScale>, Usage> {
    Usage::unless_once(args.counts.iter().map(|one| &one.process))?;
    Usage::unless_once(args.sites.iter().map(|one| &one.site))?;
    let sites: BTreeMap<_, _> = args.sites.iter().map(|one| (one.site.clone(), one.count)).collect();
    let sites = (!sites.is_empty()).then_some(sites);
    let common = SetScale { process: None, count: None, sites, memory: args.memory, cpu: args.cpu };
    if args.counts.len() > 1 && common.sites.is_some() {
        return Err(Usage("--site works for one process type at a time; scale them one after the other".into()));
    }
    if args.counts.is_empty() {
        return Ok(if common == SetScale::default() { Vec::new() } else { vec![common] });
    }
    let one = |count: &CountArg| SetScale {
        process: Some(count.process.clone()),
        count: Some(count.count),
        ..common.clone()
    };
    Ok(args.counts.iter().map(one).collect())
}

pub(crate) async fn until_scaled(client: &Client, app: &AppName, processes: &[ProcessName]) -> anyhow::Result<String> {
    let progress = Progress::start();
    let started = Instant::now();
    loop {
        let now = client.send(call::show_app(app)).await?;
        if now.live.is_none() {
            return Ok("scale is set; it takes effect with the first deployment".into());
        }
        let mut servos = client.send(call::list_servos(app)).await?;
        // Previews and canaries have their own number of servos.
        servos.retain(|servo| Some(servo.release) == now.live);
        let wanted = |process: &ProcessName| now.scale.get(process).map_or(0, total) * now.members.unwrap_or(1);
        let counted: Vec<_> =
            processes.iter().map(|process| (process, Counted::of(&servos, process), wanted(process))).collect();
        let text = counted.iter().map(|(process, have, wanted)| have.progress(process, *wanted));
        let mut text = text.collect::<Vec<_>>().join(", ");
        // Members come and go whatever the scale is, and their servos are ready before one is the primary.
        let is_scaled = if now.members.is_some() && counted.iter().any(|(_, _, wanted)| *wanted > 0) {
            let services = client.send(call::list_services()).await?;
            services.iter().any(|service| service.name == *app && service.state == ServiceState::Ready)
        } else {
            counted.iter().all(|(_, have, wanted)| have.ready == *wanted && have.all == *wanted)
        };
        if is_scaled {
            return Ok(text);
        }
        let is_needed = |servo: &Servo| {
            counted.iter().any(|(process, have, wanted)| **process == servo.process && have.all <= *wanted)
        };
        let crashes = |servo: &&Servo| {
            servo.one_off.is_none()
                && servo.state == ServoState::Exited
                && servo.restarts >= CRASH_LOOP
                && is_needed(servo)
        };
        if let Some(Servo { id, exit: Some(exit), .. }) = servos.iter().find(crashes) {
            wait::last_lines(&progress, &exit.last_lines);
            bail!(
                "{text}: servo {id} keeps crashing ({}). The new scale stays, and the cluster keeps trying",
                exit.reason
            );
        }
        if !now.waiting.is_empty() {
            text = format!("{text}; waiting: {}", now.waiting.join("; "));
        }
        if started.elapsed() > SCALE_TIMEOUT {
            bail!("timed out after {} s: {text}. The cluster keeps trying", SCALE_TIMEOUT.as_secs());
        }
        progress.now(&text);
        tokio::time::sleep(wait::POLL).await;
    }
}

/// The servos of a process type that count towards its scale.
#[derive(Debug, PartialEq, Eq)]
struct Counted {
    ready: u32,
    all: u32,
}

impl Counted {
    /// Describes how far it is from `wanted`.
    fn progress(&self, process: &ProcessName, wanted: u32) -> String {
        match self.all.saturating_sub(wanted) {
            0 if wanted == 0 => format!("{process}: scaled to 0"),
            0 => format!("{process}: {} of {wanted} ready", self.ready),
            extra => format!("{process}: {wanted} wanted, {extra} {} left to stop", wait::servos(extra)),
        }
    }

    fn of(servos: &[Servo], process: &ProcessName) -> Self {
        let mut counted = Self { ready: 0, all: 0 };
        let ours = |servo: &&Servo| servo.process == *process && servo.one_off.is_none();
        for servo in servos.iter().filter(ours) {
            if matches!(servo.state, ServoState::Draining | ServoState::Stopping | ServoState::Lost) {
                continue;
            }
            counted.all += 1;
            let serves = servo.routed || *process != ProcessName::web();
            counted.ready += u32::from(servo.state == ServoState::Ready && serves);
        }
        counted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(counts: &[&str], sites: &[&str], memory: Option<&str>) -> ScaleArgs {
        ScaleArgs {
            counts: counts.iter().map(|text| text.parse().unwrap()).collect(),
            memory: memory.map(|text| text.parse().unwrap()),
            cpu: None,
            sites: sites.iter().map(|text| text.parse().unwrap()).collect(),
            app: AppArg::default(),
            wait: WaitArg::default(),
        }
    }

    #[test]
    fn each_named_process_is_one_change_with_the_same_size() {
        let changes = changes(&args(&["web=2", "worker=1"], &[], Some("256M"))).unwrap();
        let seen: Vec<_> =
            changes.iter().map(|c| (c.process.clone().unwrap().to_string(), c.count, c.memory)).collect();
        let memory = Some(MemoryBytes::mib(256));
        assert_eq!(seen, [("web".into(), Some(2), memory), ("worker".into(), Some(1), memory)]);
    }

    #[test]
    fn a_bare_number_is_web_and_a_size_alone_changes_no_count() {
        let count = changes(&args(&["3"], &["home.attic=1"], None)).unwrap();
        assert_eq!((count[0].count, count[0].sites.as_ref().unwrap().len()), (Some(3), 1));
        let size = changes(&args(&[], &[], Some("1G"))).unwrap();
        assert_eq!((size[0].count, &size[0].sites), (None, &None));
        assert!(changes(&args(&[], &[], None)).unwrap().is_empty());
    }

    #[test]
    fn progress_is_shown_for_scaling_up_and_down() {
        let progress = |ready, all, wanted| Counted { ready, all }.progress(&ProcessName::web(), wanted);
        assert_eq!(progress(1, 2, 2), "web: 1 of 2 ready");
        assert_eq!(progress(3, 3, 2), "web: 2 wanted, 1 servo left to stop");
        assert_eq!(progress(1, 1, 0), "web: 0 wanted, 1 servo left to stop");
        assert_eq!(progress(0, 0, 0), "web: scaled to 0");
    }

    #[test]
    fn sites_of_several_processes_at_once_are_refused() {
        assert!(changes(&args(&["web=2", "worker=1"], &["home.attic=1"], None)).is_err());
    }
}
