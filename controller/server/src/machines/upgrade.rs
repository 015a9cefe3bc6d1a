//! Checks whether the cluster can be upgraded to another version of Pontoon, and finalizes an upgrade.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::states::{ControllerRole, Role};
use pontoon_api::{Changed, Controller, RunningVersion, Upgrade};
use pontoon_core::{Reply, State, level};
use pontoon_model::{CollectMap, HostState, MachineRole};

use super::controllers;
use super::problems::controllers::{MAX_LAG, MIN_FREE_DISK, how_to_fix, is_voter};
use crate::rest::Api;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Snapshot};

/// Smallest number of voters for an upgrade without interruption: while one restarts, a majority must remain.
const MIN_VOTERS: usize = 3;
/// Of the Debian package and of the archive. install.sh reads them, too.
const RELEASE_KEY_FILES: [&str; 2] = ["/usr/share/pontoon/release.pub", "/usr/local/share/pontoon/release.pub"];

type Versions = BTreeMap<(MachineRole, String), Option<String>>;

pub(crate) async fn check(Context(api): Context<Api>, Snapshot(state): Snapshot) -> Json<Upgrade> {
    let (rows, machines) = tokio::join!(controllers::rows(&api, &state), api.cluster.connected_machines());
    let connected: Versions =
        machines.into_iter().map(|machine| ((machine.role, machine.name), machine.version)).collect_map();
    Json(Upgrade { release_key: release_key(), ..upgrade(&state, rows, &connected) })
}

pub(crate) async fn finalize(Context(api): Context<Api>) -> ApiResult<Applied<Changed>> {
    Ok((Reply::Done, api.consensus.levels().raise_now().await?).into())
}

fn release_key() -> Option<String> {
    let file = RELEASE_KEY_FILES.iter().find_map(|path| std::fs::read_to_string(path).ok())?;
    file.lines().last().map(str::to_owned)
}

fn upgrade(state: &State, controllers: Vec<Controller>, connected: &Versions) -> Upgrade {
    let mut running: Vec<RunningVersion> = controllers
        .iter()
        .map(|row| RunningVersion {
            role: Role::Controller,
            name: row.name.clone(),
            version: row.version.clone(),
            connected: row.reachable,
            feature_level: row.feature_level,
        })
        .collect();
    let hosts = state.hosts_that_belong().map(|host| (MachineRole::Agent, host.name.to_string()));
    let balancers = state.balancers().map(|balancer| (MachineRole::Balancer, balancer.name.to_string()));
    running.extend(hosts.chain(balancers).map(|(role, name)| {
        let session = connected.get(&(role, name.clone()));
        RunningVersion {
            role: role.label().into(),
            name,
            version: session.cloned().flatten(),
            connected: session.is_some(),
            feature_level: None,
        }
    }));
    Upgrade {
        feature_level: state.feature_level(),
        obstacles: obstacles(state, &controllers),
        warnings: warnings(state, &controllers),
        running,
        release_key: None,
    }
}

/// Problems that must be fixed before an upgrade.
fn obstacles(state: &State, controllers: &[Controller]) -> Vec<String> {
    let mut found = Vec::new();
    let voters = controllers.iter().filter(|row| is_voter(row)).count();
    if !controllers.iter().any(|row| row.role == ControllerRole::Leader) {
        found.push("the cluster has no leader: `pontoon status` shows why; do not upgrade until it has one".to_owned());
    }
    // With one, the interruption cannot be avoided, and is a warning.
    if voters < MIN_VOTERS && voters != 1 {
        found.push(format!(
            "only {voters} of the controllers vote, so nothing can be changed while one of them is upgraded: add more until \
             {MIN_VOTERS} vote (`pontoon controller join`)"
        ));
    }
    for row in controllers {
        let name = &row.name;
        if !row.reachable {
            found.push(format!(
                "controller {name} does not answer, and upgrading another would make one more unavailable: {}",
                how_to_fix(row, controllers)
            ));
            continue;
        }
        if let Some(lag) = row.lag.filter(|lag| *lag > MAX_LAG) {
            found.push(format!("controller {name} is {lag} log entries behind: wait until it has caught up"));
        }
        if let Some(missing) = row.missing_blobs.filter(|missing| *missing > 0) {
            found.push(format!(
                "controller {name} is still fetching {missing} sources and bundles: wait until it has them"
            ));
        }
        if let Some(free) = row.free_disk.filter(|free| free.0 < MIN_FREE_DISK) {
            found.push(format!(
                "controller {name} has {free} free on its disk, and {} MiB are needed: free some space",
                MIN_FREE_DISK / (1024 * 1024)
            ));
        }
    }
    if state.trust().authorities().len() > 1 {
        found.push(
            "the certificate authority is being rotated: wait until `pontoon ca show` lists no machine with an old certificate, then run \
             `pontoon ca retire`"
                .to_owned(),
        );
    }
    found
}

