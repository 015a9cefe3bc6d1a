//! The maintenance window, and the moves of apps to renewed base images (docs/decisions/0055).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::apps::schedule::Schedule;
use pontoon_api::machines::hosts::MaintenanceWindow;
use pontoon_api::observability::usage::UnkeptFiles;
use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_core::apps::data_folders;
use pontoon_core::command::{RenewBaseImage, SetMaintenance};
use pontoon_kit::next_tick;
use pontoon_model::{Action, App, AppName, CollectMap, Maintenance, Phase, ServoId, Timestamp, advice};
use pontoon_proto::{BaseImageAge, ReportedUsage};

use crate::leader::{LeaderTask, Term};
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Snapshot};
use crate::rest::{Api, Cluster};

pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(30);
/// In bytes. It is part of every snapshot of the state.
const MAX_SCHEDULE: usize = 200;

/// The servos whose base image was replaced or is stale.
pub(crate) type OldBaseImages = BTreeMap<ServoId, BaseImageAge>;

pub(crate) fn old_base_images(usage: Vec<ReportedUsage>) -> OldBaseImages {
    usage.into_iter().flat_map(|report| report.usage.old_base_images).collect_map()
}

pub(crate) fn window(Maintenance { schedule, timezone }: &Maintenance, now: Timestamp) -> MaintenanceWindow {
    // Checked when it was set.
    let times = schedule.as_ref().and_then(|text| Schedule::parse(text, timezone.as_deref()).ok());
    let (last, next) = times.map_or((None, None), |times| (times.last(now), times.next(now)));
    MaintenanceWindow {
        schedule: schedule.clone(),
        timezone: timezone.clone(),
        is_open: last.is_some_and(|last| now.since(last) < Maintenance::LENGTH),
        next: next.map(|time| time.0),
    }
}

pub(crate) async fn show(Context(cluster): Context<Cluster>, Snapshot(state): Snapshot) -> Json<MaintenanceWindow> {
    Json(window(state.maintenance(), cluster.feed.now()))
}

pub(crate) async fn set(
    Context(cluster): Context<Cluster>,
    key: Key,
    Json(mut maintenance): Json<Maintenance>,
) -> ApiResult<Applied<Changed>> {
    match &maintenance.schedule {
        Some(text) if text.len() > MAX_SCHEDULE => {
            return Err(ApiError::invalid(format!("the schedule can have {MAX_SCHEDULE} bytes at most")));
        }
        Some(text) => {
            let parsed = Schedule::parse(text, maintenance.timezone.as_deref());
            parsed.map_err(|why| ApiError::invalid(format!("the maintenance window {why}")))?;
        }
        None => maintenance.timezone = None,
    }
    cluster.change(key, SetMaintenance { maintenance }).await
}

pub(crate) struct BaseImageMover(pub(crate) Api);

impl LeaderTask for BaseImageMover {
    const NAME: &'static str = "moving apps to renewed base images";

    async fn lead(&mut self, _: &Term) {
        let (api, cluster) = (&self.0, &self.0.cluster);
        loop {
            next_tick(CHECK_EVERY).await;
            let usage = api.usage.of_all(api.consensus.id(), &api.members.peers).await;
            let (state, now) = (cluster.feed.snapshot(), cluster.feed.now());
            let unkept = super::unkept::reported(&state, &usage);
            let replaced = renewable(&state, &old_base_images(usage), &unkept);
            let is_open = window(state.maintenance(), now).is_open;
            let Some(app) = state.next_base_image_move(&replaced, is_open, now) else { continue };
            match cluster.proposer.propose(RenewBaseImage { app: app.clone() }.into()).await {
                Ok(_) => tracing::info!(%app, "moving an app to a renewed base image"),
                Err(error) => tracing::debug!(%error, %app, "could not move an app to a renewed base image"),
            }
        }
    }
}

/// The files and folders that an app would be without after a restart.
fn at_risk(state: &State, app: &AppName, unkept: &[UnkeptFiles]) -> BTreeSet<String> {
    if state.app(app).is_some_and(|app| pontoon_core::data::adoption::is_automatic(state, app)) {
        return BTreeSet::new();
    }
    let is_lasting = |files: &&UnkeptFiles| state.servo(files.servo).is_some_and(|servo| state.is_live(servo));
    let found =
        unkept.iter().filter(|files| files.app == *app).filter(is_lasting).flat_map(|files| files.paths.clone());
    let declared = state.live_release(app).map(|live| data_folders::without_mount(&live.settings));
    found.chain(declared.unwrap_or_default()).collect()
}

