//! Shows in the backup target that this cluster runs, until a rescue fences it off (docs/decisions/0053).

use pontoon_core::command::NoteFence;
use pontoon_core::{State, level};
use pontoon_model::Place;
use tokio::time::{sleep, timeout};

use super::task::BackupMaker;
use super::writers::MARK_EVERY;
use super::{Target, TargetError};
use crate::leader::{LeaderTask, Term};

pub(crate) struct Presence(pub(crate) BackupMaker);

impl LeaderTask for Presence {
    const NAME: &'static str = "the marker in the backup target";

    /// It looks at once, so that a cluster that returns after its rescue learns of that before its first backup.
    async fn lead(&mut self, _: &Term) {
        loop {
            let state = self.0.feed.snapshot();
            let (renewed, ()) = tokio::join!(timeout(MARK_EVERY, self.renew(&state)), sleep(MARK_EVERY));
            // The check of the target reports what lasts.
            if let Ok(Err(error)) = renewed {
                tracing::debug!(%error, "the marker in the backup target was not renewed");
            }
        }
    }
}

impl Presence {
    async fn renew(&self, state: &State) -> Result<(), TargetError> {
        let row = state.backups().filter(|_| state.feature_level() >= level::RESCUE);
        let (Some(row), Some(founding)) = (row, state.trust().founding()) else { return Ok(()) };
        let (target, _) = Target::with_passphrase(&row.target, &self.0.sealing)?;
        let (cluster, own) = (&founding.cluster, state.backup_writer());
        let is_fenced = target.is_fenced(cluster, &own.folder).await?;
        if is_fenced != row.is_fenced {
            let note = NoteFence { url: row.target.url.clone(), is_fenced };
            self.0.proposer.propose(note.into()).await.map_err(|error| TargetError::local(&error))?;
        } else if state.is_target_open() {
            let place = Place::Storage(row.target.url.clone());
            self.0.copier.check_place(&place).await.map_err(|error| TargetError::local(&error))?;
            target.mark(cluster, own, self.0.feed.now()).await?;
        }
        Ok(())
    }
}