/// Problems that do not prevent an upgrade, but should be known before.
fn warnings(state: &State, controllers: &[Controller]) -> Vec<String> {
    let mut found: Vec<String> = Vec::new();
    if controllers.iter().filter(|row| is_voter(row)).count() == 1 {
        found.push(
            "one controller votes: for the seconds in which it restarts, the API and the dashboard are down; apps keep running".to_owned(),
        );
    }
    for warning in controllers.iter().flat_map(|row| &row.warnings) {
        // Controllers in the same site have the same warning.
        if !found.contains(warning) {
            found.push(warning.clone());
        }
    }
    let newest = controllers.iter().filter_map(|row| row.feature_level).max().unwrap_or(state.feature_level());
    // Before a migration, neither time nor a command raises the level.
    if newest > state.feature_level() && !pontoon_consensus::Levels::awaits_migration(state.feature_level()) {
        let behind = |row: &&Controller| row.feature_level.is_none_or(|level| level < newest);
        let names: Vec<&str> = controllers.iter().filter(behind).map(|row| row.name.as_str()).collect();
        let stays = format!("the feature level is {} and not {newest}: it", state.feature_level());
        found.push(match names.is_empty() {
            true => format!("{stays} {}", level::WHEN_IT_RISES),
            false => format!("{stays} is held back by {}, and {}", names.join(", "), level::WHEN_IT_RISES),
        });
    }
    let silent = state.hosts_that_belong().filter(|host| host.state != HostState::Up);
    found.extend(silent.map(|host| {
        format!("host {} in {} sends no heartbeats: its agent cannot be upgraded now", host.name, host.site)
    }));
    found
}

#[cfg(test)]
mod tests {
    use pontoon_model::MemoryBytes;

    use super::*;
    use crate::machines::problems::controllers::tests::row;

    /// Three healthy controllers in three sites.
    fn three() -> Vec<Controller> {
        let healthy = |(name, site, role): (&str, &str, &str)| Controller {
            version: Some("0.1.0".into()),
            feature_level: Some(1),
            lag: Some(0),
            missing_blobs: Some(0),
            free_disk: Some(MemoryBytes(8 * MIN_FREE_DISK)),
            ..row(name, site, role)
        };
        [("north", "n", "leader"), ("east", "e", "voter"), ("west", "w", "voter")].map(healthy).into()
    }

    #[test]
    fn three_healthy_controllers_can_be_upgraded() {
        let checked = upgrade(&State::default(), three(), &BTreeMap::new());
        assert_eq!((checked.obstacles.as_slice(), checked.warnings.as_slice()), (&[][..], &[][..]));
        assert_eq!(checked.running.len(), 3);
        assert!(checked.running.iter().all(|one| one.connected && one.version.as_deref() == Some("0.1.0")));
    }

    #[test]
    fn a_single_controller_can_be_upgraded_and_its_downtime_is_announced() {
        let checked = upgrade(&State::default(), three()[..1].to_vec(), &BTreeMap::new());
        assert_eq!(checked.obstacles, [""; 0]);
        assert!(checked.warnings[0].contains("the API and the dashboard are down"), "{:?}", checked.warnings);
    }

    #[test]
    fn each_obstacle_is_reported_with_what_to_do() {
        type Break = fn(&mut Vec<Controller>);
        let cases: [(Break, &str); 6] = [
            (|rows| rows[0].role = "voter".into(), "the cluster has no leader"),
            (|rows| rows[2].role = "learner".into(), "2 of the controllers vote"),
            (|rows| rows[1].reachable = false, "controller east does not answer"),
            (|rows| rows[1].lag = Some(MAX_LAG + 1), "east is 5001 log entries behind"),
            (|rows| rows[2].missing_blobs = Some(2), "west is still fetching 2"),
            (|rows| rows[2].free_disk = Some(MemoryBytes(MIN_FREE_DISK - 1)), "512 MiB are needed"),
        ];
        for (break_it, part) in cases {
            let mut rows = three();
            break_it(&mut rows);
            let message = upgrade(&State::default(), rows, &BTreeMap::new()).obstacles;
            assert!(message.len() == 1 && message[0].contains(part), "{part}: {message:?}");
        }
    }

    #[test]
    fn finalizing_is_not_advised_while_a_migration_waits() {
        let mut rows = three();
        rows.iter_mut().for_each(|row| row.feature_level = Some(level::NEWEST));
        let warnings = |level| upgrade(&State::default().at_level(level), rows.clone(), &BTreeMap::new()).warnings;
        assert_eq!(warnings(level::OLDEST - 1), [""; 0]);
        assert!(warnings(level::OLDEST)[0].contains("--finalize"));
    }

    #[test]
    fn controllers_that_hold_the_feature_level_back_give_only_a_warning() {
        let mut rows = three();
        rows[0].feature_level = Some(2);
        rows[1].feature_level = None;
        let checked = upgrade(&State::default(), rows, &BTreeMap::new());
        assert!(checked.obstacles.is_empty());
        assert!(
            checked.warnings[0].contains("is 1 and not 2: it is held back by east, west"),
            "{:?}",
            checked.warnings
        );
    }
}
