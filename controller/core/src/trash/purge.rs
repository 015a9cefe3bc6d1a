//! Ends the time in the trash.

use std::sync::Arc;

use pontoon_model::accounts::{Email, User};
use pontoon_model::{Copies, Deletion, DeletionId};

use super::commands::{Purge, PurgeReason};
use crate::accounts::commands::Code;
use crate::accounts::sign_in::use_code;
use crate::outcome::Rejected;
use crate::state::{State, Trashed};

impl State {
    pub(crate) fn take_from_trash(&mut self, id: DeletionId) -> Result<Arc<Trashed>, Rejected> {
        self.trash
            .remove(&id)
            .ok_or_else(|| Rejected::not_found(format!("{id} is not in the trash; see `pontoon trash list`")))
    }

    /// Volumes that were set aside stay until somebody prunes them.
    pub(crate) fn purge(&mut self, Purge { deletion, reason }: &Purge) -> Result<(), Rejected> {
        let item = self.take_from_trash(*deletion)?;
        let now = self.header.time;
        match reason {
            PurgeReason::Expired if now < item.deletion.kept_until() => {
                return Err(Rejected::conflict(format!("{deletion} has not been in the trash for 48 hours")));
            }
            PurgeReason::Expired | PurgeReason::OnController => {}
            PurgeReason::SecondFactor { admin, code } => self.use_second_factor(admin, *code)?,
        }
        for row in item.rows.copies() {
            let had_data = self.has_data(&row.app);
            let Copies { snapshots, repositories, leftovers, archive, .. } = row.copies.clone();
            let dumps =
                snapshots.into_iter().filter(|snapshot| snapshot.added.is_none()).map(|snapshot| snapshot.location);
            let others =
                repositories.into_iter().map(|one| one.location).chain(leftovers.into_iter().map(|one| one.location));
            dumps.chain(others).for_each(|location| self.add_leftover(&row.app, location, "it was pruned", Some(now)));
            // The leader deletes the WAL that no base backup needs.
            let histories = archive.histories.into_iter().filter(|history| !history.series.is_empty());
            self.change_copies(&row.app, |copies| drop(copies.archive.histories.splice(..0, histories)));
            if !had_data && !self.predates_rules() {
                self.give_data_back(&row.app, &item.deletion);
            }
        }
        Ok(())
    }

    /// An admin token can make an account, so a new second factor does not count.
    fn use_second_factor(&mut self, admin: &Email, code: Code) -> Result<(), Rejected> {
        let is_old = |user: &&Arc<User>| {
            user.totp.as_ref().is_some_and(|totp| self.header.time.since(totp.since) >= Deletion::KEPT)
        };
        let mut user = User::clone(self.user(admin).filter(is_old).ok_or_else(|| {
            Rejected::conflict(
                "this needs a second factor that is 48 hours old; or run `sudo pontoon trash purge` on a controller",
            )
        })?);
        use_code(&mut user, code)?;
        self.users.insert(admin.clone(), user.into());
        Ok(())
    }
}