/// The servos whose base image was replaced, of apps that lose nothing by a restart.
fn renewable(state: &State, old: &OldBaseImages, unkept: &[UnkeptFiles]) -> BTreeSet<ServoId> {
    let replaced = old.iter().filter(|(_, age)| age.is_replaced).filter_map(|(id, _)| state.servo(*id));
    replaced.filter(|servo| at_risk(state, &servo.app, unkept).is_empty()).map(|servo| servo.id).collect()
}

fn blocked(app: &AppName, paths: BTreeSet<String>) -> Problem {
    let message = format!(
        "it is not restarted for the security updates of its base image, as it would then lack its files outside \
         volumes: {}",
        Vec::from_iter(paths).join(", ")
    );
    let (adopt, restart) = (Action::Adopt { app: app.clone(), prefer: None }, Action::Restart { app: app.clone() });
    Problem::of_app(Warning, Kind::RenewalBlocked, app, message).next_step(advice!(
        "{} moves them into volumes; if they do not matter, run {}",
        adopt,
        restart
    ))
}

pub(crate) fn problem(
    state: &State,
    App { name: app, .. }: &App,
    old: &OldBaseImages,
    unkept: &[UnkeptFiles],
) -> Option<Problem> {
    let servos = state.servos_of(app).filter(|servo| servo.one_off.is_none() && state.is_live(servo));
    let aged = servos.filter_map(|servo| Some((&servo.host, *old.get(&servo.id)?)));
    let (host, age) = aged.max_by_key(|(_, age)| (age.is_replaced, age.days))?;
    let (paths, is_due) = (at_risk(state, app, unkept), state.maintenance().schedule.is_some() || age.is_stale());
    if age.is_replaced && is_due && !paths.is_empty() {
        return Some(blocked(app, paths));
    }
    let failure = state.last_base_image_move(app).and_then(|row| match &row.phase {
        Phase::Failed { reason, .. } if age.is_replaced && !row.is_superseded() => Some(reason),
        _ => None,
    });
    let stale = format!("its base image on {host} is {} days old, and lacks later security updates", age.days);
    let restart = Action::Restart { app: app.clone() };
    let (message, step) = match failure {
        Some(reason) => (
            format!("it has failed on a renewed base image, and stays on the previous one: {reason}"),
            advice!("its next deploy gets the renewed one; {} tries that now", restart),
        ),
        None if !age.is_stale() => return None,
        None if age.is_replaced => {
            (stale, advice!("{} moves it to the renewed one; see `pontoon maintenance-window show`", restart))
        }
        None => (stale, format!("{host} has not renewed it; `sudo journalctl -u pontoon-agent` there says why").into()),
    };
    Some(Problem::of_app(Warning, Kind::BaseImageStale, app, message).next_step(step))
}

#[cfg(test)]
mod tests {
    use pontoon_kit::clock;

    use super::super::testing;
    use super::*;

    #[test]
    fn the_window_is_open_for_two_hours_in_its_time_zone() {
        let berlin = Maintenance { timezone: Some("Europe/Berlin".into()), ..Maintenance::default() };
        let is_open = |time| window(&berlin, Timestamp(clock::parse_rfc3339(time).unwrap())).is_open;
        let sunday = ["2027-01-03T02:59:00Z", "2027-01-03T03:00:00Z", "2027-01-03T04:59:00Z", "2027-01-03T05:00:00Z"];
        assert_eq!(sunday.map(is_open), [false, true, true, false]);
        assert!(!is_open("2027-01-04T03:30:00Z"));
    }

    #[test]
    fn a_stale_base_image_is_a_problem_that_says_who_is_behind() {
        let (state, _) = testing::cluster("@daily");
        let (app, servo) = (state.apps().next().unwrap(), state.servos().next().unwrap().id);
        let step = |days, is_replaced| {
            problem(&state, app, &[(servo, BaseImageAge { days, is_replaced })].into(), &[])
                .and_then(|one| one.next_step)
        };
        assert_eq!(step(13, true), None);
        assert!(step(21, true).unwrap().starts_with("`pontoon restart --app shop`"));
        assert!(step(21, false).unwrap().starts_with("a has not renewed it"));
    }

    #[test]
    fn an_app_with_files_outside_volumes_is_reported_instead_of_restarted() {
        let (state, _) = testing::cluster("@daily");
        let (app, servo) = (state.apps().next().unwrap(), state.servos().next().unwrap().id);
        let old = [(servo, BaseImageAge { days: 8, is_replaced: true })].into();
        assert_eq!(renewable(&state, &old, &[]), [servo].into());
        let unkept = [UnkeptFiles {
            servo,
            app: app.name.clone(),
            paths: vec!["/app/db.sqlite3".into()],
            set_aside: true,
            is_adopted: false,
        }];
        assert!(renewable(&state, &old, &unkept).is_empty());
        assert_eq!(problem(&state, app, &old, &unkept).unwrap().kind, Kind::RenewalBlocked);
    }
}
