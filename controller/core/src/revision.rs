//! Keeps two people who edit the same settings from overwriting each other.
//!
//! A revision is a hash of the settings, so nothing is stored for it. Log entries contain revisions: what goes into one must not
//! change once it is released, which `tests/golden/revisions.txt` checks.

use std::fmt;

use pontoon_model::{AppName, Digest, ProjectName};

use crate::accounts::commands::{ChangeUser, UserChange};
use crate::apps::commands::{ChangeEnv, StageEnv};
use crate::command::Command;
use crate::entry::KeyedCommand;
use crate::outcome::Rejected;
use crate::state::State;

/// Settings that people edit together.
#[derive(Debug, Clone, Copy)]
pub enum Edited<'a> {
    Variables(&'a AppName),
    Scale(&'a AppName),
    Autoscale(&'a AppName),
    Jobs(&'a AppName),
    Limits(&'a AppName),
    Git(&'a AppName),
    Labels(&'a AppName),
    Shares(&'a AppName),
    Project(&'a ProjectName),
    Members(&'a ProjectName),
    Quota(&'a ProjectName),
    Network(&'a ProjectName),
    Backups,
    Acme,
    Pools,
    SignIn,
    Admins,
    HostLabels,
    Webhooks,
    LogDrains,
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
            Command::ChangeLabels(command) => Self::Labels(&command.app),
            Command::SetSideRelease(command) => Self::Shares(&command.app),
            Command::ChangeUser(ChangeUser { change: UserChange::SetRole { project, .. }, .. }) => {
                Self::Members(project)
            }
            Command::ChangeProject(command) => Self::Project(&command.project),
            Command::SetProjectNetwork(command) => Self::Network(&command.project),
            Command::SetQuota(command) => Self::Quota(&command.project),
            Command::SetBackups(_) => Self::Backups,
            Command::SetAcme(_) => Self::Acme,
            Command::PutPool(_) => Self::Pools,
            Command::ChangeSignIn(_) => Self::SignIn,
            Command::ChangeUser(ChangeUser { change: UserChange::SetAdmin(_), .. }) => Self::Admins,
            Command::LabelHost(_) => Self::HostLabels,
            Command::PutWebhook(_) => Self::Webhooks,
            Command::PutLogDrain(_) => Self::LogDrains,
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
            Self::Labels(app) => write!(f, "the labels of {app}"),
            Self::Shares(app) => write!(f, "the previews or the canary of {app}"),
            Self::Members(project) => write!(f, "the members of {project}"),
            Self::Project(project) => write!(f, "the variables or grants of {project}"),
            Self::Network(project) => write!(f, "the network of {project}"),
            Self::Quota(project) => write!(f, "the quota of {project}"),
            Self::Backups => f.write_str("the backup settings"),
            Self::Acme => f.write_str("the ACME settings"),
            Self::Pools => f.write_str("a pool"),
            Self::SignIn => f.write_str("the sign-in settings"),
            Self::Admins => f.write_str("the cluster's admins"),
            Self::HostLabels => f.write_str("the labels of a host"),
            Self::Webhooks => f.write_str("an alert"),
            Self::LogDrains => f.write_str("a log drain"),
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
                of_all(all.map(|(process, scale)| (process, scale.size, is_manual(process).then_some(&scale.count))))
            }
            Edited::Autoscale(app) => Digest::of_json(&rules(app)),
            Edited::Jobs(app) => Digest::of_json(&self.app(app).map(|app| &app.jobs)),
            Edited::Limits(app) => Digest::of_json(&self.edge().access_of(app).0.limits),
            Edited::Git(app) => Digest::of_json(&self.git_of(app).map(|row| row.generation)),
            Edited::Labels(app) => Digest::of_json(&self.app(app).map(|app| &app.labels)),
            Edited::Shares(app) => {
                of_all(self.edge().beside_of(app).iter().filter_map(|one| Some((one.release()?, one.share, one.count))))
            }
            Edited::Members(name) => {
                of_all(self.users().filter_map(|user| Some((&user.email, user.roles.projects.get(name)?))))
            }
            Edited::Project(name) => Digest::of_json(&self.project(name).map(|row| (&row.variables, &row.grants))),
            Edited::Quota(name) => Digest::of_json(&self.project(name).map(|row| &row.quota)),
            Edited::Network(name) => Digest::of_json(&self.network_of(name)),
            Edited::Backups => Digest::of_json(&self.backups().map(|row| &row.target)),
            Edited::Acme => Digest::of_json(&self.acme().row().map(|row| row.version)),
            Edited::Pools => of_all(self.pools().map(|row| (&row.name, &row.settings))),
            Edited::SignIn => Digest::of_json(self.sign_in_settings()),
            Edited::Admins => of_all(self.users().filter(|user| user.roles.admin).map(|user| &user.email)),
            Edited::HostLabels => of_all(
                self.hosts().filter(|host| !host.facts.labels.is_empty()).map(|host| (&host.name, &host.facts.labels)),
            ),
            Edited::Webhooks => {
                let all = self.webhooks().into_iter().flat_map(|row| &row.hooks);
                of_all(all.map(|(name, hook)| (name, &hook.url, &hook.events, &hook.app)))
            }
            Edited::LogDrains => {
                let all = self.log_drains().into_iter().flat_map(|row| &row.drains);
                of_all(all.map(|(name, drain)| (name, &drain.url, &drain.app, drain.requests)))
            }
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

fn of_all(settings: impl Iterator<Item: serde::Serialize>) -> Digest {
    Digest::of_json(&Vec::from_iter(settings))
}
