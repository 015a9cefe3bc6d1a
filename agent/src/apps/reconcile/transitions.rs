//! The transitions of a servo's state: found, started, stopped, ready, ended.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use pontoon_model::{Exit, MemoryBytes, ServoId, ServoStatus, Timestamp};

use super::starter::{StartFailure, StartSlot};
use super::track::{self, Phase, Track};
use super::{Reconciler, UNREADY_GRACE, now, spent_exit};
use crate::apps::ready::{Check, HealthCommand};
use crate::runtime::{Found, FoundState, RuntimeError};

/// How many ports are tried without a backoff. Only free ports are chosen, so the second one usually works.
const PORT_TRIES: u32 = 5;

impl Reconciler {
    /// Compares a list of the runtime with the known state. Changes since the list was requested (`epoch`)
    /// take precedence.
    pub(super) fn compare(&mut self, epoch: u64, found: &[Found]) {
        for found in found {
            let known = self.tracks.get(&found.servo);
            match known.map(|track| (track.phase, track.settled)) {
                Some((Phase::Busy, _)) => {}
                Some((_, settled)) if settled > epoch => {}
                Some((Phase::Running, _)) if found.state == FoundState::Running => {
                    self.tracks.entry(found.servo).and_modify(|track| track.is_interrupted = false);
                }
                Some((Phase::Ended { .. }, _)) if found.state != FoundState::Running => {}
                Some((Phase::Running, _)) => self.ended(found.servo, found.state),
                _ => self.adopt(found),
            }
        }
        let there: BTreeSet<ServoId> = found.iter().map(|found| found.servo).collect();
        let missing: Vec<ServoId> = self
            .tracks
            .values()
            .filter(|track| matches!(track.phase, Phase::Running | Phase::Ended { .. }) && track.settled <= epoch)
            .map(|track| track.servo)
            .filter(|servo| !there.contains(servo))
            .collect();
        for servo in missing {
            self.vanished(servo);
        }
    }

    /// Takes over a servo that this run of the agent did not start.
    pub(super) fn adopt(&mut self, found: &Found) {
        let servo = found.servo;
        if let Some(port) =
            found.published.map(|address| address.port()).filter(|_| self.journal.memory().ports.of(servo).is_none())
        {
            self.journal(|memory| memory.ports.adopt((servo, found.other_ports), port));
        }
        // Docker reports ::ffff:10.0.0.5 as 10.0.0.5.
        let listen_ip = self.listen.listen_ip.to_canonical();
        let track = self.tracks.entry(servo).or_insert_with(|| Track::new(servo));
        track.runs(found, now());
        match found.state {
            FoundState::Running if found.published.is_some_and(|address| address.ip().to_canonical() != listen_ip) => {
                tracing::warn!(%servo, "this host does not have the servo's address any more; starting the servo again");
                track.phase = Phase::Busy;
                self.stop(servo, UNREADY_GRACE, true);
            }
            FoundState::Running => self.wait_until_ready(found, None),
            FoundState::Ended { .. } => {
                track.running_since = Timestamp(0);
                self.ended(servo, found.state);
            }
        }
    }

    /// The health check of a running servo, if it listens or has a health command.
    pub(super) fn check(&self, servo: ServoId, found: &[Found]) -> Option<Check> {
        let found = found.iter().find(|found| found.servo == servo)?;
        let spec = self.spec(servo);
        let listens = spec.map_or(found.published.is_some(), |spec| spec.listens);
        let in_servo = |line| HealthCommand { runtime: self.tasks.runtime.clone(), servo, line };
        let command = spec.and_then(|spec| spec.health_command.clone()).map(in_servo);
        let of_image = spec.and_then(|spec| spec.image_check.clone()).map(in_servo);
        let address = found.probe.filter(|_| listens || command.is_some())?;
        let path = spec.and_then(|spec| spec.health.path.clone());
        let host = spec.and_then(|spec| spec.check_host.clone());
        Some(Check { address, path, host, command, of_image })
    }

    pub(super) fn wait_until_ready(&mut self, found: &Found, slot: Option<StartSlot>) {
        let servo = found.servo;
        let check = self.check(servo, std::slice::from_ref(found));
        let timeout = self.spec(servo).map(|spec| spec.health.timeout).unwrap_or_default();
        let listens = self.spec(servo).map_or(found.published.is_some(), |spec| spec.listens);
        // A servo that this run of the agent did not start (it has no slot) has been running for a while.
        let min_uptime = self.spec(servo).and_then(|spec| spec.min_uptime).filter(|_| slot.is_some());
        let Some(track) = self.tracks.get_mut(&servo) else { return };
        match check {
            Some(check) => {
                let token = track.begin_probe();
                self.tasks.probe(servo, track.attempt, check, timeout, token, slot);
            }
            None if listens => {
                let reason = "it has no address on its network".to_owned();
                let exit = Exit { code: -1, reason, last_lines: Vec::new() };
                self.not_ready(servo, exit);
            }
            None => match min_uptime {
                Some(uptime) => self.tasks.ready_after(servo, track.attempt, uptime),
                None => track.report.status = ServoStatus::Ready,
            },
        }
    }

