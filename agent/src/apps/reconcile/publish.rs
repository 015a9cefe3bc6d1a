//! Publishes the reconciler's state for the session, log readers and builds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pontoon_model::{Assignment, BuildId, BuildOutcome, BuildSpec, Digest, Exit, ServoReport, ServoStatus};
use tokio::sync::watch;

use super::Reconciler;
use crate::board::Board;
use crate::runtime::OwnNetwork;

impl Reconciler {
    pub(super) fn publish(&mut self) {
        let memory = self.journal.memory();
        let assignment = memory.assignment.as_ref();
        let mut board = Board {
            generation: assignment.map_or(0, |assignment| assignment.generation),
            servos: self.tracks.values().map(|track| (track.servo, Arc::new(track.report.clone()))).collect(),
            one_offs: assignment
                .iter()
                .flat_map(|assignment| &assignment.servos)
                .filter(|spec| spec.one_off)
                .map(|spec| spec.id)
                .collect(),
            members: assignment
                .iter()
                .flat_map(|assignment| &assignment.servos)
                .filter(|spec| spec.desired.is_run())
                .filter_map(|spec| Some((spec.id, (spec.app.clone(), spec.member.clone()?))))
                .collect(),
            openings: assignment
                .iter()
                .flat_map(|assignment| &assignment.servos)
                .filter_map(OwnNetwork::with_openings)
                .collect(),
            builds: assignment
                .iter()
                .flat_map(|assignment| &assignment.builds)
                .map(|spec| (spec.id, memory.ended_builds.get(&spec.id).cloned()))
                .collect(),
        };
        if let Some((refused, why)) = &self.refused {
            refuse(refused, why, &mut board);
        }
        let wanted: BTreeMap<BuildId, BuildSpec> = assignment
            .iter()
            .flat_map(|assignment| &assignment.builds)
            .filter(|spec| !memory.ended_builds.contains_key(&spec.id))
            .map(|spec| (spec.id, spec.clone()))
            .collect();
        let needed = assignment.map(needed).unwrap_or_default();
        replace_if_new(&self.outputs.needed, needed);
        replace_if_new(&self.outputs.board, board);
        replace_if_new(&self.outputs.builds, wanted);
    }
}

/// Reports the new servos and builds of an assignment as failed if it could not be written to the journal, so that the
/// controllers place them on other hosts.
fn refuse(assignment: &Assignment, why: &str, board: &mut Board) {
    for spec in assignment.servos.iter().filter(|spec| spec.desired.is_run()) {
        let exit = Exit { code: Exit::NOT_STARTED, reason: why.to_owned(), last_lines: Vec::new() };
        let report = || ServoReport {
            servo: spec.id,
            status: ServoStatus::exited(exit),
            address: None,
            restarts: 0,
            limits_enforced: true,
            waits_for: None,
            other_ports: 0,
        };
        board.servos.entry(spec.id).or_insert_with(|| Arc::new(report()));
    }
    for spec in &assignment.builds {
        let failed = || BuildOutcome::Failed { reason: why.to_owned(), last_lines: Vec::new() };
        board.builds.entry(spec.id).or_insert_with(|| Some(failed()));
    }
}

fn replace_if_new<T: PartialEq>(sender: &watch::Sender<Arc<T>>, new: T) {
    sender.send_if_modified(|old| {
        let changed = **old != new;
        if changed {
            *old = Arc::new(new);
        }
        changed
    });
}

fn needed(assignment: &Assignment) -> BTreeSet<Digest> {
    let bundles = assignment.servos.iter().map(|spec| spec.bundle.digest);
    bundles.chain(assignment.builds.iter().map(|spec| spec.source.digest)).collect()
}
