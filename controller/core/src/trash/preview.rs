//! Shows a controller what a restore would do, before it proposes one.

use pontoon_model::{Deleted, DeletionId, Downgrade};

use super::commands::Undelete;
use super::{Notes, Returning};
use crate::outcome::Rejected;
use crate::rules;
use crate::state::State;

impl State {
    /// What comes back, and the state from which to take today's variables for it.
    pub fn returning(&self, id: DeletionId) -> Result<(Returning, Self), Rejected> {
        let mut trial = self.clone();
        let returning = trial.take_out(id)?;
        Ok((returning, trial))
    }

    /// What the command would say.
    pub fn preview_undelete(&self, command: &Undelete) -> Result<Notes, Rejected> {
        let mut trial = self.clone();
        let mut notes = trial.undelete(command)?;
        rules::check(self, &trial)?;
        notes.extend(self.notes_on_unrecorded_files(command.deletion, &trial));
        notes.extend(self.downgrade_by_restore(command.deletion).as_ref().map(Downgrade::as_result));
        notes.dedup();
        Ok(notes)
    }

    /// Only a volume takes the place of files that a service has now.
    pub fn downgrade_by_restore(&self, id: DeletionId) -> Option<Downgrade> {
        let Deleted::Volume(volume) = &self.deletion(id)?.what else { return None };
        let present = self.postgres_version(&volume.app)?;
        let (_, restored) = self.returning(id).ok()?;
        Downgrade::between(&volume.app, present, restored.postgres_version(&volume.app)?)
    }
}
