//! Shows a controller what a restore would do, before it proposes one.

use pontoon_model::{Deleted, DeletionId, Downgrade};

use super::commands::Undelete;
use super::{Notes, Returning};
use crate::level::{self, RULES};
use crate::outcome::Rejected;
use crate::rules;
use crate::state::State;

impl State {
    /// What comes back, and the state from which to take today's variables for it.
    pub fn returning(&self, id: DeletionId) -> Result<(Returning, Self), Rejected> {
        let mut trial = self.at_level(RULES);
        if self.feature_level() < RULES {
            trial.add_ids_and_permits();
        }
        let returning = trial.take_out(id)?;
        if self.feature_level() < RULES {
            self.check_takes_no_domain(id, &trial)?;
        }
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

    /// Below level 7 a restore cannot leave out a domain that is near one of another project by now.
    fn check_takes_no_domain(&self, id: DeletionId, restored: &Self) -> Result<(), Rejected> {
        let had = self.trash.get(&id).into_iter().flat_map(|item| item.rows.edge.domains());
        let mut left_out = had.filter(|row| restored.edge.domain(&row.domain).is_none());
        let Some(row) = left_out.find(|row| rules::domains::check_free(restored, &row.app, &row.domain).is_err())
        else {
            return Ok(());
        };
        let what =
            format!("another project has taken {} or a name near it, and a restore without it", row.domain.host());
        Err(Rejected::conflict(level::refusal(&what, RULES)))
    }

    /// Below level 7 a project comes back only after the files that were pruned when it had gone. Newest first.
    pub fn files_to_restore_first(&self, id: DeletionId) -> Vec<DeletionId> {
        let Some(item) = self.trash.get(&id) else { return Vec::new() };
        if self.feature_level() >= RULES || !matches!(item.deletion.what, Deleted::Project(_)) {
            return Vec::new();
        }
        let mut later = self.later_deletions_of_data_v6(item);
        later.retain(|id| self.deletion(*id).is_some_and(|deletion| deletion.project.is_none()));
        later
    }
}
