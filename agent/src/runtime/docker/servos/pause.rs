//! Pauses servos while their volumes are listed. Docker can hang if a container is paused while a command starts in it, and refuses
//! commands in a paused one, so the two wait for each other.

use std::collections::BTreeSet;
use std::time::Duration;

use bollard::query_parameters::KillContainerOptions;
use pontoon_model::ServoId;
use tokio::time::{Instant, sleep, timeout};

use crate::runtime::RuntimeError;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::unreachable;
use crate::runtime::lease::{self, BootTime};

/// For a command to start.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(20);
/// Longer than any pause.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Default)]
pub(in crate::runtime::docker) struct Pauses {
    /// All other containers are resumed, so that none stays frozen after a crash of the agent.
    paused: BTreeSet<ServoId>,
    /// The ids of the commands that may not have started yet.
    starting: Vec<(ServoId, String, Instant)>,
}

impl DockerRuntime {
    pub(super) fn is_paused_on_purpose(&self, servo: ServoId) -> bool {
        self.pauses.borrow().paused.contains(&servo)
    }

    pub(super) async fn until_resumed(&self, servo: ServoId) -> Result<(), RuntimeError> {
        let mut pauses = self.pauses.subscribe();
        let resumed = timeout(PAUSE_TIMEOUT, pauses.wait_for(|all| !all.paused.contains(&servo))).await;
        let why = "it is still paused for a copy of its volumes; try again";
        resumed.map(drop).map_err(|_| RuntimeError::Enter { servo, why: why.into() })
    }

    /// Returns when the command `exec` may start.
    pub(super) async fn announce_command(&self, servo: ServoId, exec: &str) -> Result<(), RuntimeError> {
        let announce = |all: &mut Pauses| {
            all.starting.retain(|(_, _, at)| at.elapsed() < START_TIMEOUT);
            let is_free = !all.paused.contains(&servo);
            all.starting.extend(is_free.then(|| (servo, exec.to_owned(), Instant::now())));
            is_free
        };
        // Another pause may follow at once, but a copy makes only a few.
        while !self.pauses.send_if_modified(announce) {
            self.until_resumed(servo).await?;
        }
        Ok(())
    }

    pub(in crate::runtime::docker) async fn pause_servo(&self, servo: ServoId) -> Result<(), RuntimeError> {
        self.pauses.send_if_modified(|all| all.paused.insert(servo));
        let starting: Vec<_> = self.pauses.borrow().starting.iter().filter(|(of, ..)| *of == servo).cloned().collect();
        for (_, exec, at) in starting {
            while at.elapsed() < START_TIMEOUT
                && let Ok(found) = self.engine.inspect_exec(&exec).await
                && found.pid.unwrap_or(0) == 0
                && found.exit_code.is_none()
            {
                sleep(START_POLL).await;
            }
        }
        self.engine.pause_container(&self.servo_name(servo)).await.map_err(unreachable)
    }

    /// Kills the servo instead if its lease has run out: `pontoon-init` was paused too, and the app could answer before it acts.
    pub(in crate::runtime::docker) async fn resume_servo(&self, servo: ServoId) -> Result<(), RuntimeError> {
        let name = self.servo_name(servo);
        let resumed = match self.has_lost_lease(servo).await {
            true => self.engine.kill_container(&name, None::<KillContainerOptions>).await,
            false => self.engine.unpause_container(&name).await,
        };
        self.pauses.send_if_modified(|all| all.paused.remove(&servo));
        resumed.map_err(unreachable)
    }

    async fn has_lost_lease(&self, servo: ServoId) -> bool {
        let Ok(leases) = self.leases_folder() else { return false };
        let mut ended = lease::apps(&leases);
        ended.retain(|app| lease::end(&leases, app) <= Some(BootTime::now()));
        if ended.is_empty() {
            return false;
        }
        let mounts =
            self.inspect(servo).await.ok().flatten().and_then(|container| container.mounts).unwrap_or_default();
        let mut sources = mounts.into_iter().filter_map(|mount| mount.source);
        sources.any(|source| ended.iter().any(|app| leases.join(app.as_str()).as_os_str() == source.as_str()))
    }

    /// Continues a servo that somebody has paused with other tools, or an earlier run of the agent.
    pub(super) async fn resume_found(&self, servo: ServoId) {
        match self.resume_servo(servo).await {
            Ok(()) => tracing::warn!(%servo, "found the container of a servo paused; unpausing it"),
            Err(error) => tracing::warn!(%servo, %error, "cannot unpause a servo"),
        }
    }
}
