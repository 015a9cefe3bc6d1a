//! A replica that a person has asked for, as opposed to the app's source.

use pontoon_model::{App, AppName, Failover, Release, ReleaseReason};

use crate::data::commands::SetVolumeReplica;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn set_volume_replica(&mut self, SetVolumeReplica { app: name, replica }: &SetVolumeReplica) -> Outcome {
        self.app_or_reject(name)?;
        let live = changeable_release(self, name, *replica)?.clone();
        if replica.is_none() {
            self.keep_single_copy(name)?;
        }
        let app = App { replica: *replica, ..self.app_or_reject(name)? };
        if live.settings.replica == *replica {
            self.put_app(app);
            return Ok(Reply::Done);
        }
        let mut release = Release { created_at: self.header.time, reason: ReleaseReason::Replica, ..live };
        release.settings.replica = *replica;
        Ok(self.make_release(app, release))
    }
}

/// The live release, if [`SetVolumeReplica`] can change it.
pub fn changeable_release<'a>(
    state: &'a State,
    app: &AppName,
    replica: Option<Failover>,
) -> Result<&'a Release, Rejected> {
    check_no_group(state, app)?;
    let live = state.live_release(app).filter(|release| !release.settings.volumes.is_empty());
    let live = live.ok_or_else(|| Rejected::conflict(format!("{app} has no live release with volumes")))?;
    let refusal = if state.app(app).is_some_and(|row| row.deployment.is_some()) {
        "is being deployed; try again when that has ended"
    } else if !can_have(live, replica) {
        "has `init = false`, and automatic failover needs Pontoon's init"
    } else {
        return replica.map_or(Ok(()), |_| super::check_sites(state, app)).map(|()| &**live);
    };
    Err(Rejected::conflict(format!("{app} {refusal}")))
}

/// Neither a group nor one of its services has a setting of its own.
pub fn check_no_group(state: &State, app: &AppName) -> Result<(), Rejected> {
    if state.group_of(app).is_some() || state.group_named(app).is_some() {
        let why = format!("{app} belongs to a compose file; set `replicas` under `x-pontoon` there");
        return Err(Rejected::conflict(why));
    }
    Ok(())
}

/// For a release that is being made.
pub(crate) fn inherit(app: &App, release: &mut Release) {
    if release.settings.replica.is_none() && can_have(release, app.replica) {
        release.settings.replica = app.replica;
    }
}

fn can_have(Release { settings, .. }: &Release, replica: Option<Failover>) -> bool {
    !settings.volumes.is_empty() && (replica != Some(Failover::Auto) || settings.container.init != Some(false))
}
