//! Puts rows into the trash.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use pontoon_model::accounts::Roles;
use pontoon_model::{
    App, AppName, BuildState, Copies, Deleted, DeletedVolume, Deletion, DeletionId, Deployment, LogDrainsRow, Phase,
    Project, ProjectName, VolumesRow, WebhooksRow,
};

use crate::apps::commands::DestroyApp;
use crate::data::commands::{PruneVolumes, RemoveVolume};
use crate::level::TRASH;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::projects::commands::DestroyProject;
use crate::state::{State, Trashed};

impl State {
    pub(crate) fn delete_app(&mut self, name: &AppName) -> Outcome {
        let before = self.clone();
        self.destroy_app(&DestroyApp { name: name.clone() })?;
        // These are copies of another app's data.
        if before.app(name).is_some_and(|app| app.preview_of.is_none()) && before.primary_of(name).is_none() {
            let mut rows = before.no_rows();
            before.copy_rows_of(name, &mut rows);
            if let Some(project) = before.project_of(name) {
                // Only for the app's place in the compose file.
                let services = Project {
                    services: project.services.clone(),
                    ..Project::new(project.name.clone(), project.created_at)
                };
                rows.projects.insert(project.name.clone(), services.into());
            }
            self.copy_removed_volumes(&before, name, &mut rows);
            self.put_into_trash(self.new_deletion(Deleted::App(name.clone()), before.owning_project(name)), rows);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn delete_project(&mut self, command: &DestroyProject) -> Result<(), Rejected> {
        let (before, name) = (self.clone(), &command.project);
        let project = before.project_or_reject(name)?;
        if project.preview_of.is_some() {
            self.remove_preview_project(name);
            return Ok(());
        }
        self.destroy_project(command)?;
        let mut rows = before.no_rows();
        project.apps().for_each(|app| before.copy_rows_of(app, &mut rows));
        for owner in project.apps().chain(project.group.iter().map(|group| &group.name)) {
            self.copy_removed_volumes(&before, owner, &mut rows);
        }
        rows.projects.insert(name.clone(), Project { deploy: None, ..project }.into());
        let role = |roles: &Roles| roles.projects.get(name).copied();
        let deletion = Deletion {
            members: before.users().filter_map(|user| Some((user.email.clone(), role(&user.roles)?))).collect(),
            groups: before
                .sign_in
                .groups
                .iter()
                .filter_map(|(group, roles)| Some((group.clone(), role(roles)?)))
                .collect(),
            ..self.new_deletion(Deleted::Project(name.clone()), Some(name.clone()))
        };
        self.put_into_trash(deletion, rows);
        Ok(())
    }

    pub(crate) fn delete_volume(&mut self, command: &RemoveVolume) -> Outcome {
        let (before, RemoveVolume { app, volume }) = (self.clone(), command);
        self.remove_volume(command)?;
        let mut rows = before.no_rows();
        self.copy_removed_volumes(&before, app, &mut rows);
        let what = Deleted::Volume(DeletedVolume { app: app.clone(), volume: volume.clone() });
        self.put_into_trash(self.new_deletion(what, before.owning_project(app)), rows);
        Ok(Reply::Done)
    }

    /// Files that would be deleted without anybody asking go at once: they are in use elsewhere, or were never complete.
    pub(crate) fn delete_files(&mut self, command @ PruneVolumes { app, snapshots }: &PruneVolumes) -> Outcome {
        if self.feature_level() < TRASH {
            return self.prune_volumes(command);
        }
        let project = self.owning_project(app);
        if *snapshots {
            self.check_unprotected(app)?;
            self.make_idle(app)?;
            self.begin_new_history(app);
        }
        let mut pruned = Copies::default();
        self.change_copies(app, |copies| {
            pruned.leftovers = copies.leftovers.extract_if(.., |leftover| leftover.delete_at.is_none()).collect();
            if *snapshots {
                (pruned.snapshots, pruned.repositories) = (take(&mut copies.snapshots), take(&mut copies.repositories));
                pruned.archive = take(&mut copies.archive);
            }
        });
        self.expire_leftovers(app);
        if pruned != Copies::default() {
            let mut rows = self.no_rows();
            rows.change_copies(app, |copies| *copies = pruned);
            self.put_into_trash(self.new_deletion(Deleted::Files(app.clone()), project), rows);
        }
        Ok(Reply::Done)
    }

    fn new_deletion(&self, what: Deleted, project: Option<ProjectName>) -> Deletion {
        let (id, at, user) = (DeletionId(self.header.deletions_made + 1), self.header.time, self.actor.clone());
        Deletion { id, at, what, project, user, members: BTreeMap::new(), groups: BTreeMap::new() }
    }

    fn put_into_trash(&mut self, deletion: Deletion, mut rows: Self) {
        if self.feature_level() >= TRASH {
            rows.rebuild_indexes();
            self.header.deletions_made = deletion.id.0;
            self.trash.insert(deletion.id, Trashed { deletion, rows }.into());
        }
    }

    fn no_rows(&self) -> Self {
        let mut rows = Self::default();
        rows.header.feature_level = self.feature_level();
        rows
    }

    /// All that describes an app, and nothing that runs or is under way.
    fn copy_rows_of(&self, name: &AppName, rows: &mut Self) {
        let Some(app) = self.app(name) else { return };
        rows.apps.insert(name.clone(), App { deployment: None, ..(**app).clone() }.into());
        rows.releases.extend(self.releases(name).map(|release| ((name.clone(), release.number), release.clone())));
        let builds =
            self.builds().filter(|build| build.app == *name && matches!(build.state, BuildState::Ended { .. }));
        rows.builds.extend(builds.map(|build| (build.id, build.clone())));
        if let Some(live) = app.live.and_then(|live| self.deployment(live.deployment)) {
            let at = match live.phase {
                Phase::Done { at } | Phase::Watched { at, .. } => at,
                _ => self.header.time,
            };
            let done = Deployment { phase: Phase::Done { at }, ..Deployment::clone(live) };
            rows.deployments.insert(live.id, done.into());
        }
        rows.autoscale.extend(self.autoscale.get(name).map(|row| (name.clone(), row.clone())));
        rows.git.extend(self.git.get(name).filter(|row| !row.is_compose).map(|row| (name.clone(), row.clone())));
        rows.replication.extend(self.replication.get(name).map(|row| (name.clone(), row.clone())));
        let outgoing = self.links_of(name).map(|(label, link)| (name, label, link));
        for (from, label, link) in outgoing.chain(self.links_to(name)) {
            rows.edit_links(from, |links| drop(links.insert(label.clone(), link.clone())));
        }
        rows.change_edge(|edge| {
            self.edge.domains_of(name).for_each(|row| edge.put_domain(row.clone()));
            edge.ports.extend(self.edge.ports_of(name).map(|row| ((name.clone(), row.process.clone()), row.clone())));
            edge.traffic.extend(self.edge.traffic.get(name).map(|row| (name.clone(), row.clone())));
            edge.access.extend(self.edge.access.get(name).map(|row| (name.clone(), row.clone())));
        });
        for (label, hook) in
            self.webhooks.iter().flat_map(|row| &row.hooks).filter(|(_, hook)| hook.app.as_ref() == Some(name))
        {
            let row: &mut WebhooksRow = Arc::make_mut(rows.webhooks.get_or_insert_default());
            row.hooks.insert(label.clone(), hook.clone());
        }
        for (label, drain) in
            self.log_drains.iter().flat_map(|row| &row.drains).filter(|(_, drain)| drain.app.as_ref() == Some(name))
        {
            let row: &mut LogDrainsRow = Arc::make_mut(rows.log_drains.get_or_insert_default());
            row.drains.insert(label.clone(), drain.clone());
        }
    }

    /// The volumes of `owner` that were set aside since `before`.
    fn copy_removed_volumes(&self, before: &Self, owner: &AppName, rows: &mut Self) {
        let Some(mut row) = before.volumes_of(owner).map(|row| VolumesRow::clone(row)) else { return };
        row.volumes.retain(|name, _| self.volumes_of(owner).is_none_or(|left| !left.volumes.contains_key(name)));
        if !row.volumes.is_empty() {
            rows.volumes.insert(owner.clone(), row.into());
        }
    }
}
