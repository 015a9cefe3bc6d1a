//! Asks hosts for the files of an app: when the planner waits for that, and when a host reports a copy that is new.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_core::State;
use pontoon_core::command::NoteWrittenFiles;
use pontoon_core::data::adoption;
use pontoon_core::data::protection::turns;
use pontoon_kit::next_tick;
use pontoon_model::{App, AppName, HostName, Location, SetAside, WrittenOnHost};
use pontoon_proto::ReportedUsage;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{Copier, Listings};
use crate::apps::host_files::{self, ANSWER_TIMEOUT};
use crate::leader::{LeaderTask, Term};

const RETRY: Duration = Duration::from_millis(500);
/// A check also becomes due when an earlier one expires.
const POLL: Duration = Duration::from_secs(2);
/// Between two looks at a state that keeps changing.
const SHORTEST_POLL: Duration = Duration::from_millis(5);
const REPORTS_EVERY: Duration = Duration::from_secs(5);

pub(crate) struct FileChecker(pub(crate) Copier);

impl LeaderTask for FileChecker {
    const NAME: &'static str = "looking for files outside volumes";

    async fn lead(&mut self, _: &Term) {
        tokio::join!(check_when_due(&self.0), follow_reports(&self.0));
    }
}

async fn check_when_due(copier: &Copier) {
    let (mut feed, mut running) = (copier.feed.clone(), BTreeMap::<AppName, AbortOnDropHandle<()>>::new());
    loop {
        let (state, earliest) = (feed.snapshot(), sleep(SHORTEST_POLL));
        running.retain(|_, check| !check.is_finished());
        for (app, hosts) in adoption::due_checks(&state, feed.now()) {
            let check = || pontoon_kit::spawn(note(copier.clone(), app.clone(), hosts, true));
            running.entry(app.name.clone()).or_insert_with(|| AbortOnDropHandle::new(check()));
        }
        // A check that is just ending may have been for an earlier deployment.
        let pause = if running.is_empty() { POLL } else { RETRY };
        let concerns_plans = async {
            while feed.changed().await.plan_version() == state.plan_version() {
                sleep(SHORTEST_POLL).await;
            }
        };
        let _ = timeout(pause, concerns_plans).await;
        earliest.await;
    }
}

/// The planner goes on without a host that does not answer. Its data is adopted once it is set aside.
async fn note(copier: Copier, app: App, hosts: BTreeSet<HostName>, is_check: bool) {
    let answers = join_all(hosts.iter().map(|host| timeout(ANSWER_TIMEOUT, answer_of(&copier, &app, host)))).await;
    let hosts: Listings =
        hosts.into_iter().zip(answers).filter_map(|(host, answer)| Some((host, answer.ok()??))).collect();
    let command = NoteWrittenFiles { app: app.name, id: app.id, is_check, deployment: app.deployment, hosts };
    if let Err(error) = copier.commit(command).await {
        tracing::debug!(%error, "could not record the files of an app");
        sleep(RETRY).await;
    }
}

/// `None` once the host is lost.
async fn answer_of(copier: &Copier, app: &App, host: &HostName) -> Option<WrittenOnHost> {
    while copier.feed.look(|state| state.host(host).is_some_and(|host| adoption::can_be_asked(host))) {
        match host_files::find(&copier.tunnels, app, host, false).await {
            Ok(found) => return Some(found),
            Err(error) => tracing::debug!(%error, %host, app = %app.name, "cannot ask a host for written files"),
        }
        sleep(RETRY).await;
    }
    None
}

/// A report may be older than a merge, so it only says whom to ask.
async fn follow_reports(copier: &Copier) {
    loop {
        next_tick(REPORTS_EVERY).await;
        if copier.feed.look(|state| state.feature_level() < pontoon_core::level::ADOPTION) {
            continue;
        }
        let (reports, state) = (copier.usage.of_all(copier.own, &copier.peers).await, copier.feed.snapshot());
        adopt_for_jobs(copier, &state, &reports).await;
        adopt_for_second_copy(copier, &reports).await;
        let mut news = BTreeMap::<_, BTreeSet<HostName>>::new();
        for (host, copy) in unknown_copies(&state, &reports) {
            if adoption::is_orphan(&state, host, copy, copier.feed.now()) {
                delete(copier, &Location::on(host, copy.folder.clone())).await;
            }
            news.entry(copy.app).or_default().insert(host.clone());
        }
        if news.is_empty() {
            continue;
        }
        let idle = state.apps().filter(|app| state.adoption_of(&app.name).is_none());
        join_all(idle.filter_map(|app| Some(note(copier.clone(), App::clone(app), news.remove(&app.id)?, false))))
            .await;
    }
}

/// Cron jobs have only the app's volumes. This happens once for an app, so that new files do not keep restarting it.
async fn adopt_for_jobs(copier: &Copier, state: &State, reports: &[ReportedUsage]) {
    let writers = BTreeSet::from_iter(crate::apps::unkept::written(state, reports).map(|(servo, _)| &servo.app));
    let is_first = |app: &App| state.live_release(&app.name).is_some_and(|live| live.settings.adopted.is_empty());
    let apps = writers.into_iter().filter_map(|name| state.app(name));
    for app in Vec::from_iter(apps.filter(|app| is_first(app) && !state.jobs_of(app).is_empty())) {
        let Some(start) = adoption::before_one_off(state, app, copier.feed.now()) else { continue };
        if let Err(error) = copier.commit(start).await {
            tracing::debug!(%error, app = %app.name, "could not start an adoption for cron jobs");
        }
    }
}

/// One app at a time, since each restarts.
async fn adopt_for_second_copy(copier: &Copier, reports: &[ReportedUsage]) {
    let (state, now) = (copier.feed.snapshot(), copier.feed.now());
    let writers = BTreeSet::from_iter(crate::apps::unkept::not_adopted(&state, reports).map(|(servo, _)| &servo.app));
    if writers.is_empty() || state.apps().any(|app| state.adoption_of(&app.name).is_some()) {
        return;
    }
    let is_window_open = crate::apps::maintenance::window(state.maintenance(), now).is_open;
    let due = |name: &&AppName| turns::adoption_of(&state, state.app(name)?, is_window_open, now);
    let Some(start) = writers.iter().find_map(due) else { return };
    if let Err(error) = copier.commit(start).await {
        tracing::debug!(%error, "could not start an adoption for a second copy");
    }
}

fn unknown_copies<'a>(state: &'a State, reports: &'a [ReportedUsage]) -> Vec<(&'a HostName, &'a SetAside)> {
    let asked =
        reports.iter().filter(|report| state.host(&report.host).is_some_and(|host| adoption::can_be_asked(host)));
    let all = asked.flat_map(|report| report.usage.set_aside.iter().map(|copy| (&report.host, copy)));
    all.filter(|(host, copy)| copy.has_valid_folder() && !adoption::is_known(state, host, copy)).collect()
}

async fn delete(copier: &Copier, location: &Location) {
    let deleting = async {
        copier.check_place(&location.place).await?;
        copier.delete(location).await
    };
    if let Err(error) = deleting.await {
        tracing::debug!(%error, path = location.path, "cannot delete the files of an app that is gone");
    }
}
