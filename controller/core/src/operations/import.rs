//! The two commands of an import. A one-off loads the dump, so the import goes on without its sender once all of it has arrived. A
//! terminal session in that one-off passes the dump on, and nothing stores it.
//!
//! The scripts are not part of the recipes, because services of released versions import dumps too.
//!
//! To replace the keys of Valkey, the one-off fills a new volume, and the next step switches to that
//! (docs/decisions/0077).

use pontoon_model::operations::{Begun, ImportSource, Kind, Operation, Step, StepResult};
use pontoon_model::{
    AppName, Exit, Location, ServiceSettings, Servo, ServoSpec, Timestamp, TransferCommand, VolumeAction, VolumeMount,
    VolumesRow,
};

use crate::data::volumes::loader_size;
use crate::level;
use crate::state::State;

/// Where the one-off has the new volume, and the variable that tells it so.
const NEW_VOLUME: (&str, &str) = ("/new", "PONTOON_NEW_VOLUME");

/// The folder that an import fills, once its one-off has been started.
fn new_folder(operation: &Operation) -> Option<(&AppName, String)> {
    let generation = generation(operation)?;
    operation.plan.steps.iter().find_map(|step| match step {
        Step::Volumes { app, action: VolumeAction::Import { volume, .. } } => {
            Some((app, VolumesRow::folder_of(app, volume, generation)))
        }
        _ => None,
    })
}

/// That of the new volume. A plan cannot know it.
pub(super) fn generation(operation: &Operation) -> Option<u64> {
    operation.taken().find(|(step, _)| matches!(step, Step::Import { .. })).map(|(_, begun)| begun.index)
}

/// Records the new folder when the one-off starts, so that it is deleted unless the service switches to it.
pub(super) fn reserve_folder(state: &mut State, operation: &Operation) {
    let is_loading = matches!(operation.current(), Some(Step::Import { .. }));
    let Some((app, folder)) = new_folder(operation).filter(|_| is_loading) else { return };
    let loader = operation.current_begun().and_then(|begun| state.servo(begun.servo?));
    if let Some(location) = loader.map(|servo| Location::on(&servo.host, folder)) {
        state.reserve_upload(app, location);
    }
}

pub(super) fn discard_folder(state: &mut State, operation: &Operation) {
    let Some((app, folder)) = new_folder(operation) else { return };
    let now = state.time();
    state.change_copies(app, |copies| {
        // Without a time, it has been in use, and has been replaced since.
        let unused = copies.leftovers.iter_mut().filter(|one| one.location.path == folder && one.delete_at.is_some());
        unused.for_each(|one| one.delete_at = Some(now));
    });
}

pub(crate) fn mount_new_volume(state: &State, servo: &Servo, spec: &mut ServoSpec) {
    if servo.one_off.is_none() {
        return;
    }
    let is_its_own = |row: &Operation| row.current_begun().is_some_and(|begun| begun.servo == Some(servo.id));
    let own = state.running_operations().find(|row| is_its_own(row));
    let Some((_, folder)) = own.and_then(|row| new_folder(row)) else { return };
    let (path, variable) = NEW_VOLUME;
    spec.volumes.insert(path.to_owned(), VolumeMount { folder, must_exist: false });
    spec.env.insert(variable.to_owned(), path.to_owned());
}

pub(super) fn is_valkey(state: &State, service: &AppName) -> bool {
    state.service(service).is_some_and(|settings| settings.kind == ServiceSettings::VALKEY)
}

impl State {
    /// Whether the one-off that starts now is that of an import into Valkey, which holds all keys in its memory.
    pub(crate) fn is_loading_keys(&self, app: &AppName) -> bool {
        let is_due = |row: &Operation| {
            matches!(row.current(), Some(Step::Import { service, .. }) if service == app)
                && row.current_begun().is_none()
        };
        self.feature_level() >= level::VALKEY_IMPORTS
            && is_valkey(self, app)
            && self.running_operations().any(|row| is_due(row))
    }
}

/// More memory for the service helps only if the one-off had all of it.
pub(super) fn out_of_memory(state: &State, servo: &Servo) -> String {
    let (service, had) = (&servo.app, servo.size.memory);
    if had >= loader_size(state, service).memory {
        return format!("it ran out of memory; add some with `pontoon scale --memory SIZE --app {service}`");
    }
    format!("it needs more than the {had} that an import gets; load it through `pontoon db proxy {service}`")
}

/// For an import into Valkey that cannot switch volumes yet.
pub fn warning(state: &State, operation: &Operation) -> Option<String> {
    let Some(Step::Import { service, replace: true, .. }) = operation.plan.steps.last() else { return None };
    let why = level::refusal("keeping those", level::VALKEY_IMPORTS);
    (operation.plan.kind == Kind::ImportService && is_valkey(state, service))
        .then(|| format!("what apps write to {service} during this import is lost, and in no backup; {why}"))
}

pub(super) fn what_is_left(operation: &Operation, app: &AppName) -> String {
    if operation.begun.iter().any(|begun| matches!(begun.result, Some(StepResult::Replaced(_)))) {
        return format!("{app} has the imported data, and the cluster keeps trying to start all its servers");
    }
    format!("{app} is unchanged, unless the import was stopped from outside while it replaced the data")
}

pub(super) fn servo_of<'a>(state: &'a State, service: &AppName, begun: &Begun) -> Option<&'a Servo> {
    let id = begun.servo?;
    state.servo(id).map(|servo| &**servo).or_else(|| state.ended_one_off(service, id))
}

/// Where the replaced data is, from a line `KEY=VALUE` of `transfer.sh`. Services of released versions print none.
pub(super) fn result(exit: &Exit) -> Option<StepResult> {
    exit.last_lines.iter().rev().find_map(|line| match line.trim().split_once('=')? {
        ("replaced_at", millis) => Some(StepResult::ReplacedAt(Timestamp(millis.parse().ok()?))),
        ("replaced_into", StepResult::DUMP) => Some(StepResult::ReplacedIntoDump),
        _ => None,
    })
}

/// What the one-off runs.
pub(super) fn loader(source: &ImportSource, replace: bool) -> String {
    let transfer = match source {
        ImportSource::Dump | ImportSource::Service(_) => TransferCommand::Import { replace },
        ImportSource::Url => TransferCommand::Copy { replace },
    };
    format!("{} import {transfer}", as_command(include_str!("import_loader.sh")))
}

/// What the session runs. It prints a line when it is ready, and only works once in each one-off.
pub fn receiver() -> String {
    as_command(include_str!("import_receiver.sh"))
}

/// On one line, since lists of servos show it. The scripts have no single quotes, and one whole command in each line.
fn as_command(script: &str) -> String {
    let lines = script.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    format!("bash -c '{}'", Vec::from_iter(lines).join("; "))
}
