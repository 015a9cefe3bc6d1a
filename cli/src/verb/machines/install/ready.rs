//! Waits until the cluster sees every role of a machine at work.

use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use pontoon_api::call;
use pontoon_api::states::HostState;
use pontoon_model::MachineRole;
use tokio::time::{Instant, sleep};

use super::Machine;
use super::layout::votes;
use crate::client::Client;
use crate::progress::Progress;

/// Interval between two attempts. Listing the controllers asks each of them.
const POLL: Duration = Duration::from_millis(500);
/// A reason to wait is shown only after this time: most go away by themselves.
const QUIET: Duration = Duration::from_secs(10);

/// Repeats `attempt` until it succeeds; after `timeout`, returns its last error.
pub(super) async fn until<T>(
    timeout: Duration,
    progress: &Progress,
    attempt: impl AsyncFn() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let started = Instant::now();
    loop {
        match attempt().await {
            Ok(done) => return Ok(done),
            Err(why) if started.elapsed() >= timeout => bail!("timed out after {} s: {why:#}", timeout.as_secs()),
            Err(why) if started.elapsed() >= QUIET => progress.now(&format!("waiting: {why:#}")),
            Err(_) => {}
        }
        sleep(POLL).await;
    }
}

/// Its controller must vote, unless it `is_learner` by its configuration, or waits for a third.
pub(super) async fn wait(
    client: &Client,
    machine: &Machine,
    is_learner: bool,
    timeout: Duration,
    progress: &Progress,
) -> anyhow::Result<()> {
    progress.now(&format!("waiting until {} is up", machine.name));
    let all_up = async || {
        for role in &machine.roles {
            let hint = |why| anyhow!("{why:#}; `journalctl -u pontoon-{role}` on {} shows its log", machine.name);
            check(client, machine.name.as_str(), *role, is_learner).await.map_err(hint)?;
        }
        Ok(())
    };
    until(timeout, progress, all_up).await
}

/// A drained host counts as up, but runs nothing.
pub(super) async fn warn_if_drained(client: &Client, machine: &Machine, progress: &Progress) -> anyhow::Result<()> {
    let (name, hosts) = (&machine.name, client.send(call::list_hosts()).await?);
    if hosts.iter().any(|host| host.name == *name && matches!(host.state, HostState::Draining | HostState::Drained)) {
        progress
            .step(&format!("warning: host {name} is drained, and gets no servos until `pontoon host undrain {name}`"));
    }
    Ok(())
}

async fn check(client: &Client, name: &str, role: MachineRole, is_learner: bool) -> anyhow::Result<()> {
    let running = client.send(call::check_upgrade()).await?.running;
    let is_connected = running.iter().any(|one| one.connected && one.role.as_str() == role.label() && one.name == name);
    ensure!(is_connected, "{role} {name} is not connected");
    match role {
        MachineRole::Controller => {
            let all = client.send(call::list_controllers()).await?;
            let own = all.iter().find(|one| one.name == name);
            let (voters, waiting) =
                (all.iter().filter(|one| votes(one)).count(), all.iter().filter(|one| one.wants_vote).count());
            let is_second =
                own.is_some_and(|own| own.wants_vote && own.missing_blobs == Some(0)) && voters + waiting == 2;
            // The second one begins to vote together with the third.
            let is_voter = own.is_some_and(votes) && (voters > 2 || waiting == 0);
            ensure!(is_learner || is_second || is_voter, "controller {name} does not vote yet");
        }
        MachineRole::Agent => {
            let all = client.send(call::list_hosts()).await?;
            match all.iter().find(|host| host.name.as_str() == name).map(|host| &host.state) {
                Some(HostState::Up | HostState::Draining | HostState::Drained) => {}
                Some(state) => bail!("host {name} is {state}"),
                None => bail!("host {name} has not registered yet"),
            }
        }
        // It listens before it connects. Not every controller knows which routes it has applied.
        MachineRole::Balancer => {}
    }
    Ok(())
}
