//! Log drains. The leader sends to them.

use pontoon_model::{LogDrain, LogDrainsRow};

use super::commands::{NoteLogDrain, PutLogDrain, RemoveLogDrain};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn put_log_drain(&mut self, command: &PutLogDrain) -> Outcome {
        let PutLogDrain { name, drain } = command;
        self.check_secret(&drain.url)?;
        if let Some(app) = &drain.app {
            self.app_or_reject(app)?;
        }
        let mut row = self.log_drains.as_deref().cloned().unwrap_or_default();
        if row.drains.len() >= LogDrainsRow::MOST && !row.drains.contains_key(name) {
            return Err(Rejected::conflict(format!(
                "there are {} log drains already, which is the limit; remove one first",
                row.drains.len()
            )));
        }
        // It gets what is written from now on.
        let upto = row.drains.get(name).map_or(self.header.time, |old| old.upto);
        row.drains.insert(name.clone(), LogDrain { upto, dropped: 0, trouble: None, ..drain.clone() });
        self.log_drains = Some(row.into());
        Ok(Reply::Done)
    }

    pub(crate) fn remove_log_drain(&mut self, command: &RemoveLogDrain) -> Outcome {
        let name = &command.name;
        let mut row = self.log_drains.as_deref().cloned().unwrap_or_default();
        if row.drains.remove(name).is_none() {
            return Err(no_drain(name));
        }
        self.log_drains = (!row.drains.is_empty()).then(|| row.into());
        Ok(Reply::Done)
    }

    pub(crate) fn note_log_drain(&mut self, command: &NoteLogDrain) -> Outcome {
        let NoteLogDrain { name, upto, dropped, trouble } = command;
        let mut row = self.log_drains.as_deref().cloned().unwrap_or_default();
        let drain = row.drains.get_mut(name).ok_or_else(|| no_drain(name))?;
        drain.upto = drain.upto.max(*upto);
        drain.dropped += dropped;
        drain.trouble = trouble.clone();
        self.log_drains = Some(row.into());
        Ok(Reply::Done)
    }

    /// Removes the drains of an app that is destroyed.
    pub(crate) fn remove_log_drains_of(&mut self, app: &pontoon_model::AppName) {
        let Some(row) = &self.log_drains else { return };
        if row.drains.values().any(|drain| drain.app.as_ref() == Some(app)) {
            let mut row = LogDrainsRow::clone(row);
            row.drains.retain(|_, drain| drain.app.as_ref() != Some(app));
            self.log_drains = (!row.drains.is_empty()).then(|| row.into());
        }
    }
}

fn no_drain(name: &str) -> Rejected {
    Rejected::not_found(format!("there is no log drain {name}; `pontoon log-drain list` lists the log drains"))
}