    pub(super) fn prepared(&mut self, servo: ServoId, result: Result<(), String>) {
        let Some(track) = self.settle(servo) else { return };
        match result {
            Ok(()) => {
                track.phase = Phase::Prepared;
                track.report.status = ServoStatus::Prepared;
            }
            Err(reason) => track.cannot_start(reason),
        }
    }

    pub(super) fn started(&mut self, servo: ServoId, again: bool, result: Result<(Found, StartSlot), StartFailure>) {
        let is_one_off = self.journal.memory().begun.contains_key(&servo);
        let Some(track) = self.settle(servo) else { return };
        match result {
            Ok((found, slot)) => {
                track.runs(&found, now());
                track.report.restarts += u32::from(again);
                match found.state {
                    FoundState::Running => self.wait_until_ready(&found, Some(slot)),
                    FoundState::Ended { .. } => self.ended(servo, found.state),
                }
            }
            // Another program has taken the port meanwhile: try another port, the first times without a backoff.
            Err(StartFailure::PortTaken(reason)) => {
                tracing::info!(%servo, reason, "trying another port");
                let mut retry_at = track.crashed(now());
                if track.crashes <= PORT_TRIES && !is_one_off {
                    retry_at = now();
                    track.report.status = ServoStatus::Starting;
                } else {
                    track.report.status = could_not_start(reason);
                }
                track.phase = Phase::Failed { retry_at };
                self.journal(|memory| {
                    memory.ports.release(servo, now());
                });
            }
            Err(StartFailure::Other(reason)) => {
                track.cannot_start(reason);
            }
        }
        // It may have ended meanwhile: events are ignored while a servo is being started.
        self.refresh();
    }

    pub(super) fn stopped(&mut self, servo: ServoId, removed: bool, result: Result<(), RuntimeError>) {
        let wanted = self.spec(servo).is_some_and(|spec| spec.desired.is_run());
        let Some(track) = self.settle(servo) else { return };
        match result {
            Err(error) => {
                tracing::warn!(%error, "cannot stop or remove a servo; trying again");
                let retry_at = track.crashed(now());
                track.phase = Phase::Ended { retry_at };
                // Let the next list decide on its real state.
                track.settled = 0;
            }
            Ok(()) if removed => {
                track.phase = Phase::Absent;
                track.origin = None;
                track.probe = None;
                track.report.address = None;
                if !wanted {
                    track.report.status = ServoStatus::Gone;
                    self.journal(|memory| {
                        memory.ports.release(servo, now());
                    });
                } else if !matches!(track.report.status, ServoStatus::Exited(_)) {
                    // Otherwise the reason why it was stopped remains until it runs again.
                    track.report.status = ServoStatus::Starting;
                }
            }
            Ok(()) => {
                let retry_at = track.crashed(now());
                track.phase = Phase::Ended { retry_at };
            }
        }
        self.refresh();
    }

    pub(super) fn probed(&mut self, servo: ServoId, attempt: u64, check: Check, result: Result<ServoStatus, Exit>) {
        let address = self.journal.memory().ports.of(servo).map(|port| SocketAddr::new(self.listen.listen_ip, port));
        let other_ports = self.journal.memory().ports.others_of(servo);
        let Some(track) = self.tracks.get_mut(&servo) else { return };
        if track.attempt != attempt || track.phase != Phase::Running {
            return;
        }
        track.probe = None;
        match result {
            Ok(status) => {
                let healthy = status == ServoStatus::Ready;
                track.report.status = status;
                (track.report.address, track.report.other_ports) = (address, other_ports);
                if check.host.is_some() || check.command.is_some() {
                    let token = track.begin_probe();
                    self.tasks.keep_checking(servo, attempt, check, healthy, token);
                }
            }
            Err(exit) => self.not_ready(servo, exit),
        }
    }

    fn not_ready(&mut self, servo: ServoId, exit: Exit) {
        let grace = self.spec(servo).map_or(UNREADY_GRACE, |spec| spec.grace.min(UNREADY_GRACE));
        let Some(track) = self.tracks.get_mut(&servo) else { return };
        tracing::info!(%servo, reason = exit.reason, "the servo did not become ready; stopping it");
        track.report.status = ServoStatus::exited(exit);
        track.phase = Phase::Busy;
        self.stop(servo, grace, false);
    }

