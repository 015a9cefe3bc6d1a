//! Carries out the actions that `diff` computes. What must not be lost is written to the journal first.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::TcpListener;

use pontoon_model::{Assignment, CollectMap, Exit, ServoId, ServoSpec, ServoStatus};

use super::track::{self, Phase, Track};
use super::{Reconciler, now, spent_exit};
use crate::apps::diff::{self, Action, Container};
use crate::runtime::{Found, FoundState};

impl Reconciler {
    /// Starts and stops servos to match the assignment, and publishes the new state.
    pub(super) fn pass(&mut self) {
        if let Some(assignment) = self.journal.memory().assignment.clone() {
            self.pass_orders_to_mirrors(&assignment);
            self.mark_spent(&assignment);
            let have: Vec<Container> = self.tracks.values().filter_map(Track::container).collect();
            let actions = diff::diff(&assignment, &have, now());
            self.act(&assignment, actions);
            let wanted: BTreeSet<ServoId> = assignment.servos.iter().map(|spec| spec.id).collect();
            self.tracks.retain(|servo, track| track.phase != Phase::Absent || wanted.contains(servo));
        }
        self.journal_exits();
        self.observe();
        self.publish();
    }

    /// Before any servo starts. A hold must be in the journal, but its end counts also if the disk is full.
    fn pass_orders_to_mirrors(&self, assignment: &Assignment) {
        let Some(mirrors) = self.tasks.runtime.mirrors() else { return };
        let newer = self.refused.iter().flat_map(|(refused, _)| refused.mirrors.clone());
        let mut orders = assignment.mirrors.clone();
        orders.extend(newer.filter(|(_, orders)| orders.hold().is_none()));
        if *mirrors.orders.borrow() != orders {
            mirrors.orders.send_replace(orders);
        }
    }

    /// Marks one-offs that were started and have no container any more: they have run.
    fn mark_spent(&mut self, assignment: &Assignment) {
        for spec in &assignment.servos {
            if self.tracks.contains_key(&spec.id) {
                continue;
            }
            if let Some(exit) = self.journal.memory().begun.get(&spec.id) {
                let mut track = Track::new(spec.id);
                track.phase = Phase::Spent;
                track.report.status = ServoStatus::exited(exit.clone().unwrap_or_else(spent_exit));
                self.tracks.insert(spec.id, track);
            }
        }
    }

    /// Writes the exits of one-offs to the journal before they are reported, so that they survive the removal of the
    /// containers.
    fn journal_exits(&mut self) {
        let begun = &self.journal.memory().begun;
        let new: Vec<(ServoId, Exit)> = begun
            .iter()
            .filter_map(|(servo, kept)| match &self.tracks.get(servo)?.report.status {
                ServoStatus::Exited(exit) if kept.as_ref() != Some(exit) => Some((*servo, Exit::clone(exit))),
                _ => None,
            })
            .collect();
        if !new.is_empty() {
            self.journal(|memory| memory.begun.extend(new.into_iter().map(|(servo, exit)| (servo, Some(exit)))));
        }
    }

    /// Writes exits that were not reported yet to the journal, before the containers are removed.
    pub(super) fn journal_unseen_exits(&mut self, found: &[Found]) {
        let unseen: Vec<(ServoId, Exit)> = found
            .iter()
            .filter(|found| found.state != FoundState::Running)
            .filter(|found| self.journal.memory().begun.get(&found.servo).is_some_and(Option::is_none))
            .map(|found| (found.servo, track::exit(found.state, None, self.spec(found.servo))))
            .collect();
        if !unseen.is_empty() {
            self.journal(|memory| memory.begun.extend(unseen.into_iter().map(|(servo, exit)| (servo, Some(exit)))));
        }
    }

