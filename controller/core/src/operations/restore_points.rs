//! The moments before the release commands of an app, and which of them a rollback with data means.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use pontoon_model::operations::{Kind, Operation, Step};
use pontoon_model::{
    App, AppName, BuildId, Deployment, DeploymentId, Digest, ImageTag, Phase, RecoveryTarget, ReleaseNumber,
    ReleaseReason, Timestamp, VolumeAction,
};

use crate::data::wal_archive;
use crate::outcome::Rejected;
use crate::state::State;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestorePoint {
    /// The deployment whose release command it precedes.
    pub deployment: DeploymentId,
    pub release: ReleaseNumber,
    /// `None` if the cluster no longer has the release.
    pub build: Option<BuildId>,
    pub at: Timestamp,
    /// The release that was live then.
    pub before: ReleaseNumber,
    occasion: Occasion,
    is_undone: bool,
}

/// Why a release command has run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Deploy,
    FailedDeploy,
    Preview,
    /// Code that has had its deploy, as after a change of variables. It usually finds nothing to migrate.
    Rerun,
    /// Older code, whose migrations the data has.
    Rollback,
}

impl RestorePoint {
    fn is_of_deploy(&self) -> bool {
        matches!(self.occasion, Occasion::Deploy | Occasion::FailedDeploy)
    }
}

impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let build = self.build.map(|build| format!("build {build}, ")).unwrap_or_default();
        let occasion = match self.occasion {
            Occasion::Deploy => "which went live",
            Occasion::FailedDeploy => "whose deploy failed",
            Occasion::Preview => "a preview or canary",
            Occasion::Rerun => "released again",
            Occasion::Rollback => "a rollback",
        };
        write!(f, "the release command of {} ({build}{occasion})", self.release)
    }
}

/// A source that names a tag stays the same when that gets another image.
type Source<'a> = (Digest, &'a Option<ImageTag>);

pub(super) struct History<'a> {
    state: &'a State,
    app: &'a App,
    live: ReleaseNumber,
    /// Oldest first.
    points: Vec<RestorePoint>,
}

impl<'a> History<'a> {
    pub(super) fn of(state: &'a State, app: &'a App, live: ReleaseNumber) -> Self {
        let mut history = Self { state, app, live, points: Vec::new() };
        history.points = history.deployments().filter_map(|row| history.point_of(row)).collect();
        history
    }

    fn deployments(&self) -> impl Iterator<Item = &Deployment> {
        self.state.deployments().map(|row| &**row).filter(|row| row.app == self.app.name)
    }

    /// The first deploy has none, since there is no release to go back to.
    fn point_of(&self, row: &Deployment) -> Option<RestorePoint> {
        let (at, release, name) = (row.restore_point?, row.release, &self.app.name);
        // A preview can go live after a newer release has.
        let had_started = |earlier: &&ReleaseNumber| {
            let first = self.state.first_deployment_of(name, **earlier);
            // Without a restore point it may be a restart, and the first deployment forgotten.
            first.is_none_or(|first| first.started_at <= at || first.restore_point.is_none())
        };
        let before = *self.app.been_live.range(..release).rfind(had_started)?;
        let code = self.code_of(release);
        let earlier = self.deployments().filter(|other| other.id < row.id && self.code_of(other.release) == code);
        let runs = Vec::from_iter(earlier.filter_map(|other| other.restore_point));
        let written = written_by(self.state, row);
        let migrates_again = !runs.is_empty() && runs.iter().all(|run| is_discarded(self.state, &written, *run, at));
        let occasion = if code < self.code_of(before) && !migrates_again {
            Occasion::Rollback
        } else if code != release {
            Occasion::Rerun
        } else if matches!(row.phase, Phase::Failed { .. }) {
            Occasion::FailedDeploy
        } else if self.app.been_live.contains(&release) || self.state.release(name, release).is_none() {
            Occasion::Deploy
        } else {
            Occasion::Preview
        };
        let build = self.build_of(code);
        let is_undone = is_discarded(self.state, &written, at, self.state.time());
        Some(RestorePoint { deployment: row.id, release, build, at, before, occasion, is_undone })
    }

    /// The release that brought the code which `number` runs.
    fn code_of(&self, number: ReleaseNumber) -> ReleaseNumber {
        let Some(release) = self.state.release(&self.app.name, number) else { return number };
        let copied = match release.reason {
            ReleaseReason::Deploy { .. } => return self.deployed_again(number).unwrap_or(number),
            ReleaseReason::Rollback { to } => Some(to),
            ReleaseReason::Env { .. } | ReleaseReason::Replica => {
                let earlier = self.state.releases(&self.app.name).filter(|other| other.number < number);
                let same = earlier.filter(|other| other.bundle == release.bundle).map(|other| other.number);
                same.max_by_key(|other| (self.app.been_live.contains(other), *other))
            }
        };
        copied.map_or(number, |copied| self.code_of(copied))
    }

