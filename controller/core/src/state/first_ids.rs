//! Tells what belongs to an app from what a destroyed app with the same name has left on hosts.
//!
//! Times cannot do that: the clocks of hosts differ, and the old servos may still print after the new app was created.

use pontoon_model::{AppName, wire};
use serde::{Deserialize, Serialize};

use super::State;

#[wire(kind = 250, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstIdRow {
    pub app: AppName,
    /// No servo or build of the app has a lower id, and all those of earlier apps with its name have.
    pub id: u64,
}

impl State {
    /// As in [`FirstIdRow`]; `None` for an app that was created at an older feature level.
    pub fn first_id_of(&self, app: &AppName) -> Option<u64> {
        self.first_ids.get(app).map(|row| row.id)
    }

    /// For an app that is being created.
    pub(crate) fn record_first_id(&mut self, app: &AppName) {
        if !self.predates_first_ids() {
            self.first_ids.insert(app.clone(), FirstIdRow { app: app.clone(), id: self.header.last_id + 1 }.into());
        }
    }
}
