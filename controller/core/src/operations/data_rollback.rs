//! Rolls an app back together with its databases, to just before a release command.

use std::collections::BTreeSet;

use pontoon_model::operations::{Author, Kind, Operation, Plan, Step, StepResult};
use pontoon_model::{AppName, DeploymentId, Downgrade, RecoveryTarget, ReleaseNumber, Timestamp, VolumeAction};

use super::restore_points::{History, RestorePoint, written_by};
use crate::apps::commands::RollbackFiles;
use crate::apps::lifecycle::nothing_live;
use crate::data::wal_archive;
use crate::migration;
use crate::outcome::Rejected;
use crate::state::State;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataRollback {
    pub app: AppName,
    pub to: ReleaseNumber,
    /// All later writes to `databases` are discarded.
    pub point: RestorePoint,
    /// Each with the base backup that it starts from.
    pub databases: Vec<(AppName, u32)>,
    /// Services that the release command could write to, but that have no archive, or are no longer attached.
    pub unchanged: Vec<AppName>,
    /// Attached services that it could not write to.
    pub out_of_reach: Vec<AppName>,
    /// Other apps that use one of `databases`.
    pub shared_with: BTreeSet<AppName>,
}

/// How a client names the restore point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// Refused if several can be meant.
    Only,
    Before(DeploymentId),
    /// By its time.
    At(Timestamp),
}

impl DataRollback {
    pub fn chosen(state: &State, app: &AppName, to: Option<ReleaseNumber>, choice: Choice) -> Result<Self, Rejected> {
        let existing = |to| {
            let none = || Rejected::conflict(format!("{app} has no {to} to go back to; see `pontoon release list`"));
            state.release(app, to).map(|row| row.number).ok_or_else(none)
        };
        let (row, to) = (state.app_or_reject(app)?, to.map(existing).transpose()?);
        let live = settled_release(state, app)?;
        let history = History::of(state, &row, live);
        let point = match choice {
            Choice::Only => history.only_candidate(to)?,
            Choice::Before(deployment) => history.find(|point| point.deployment == deployment)?,
            Choice::At(time) => history.find(|point| point.at == time)?,
        };
        let to = existing(history.release_for(&point, to)?)?;
        // The data must not go back if the code cannot follow.
        if to != live {
            state.after(&[RollbackFiles { app: app.clone(), to: Some(to) }.into()])?;
        }
        let attached = state.links_of(app).filter(|(_, link)| link.variable.is_some());
        let attached = BTreeSet::from_iter(attached.map(|(_, link)| link.app.clone()));
        let written = state.deployment(point.deployment).map(|row| written_by(state, row)).unwrap_or_default();
        let can_go_back = |service: &AppName| {
            let is_same = state.app(service).is_some_and(|row| row.created_at <= point.at);
            is_same && attached.contains(service) && wal_archive::has_base_backups(state, service)
        };
        let (with_wal, unchanged): (Vec<_>, _) = written.iter().cloned().partition(can_go_back);
        if with_wal.is_empty() {
            return Err(Rejected::conflict(format!(
                "{app} has no PostgreSQL attached that {point} could write to, and only that can go back to a point in \
                 time; use `pontoon db restore` and `pontoon rollback`"
            )));
        }
        let users = with_wal.iter().flat_map(|service| state.links_to(service)).map(|(user, ..)| user.clone());
        let shared_with = users.filter(|user| user != app).collect();
        let databases = with_wal.iter().map(|service| Ok((service.clone(), base_for(state, service, point.at)?)));
        Ok(Self {
            app: app.clone(),
            to,
            point,
            databases: databases.collect::<Result<_, Rejected>>()?,
            unchanged,
            out_of_reach: attached.difference(&written).cloned().collect(),
            shared_with,
        })
    }

    pub fn downgrades(&self, state: &State) -> Vec<Downgrade> {
        let of = |(service, base): &(AppName, u32)| {
            Downgrade::between(service, state.postgres_version(service)?, state.version_of_backup(service, *base))
        };
        self.databases.iter().filter_map(of).collect()
    }

    /// The data first: the old release may not start on the new schema.
    pub fn plan(&self, state: &State, keep_env: bool, author: Author) -> Plan {
        let (app, mut steps) = (self.app.clone(), Vec::new());
        for (service, snapshot) in self.databases.iter().cloned() {
            let action = VolumeAction::Restore {
                snapshot,
                to: None,
                until: Some(RecoveryTarget::Time(self.point.at)),
                from: None,
            };
            steps.extend([Step::Volumes { app: service.clone(), action }, Step::Start { service }]);
        }
        if state.live_release(&app).is_none_or(|live| live.number != self.to) {
            steps.push(Step::RollBack { app: app.clone(), to: self.to, keep_env });
        }
        super::steps::of_app(state, Kind::RollBackWithData, &app, steps, author)
    }
}

/// The live release, unless a deployment is about to replace it.
pub(super) fn settled_release(state: &State, app: &AppName) -> Result<ReleaseNumber, Rejected> {
    let row = state.app_or_reject(app)?;
    if let Some(deployment) = row.deployment {
        return Err(Rejected::conflict(format!(
            "{app} is being deployed ({deployment}); wait until that has ended, or cancel it"
        )));
    }
    Ok(row.live.ok_or_else(|| nothing_live(app))?.release)
}

/// A rollback must replace neither a newer release, nor the data that this has migrated. Other operations pass.
pub(super) fn check_not_overtaken(state: &State, operation: &Operation) -> Result<(), Rejected> {
    let (Kind::RollBackWithData, Some(app)) = (operation.plan.kind, &operation.plan.app) else { return Ok(()) };
    let newest = state.app(app).and_then(|row| state.deployment(row.deployment.or(Some(row.live?.deployment))?));
    let Some(newest) = newest else { return Ok(()) };
    let is_own = operation.begun.iter().any(|begun| begun.deployments.contains(&newest.id));
    let is_newer = match operation.based_on {
        Some(release) => newest.release != release,
        None => migration::operations::is_newer(newest, operation),
    };
    if is_own || !is_newer {
        return Ok(());
    }
    Err(Rejected::conflict(format!("{app} has got the newer release {} meanwhile, which stays", newest.release)))
}

pub(super) fn what_is_left(state: &State, operation: &Operation, app: &AppName) -> String {
    let restored = operation.taken().filter(|(_, begun)| matches!(begun.result, Some(StepResult::Replaced(_))));
    let names = Vec::from_iter(restored.filter_map(|(step, _)| step.app().map(AppName::as_str))).join(", ");
    if names.is_empty() {
        return format!("Neither {app} nor its data has gone back");
    }
    let rest = match operation.plan.steps.last() {
        _ if check_not_overtaken(state, operation).is_err() => {
            "; if the newer release has migrated before that, deploy it again".to_owned()
        }
        Some(Step::RollBack { to, .. }) => format!("; `pontoon rollback {to} --app {app}` takes the code back, too"),
        _ => String::new(),
    };
    format!("Only the data of {names} has gone back{rest}")
}

fn base_for(state: &State, service: &AppName, at: Timestamp) -> Result<u32, Rejected> {
    let copies = state.copies_to_restore(service);
    let ranges = copies.restorable();
    let best =
        ranges.filter(|range| range.from <= at && (range.is_open || at <= range.until)).max_by_key(|range| range.from);
    best.map(|range| range.snapshot).ok_or_else(|| {
        Rejected::conflict(format!(
            "the archive of {service} does not cover the restore point; `pontoon db show {service}` lists its times"
        ))
    })
}
