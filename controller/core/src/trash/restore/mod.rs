//! Creates what is in the trash again, through the functions that commands use, and under the same rules.
//!
//! It has two halves. [`State::returning`] shows a controller what the first one brings back, so that it can seal
//! today's passwords and shared variables for the second.

pub(crate) mod apps;
mod data;
mod links;
mod project;
mod successors;

use pontoon_model::{AppName, Deleted, DeletionId, Link};

use super::Notes;
use super::commands::Undelete;
use crate::outcome::Rejected;
use crate::state::{State, Trashed};

/// What has come back, so far without links and with the variables that it had.
#[derive(Debug, Clone)]
pub struct Returning {
    pub apps: Vec<AppName>,
    /// Those whose two apps exist now.
    pub links: Vec<ReturningLink>,
    notes: Notes,
}

#[derive(Debug, Clone)]
pub struct ReturningLink {
    pub from: AppName,
    pub name: String,
    pub link: Link,
}

impl State {
    pub(crate) fn undelete(&mut self, command: &Undelete) -> Result<Notes, Rejected> {
        if self.predates_rules() {
            return self.undelete_v6(command.deletion);
        }
        let Returning { apps, links, mut notes } = self.take_out(command.deletion)?;
        let unlinked = self.clone();
        let linked = self.restore_links(&links, &command.variables, &mut notes);
        for app in &apps {
            self.bring_up_to_date(app, &command.variables.get(app).cloned().unwrap_or_default())?;
        }
        for app in linked.iter().filter(|app| !apps.contains(app)) {
            self.deploy_with_links(app, &unlinked, &mut notes)?;
        }
        Ok(notes)
    }

    pub(super) fn take_out(&mut self, id: DeletionId) -> Result<Returning, Rejected> {
        let item = self.take_from_trash(id)?;
        let Trashed { deletion, rows } = &*item;
        let mut notes = Notes::new();
        match &deletion.what {
            Deleted::Project(name) => self.restore_project(&item, name, &mut notes)?,
            _ => self.check_project_is_there(&item)?,
        }
        rows.apps().try_for_each(|app| self.check_name_is_free(&app.name, deletion))?;
        self.restore_data(&item, &mut notes)?;
        rows.apps().try_for_each(|app| self.restore_app(app, rows, &mut notes))?;
        let links = self.returning_links(&item, &mut notes);
        notes.extend(self.notes_on_successors(deletion, rows));
        if deletion.tokens > 0 {
            let what = &deletion.what;
            notes.push(format!("the tokens for {what} stay revoked; `pontoon token create` makes new ones"));
        }
        Ok(Returning { apps: rows.apps.keys().cloned().collect(), links, notes })
    }
}
