//! What the button of an action says, and its review.

use std::collections::BTreeSet;

use pontoon_model::{Action, AppName, HostName, RestoreTo, SettingKey, Timestamp};

use super::input::label_of;
use crate::observability::outages::Remedy;

fn utc(Timestamp(millis): Timestamp) -> String {
    let time = jiff::Timestamp::from_millisecond(millis.cast_signed()).unwrap_or_default();
    time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

pub(super) fn title(action: &Action) -> String {
    match action {
        Action::UndrainHost { host } => format!("Undrain {host}"),
        Action::RemoveMachine { name, .. } => format!("Remove the machine {name}"),
        Action::Restart { app } => format!("Restart {app}"),
        Action::SetMemory { .. } => "Raise its memory".into(),
        Action::SetVariable { name, .. } => format!("Set {name}"),
        Action::SetSetting { key: SettingKey::Volume(_), .. } => "Add a volume".into(),
        Action::SetSetting { key, .. } => format!("Set the {}", label_of(key).to_lowercase()),
        Action::RunJob { job, .. } => format!("Run {job}"),
        Action::SyncGit { .. } => "Check the repository".into(),
        Action::UnlockApp { app } => format!("Unlock {app}"),
        Action::UnlockProject { project } => format!("Unlock the project {project}"),
        Action::CloseNetwork { .. } => "Close the network".into(),
        Action::SetDiskQuota { .. } => "Raise the quota".into(),
        Action::RetryCertificate { .. } => "Order the certificate again".into(),
        Action::CreateDatabase { name, .. } => format!("Create the database {name}"),
        Action::Detach { app, .. } => format!("Detach it from {app}"),
        Action::Protect { app, .. } => format!("Protect {app}"),
        Action::Adopt { prefer: None, .. } => "Keep the written files".into(),
        Action::Adopt { prefer: Some(_), .. } => "Use the other versions".into(),
        Action::Snapshot { .. } => "Take a snapshot".into(),
        Action::MoveVolumes { .. } => "Move the volumes".into(),
        Action::KeepVolumes { .. } => "Keep the older files".into(),
        Action::Prune { .. } => "Delete the unused files".into(),
        Action::Restore { to, time, .. } if is_undo(*to) => format!("Undo: go back to {}", utc(*time)),
        Action::Restore { to: RestoreTo::Snapshot, time, .. } => format!("Restore the data of {}", utc(*time)),
        Action::Restore { .. } => "Restore the newest copy".into(),
        Action::FailOver { .. } => "Fail over to the replica".into(),
        Action::PromoteStandby { standby, .. } => format!("Promote {standby}"),
        Action::ForceFailover { .. } => "Force a failover".into(),
        Action::MakeBackup => "Back up now".into(),
        Action::CheckBackups => "Check the backup target".into(),
        Action::Unknown => String::new(),
    }
}

fn is_undo(to: RestoreTo) -> bool {
    matches!(to, RestoreTo::ReplacedFiles | RestoreTo::ReplacedCommits | RestoreTo::FormerVersion)
}

pub(super) fn is_destructive(action: &Action) -> bool {
    matches!(
        action,
        Action::RemoveMachine { .. }
            | Action::KeepVolumes { .. }
            | Action::Prune { .. }
            | Action::Restore { .. }
            | Action::FailOver { .. }
            | Action::PromoteStandby { .. }
            | Action::ForceFailover { .. }
    )
}

pub(super) fn effect(action: &Action) -> String {
    match action {
        Action::UndrainHost { host } => format!("{host} may get servos again."),
        Action::RemoveMachine { name, has_files_of, .. } => effect_of_removal(name, has_files_of),
        Action::Restart { app } => format!("New servos of the live release replace those of {app}."),
        Action::SetMemory { app, process, .. } => format!("The {process} servos of {app} restart with this memory."),
        Action::SetVariable { app, name, retries, .. } => {
            let then = if retries.is_some() { "its failed deploy is repeated" } else { "restarts" };
            format!("{app} gets the variable {name}, and {then} with it.")
        }
        Action::SetSetting { app, .. } => format!(
            "{app} keeps this for every deploy. Its latest deploy is repeated with it if that has failed, or else its \
             live code is deployed again."
        ),
        Action::RunJob { app, job } => format!("The job {job} of {app} runs once, now."),
        Action::SyncGit { app } => {
            format!("The repository of {app} is checked now, and a commit that has failed is deployed again.")
        }
        Action::UnlockApp { app } => format!("{app}, its volumes and its snapshots can be deleted again."),
        Action::UnlockProject { project } => {
            format!("{project} and all that is in it can be deleted again. Its apps keep their own locks.")
        }
        Action::CloseNetwork { project } => format!(
            "The apps of {project} restart. They and their builds then reach only the internet, their links and the \
             balancers, until you allow more in the project's settings."
        ),
        Action::SetDiskQuota { project, .. } => {
            format!("The volumes, snapshots and releases of {project} may use this much. Its other limits stay.")
        }
        Action::RetryCertificate { host } => format!("The certificate of {host} is ordered again now."),
        Action::CreateDatabase { app, name, engine, variable, retries } => {
            let then = if retries.is_some() { "is then deployed again" } else { "then restarts" };
            format!("This creates the {engine} database {name}. {app} {then} with its URL in {variable}.")
        }
        Action::Detach { app, service, .. } => {
            format!("{app} loses its connections to {service}, and restarts without its variable. No data is deleted.")
        }
        Action::Protect { by, .. } => {
            let restart = if Remedy::restarts(*by) { " It restarts once." } else { "" };
            let limit = match by {
                pontoon_model::Safeguard::SecondServo(_) => "",
                _ => " Nothing takes over while most controllers are down, so these must be in three sites.",
            };
            Remedy::of(action).map(|remedy| format!("{remedy}.{restart}{limit}")).unwrap_or_default()
        }
        Action::MakeBackup => "The cluster's state is copied to the backup target now.".into(),
        Action::CheckBackups => "The cluster looks for all its files in the backup target. Nothing is changed.".into(),
        _ => action.app().map(|app| effect_on_data(action, app)).unwrap_or_default(),
    }
}

fn effect_of_removal(name: &HostName, has_files_of: &BTreeSet<AppName>) -> String {
    let set_aside = match Vec::from_iter(has_files_of.iter().map(AppName::as_str)).join(", ") {
        none if none.is_empty() => none,
        apps => format!(" So are the unused files of {apps} there, which may be the only copy of some writes."),
    };
    format!(
        "Do this only if {name} is gone for good. It leaves the cluster, and is refused from now on. What servos have \
         written there outside volumes is given up.{set_aside} Remove its address from your DNS records, and add \
         another machine."
    )
}

fn effect_on_data(action: &Action, app: &AppName) -> String {
    const BOTH_MAY_WRITE: &str = "Make sure that the host of the volumes is off, or both may write.";
    match action {
        Action::Adopt { prefer: None, .. } => {
            format!(
                "What {app} has written outside its volumes moves into volumes. It restarts, and stays on one host."
            )
        }
        Action::Adopt { prefer: Some(copy), .. } => {
            format!("{app} restarts with the files of the copy {copy}. The versions that it has now are set aside.")
        }
        Action::Snapshot { .. } => format!("The data of {app} is copied now, while it runs."),
        Action::MoveVolumes { .. } => {
            format!("The volumes of {app} are copied to another host. It is stopped for the last changes.")
        }
        Action::KeepVolumes { .. } => {
            format!("{app} goes on without its later writes. A replica is set aside, and snapshots expire as usual.")
        }
        Action::Prune { .. } => format!(
            "All files of {app} that were set aside are deleted, after 48 hours in the trash. They may be the only \
             copy of what it wrote before a restart, a failover or a restore. Snapshots are kept."
        ),
        Action::Restore { time, .. } => format!(
            "{app} restarts with its data of {}, without what was written since. Its current files are set aside.",
            utc(*time)
        ),
        Action::FailOver { loses_after: None, .. } => {
            format!("{app} starts on its replica, with every answered write to its volumes.")
        }
        Action::FailOver { loses_after: Some(time), is_host_up: true, .. } => {
            format!("{app} continues on its files of {}. The others are set aside.", utc(*time))
        }
        Action::FailOver { loses_after: Some(time), .. } => {
            format!("{app} starts on its replica, and may lose what it wrote after {}. {BOTH_MAY_WRITE}", utc(*time))
        }
        Action::PromoteStandby { standby, .. } => {
            format!("{app} stops, and its apps use {standby}. Writes that have not arrived there are lost.")
        }
        Action::ForceFailover { host, .. } => format!(
            "{app} goes on with the data on {host} alone. Commits that had reached only the other members are lost. \
             If those are only cut off, switch them off first."
        ),
        _ => String::new(),
    }
}