    /// Starts a servo again in a new container, because of what it has written into the old one.
    pub(super) fn replace_writer(&mut self, servo: ServoId, written: MemoryBytes, why: &str) {
        // A one-off never runs twice; its files stay until its result was read.
        let is_one_off = self.journal.memory().begun.contains_key(&servo);
        let grace = self.spec(servo).map_or(UNREADY_GRACE, |spec| spec.grace);
        let Some(track) = self.tracks.get_mut(&servo).filter(|track| track.phase == Phase::Running) else { return };
        let reason = format!("stopped, {why}, and it had written {written} into its container");
        tracing::warn!(%servo, reason, "replacing a servo");
        track.report.status = ServoStatus::exited(Exit { code: -1, reason, last_lines: Vec::new() });
        track.report.address = None;
        track.report.restarts += u32::from(!is_one_off);
        (track.phase, track.probe) = (Phase::Busy, None);
        self.stop(servo, grace, !is_one_off);
    }

    /// If the servo exits now, the runtime is the cause.
    pub(super) fn interrupt(&mut self, servo: ServoId) {
        let is_running = self.tracks.get(&servo).is_some_and(|track| track.phase == Phase::Running);
        if is_running && let Some(track) = self.settle(servo) {
            track.is_interrupted = true;
        }
    }

    /// The servo's process has ended without being stopped.
    pub(super) fn ended(&mut self, servo: ServoId, state: FoundState) {
        let spec = self.spec(servo).cloned();
        let kept = self.journal.memory().begun.get(&servo).cloned().flatten();
        let Some(track) = self.settle(servo) else { return };
        let routed = track.report.address.is_some();
        let ran = (track.running_since != Timestamp(0)).then(|| now().since(track.running_since));
        let retry_at = track.crashed(now());
        track.phase = Phase::Ended { retry_at };
        let completion = spec.as_ref().filter(|spec| !spec.one_off).map(|spec| spec.container.completion);
        track.has_completed = completion.is_some_and(|completion| {
            kept.is_some()
                || matches!(state, FoundState::Ended { code: Some(code), .. } if completion.applies(code, ran))
        });
        if let Some(exit) = kept {
            // An earlier run of the agent has already reported its exit.
            track.report.status = ServoStatus::exited(exit);
            return;
        }
        let is_out_of_memory = matches!(state, FoundState::Ended { out_of_memory: true, .. });
        let mut exit = track::exit(state, ran, spec.as_ref());
        // The code of a one-off or of a completed job is its result.
        let is_restarted = completion.is_some() && !track.has_completed;
        let was_unobserved = ran.is_none();
        if is_restarted && (track.is_interrupted || was_unobserved) && !is_out_of_memory {
            exit.code = Exit::INTERRUPTED;
            if track.is_interrupted {
                exit.reason = format!("was stopped by Docker ({})", exit.reason);
            }
        }
        // Report a routed servo immediately, as balancers must know. The others are reported once their last lines are
        // read.
        if routed {
            track.report.status = ServoStatus::exited(exit.clone());
        }
        let attempt = track.attempt;
        track.awaits_last_lines = true;
        if track.has_completed {
            // So that it does not run again after a restart of the agent.
            self.journal(|memory| memory.begun.extend([(servo, Some(exit.clone()))]));
        }
        let owner = spec.filter(|spec| spec.one_off).map(|spec| spec.data_owner().clone());
        self.tasks.report_exit(servo, attempt, exit, owner);
    }

    /// The servo's container was removed, but not by this agent.
    pub(super) fn vanished(&mut self, servo: ServoId) {
        let spent = self.journal.memory().begun.get(&servo).cloned();
        let Some(track) = self.tracks.get_mut(&servo) else { return };
        tracing::warn!(%servo, "the container of a servo was removed outside Pontoon");
        track.probe = None;
        track.report.address = None;
        track.attempt += 1;
        if let Some(exit) = spent {
            track.phase = Phase::Spent;
            if !matches!(track.report.status, ServoStatus::Exited(_)) {
                track.report.status = ServoStatus::exited(exit.unwrap_or_else(spent_exit));
            }
        } else {
            track.phase = Phase::Absent;
            track.report.restarts += 1;
            track.report.status = ServoStatus::Starting;
        }
    }
}

impl Track {
    fn cannot_start(&mut self, reason: String) {
        tracing::warn!(servo = %self.servo, reason, "cannot start a servo");
        let retry_at = self.crashed(now());
        self.phase = Phase::Failed { retry_at };
        self.report.status = could_not_start(reason);
    }
}

fn could_not_start(reason: String) -> ServoStatus {
    ServoStatus::exited(Exit { code: Exit::NOT_STARTED, reason, last_lines: Vec::new() })
}
