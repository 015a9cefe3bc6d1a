//! Applies a command only if it keeps the rules of the state.

use super::needs_deduplication;
use crate::command::{Advance, Command};
use crate::operations::image_update;
use crate::outcome::Outcome;
use crate::rules;
use crate::state::State;

impl State {
    pub(super) fn apply_within_rules(&mut self, command: &Command) -> Outcome {
        if self.predates_rules() || !can_be_refused(command) {
            return self.apply_command(command);
        }
        let mut trial = self.clone();
        let reply = trial.apply_command(command)?;
        rules::check(self, &trial)?;
        image_update::note_changed_writers(self, &mut trial);
        self.adopt(trial);
        Ok(reply)
    }
}

/// Reports and plans record or continue what has been accepted, and stopping something must always be possible.
fn can_be_refused(command: &Command) -> bool {
    match command {
        Command::AdvanceOperation(command) => matches!(command.advance, Advance::Begin(_) | Advance::Revert(_)),
        Command::AdvanceVolumeTask(_)
        | Command::AdvanceWalArchive(_)
        | Command::AdvanceReplica(_)
        | Command::NoteOlderFolders(_)
        | Command::CancelOperation(_)
        | Command::CancelProjectDeploy(_)
        | Command::CancelDeployment(_)
        | Command::CancelBuild(_) => false,
        _ => needs_deduplication(command),
    }
}
