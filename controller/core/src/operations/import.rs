//! The two commands of an import. A one-off loads the dump, so the import goes on without its sender once all of it has arrived. A
//! terminal session in that one-off passes the dump on, and nothing stores it.
//!
//! The scripts are not part of the recipes, because services of released versions import dumps too.

use pontoon_model::operations::{Begun, ImportSource, StepResult};
use pontoon_model::{AppName, Exit, Servo, Timestamp, TransferCommand};

use crate::state::State;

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