    /// The code before a deploy, if that has the same source and image.
    fn deployed_again(&self, number: ReleaseNumber) -> Option<ReleaseNumber> {
        let before = self.code_of(*self.app.been_live.range(..number).next_back()?);
        (self.source_of_deploy(before)? == self.source_of_deploy(number)?).then_some(before)
    }

    fn build_of(&self, number: ReleaseNumber) -> Option<BuildId> {
        match self.state.release(&self.app.name, number)?.reason {
            ReleaseReason::Deploy { build } => Some(build),
            _ => None,
        }
    }

    /// The release for the data of `point`: `wanted`, or else the live one if that has the right code already.
    pub(super) fn release_for(
        &self,
        point: &RestorePoint,
        wanted: Option<ReleaseNumber>,
    ) -> Result<ReleaseNumber, Rejected> {
        let (code, live_code) = (self.code_of(point.before), self.code_of(self.live));
        match wanted {
            Some(to) if self.code_of(to) > code => Err(Rejected::conflict(format!(
                "{to} is newer than the data before {point}; go back to {} instead",
                point.before
            ))),
            Some(to) => Ok(to),
            None if live_code <= code && live_code != self.code_of(point.release) => Ok(self.live),
            None => Ok(point.before),
        }
    }

    pub(super) fn find(&self, is_meant: impl Fn(&RestorePoint) -> bool) -> Result<RestorePoint, Rejected> {
        let none = || self.refusal(&format!("{} has no such restore point", self.app.name), &self.points);
        self.points.iter().copied().find(is_meant).ok_or_else(none)
    }

    /// The only point that a rollback can mean. Without `to`, it undoes the last deploy.
    pub(super) fn only_candidate(&self, to: Option<ReleaseNumber>) -> Result<RestorePoint, Rejected> {
        let mut candidates = match to {
            Some(to) => self.candidates_for(to)?,
            None => self.candidates_for_last_deploy(),
        };
        if let Some(first) = candidates.iter().filter(|point| !point.is_undone).min_by_key(|point| point.at).copied() {
            candidates.extend(self.earlier_runs_of(&first));
            if to.is_none() {
                let later = self.points.iter().filter(|point| point.at > first.at);
                candidates.extend(later.filter(|point| point.occasion != Occasion::Rollback));
            }
        }
        candidates.sort_by_key(|point| point.deployment);
        candidates.dedup();
        let (app, (undone, open)): (_, (Vec<_>, Vec<_>)) =
            (&self.app.name, candidates.into_iter().partition(|point| point.is_undone));
        match (&open[..], undone.last()) {
            ([only], _) => Ok(*only),
            ([], Some(last)) => Err(self.refusal(&format!("{last} has already been undone"), &self.points)),
            ([], None) => {
                let since = to.or(self.app.rolls_back_to()).unwrap_or(self.live);
                let why = format!(
                    "no release command has run since {since}, so there is no restore point; roll back only the code"
                );
                Err(self.refusal(&why, &self.points))
            }
            _ => Err(self.refusal(&format!("several release commands may have changed the data of {app}"), &open)),
        }
    }

    /// Of the same source. The first of them has done the migration.
    fn earlier_runs_of(&self, point: &RestorePoint) -> Vec<RestorePoint> {
        let (code, source) = (self.code_of(point.release), self.source_of(point));
        if code == self.code_of(point.before) {
            return Vec::new();
        }
        let is_same = |other: &&RestorePoint| {
            self.code_of(other.release) == code || (source.is_some() && self.source_of(other) == source)
        };
        self.points.iter().filter(|other| other.at < point.at).filter(is_same).copied().collect()
    }

