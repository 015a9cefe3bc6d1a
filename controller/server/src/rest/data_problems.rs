//! The problems of volumes and services, for `pontoon status` and for alerts.

use pontoon_api::volumes::{CANNOT_LEAVE, Volume};
use pontoon_core::State;
use pontoon_kit::clock;
use pontoon_model::{AppName, HostState, VolumeAction, VolumesRow};

use super::services;
use super::volumes::last_snapshot;

/// In percent of its size.
const NEARLY_FULL: u128 = 90;

pub(super) fn all(state: &State, volumes: &[Volume], is_visible: impl Fn(&AppName) -> bool) -> Vec<String> {
    let mut problems: Vec<String> = volumes.iter().filter(|volume| is_visible(&volume.app)).filter_map(full).collect();
    for row in state.volumes().filter(|row| is_visible(&row.app)) {
        let found = [lost(state, row), stuck(state, row), no_snapshot(state, &row.app), down(state, &row.app)];
        problems.extend(found.into_iter().flatten().map(|problem| format!("{}: {problem}", row.app)));
    }
    problems
}

fn full(volume: &Volume) -> Option<String> {
    (u128::from(volume.used?.0) * 100 >= u128::from(volume.size?.0) * NEARLY_FULL).then(|| {
        format!(
            "{}: volume {} uses {}; delete files, or raise its size in pontoon.toml. Writes succeed until the disk of {} is full",
            volume.app, volume.name, volume.usage(), volume.host
        )
    })
}

fn lost(state: &State, VolumesRow { app, host, .. }: &VolumesRow) -> Option<String> {
    let (row, release) = (state.app(app)?, state.live_release(app)?);
    let is_wanted = release.processes.keys().any(|process| row.scale_of(process).count.total() > 0);
    (is_wanted && !release.settings.volumes.is_empty() && state.host_is(host, HostState::Lost)).then_some(())?;
    let next = match (state.standby_of(app), last_snapshot(state, app)) {
        (Some(standby), _) => format!("`pontoon service promote {standby}` switches to its standby"),
        (None, Some(at)) => {
            format!("`pontoon volume restore --app {app}` goes back to {} on another host", clock::rfc3339(at.0 / 1000))
        }
        (None, None) => "there is no snapshot to restore".to_owned(),
    };
    Some(format!("its volumes are on {host}, which is lost. If it does not return, {next}"))
}

/// Why the volumes are still on a host that is being drained.
fn stuck(state: &State, VolumesRow { app, host, volumes }: &VolumesRow) -> Option<String> {
    (!volumes.is_empty()
        && state.host_is(host, HostState::Up)
        && state.is_left(host)
        && state.volume_task(app).is_none())
    .then_some(())?;
    let action = VolumeAction::Move { to: None };
    let why = match state.checked_action(app, &action) {
        Err(rejected) => rejected.message,
        Ok(_) => format!("{}; `pontoon volume move --app {app}` retries now", last_failure(state, app, &action)?),
    };
    Some(format!("{CANNOT_LEAVE} {host}: {why}"))
}

fn last_failure<'a>(state: &'a State, app: &AppName, action: &VolumeAction) -> Option<&'a String> {
    state.copies_of(app)?.failures(action).next()?.error.as_ref()
}

fn no_snapshot(state: &State, app: &AppName) -> Option<String> {
    state.app(app)?;
    if let Some(why) = last_failure(state, app, &VolumeAction::Snapshot) {
        return Some(format!("its last snapshot failed: {why}; `pontoon volume snapshot --app {app}` retries now"));
    }
    let why = state.copies_of(app)?.snapshots.last()?.unverified.as_ref()?;
    Some(format!("the test restore of its last dump failed: {why}; `pontoon service backup {app}` makes another"))
}

fn down(state: &State, app: &AppName) -> Option<String> {
    state.live_release(app)?.settings.service.as_ref()?;
    let word = services::state_of(state, app);
    (!matches!(word, "ready" | "stopped" | "lost"))
        .then(|| format!("the service is not ready ({word}); see `pontoon logs --app {app}`"))
}
