//! Which project something belongs to. Names are reused, so what outlives a project refers to it by its id.

use pontoon_model::operations::Operation;
use pontoon_model::{AppName, Deletion, ProjectId, ProjectName};

use super::State;

impl State {
    /// For a new project or app.
    pub(crate) fn next_owner_id(&mut self) -> u64 {
        if !self.predates_rules() {
            self.header.last_owner_id += 1;
        }
        self.header.last_owner_id
    }

    /// `None` if there is no such project.
    pub fn project_id(&self, name: &ProjectName) -> Option<ProjectId> {
        if self.predates_rules() {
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
        self.project_with_id(deletion.owner?)
    }

    /// Whether the project that has the operation's project name now is another one.
    pub fn is_of_namesake(&self, operation: &Operation) -> bool {
        self.project(&operation.plan.project).is_some_and(|project| operation.owner != Some(project.id))
    }
}
