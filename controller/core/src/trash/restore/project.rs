//! Brings back a project, with its members and the data that it has left.

use std::sync::Arc;

use pontoon_model::{Deleted, Deletion, Project, ProjectName, Quota};

use crate::outcome::Rejected;
use crate::state::{State, Trashed};
use crate::trash::Notes;

impl State {
    /// Nothing comes back into another project, even if that has the same name.
    pub(super) fn check_project_is_there(&self, Trashed { deletion, rows }: &Trashed) -> Result<(), Rejected> {
        let (what, project) = (&deletion.what, self.project_of_deletion(deletion));
        let is_its_removal = |other: &&Deletion| {
            matches!(other.what, Deleted::Project(_)) && other.owner == deletion.owner && other.id > deletion.id
        };
        // A removal may leave a row with the variables, but not the group whose volumes a compose service needs.
        let has_group = project.as_ref().and_then(|name| self.project(name)).is_some_and(|row| row.group.is_some());
        let lacks_group = !rows.projects.is_empty() && !has_group;
        let lacks_project = project.is_none() && deletion.project.is_some();
        match self.trash().find(is_its_removal) {
            Some(removal) if lacks_project || lacks_group => Err(Rejected::conflict(format!(
                "the project of {what} was removed; restore that first, with `pontoon trash restore {}`",
                removal.id
            ))),
            None if lacks_project => Err(Rejected::conflict(format!(
                "the project of {what} was removed for good, and no other project may get what it had"
            ))),
            _ => Ok(()),
        }
    }

    pub(super) fn restore_project(
        &mut self,
        Trashed { deletion, rows }: &Trashed,
        name: &ProjectName,
        notes: &mut Notes,
    ) -> Result<(), Rejected> {
        let mut row = rows.project_or_reject(name)?;
        self.check_project_names_are_free(&row, deletion)?;
        let owners = self.copies.keys().chain(self.volumes.keys());
        let own_data = Vec::from_iter(owners.filter(|owner| self.owner_id(owner) == Some(row.id)).cloned());
        // Its removal may have left a row, which people may have changed since.
        if let Some(left) = self.project(name) {
            row.variables = left.variables.clone().into_iter().chain(row.variables).collect();
            row.is_locked = left.is_locked;
            row.shared.extend(left.shared.iter().cloned());
            if row.services.is_empty() && left.group.is_some() {
                row.group.clone_from(&left.group);
            }
            if left.quota != Quota::default() {
                row.quota = left.quota;
            }
        }
        row.has_name_since = self.index();
        row.former_apps.clear();
        row.group.iter_mut().for_each(|group| group.left_behind.clear());
        let group = row.group.as_ref().map(|group| group.name.clone());
        self.projects.insert(name.clone(), row.into());
        own_data.iter().for_each(|owner| self.give_data(owner, name));
        if let Some(group) = &group {
            self.forget_former_app(group);
            self.follow_volumes(group);
        }
        self.restore_members(deletion, name);
        rows.git.values().filter(|row| row.is_compose).for_each(|row| self.reconnect(row, notes));
        Ok(())
    }

    fn check_project_names_are_free(&self, row: &Project, deletion: &Deletion) -> Result<(), Rejected> {
        let (name, id) = (&row.name, deletion.id);
        if self.project(name).is_some_and(|now| now.id != row.id) || self.apps_in(name).next().is_some() {
            return Err(Rejected::conflict(format!(
                "there is a project {name} again; remove that first, then run `pontoon trash restore {id}`"
            )));
        }
        match row.group.as_ref().filter(|group| self.is_used_by_other_than(&group.name, Some(row.id))) {
            None => Ok(()),
            Some(group) => Err(self.belongs_to_another(&group.name, deletion)),
        }
    }

    pub(crate) fn restore_members(&mut self, deletion: &Deletion, name: &ProjectName) {
        for (email, role) in &deletion.members {
            if let Some(user) = self.users.get_mut(email) {
                Arc::make_mut(user).roles.projects.insert(name.clone(), *role);
            }
        }
        for (group, role) in &deletion.groups {
            self.sign_in_mut().groups.entry(group.clone()).or_default().projects.insert(name.clone(), *role);
        }
    }
}