    fn source_of(&self, point: &RestorePoint) -> Option<Source<'_>> {
        self.source_of_deploy(self.code_of(point.release))
    }

    fn source_of_deploy(&self, number: ReleaseNumber) -> Option<Source<'_>> {
        let image = &self.state.release(&self.app.name, number)?.settings.image_tag;
        Some((self.state.build(self.build_of(number)?)?.source.digest, image))
    }

    fn candidates_for_last_deploy(&self) -> Vec<RestorePoint> {
        // A later deploy without a release command may be the hotfix.
        let live_code = self.code_of(self.live);
        let recent = self.points.iter().filter(|point| point.release >= live_code);
        let last = recent.clone().rfind(|point| point.is_of_deploy());
        let later = recent.filter(|point| last.is_none_or(|last| point.deployment > last.deployment));
        let mut candidates = last.map(|last| self.attempts_on(last.before)).unwrap_or_default();
        // The live code may be several deploys back.
        candidates.extend(self.attempts_on(self.live));
        candidates.extend(later.filter(|point| point.occasion != Occasion::Rollback));
        candidates
    }

    fn candidates_for(&self, to: ReleaseNumber) -> Result<Vec<RestorePoint>, Rejected> {
        if self.deployments().all(|row| row.release > to) {
            let why = format!(
                "the cluster no longer knows all deployments that followed {to}; use `pontoon db restore --at` and \
                 `pontoon rollback`"
            );
            return Err(self.refusal(&why, &self.points));
        }
        let mut candidates = self.attempts_on(to);
        if candidates.iter().any(|point| point.release > to) {
            return Ok(candidates);
        }
        let later = self.points.iter().filter(|point| point.release > to && point.occasion != Occasion::Rollback);
        match later.clone().find(|point| point.is_of_deploy()) {
            Some(first) => candidates.extend(self.attempts_on(first.before)),
            None => candidates.extend(later),
        }
        Ok(candidates)
    }

    /// The deploys that migrated while the code of `base` was live, and the previews of their sources.
    fn attempts_on(&self, base: ReleaseNumber) -> Vec<RestorePoint> {
        let code = self.code_of(base);
        let all = self.points.iter().filter(|point| self.code_of(point.before) == code);
        let source = |point: &RestorePoint| self.source_of(point);
        let deployed = Vec::from_iter(all.clone().filter(|point| point.is_of_deploy()).filter_map(source));
        let is_attempt = |point: &&RestorePoint| match point.occasion {
            Occasion::Deploy | Occasion::FailedDeploy => true,
            Occasion::Preview => source(point).is_some_and(|source| deployed.contains(&source)),
            Occasion::Rerun => self.code_of(point.release) != code,
            Occasion::Rollback => false,
        };
        all.filter(is_attempt).copied().collect()
    }

    fn refusal(&self, why: &str, points: &[RestorePoint]) -> Rejected {
        let mut text = format!("{why}. Nothing was changed");
        if !points.is_empty() {
            text += ". To go back to one of these, choose it with --before ID:";
        }
        for point in points {
            let age = rounded(self.state.time().since(point.at));
            text += &format!("\n  {}: before {point}, at least {age} ago", point.deployment);
        }
        Rejected::conflict(text)
    }
}

/// The services that the release command of a deployment could write to. Where that was not recorded, today's links
/// stand for those of its time.
pub(super) fn written_by(state: &State, row: &Deployment) -> BTreeSet<AppName> {
    row.writable.clone().unwrap_or_else(|| state.writable_services(&row.app, row.release))
}

/// Whether the data at `seen_at` certainly lacks what was written at `time`, because a rollback has discarded that.
fn is_discarded(state: &State, services: &BTreeSet<AppName>, time: Timestamp, mut seen_at: Timestamp) -> bool {
    for row in state.operations().rev().take_while(|row| time <= row.started_at) {
        let replaced = row.plan.steps.iter().take(row.step).filter_map(|step| state.data_at_stake(step));
        let mut replaced = replaced.filter(|service| wal_archive::has_base_backups(state, service));
        if row.started_at > seen_at || !replaced.any(|service| services.contains(service)) {
            continue;
        }
        match rolled_back_to(row) {
            Some(to) if to <= time => return true,
            Some(to) => seen_at = to,
            // Any other restore or import may have brought it back.
            None => return false,
        }
    }
    false
}

/// `None` unless it is a rollback with data that has succeeded.
fn rolled_back_to(operation: &Operation) -> Option<Timestamp> {
    if operation.plan.kind != Kind::RollBackWithData || operation.outcome.as_ref()?.stop.is_some() {
        return None;
    }
    match operation.plan.steps.first()? {
        Step::Volumes { action: VolumeAction::Restore { until: Some(RecoveryTarget::Time(to)), .. }, .. } => Some(*to),
        _ => None,
    }
}

fn rounded(age: Duration) -> String {
    match age.as_secs() {
        secs @ ..120 => format!("{secs} s"),
        secs @ 120..7_200 => format!("{} minutes", secs / 60),
        secs @ 7_200..172_800 => format!("{} hours", secs / 3_600),
        secs => format!("{} days", secs / 86_400),
    }
}
