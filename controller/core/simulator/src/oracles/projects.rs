//! The walls between projects, their quotas and their shared variables.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::command::*;
use pontoon_model::*;

use super::Identity;
use crate::cluster::{Cluster, open};

/// What people have asked for in so many words.
#[derive(Clone, Default)]
pub struct Decisions {
    /// From one app to another, across projects.
    granted_links: BTreeSet<(Identity, Identity)>,
    /// Somebody with rights in both has put the app on a host name of that project.
    granted_hosts: BTreeSet<(Identity, String, Option<Identity>)>,
    /// Apps that have had a failed deployment.
    with_failures: BTreeSet<Identity>,
}

fn links(state: &State) -> impl Iterator<Item = (&AppName, &AppName)> {
    state.apps().flat_map(|app| state.links_of(&app.name).map(|(_, link)| (&app.name, &link.app)))
}

fn project_of(state: &State, app: &AppName) -> Option<ProjectName> {
    state.app(app).map(|app| app.project_name())
}

/// The domains of other projects that have the same host name.
fn rivals<'a>(state: &'a State, row: &'a DomainRow) -> impl Iterator<Item = &'a DomainRow> {
    let on_host = state.edge().domains().map(|other| &**other).filter(|other| other.domain.host() == row.domain.host());
    on_host.filter(|other| project_of(state, &other.app) != project_of(state, &row.app))
}

fn host_grant(cluster: &Cluster, row: &DomainRow, rival: &DomainRow) -> (Identity, String, Option<Identity>) {
    let identities = &cluster.records.identities;
    (identities.apps[&row.app], row.domain.host().to_owned(), identities.of_owner(&cluster.state, &rival.app))
}

fn note_granted_hosts(cluster: &mut Cluster, command: &Command) {
    let app = match command {
        Command::AddDomain(AddDomain { app, near, .. }) if !near.is_empty() => app,
        Command::AddToProject(AddToProject { app, create: false, .. }) => app,
        // Its project keeps the name, and with it what an admin has allowed.
        Command::MoveDomain(MoveDomain { to, .. }) => to,
        _ => return,
    };
    let with_standby = cluster.state.standby_of(app).into_iter().chain([app]);
    for row in with_standby.flat_map(|app| cluster.state.edge().domains_of(app)) {
        let grants = Vec::from_iter(rivals(&cluster.state, row).map(|rival| host_grant(cluster, row, rival)));
        cluster.records.projects.granted_hosts.extend(grants);
    }
}

pub fn after_command(cluster: &mut Cluster, before: &State, command: &Command) {
    note_granted_hosts(cluster, command);
    let (state, decisions, apps) = (&cluster.state, &mut cluster.records.projects, &cluster.records.identities.apps);
    let mut grant = |(from, to): (&AppName, &AppName)| {
        if project_of(state, from) != project_of(state, to) {
            decisions.granted_links.insert((apps[from], apps[to]));
        }
    };
    match command {
        Command::ChangeLinks(ChangeLinks { app, set, .. }) => set.values().for_each(|link| grant((app, &link.app))),
        Command::AddToProject(AddToProject { create: false, .. }) | Command::DeployProject(_) => {
            let keeps = matches!(command, Command::AddToProject(AddToProject { keep: true, .. }));
            // Apps of `default` always take their links along.
            let takes_links = |name| {
                let may = before.app(name).is_some_and(|app| keeps || app.project.is_none());
                may && project_of(before, name) != project_of(state, name)
            };
            links(state).filter(|(from, to)| takes_links(*from) || takes_links(*to)).for_each(grant);
        }
        // A clone has the variables of its original.
        Command::CreateProject(CreateProject { copy: Some(copy), .. }) => {
            for (original, (clone, _)) in &copy.apps {
                if decisions.with_failures.contains(&apps[original]) {
                    decisions.with_failures.insert(apps[clone]);
                }
            }
        }
        Command::AdvanceVolumeTask(AdvanceVolumeTask { app, step: TaskStep::Promoted, .. }) => {
            before.links_to(app).for_each(|(user, ..)| grant((user, before.standby_of(app).unwrap())));
        }
        _ => {}
    }
}

pub fn check(cluster: &mut Cluster, state: &State) {
    for (from, to) in links(state).filter(|(from, to)| project_of(state, from) != project_of(state, to)) {
        let (apps, granted) = (&cluster.records.identities.apps, &cluster.records.projects.granted_links);
        if apps.get(to).is_none_or(|to| !granted.contains(&(apps[from], *to))) {
            cluster.breaks("no link leaves a project without a grant", format!("from {from} to {to}"));
        }
    }
    for row in state.edge().domains() {
        let is_granted = |one, other| cluster.records.projects.granted_hosts.contains(&host_grant(cluster, one, other));
        if rivals(state, row).any(|rival| !is_granted(row, rival) && !is_granted(rival, row)) {
            cluster.breaks("a host name belongs to one project", row.domain.host().to_owned());
        }
    }
    for project in state.projects() {
        check_quota(cluster, state, project);
        check_shared_variables(cluster, state, project);
    }
}

/// No action sets a quota below what the project uses.
fn check_quota(cluster: &mut Cluster, state: &State, Project { name, quota, .. }: &Project) {
    let (mut apps, mut servos) = (0, 0);
    for app in state.apps_in(name) {
        let processes = state.live_release(&app.name).into_iter().flat_map(|live| live.processes.keys());
        let members = state.replication_of(&app.name).map_or(1, |row| row.layout.members() as u32);
        servos += members * processes.map(|process| app.scale_of(process).count.total()).sum::<u32>();
        apps += 1;
    }
    for (what, used, most) in [("apps", apps, quota.apps), ("servos", servos, quota.servos)] {
        if most.is_some_and(|most| used > most) {
            cluster.breaks("a project stays within its quota", format!("the {what} of {name}"));
        }
    }
}

fn check_shared_variables(cluster: &mut Cluster, state: &State, project: &Project) {
    for app in state.apps_in(&project.name) {
        let (identity, with_failures) =
            (cluster.records.identities.apps[&app.name], &mut cluster.records.projects.with_failures);
        if state.deployments().any(|row| row.app == app.name && matches!(row.phase, Phase::Failed { .. })) {
            with_failures.insert(identity);
        }
        // A deployment that fails takes its variables back, and says so.
        if with_failures.contains(&identity) {
            continue;
        }
        for key in
            app.shared_env.iter().filter(|key| app.env.get(*key).map(open) != project.variables.get(*key).map(open))
        {
            cluster.breaks("a shared variable has the project's value", format!("{key} of {}", app.name));
        }
    }
}