    fn act(&mut self, assignment: &Assignment, mut actions: Vec<Action>) {
        let specs: BTreeMap<ServoId, &ServoSpec> = assignment.servos.iter().map(|spec| (spec.id, spec)).collect_map();
        let must_wait = |action: &mut Action| {
            let (Action::Prepare(servo) | Action::Start(servo) | Action::Restart(servo)) = action else { return false };
            specs.get(servo).is_some_and(|spec| !spec.volumes.values().all(|mount| self.serials.admit(&mount.folder)))
        };
        self.awaits_serials = actions.extract_if(.., must_wait).count() > 0;
        let ready = self.lease_ports(&specs, &actions);
        for action in actions {
            match action {
                Action::Prepare(servo) => {
                    let Some(spec) = specs.get(&servo) else { continue };
                    let track = self.tracks.entry(servo).or_insert_with(|| Track::new(servo));
                    track.phase = Phase::Busy;
                    track.report.status = ServoStatus::Starting;
                    self.tasks.prepare((*spec).clone(), self.journal.memory().ports.of(servo).filter(|_| ready));
                }
                Action::Start(servo) | Action::Restart(servo) => {
                    let (Some(spec), true) = (specs.get(&servo), ready) else { continue };
                    let port = self.journal.memory().ports.of(servo).filter(|_| spec.listens);
                    let track = self.tracks.entry(servo).or_insert_with(|| Track::new(servo));
                    let again = matches!(action, Action::Restart(_));
                    if spec.listens && port.is_none() {
                        continue;
                    }
                    // Without a free slot, the servo is started in a later pass, when another one is ready.
                    let Some(slot) = self.tasks.starter.slot() else { continue };
                    track.phase = Phase::Busy;
                    track.report.status = ServoStatus::Starting;
                    self.tasks.start((*spec).clone(), port, again, slot);
                }
                Action::Stop { servo, grace } => {
                    if let Some(track) = self.tracks.get_mut(&servo) {
                        track.phase = Phase::Busy;
                        track.probe = None;
                        self.stop(servo, grace, true);
                    }
                }
                Action::Gone(servo) => {
                    let track = self.tracks.entry(servo).or_insert_with(|| Track::new(servo));
                    track.report.status = ServoStatus::Gone;
                }
            }
        }
    }

    /// Assigns ports to all servos that are about to start, and writes them to the journal first. Returns whether that
    /// worked.
    fn lease_ports(&mut self, specs: &BTreeMap<ServoId, &ServoSpec>, actions: &[Action]) -> bool {
        let starting: Vec<&ServoSpec> = actions
            .iter()
            .filter_map(|action| match action {
                Action::Start(servo) | Action::Restart(servo) => specs.get(servo).copied(),
                Action::Prepare(servo) => specs.get(servo).copied().filter(|spec| diff::can_overlap(spec)),
                _ => None,
            })
            .collect();
        if starting.is_empty() {
            return true;
        }
        let listen = self.listen.clone();
        let mut failures = Vec::new();
        let written = self.try_journal(|memory| {
            for spec in starting {
                if spec.one_off {
                    memory.begun.entry(spec.id).or_default();
                }
                if spec.listens {
                    let pick = |count| rand::random_range(0..count);
                    // Another error, such as a wrong `listen_ip`, is reported by the start itself.
                    let is_taken = |error: io::Error| error.kind() == io::ErrorKind::AddrInUse;
                    let free = |port| !TcpListener::bind((listen.listen_ip, port)).is_err_and(is_taken);
                    let wanted = (spec.id, spec.container.other_port_count());
                    if let Err(error) = memory.ports.lease(wanted, &listen.ports.0, now(), pick, free) {
                        failures.push((spec.id, error.to_string()));
                    }
                }
            }
        });
        for (servo, reason) in failures {
            let track = self.tracks.entry(servo).or_insert_with(|| Track::new(servo));
            let retry_at = track.crashed(now());
            track.phase = Phase::Failed { retry_at };
            track.report.status = ServoStatus::exited(Exit { code: Exit::NOT_STARTED, reason, last_lines: Vec::new() });
        }
        written.is_ok()
    }
}
