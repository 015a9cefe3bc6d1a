//! The two commands of an import. A one-off loads the dump, so the import goes on without its sender once all of it has arrived. A
//! terminal session in that one-off passes the dump on, and nothing stores it.
//!
//! The scripts are not part of the recipes, because services of released versions import dumps too.

use pontoon_model::TransferCommand;
use pontoon_model::operations::ImportSource;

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
