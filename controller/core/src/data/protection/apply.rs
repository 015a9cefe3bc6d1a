//! The commands of protection, and the mirror that new volumes get.

use pontoon_model::{App, AppName, Layout, ProjectName, Release, VolumeAction};

use super::{Change, check, failover, has_mirror, has_unreplicated_data, is_declined, needed, takes_standby};
use crate::data::commands::{NoteSites, Protect, ProtectionScope, SetSecondCopies, StartVolumeTask};
use crate::level::SECOND_COPIES;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn set_second_copies(&mut self, SetSecondCopies { of, is_on }: &SetSecondCopies) -> Outcome {
        match of {
            ProtectionScope::Cluster => self.header.protection.second_copies = Some(*is_on),
            ProtectionScope::Project(name) => self.set_second_copies_of_project(name, *is_on)?,
            ProtectionScope::App(name) => self.set_second_copies_of_app(name, *is_on)?,
        }
        self.drop_unwanted_mirrors();
        Ok(Reply::Done)
    }

    /// The state as it would be with this setting.
    pub fn with_second_copies(&self, setting: &SetSecondCopies) -> Result<Self, Rejected> {
        let mut trial = self.clone();
        trial.set_second_copies(setting).map(|_| trial)
    }

    fn set_second_copies_of_project(&mut self, name: &ProjectName, is_on: bool) -> Result<(), Rejected> {
        if *name == ProjectName::of_other_apps() {
            self.header.protection.of_default_project = Some(is_on);
            return Ok(());
        }
        self.project_or_reject(name)?;
        self.change_project(name, |project| project.second_copies = Some(is_on));
        Ok(())
    }

    fn set_second_copies_of_app(&mut self, name: &AppName, is_on: bool) -> Result<(), Rejected> {
        let owner = self.data_owner(name);
        if is_on && is_declined(self, owner) {
            return Err(Rejected::conflict(format!(
                "{owner} has `replicas = 1` in its pontoon.toml or compose file; remove that, and deploy it again"
            )));
        }
        if let Some(project) = self.group_named(owner).map(|project| project.name.clone()) {
            return self.set_second_copies_of_project(&project, is_on);
        }
        self.put_app(App { second_copies: Some(is_on), ..self.app_or_reject(name)? });
        Ok(())
    }

    /// For somebody who asks for one copy. The cluster must not add another behind their back.
    pub(crate) fn keep_single_copy(&mut self, name: &AppName) -> Result<(), Rejected> {
        if self.feature_level() < SECOND_COPIES {
            return Ok(());
        }
        self.set_second_copies(&SetSecondCopies { of: ProtectionScope::App(name.clone()), is_on: false }).map(drop)
    }

    pub(crate) fn note_sites(&mut self, NoteSites { sites }: &NoteSites) -> Outcome {
        if self.protection().sites.failover != sites.failover {
            self.header.protection.since = self.header.time;
        }
        self.header.protection.sites = sites.clone();
        self.drop_unwanted_mirrors();
        Ok(Reply::Done)
    }

    pub(crate) fn protect(&mut self, Protect { owner }: &Protect) -> Outcome {
        let Some(change) = needed(self, owner) else { return Ok(Reply::Done) };
        check(self, owner, change)?;
        match change {
            Change::Mirror => self.start_volume_task(&StartVolumeTask::new(owner.clone(), VolumeAction::Mirror)),
            Change::RemoveStandby => self.remove_default_standby(owner),
            Change::AddStandby => {
                self.check_replicable(owner, Layout::Two)?;
                self.add_replication(owner, Layout::Two, true);
                self.set_default_mirror(owner, false);
                Ok(Reply::Done)
            }
        }
    }

    fn remove_default_standby(&mut self, owner: &AppName) -> Outcome {
        let lacks_data = self.replication_of(owner).is_some_and(|row| has_unreplicated_data(row));
        self.remove_members(owner)?;
        if lacks_data {
            self.change_copies(owner, |copies| copies.rules_out_standby = true);
        }
        Ok(Reply::Done)
    }

    /// Before a servo of `release` is placed. A mirror can only be put below volumes that no container has.
    pub(crate) fn choose_mirror(&mut self, owner: &AppName, release: &Release, are_unused: bool) {
        let is_possible = !release.settings.declines_replica && self.replication_of(owner).is_none();
        match failover(self, owner).filter(|_| is_possible) {
            None => self.set_default_mirror(owner, false),
            Some(failover) if are_unused && !takes_standby(self, owner, release, failover) => {
                self.set_default_mirror(owner, true);
            }
            Some(_) => {}
        }
    }

    /// Their hosts may take them away at any restart, which the state does not see.
    fn drop_unwanted_mirrors(&mut self) {
        let mirrored = self.copies().filter(|row| row.copies.has_default_mirror).map(|row| &row.app);
        for owner in Vec::from_iter(mirrored.filter(|owner| failover(self, owner).is_none()).cloned()) {
            self.set_default_mirror(&owner, false);
        }
    }

    pub(crate) fn set_default_mirror(&mut self, owner: &AppName, is_mirrored: bool) {
        if has_mirror(self, owner) != is_mirrored {
            self.change_copies(owner, |copies| copies.has_default_mirror = is_mirrored);
        }
    }
}
