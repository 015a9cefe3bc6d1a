//! Keeps two people who edit the same settings from overwriting each other.
//!
//! A revision is a hash of the settings, so nothing is stored for it. Log entries contain revisions: what goes into one must not
//! change once it is released.

use std::fmt;

use pontoon_model::{AppName, Digest, ProjectName};

use crate::command::{ChangeEnv, StageEnv};
use crate::{Command, KeyedCommand, Rejected, State};

/// Settings that people edit together.
#[derive(Debug, Clone, Copy)]
pub enum Edited<'a> {
    Variables(&'a AppName),
    Scale(&'a AppName),
    Autoscale(&'a AppName),
    Jobs(&'a AppName),
    Limits(&'a AppName),
    Git(&'a AppName),
    Project(&'a ProjectName),
    Quota(&'a ProjectName),
    Backups,
    Acme,
    Pools,
    SignIn,
}

impl<'a> Edited<'a> {
    fn by(command: &'a Command) -> Option<Self> {
        Some(match command {
            Command::ChangeEnv(ChangeEnv { app, .. }) | Command::StageEnv(StageEnv { app, .. }) => Self::Variables(app),
            Command::SetScale(command) => Self::Scale(&command.app),
            Command::SetAutoscale(command) => Self::Autoscale(&command.app),
            Command::SetJob(command) => Self::Jobs(&command.app),
            // Its other settings have a version.
            Command::SetAccess(command) => Self::Limits(&command.app),
            Command::ChangeGit(command) => Self::Git(&command.app),
            Command::ChangeProject(command) => Self::Project(&command.project),
            Command::SetQuota(command) => Self::Quota(&command.project),
            Command::SetBackups(_) => Self::Backups,
            Command::SetAcme(_) => Self::Acme,
            Command::PutPool(_) => Self::Pools,
            Command::ChangeSignIn(_) => Self::SignIn,
            _ => return None,
        })
    }
}

impl fmt::Display for Edited<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variables(app) => write!(f, "the variables of {app}"),
            Self::Scale(app) => write!(f, "the scale of {app}"),
            Self::Autoscale(app) => write!(f, "the autoscaling rules of {app}"),
            Self::Jobs(app) => write!(f, "the cron jobs of {app}"),
            Self::Limits(app) => write!(f, "the limits of {app}"),
            Self::Git(app) => write!(f, "the git settings of {app}"),
            Self::Project(project) => write!(f, "the variables or grants of {project}"),
            Self::Quota(project) => write!(f, "the quota of {project}"),
            Self::Backups => f.write_str("the backup settings"),
            Self::Acme => f.write_str("the ACME settings"),
            Self::Pools => f.write_str("a pool"),
            Self::SignIn => f.write_str("the sign-in settings"),
        }
    }
}

impl State {
    pub fn revision(&self, edited: Edited<'_>) -> Digest {
        let rules = |app| self.autoscale_of(app).map(|row| &row.rules).filter(|rules| !rules.is_empty());
        match edited {
            Edited::Variables(app) => Digest::of_json(&self.app(app).map(|app| &app.env)),
            Edited::Scale(app) => {
                // The autoscaler's changes are nobody's edit.
                let is_manual = |process| rules(app).is_none_or(|rules| !rules.contains_key(process));
                let all = self.app(app).into_iter().flat_map(|app| &app.scale);
                let edits =
                    all.map(|(process, scale)| (process, scale.size, is_manual(process).then_some(&scale.count)));
                Digest::of_json(&Vec::from_iter(edits))
            }
            Edited::Autoscale(app) => Digest::of_json(&rules(app)),
            Edited::Jobs(app) => Digest::of_json(&self.app(app).map(|app| &app.jobs)),
            Edited::Limits(app) => Digest::of_json(&self.edge().access_of(app).0.limits),
            Edited::Git(app) => Digest::of_json(&self.git_of(app).map(|row| row.generation)),
            Edited::Project(name) => Digest::of_json(&self.project(name).map(|row| (&row.variables, &row.grants))),
            Edited::Quota(name) => Digest::of_json(&self.project(name).map(|row| &row.quota)),
            Edited::Backups => Digest::of_json(&self.backups().map(|row| &row.target)),
            Edited::Acme => Digest::of_json(&self.acme().row().map(|row| row.version)),
            Edited::Pools => Digest::of_json(&Vec::from_iter(self.pools().map(|row| (&row.name, &row.settings)))),
            Edited::SignIn => Digest::of_json(self.sign_in_settings()),
        }
    }

    /// A retry gets its first answer, although it has changed the revision itself.
    pub(crate) fn check_revision(&self, expected: Option<Digest>, next: &KeyedCommand) -> Result<(), Rejected> {
        let Some(expected) = expected.filter(|_| !self.has_answered(next.key)) else { return Ok(()) };
        match Edited::by(&next.command) {
            Some(edited) if self.revision(edited) == expected => Ok(()),
            Some(edited) => Err(Rejected::conflict(format!(
                "somebody else has changed {edited} meanwhile, so your change was not applied; check it, and send it again"
            ))),
            None => Err(Rejected::invalid("this change has no revision; send it without one")),
        }
    }
}
