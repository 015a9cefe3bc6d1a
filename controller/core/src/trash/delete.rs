//! Puts rows into the trash.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use imbl::OrdMap;
use pontoon_model::accounts::Roles;
use pontoon_model::{
    App, AppName, BuildState, Copies, Deleted, DeletedVolume, Deletion, DeletionId, Deployment, LogDrainsRow, Phase,
    Project, VolumesRow, WebhooksRow,
};

use super::tables::AppTables;
use crate::apps::commands::DestroyApp;
use crate::data::commands::{PruneVolumes, RemoveVolume};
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
            self.put_into_trash(&before, before.new_deletion(Deleted::App(name.clone())), rows);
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
        if !self.predates_rules() {
            rows.git.extend(matching(&before.git, |row| row.is_compose && row.app.as_str() == name.as_str()));
        }
        let role = |roles: &Roles| roles.projects.get(name).copied();
        let deletion = Deletion {
            members: before.users().filter_map(|user| Some((user.email.clone(), role(&user.roles)?))).collect(),
            groups: before
                .sign_in
                .groups
                .iter()
                .filter_map(|(group, roles)| Some((group.clone(), role(roles)?)))
                .collect(),
            ..before.new_deletion(Deleted::Project(name.clone()))
        };
        self.put_into_trash(&before, deletion, rows);
        Ok(())
    }

    pub(crate) fn delete_volume(&mut self, command: &RemoveVolume) -> Outcome {
        let (before, RemoveVolume { app, volume }) = (self.clone(), command);
        self.remove_volume(command)?;
        self.put_volume_into_trash(&before, app, volume);
        Ok(Reply::Done)
    }

    /// For a volume that has been set aside since `before`.
    pub(super) fn put_volume_into_trash(&mut self, before: &Self, owner: &AppName, volume: &str) -> DeletionId {
        let mut rows = before.no_rows();
        self.copy_removed_volumes(before, owner, &mut rows);
        if let Some(release) = before.adopter_of(owner, volume) {
            // Nothing else says where the volume was mounted.
            rows.releases.insert((release.app.clone(), release.number), release.clone());
        }
        let what = Deleted::Volume(DeletedVolume { app: owner.clone(), volume: volume.to_owned() });
        self.put_into_trash(before, before.new_deletion(what), rows);
        DeletionId(self.header.deletions_made)
    }

    /// Files that would be deleted without anybody asking go at once: they are in use elsewhere, or were never complete.
    pub(crate) fn delete_files(&mut self, command @ PruneVolumes { app, snapshots }: &PruneVolumes) -> Outcome {
        if self.predates_trash() {
            return self.prune_volumes(command);
        }
        let before = self.clone();
        // The files that a removed database has set aside may be all that is left of it.
        if *snapshots || self.is_left_data(app) {
            self.check_unprotected(app)?;
        }
        if *snapshots {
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
            if !self.predates_rules() {
                pruned.snapshots_made = before.copies_of(app).map_or(0, |copies| copies.snapshots_made);
            }
            let mut rows = self.no_rows();
            rows.change_copies(app, |copies| *copies = pruned);
            self.put_into_trash(&before, before.new_deletion(Deleted::Files(app.clone())), rows);
        }
        Ok(Reply::Done)
    }

    /// Call it on the state that still has `what`.
    fn new_deletion(&self, what: Deleted) -> Deletion {
        let (project, owner) = match &what {
            Deleted::Project(name) => (Some(name.clone()), self.project_id(name)),
            Deleted::App(name) | Deleted::Files(name) | Deleted::Volume(DeletedVolume { app: name, .. }) => {
                (self.owning_project(name), self.owner_id(name))
            }
        };
        Deletion {
            id: DeletionId(self.header.deletions_made + 1),
            at: self.header.time,
            what,
            project,
            owner,
            user: self.actor.clone(),
            members: BTreeMap::new(),
            groups: BTreeMap::new(),
            linked: BTreeMap::new(),
            tokens: 0,
            folders: BTreeMap::new(),
        }
    }

    fn put_into_trash(&mut self, before: &Self, mut deletion: Deletion, mut rows: Self) {
        if self.predates_trash() {
            return;
        }
        if !self.predates_rules() {
            deletion.linked = rows.linked_apps().filter_map(|app| Some((app.clone(), before.app(app)?.id))).collect();
            for owner in rows.apps.keys().map(|app| before.data_owner(app)) {
                let folders = before.volumes_of(owner).map(|row| row.folders());
                deletion.folders.insert(owner.clone(), folders.unwrap_or_default());
            }
            deletion.tokens = before.api_tokens.diff(&self.api_tokens).count();
        }
        rows.rebuild_indexes();
        self.header.deletions_made = deletion.id.0;
        self.trash.insert(deletion.id, Trashed { deletion, rows }.into());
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
        let AppTables {
            releases,
            builds,
            deployments,
            autoscale,
            git,
            replication,
            webhooks,
            log_drains,
            domains,
            ports,
            traffic,
            access,
        } = AppTables::of(self);
        rows.releases.extend(matching(releases, |row| row.app == *name));
        rows.builds.extend(matching(builds, |row| row.app == *name && matches!(row.state, BuildState::Ended { .. })));
        if !self.predates_rules() {
            // They have the restore points of its migrations.
            rows.deployments.extend(matching(deployments, |row| row.app == *name && row.phase.is_over()));
            for (id, row) in matching(deployments, |row| row.app == *name && !row.phase.is_over()) {
                let (at, reason) = (self.header.time, "its app was removed".to_owned());
                let phase = Phase::Failed { at, reason, last_lines: Vec::new() };
                rows.deployments.insert(id, Deployment { phase, ..Deployment::clone(&row) }.into());
            }
        }
        if let Some(live) = app.live.and_then(|live| deployments.get(&live.deployment)) {
            let at = match live.phase {
                Phase::Done { at } | Phase::Watched { at, .. } => at,
                _ => self.header.time,
            };
            let done = Deployment { phase: Phase::Done { at }, ..Deployment::clone(live) };
            rows.deployments.insert(live.id, done.into());
        }
        rows.autoscale.extend(autoscale.get(name).map(|row| (name.clone(), row.clone())));
        rows.git.extend(git.get(name).filter(|row| !row.is_compose).map(|row| (name.clone(), row.clone())));
        rows.replication.extend(replication.get(name).map(|row| (name.clone(), row.clone())));
        let outgoing = self.links_of(name).map(|(label, link)| (name, label, link));
        for (from, label, link) in outgoing.chain(self.links_to(name)) {
            rows.edit_links(from, |links| drop(links.insert(label.clone(), link.clone())));
        }
        rows.change_edge(|edge| {
            matching(domains, |row| row.app == *name).for_each(|(_, row)| edge.put_domain(row));
            edge.ports.extend(matching(ports, |row| row.app == *name));
            edge.traffic.extend(traffic.get(name).map(|row| (name.clone(), row.clone())));
            edge.access.extend(access.get(name).map(|row| (name.clone(), row.clone())));
        });
        for (label, hook) in
            webhooks.iter().flat_map(|row| &row.hooks).filter(|(_, hook)| hook.app.as_ref() == Some(name))
        {
            let row: &mut WebhooksRow = Arc::make_mut(rows.webhooks.get_or_insert_default());
            row.hooks.insert(label.clone(), hook.clone());
        }
        for (label, drain) in
            log_drains.iter().flat_map(|row| &row.drains).filter(|(_, drain)| drain.app.as_ref() == Some(name))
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

fn matching<K: Ord + Clone, V: Clone>(table: &OrdMap<K, V>, keep: impl Fn(&V) -> bool) -> impl Iterator<Item = (K, V)> {
    table.iter().filter(move |(_, row)| keep(row)).map(|(key, row)| (key.clone(), row.clone()))
}
