//! Which project something belongs to. Names are reused, so what outlives a project refers to it by its id.
//!
//! Below feature level 7 there are no ids, and times are all that is known. Raising the level turns those into ids.

use std::sync::Arc;

use pontoon_model::operations::Operation;
use pontoon_model::{AppName, Deleted, Deletion, Project, ProjectId, ProjectName, Timestamp};

use super::State;
use crate::level::RULES;

impl State {
    /// For a new project or app; 0 below the level that has ids.
    pub(crate) fn next_owner_id(&mut self) -> u64 {
        if self.feature_level() >= RULES {
            self.header.last_owner_id += 1;
        }
        self.header.last_owner_id
    }

    /// `None` if there is no such project, and below the level that has ids.
    pub fn project_id(&self, name: &ProjectName) -> Option<ProjectId> {
        if self.feature_level() < RULES {
            return None;
        }
        if *name == ProjectName::of_other_apps() {
            return Some(ProjectId::default());
        }
        self.project(name).map(|project| project.id)
    }

    pub(crate) fn project_with_id(&self, id: ProjectId) -> Option<ProjectName> {
        if id == ProjectId::default() {
            return Some(ProjectName::of_other_apps());
        }
        self.projects().find(|project| project.id == id).map(|project| project.name.clone())
    }

    /// Like [`State::owning_project`], also if that project was removed.
    pub fn owner_id(&self, name: &AppName) -> Option<ProjectId> {
        match self.owning_project(name) {
            Some(project) => self.project_id(&project),
            None => self.copies_of(name)?.former_project,
        }
    }

    /// The project whose members may see something in the trash; `None` if that was removed.
    pub fn project_of_deletion(&self, deletion: &Deletion) -> Option<ProjectName> {
        if self.feature_level() >= RULES {
            return self.project_with_id(deletion.owner?);
        }
        deletion.project.clone().filter(|name| self.is_same_project_as_at(name, deletion.at))
    }

    /// Whether the project that has the operation's project name now is another one.
    pub fn is_of_namesake(&self, operation: &Operation) -> bool {
        let Some(project) = self.project(&operation.plan.project) else { return false };
        if self.feature_level() >= RULES {
            return operation.owner != Some(project.id);
        }
        !self.is_same_project_as_at(&project.name, operation.started_at)
    }

    fn is_same_project_as_at(&self, name: &ProjectName, at: Timestamp) -> bool {
        let both = self.project(name).zip(self.project_at(name, at));
        *name == ProjectName::of_other_apps() || both.is_some_and(|(now, then)| now.created_at == then.created_at)
    }

    /// The project that had the name at that time, also if it is in the trash. Only for rows without ids.
    pub(crate) fn project_at(&self, name: &ProjectName, at: Timestamp) -> Option<&Arc<Project>> {
        let removal = Deleted::Project(name.clone());
        let removed_since = self.trash.values().filter(|item| item.deletion.what == removal && item.deletion.at >= at);
        let candidates = removed_since.filter_map(|item| item.rows.project(name)).chain(self.project(name));
        candidates.filter(|project| project.created_at <= at).max_by_key(|project| project.created_at)
    }
}
