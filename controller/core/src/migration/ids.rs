//! Gives the rows of earlier levels their ids and permits, once, from the names and times that they have.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_model::{
    App, AppId, AppName, Deleted, DeletedVolume, Deletion, DomainRow, Permits, Project, ProjectId, ProjectName,
    Timestamp,
};

use crate::rules::{domains, writers};
use crate::state::{State, Trashed};

impl State {
    pub(super) fn add_ids_and_permits(&mut self) {
        self.change_trash(|rows| rows.header.feature_level = super::WITH_IDS);
        self.number_projects();
        self.number_apps();
        self.record_owners();
        for app in Vec::from_iter(self.apps.keys().cloned()) {
            // Nobody can tell whether an admin or the trash has put two projects on one host name, so `status` asks.
            let permits = self.permits_of(self, &app, |own, other| own.domain.host() != other.domain.host());
            self.change_permits(&app, |known| *known = permits);
            self.permit_links_of(&app);
        }
        for item in self.trash.clone().values() {
            for app in item.rows.apps.keys() {
                let permits = self.permits_of(&item.rows, app, |_, other| other.added_at < item.deletion.at);
                self.change_trashed_app(item, app, |row| row.permits = permits);
            }
        }
    }

    fn change_trashed_app(&mut self, item: &Trashed, name: &AppName, change: impl FnOnce(&mut App)) {
        self.change_trashed(item.deletion.id, |rows| {
            if let Some(app) = rows.apps.get_mut(name) {
                change(Arc::make_mut(app));
            }
        });
    }

    /// A project can be in the trash and have left a row: the same one, or one that was created by its removal.
    fn number_projects(&mut self) {
        let mut ids = BTreeMap::new();
        for item in self.trash.clone().values() {
            let Deleted::Project(name) = &item.deletion.what else { continue };
            let Some(row) = item.rows.project(name) else { continue };
            let id = *ids.entry((name.clone(), row.created_at)).or_insert_with(|| ProjectId(self.next_owner_id()));
            ids.insert((name.clone(), item.deletion.at), id);
            let row = Project { id, ..Project::clone(row) };
            self.change_trashed(item.deletion.id, |rows| drop(rows.projects.insert(name.clone(), row.into())));
        }
        for (name, row) in self.projects.clone() {
            let id = *ids.entry((name.clone(), row.created_at)).or_insert_with(|| ProjectId(self.next_owner_id()));
            self.change_project(&name, |project| project.id = id);
        }
    }

    fn number_apps(&mut self) {
        for app in self.apps.clone().values() {
            let id = AppId(self.next_owner_id());
            self.put_app(App { id, ..App::clone(app) });
        }
        for item in self.trash.clone().values() {
            for name in item.rows.apps.keys() {
                let id = AppId(self.next_owner_id());
                self.change_trashed_app(item, name, |app| app.id = id);
            }
        }
    }

    fn record_owners(&mut self) {
        for (id, item) in self.trash.clone() {
            let deletion =
                Deletion { owner: self.owner_of(&item), linked: self.ends_of_links(&item), ..item.deletion.clone() };
            self.trash.insert(id, Trashed { deletion, rows: item.rows.clone() }.into());
        }
        for row in self.copies.clone().values().filter(|row| row.copies.has_no_project) {
            let former = self.last_project_with(&row.app, self.header.time);
            self.change_copies(&row.app, |copies| copies.former_project = former);
        }
        for (id, mut operation) in self.operations.clone() {
            Arc::make_mut(&mut operation).owner = self.id_at(&operation.plan.project, operation.started_at);
            self.operations.insert(id, operation);
        }
    }

    fn owner_of(&self, Trashed { deletion, rows }: &Trashed) -> Option<ProjectId> {
        match (&deletion.what, &deletion.project) {
            (Deleted::Project(name), _) => rows.project_id(name),
            (_, Some(project)) => self.id_at(project, deletion.at),
            (Deleted::App(name) | Deleted::Files(name) | Deleted::Volume(DeletedVolume { app: name, .. }), None) => {
                self.last_project_with(name, deletion.at)
            }
        }
    }

    fn id_at(&self, name: &ProjectName, at: Timestamp) -> Option<ProjectId> {
        if *name == ProjectName::of_other_apps() {
            return self.project_id(name);
        }
        self.project_at(name, at).map(|project| project.id)
    }

    /// The project that had the name at that time, also if it is in the trash.
    pub(super) fn project_at(&self, name: &ProjectName, at: Timestamp) -> Option<&Arc<Project>> {
        let removal = Deleted::Project(name.clone());
        let removed_since = self.trash.values().filter(|item| item.deletion.what == removal && item.deletion.at >= at);
        let candidates = removed_since.filter_map(|item| item.rows.project(name)).chain(self.project(name));
        candidates.filter(|project| project.created_at <= at).max_by_key(|project| project.created_at)
    }

    /// The last project that was removed until then, and has left data under this name.
    fn last_project_with(&self, name: &AppName, until: Timestamp) -> Option<ProjectId> {
        let removals = self.trash.values().rev().filter(|item| matches!(item.deletion.what, Deleted::Project(_)));
        let mut removed = removals.filter(|item| item.deletion.at <= until).flat_map(|item| item.rows.projects());
        removed.find(|project| project.data_names().any(|own| own == name)).map(|project| project.id)
    }

    /// Of the apps with each name, the item's own, or else the newest that is not newer than the item.
    fn ends_of_links(&self, Trashed { deletion, rows }: &Trashed) -> BTreeMap<AppName, AppId> {
        let find = |name: &AppName| {
            let namesakes = self.with_trash().filter_map(|state| state.app(name));
            let newest = namesakes.filter(|app| app.created_at <= deletion.at).max_by_key(|app| app.created_at);
            Some((name.clone(), rows.app(name).or(newest)?.id))
        };
        rows.linked_apps().filter_map(find).collect()
    }

    /// For an app in `rows`, which is this state or an item of its trash.
    fn permits_of(&self, rows: &Self, app: &AppName, was_allowed: impl Fn(&DomainRow, &DomainRow) -> bool) -> Permits {
        let mut permits = Permits::default();
        // A permit on one side is enough, and `default` may have 100,000 domains.
        let needs_permits = self.app(app).is_none_or(|live| Some(live) != rows.app(app) || live.project.is_some());
        if needs_permits {
            for own in rows.edge.domains_of(app) {
                let near = domains::neighbours(self, &own.domain).filter(|other| was_allowed(own, other));
                let projects = near.filter_map(|other| self.owner_id(&other.app));
                permits.hosts.extend(projects.map(|project| (own.domain.host().to_owned(), project)));
            }
        }
        let Some(then) = rows.project_of(app) else { return permits };
        let written = writers::written_volumes(rows, app);
        for other in then.members().filter(|other| *other != app) {
            let their_rows = if rows.app(other).is_some() { rows } else { self };
            if writers::were_deployed_together(then, [(rows, app), (their_rows, other)]) {
                let shared = &written & &writers::written_volumes(their_rows, other);
                permits.volumes.extend(shared.into_iter().map(|volume| (volume.clone(), other.clone())));
            }
        }
        permits
    }
}
