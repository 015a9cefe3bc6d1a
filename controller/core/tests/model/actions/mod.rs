//! What people do, and what goes wrong. An action returns `None` if the state has nothing for it to act on.

mod advice;
mod apps;
mod chores;
mod databases;
mod deploys;
mod faults;
mod projects;
mod targets;
mod trash;
mod volumes;

use advice::*;
use apps::*;
use chores::*;
use databases::*;
use deploys::*;
use faults::*;
use pontoon_core::State;
use pontoon_model::*;
use projects::*;
use targets::*;
use trash::*;
use volumes::*;

use super::dice::Dice;
use crate::accounts::name;
use pontoon_simulator::cluster::Cluster;

#[derive(Clone, Copy)]
pub struct Action {
    pub name: &'static str,
    pub run: fn(&mut Cluster, &mut Dice) -> Option<()>,
}

/// Actions that concern the same things. Drawn evenly from all actions, they would rarely meet.
#[derive(Clone)]
pub struct Theme {
    pub opening: &'static [Action],
    /// One that is listed twice is twice as likely.
    pub actions: &'static [Action],
}

macro_rules! actions {
    ($($action:ident)*) => { &[$(Action { name: stringify!($action), run: $action }),*] };
}

macro_rules! themes {
    ($($($opening:ident)* => $($action:ident)*;)*) => {
        &[$(Theme { opening: actions!($($opening)*), actions: actions!($($action)*) }),*]
    };
}

/// What may happen in the middle of any other action.
pub const INTERRUPTIONS: &[Action] = actions!(change_leader cancel crash fail_next_start reboot_host restart);
pub const FINALIZE_UPGRADE: Action = Action { name: "finalize_upgrade", run: finalize_upgrade };

pub const THEMES: &[Theme] = themes! {
    // Names that are used again.
    create_project new_app => replace_project replace_project new_app remove_project remove_project restore restore
        restore restore_project restore_project prune move_app;
    // Domains.
    create_project new_app create_project new_app move_app => add_domain add_domain add_domain remove_domain move_app
        remove_app restore new_app move_domain apply_renamed_app apply_renamed_app;
    // The walls between projects.
    create_project create_project new_app new_app => new_app create_database attach add_domain link link move_app
        remove_app remove_app restore restore share_variable set_quota scale roll_back configure_app;
    // Compose files.
    deploy_compose => deploy_compose deploy_compose deploy_compose remove_app remove_compose_database remove_project
        prune prune restore restore restore_project roll_back lock_app lock_project grant cancel;
    // The end of a project with data.
    deploy_compose snapshot => remove_project remove_project restore_project restore_project restore prune remove_volume
        deploy_compose;
    // Passwords.
    create_project new_app create_database => rotate_password rotate_password rotate_password roll_back
        roll_back_database remove_attached_app remove_attached_app restore restore attach detach set_variable
        fail_next_start crash cancel change_leader preview preview_earlier_release end_preview;
    // Migrations.
    new_app create_database migrate => migrate migrate migrate preview end_preview deploy_again roll_back
        roll_back_with_data roll_back_with_data roll_back_with_data set_variable wait_minutes choose_restore_point
        undo_restore;
    // The life of a database.
    create_project new_app create_database => create_database fork_database import_dump update_database add_standby
        add_standby promote_standby promote_standby remove_database restore restore_snapshot clone_project prune cancel
        change_leader fail_next_task undo_restore upgrade_database upgrade_database enable_extension;
    // Replicas, and hosts that are lost.
    new_app_with_volume create_database set_replicas set_volume_replica => set_replicas set_volume_replica use_replica
        rotate_password remove_database restore restore lose_host force_primary mend_hosts mend_hosts drain_host
        wait_minutes drill upgrade_database stream_to_standby;
    // Second copies that nobody has asked for.
    new_app_with_volume create_database note_sites protect => protect protect protect note_sites set_second_copies
        new_app_with_volume set_replicas set_volume_replica use_replica lose_host mend_hosts mend_hosts drain_host
        remove_database restore restore_snapshot update_database rotate_password wait_minutes;
    // Volumes and snapshots.
    create_project new_app_with_volume wait_minutes => snapshot restore_snapshot move_volumes import_volume
        remove_volume prune prune purge restore restore remove_app new_app_with_volume change_schedule wait_minutes
        wait_minutes wait_days lock_app lock_project undo_restore store_settings;
    // Files outside volumes.
    new_app write_file => write_file write_file write_file write_file adopt_files call_disposable deploy deploy restart
        roll_back scale drain_host lose_host mend_hosts remove_volume prune remove_app restore fail_next_task preview
        end_preview deploy_compose wait_days;
    // What the cluster changes unattended.
    deploy_compose new_image_app link => update_image update_image update_image update_image renew_base_image link
        new_app deploy scale fail_next_task change_leader wait_days;
    // Releases.
    create_project new_app new_app => deploy deploy_as_released preview preview end_preview change_preview promote
        roll_back restart run_command run_command set_variable share_variable cancel_deploy cancel_deploy crash
        configure_app preview_earlier_release open_pull_request store_settings store_settings;
    // Backups, and disks that fail.
    set_backups new_app_with_volume create_database snapshot => snapshot damage_snapshot turn_disk_back
        keep_older_volumes rescue remove_app restore change_schedule wait_minutes wait_minutes configure_cluster;
    // Backup targets that come late, change and go.
    new_app_with_volume create_database snapshot set_backups => set_backups set_backups set_backups set_backups
        end_backups empty_former_target snapshot snapshot restore_snapshot damage_snapshot deploy deploy_compose
        create_database remove_volume remove_app restore prune fail_next_task wait_minutes rescue;
    // Advice.
    set_backups create_project new_app_with_volume create_database snapshot => follow_advice follow_advice follow_advice
        follow_advice lose_host lose_host mend_hosts fail_next_task snapshot use_replica set_volume_replica lock_app
        lock_project remove_app remove_volume write_file restart wait_minutes;
    // Settings.
    create_project new_app => configure_cluster configure_cluster configure_cluster configure_app configure_app
        configure_project act_as_member rotate_sealing_key remove_app restore restore;
};

