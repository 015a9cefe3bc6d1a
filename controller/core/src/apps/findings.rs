//! The state's part in findings, which are otherwise made from what agents report (decision 0066).

use pontoon_model::{AppId, Servo};

use super::commands::DismissFinding;
use crate::level::ADOPTION;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Begins the id of the finding for data at a path. Whoever dismisses it calls that data disposable.
pub const NO_VOLUME: &str = "no_volume:";
const MOST_DISMISSED: usize = 100;
/// In bytes.
const LONGEST_ID: usize = 500;

impl State {
    pub(crate) fn dismiss_finding(
        &mut self,
        DismissFinding { app: name, id, is_dismissed }: &DismissFinding,
    ) -> Outcome {
        let mut app = self.app_or_reject(name)?;
        if id.len() > LONGEST_ID {
            return Err(Rejected::invalid(format!("the id of a finding has at most {LONGEST_ID} bytes")));
        }
        app.dismissed.remove(id);
        app.dismissed.extend(is_dismissed.then(|| id.clone()));
        if *is_dismissed && app.dismissed.len() > MOST_DISMISSED {
            return Err(Rejected::conflict(format!(
                "{name} has {MOST_DISMISSED} dismissed findings, the limit; \
                 bring one back with `pontoon finding restore`"
            )));
        }
        self.put_app(app);
        if self.feature_level() >= ADOPTION && id.starts_with(NO_VOLUME) {
            self.apply_disposable(name);
        }
        Ok(Reply::Done)
    }

    /// See [`pontoon_model::ServoSpec::keeps_files_for`].
    pub fn keeps_files_for(&self, servo: &Servo) -> Option<AppId> {
        self.owner_of_files(servo).filter(|_| servo.one_off.is_none())
    }

    /// The same for a person's command, whose data waits for a decision. A job would leave a copy with each run.
    pub fn sets_aside_for(&self, servo: &Servo) -> Option<AppId> {
        let is_command = servo.one_off.is_some() && servo.process == pontoon_model::ProcessName::run();
        self.owner_of_files(servo).filter(|_| is_command && self.feature_level() >= ADOPTION)
    }

    /// What a preview has written must not reach the live app.
    fn owner_of_files(&self, servo: &Servo) -> Option<AppId> {
        let (app, settings) = (self.app(&servo.app)?, &self.release(&servo.app, servo.release)?.settings);
        let is_preview = match self.feature_level() >= ADOPTION {
            true => self.deployment(servo.deployment).is_some_and(|row| row.is_preview),
            false => settings.preview.is_some() && !app.been_live.contains(&servo.release),
        };
        let has_users_files = settings.service.is_none() && !is_preview;
        has_users_files.then_some(app.id)
    }
}
