//! The requests that take an action.

use pontoon_model::{Action, AppName, Failover, HostName, MachineRole, Safeguard};

use crate::apps::{ChangeEnv, Lock, SetScale};
use crate::builds::settings::ChangeSettings;
use crate::data::protection::SetSecondCopies;
use crate::data::replication::{ForceFailover, SetReplicas};
use crate::data::services::{AttachTo, ChangeLinks, CreateService};
use crate::data::volumes::{Adopt, Prune};
use crate::endpoint::call;
use crate::endpoint::client::Request;
use crate::projects::ProjectNetwork;
use crate::query::{RemoveControllerQuery, RetryQuery};
use crate::traffic::acme::RetryOrders;

/// In the order in which they are sent. None for a kind of a later version.
pub fn requests(action: &Action) -> Vec<Request> {
    match action {
        // The controller comes last, as in `pontoon machine remove`.
        Action::RemoveMachine { name, roles, .. } => {
            [MachineRole::Balancer, MachineRole::Agent, MachineRole::Controller]
                .into_iter()
                .filter(|role| roles.contains(role))
                .filter_map(|role| removal(name, role))
                .collect()
        }
        _ => {
            let retry = action.retried().map(|(app, id)| call::retry_build(app, id, &RetryQuery::default()).into());
            single(action).into_iter().chain(retry).collect()
        }
    }
}

/// Whether a handler asks for more than its endpoint does: the admin role in the project of the action's app.
pub fn needs_admin_of_project(action: &Action) -> bool {
    matches!(action, Action::PromoteStandby { .. } | Action::CreateDatabase { .. })
}

fn removal(name: &HostName, role: MachineRole) -> Option<Request> {
    Some(match role {
        MachineRole::Controller => {
            call::remove_controller(&name.as_str().parse().ok()?, &RemoveControllerQuery::default()).into()
        }
        _ => call::revoke_machine(role, name.as_str()).into(),
    })
}

fn single(action: &Action) -> Option<Request> {
    let value = action.value().to_owned();
    Some(match action {
        Action::UndrainHost { host } => call::undrain_host(host).into(),
        Action::Restart { app } => call::restart(app).into(),
        Action::SetMemory { app, process, memory, .. } => {
            let scale = SetScale { process: Some(process.clone()), memory: Some(*memory), ..SetScale::default() };
            call::set_scale(app, &scale).into()
        }
        Action::SetVariable { app, name, retries, .. } => {
            let set = [(name.clone(), value)].into();
            call::change_env(app, &ChangeEnv { set, stage: retries.is_some(), ..ChangeEnv::default() }).into()
        }
        Action::SetSetting { app, key, .. } => {
            let change = ChangeSettings { set: [(key.clone(), value)].into(), ..ChangeSettings::default() };
            call::change_settings(app, &change).into()
        }
        Action::RunJob { app, job } => call::run_job(app, job).into(),
        Action::SyncGit { app } => call::sync_git(app).into(),
        Action::UnlockApp { app } => call::lock_app(app, &Lock { locked: false }).into(),
        Action::UnlockProject { project } => call::lock_project(project, &Lock { locked: false }).into(),
        Action::CloseNetwork { project } => {
            call::set_project_network(project, &ProjectNetwork { allowed: [].into() }).into()
        }
        Action::SetDiskQuota { project, quota } => call::set_quota(project, quota).into(),
        Action::RetryCertificate { host } => call::retry_orders(&RetryOrders { host: Some(host.clone()) }).into(),
        Action::CreateDatabase { app, name, engine, variable, .. } => call::create_service(&CreateService {
            kind: Some(engine.clone()),
            attach: Some(AttachTo { app: app.clone(), variable: variable.clone(), replace: false }),
            remove_if_failed: true,
            ..CreateService::named(name.clone())
        })
        .into(),
        Action::Detach { app, link, .. } => {
            call::change_links(app, &ChangeLinks { unset: vec![link.clone()], ..ChangeLinks::default() }).into()
        }
        Action::Protect { app, by, .. } => protection(app, *by),
        Action::Adopt { app, prefer } => call::adopt_files(app, &Adopt { prefer: prefer.clone() }).into(),
        Action::KeepVolumes { app } => call::keep_volumes(app).into(),
        Action::Prune { app } => call::prune_volumes(app, &Prune::default()).into(),
        Action::ForceFailover { app, member, .. } => {
            call::force_failover(app, &ForceFailover { member: *member }).into()
        }
        Action::Snapshot { .. }
        | Action::MoveVolumes { .. }
        | Action::Restore { .. }
        | Action::FailOver { .. }
        | Action::PromoteStandby { .. } => {
            let (app, task) = action.volume_task()?;
            call::start_volume_task(app, &task).into()
        }
        Action::MakeBackup => call::make_backup().into(),
        Action::CheckBackups => call::check_backups().into(),
        Action::RemoveMachine { .. } | Action::Unknown => return None,
    })
}

fn protection(app: &AppName, by: Safeguard) -> Request {
    let replicas = |wanted| call::set_replicas(app, &wanted).into();
    match by {
        Safeguard::SecondServo(count) => {
            call::set_scale(app, &SetScale { count: Some(count), ..SetScale::default() }).into()
        }
        Safeguard::DefaultReplica | Safeguard::DefaultStandby | Safeguard::VolumeWithReplica => {
            call::set_app_second_copies(app, &SetSecondCopies { enabled: true }).into()
        }
        Safeguard::Replica | Safeguard::AutomaticFailover => replicas(SetReplicas::two(Some(Failover::Auto))),
        Safeguard::Standby => replicas(SetReplicas::two(None)),
        Safeguard::ValkeyStandby => replicas(SetReplicas::STREAMING),
    }
}