const PROJECTS: [&str; 2] = ["shop", "blog"];

/// An app that fits. It is most often the same one as in the steps before.
fn app_where(cluster: &Cluster, dice: &mut Dice, fits: impl Fn(&State, &AppName) -> bool) -> Option<AppName> {
    let state = &cluster.state;
    dice.named(
        state.apps().filter(|app| app.preview_of.is_none() && fits(state, &app.name)).map(|app| app.name.clone()),
    )
}

fn any_app(cluster: &Cluster, dice: &mut Dice) -> Option<AppName> {
    app_where(cluster, dice, |_, _| true)
}

fn is_live(state: &State, app: &AppName) -> bool {
    state.live_release(app).is_some()
}

fn is_database(state: &State, app: &AppName) -> bool {
    is_live(state, app) && state.service(app).is_some()
}

/// Neither a database nor the service of a compose file.
fn is_plain(state: &State, app: &AppName) -> bool {
    state.service(app).is_none() && state.project_of(app).is_none()
}

fn is_attached(state: &State, app: &AppName) -> bool {
    state.links_of(app).any(|(_, link)| link.variable.is_some())
}

fn free_name(cluster: &Cluster, dice: &mut Dice, names: &[&str]) -> Option<AppName> {
    dice.named(names.iter().map(|text| name(text)).filter(|app| cluster.state.app(app).is_none()))
}

fn any_project(cluster: &Cluster, dice: &mut Dice) -> Option<ProjectName> {
    dice.named(cluster.state.projects().map(|project| project.name.clone()))
}

fn project_or_default(cluster: &Cluster, dice: &mut Dice) -> ProjectName {
    match (any_project(cluster, dice), dice.one_in(5)) {
        (Some(project), false) => project,
        _ => ProjectName::of_other_apps(),
    }
}
