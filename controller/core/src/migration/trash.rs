//! Restores from the trash as 1.0 does. Its logs must replay to the same state, so what this does never changes.
//! `preview.rs` keeps a controller from proposing a restore that would do harm here.

use std::sync::Arc;

use pontoon_model::git::GitRow;
use pontoon_model::{
    App, AppName, Build, Deleted, DeletedVolume, Deletion, DeletionId, Deployment, Link, Location, Project,
    ProjectName, Release, VolumesRow,
};

use crate::data::commands::SetReplicated;
use crate::outcome::Rejected;
use crate::state::{State, Trashed};
use crate::traffic::commands::{AddDomain, SetAccess, SetTraffic};
use crate::trash::Notes;
use crate::trash::restore::apps::same_port;

impl State {
    pub(crate) fn undelete_v6(&mut self, id: DeletionId) -> Result<Notes, Rejected> {
        let item = self.take_from_trash(id)?;
        let Trashed { deletion, rows } = &*item;
        if let Deleted::Project(name) = &deletion.what {
            self.restore_project_v6(deletion, &rows.project_or_reject(name)?)?;
        } else {
            self.check_owner_v6(deletion)?;
        }
        let mut notes = Notes::new();
        for later in self.later_deletions_of_data_v6(&item) {
            notes.extend(self.undelete_v6(later)?);
        }
        for row in rows.copies() {
            self.restore_copies(&row.app, row.copies.clone());
        }
        for row in rows.volumes() {
            self.restore_volumes_v6(row, &mut notes)?;
        }
        if let Deleted::Files(owner) | Deleted::Volume(DeletedVolume { app: owner, .. }) = &deletion.what
            && self.is_left_data(owner)
        {
            match &deletion.project {
                Some(project) => self.give_data(owner, project),
                None => self.orphan_data(owner, None),
            }
        }
        let before = deletion.project.as_ref().map(|project| (project, self.usage_of(project)));
        rows.apps().try_for_each(|app| self.restore_app_v6(app, rows, &mut notes))?;
        for row in rows.links.values() {
            let before = self.links_of(&row.app).count();
            row.links
                .iter()
                .for_each(|(label, link)| self.restore_link_v6(deletion, (&row.app, label, link), &mut notes));
            if self.links_of(&row.app).count() > before && rows.app(&row.app).is_none() {
                self.restart_for_links(&row.app, &mut notes);
            }
        }
        self.restore_receivers_v6(rows, &mut notes);
        if let Some((project, before)) = before {
            self.check_quota(project, before, self.usage_of(project))?;
        }
        Ok(notes)
    }

    /// Its project must still be the one that it was, and no other may have its name by now.
    fn check_owner_v6(&self, Deletion { what, project, at, .. }: &Deletion) -> Result<(), Rejected> {
        if let Some(name) = project.as_ref().filter(|name| **name != ProjectName::of_other_apps())
            && self.project(name).is_none_or(|row| row.created_at > *at)
        {
            return Err(Rejected::conflict(format!(
                "the project of {what} was removed; run `pontoon trash restore {name}` first"
            )));
        }
        let (Deleted::Files(owner) | Deleted::Volume(DeletedVolume { app: owner, .. })) = what else { return Ok(()) };
        let is_used = self.has_data(owner) || self.app(owner).is_some() || self.group_named(owner).is_some();
        match is_used && self.owning_project(owner) != *project {
            true => {
                Err(Rejected::conflict(format!("{owner} belongs to another project now, which must not get {what}")))
            }
            false => Ok(()),
        }
    }

    /// Newest first. Whoever destroys an app often goes on to remove and prune its volumes.
    fn later_deletions_of_data_v6(&self, Trashed { deletion, rows }: &Trashed) -> Vec<DeletionId> {
        let groups = rows.projects().filter_map(|project| Some(&project.group.as_ref()?.name));
        let owners = Vec::from_iter(rows.apps.keys().chain(rows.volumes.keys()).chain(groups));
        let is_of_it = |later: &&Deletion| match &later.what {
            Deleted::Files(owner) => owners.contains(&owner),
            Deleted::Volume(DeletedVolume { app, .. }) => {
                owners.contains(&app) && !matches!(deletion.what, Deleted::Volume(_))
            }
            Deleted::App(_) | Deleted::Project(_) => false,
        };
        let is_ours = |later: &&Deletion| later.project.is_none() || later.project == deletion.project;
        self.trash()
            .rev()
            .take_while(|later| later.id > deletion.id)
            .filter(is_of_it)
            .filter(is_ours)
            .map(|later| later.id)
            .collect()
    }

    fn restore_project_v6(&mut self, deletion: &Deletion, row: &Project) -> Result<(), Rejected> {
        let name = &row.name;
        // Its removal may have left a row with its variables.
        let is_in_use =
            self.project(name).is_some_and(|now| now.created_at > deletion.at) || self.apps_in(name).next().is_some();
        if is_in_use {
            return Err(Rejected::conflict(format!("there is a project {name} again; remove that first")));
        }
        let is_foreign = |owner: &AppName| {
            let is_used = self.has_data(owner) || self.app(owner).is_some() || self.group_named(owner).is_some();
            is_used && self.owning_project(owner).is_some_and(|project| project != *name)
        };
        if let Some(group) = row.group.as_ref().filter(|group| is_foreign(&group.name)) {
            return Err(Rejected::conflict(format!("another project uses the name {} now; free it first", group.name)));
        }
        let own = Vec::from_iter(row.data_names().filter(|owner| !is_foreign(owner) && self.has_data(owner)));
        let mut row = Project { former_apps: own.iter().copied().cloned().collect(), ..row.clone() };
        if let Some(group) = &mut row.group {
            group.left_behind.clear();
            row.former_apps.remove(&group.name);
        }
        own.iter().for_each(|owner| self.change_copies(owner, |copies| copies.has_no_project = false));
        self.projects.insert(name.clone(), row.into());
        self.restore_members(deletion, name);
        Ok(())
    }

    /// Volumes that have taken their place are set aside.
    fn restore_volumes_v6(&mut self, removed: &VolumesRow, notes: &mut Notes) -> Result<(), Rejected> {
        let (owner, mut row) = (&removed.app, removed.clone());
        let location = |name: &String| removed.folder(name).map(|folder| Location::on(&removed.host, folder));
        let leftovers = self.copies_of(owner).map(|copies| copies.leftovers.clone()).unwrap_or_default();
        let is_there = |name: &String| leftovers.iter().any(|one| Some(&one.location) == location(name).as_ref());
        for (name, _) in row.volumes.extract_if(.., |name, _| !is_there(name)) {
            notes.push(format!(
                "the files of the volume {name} of {owner} are gone, so it starts empty; restore a snapshot"
            ));
        }
        if row.volumes.is_empty() {
            return Ok(());
        }
        if let Some(servo) = self.volume_users(owner).next() {
            return Err(Rejected::conflict(format!("{0} runs on other files now; scale {0} to 0 first", servo.app)));
        }
        self.make_idle(owner)?;
        let restored = Vec::from_iter(row.volumes.keys().filter_map(location));
        let is_elsewhere = self.volumes_of(owner).is_some_and(|now| now.host != row.host);
        self.set_aside(
            owner,
            |name| is_elsewhere || row.volumes.contains_key(name),
            "a volume from the trash replaced it",
            None,
        );
        row.volumes.extend(self.volumes_of(owner).into_iter().flat_map(|now| now.volumes.clone()));
        self.put_volumes(owner, Some(row));
        self.change_copies(owner, |copies| copies.leftovers.retain(|one| !restored.contains(&one.location)));
        self.begin_new_history(owner);
        Ok(())
    }

    /// With its live release, so its servos are placed as after the loss of a host, and keep trying until their database is up.
    fn restore_app_v6(&mut self, app: &App, rows: &Self, notes: &mut Notes) -> Result<(), Rejected> {
        let (name, project) = (&app.name, app.project_name());
        let is_foreign_group = self.group_named(name).is_some_and(|row| row.name != project);
        if self.app(name).is_some() || is_foreign_group {
            return Err(Rejected::conflict(format!(
                "the name {name} is in use again; remove the app or project that has it now, then repeat this"
            )));
        }
        self.add_app(&project, name)?;
        let service = rows.project(&project).and_then(|row| row.service_of(name));
        if let Some((label, service)) = service {
            self.change_project(&project, |row| {
                row.services.entry(label.clone()).or_insert_with(|| service.clone());
            });
        }
        rows.releases(name).for_each(|release| self.put_release(Release::clone(release)));
        rows.builds().filter(|build| build.app == *name).for_each(|build| self.put_build(Build::clone(build)));
        rows.deployments().filter(|row| row.app == *name).for_each(|row| self.put_deployment(Deployment::clone(row)));
        self.put_app(app.clone());
        if let Some(row) = rows.autoscale.get(name) {
            self.put_autoscale_rules(name, row.rules.clone());
        }
        if let Some(row) = rows.git.get(name) {
            // Its previews were closed.
            self.git.insert(name.clone(), GitRow { pulls: Default::default(), ..GitRow::clone(row) }.into());
        }
        // An app that had a password or an allowlist must not come back open.
        self.set_traffic(&SetTraffic { app: name.clone(), traffic: rows.edge.traffic_of(name).0, after: None })?;
        self.set_access(&SetAccess { app: name.clone(), access: rows.edge.access_of(name).0, after: None })?;
        let mut note = |what: String, outcome: crate::outcome::Outcome| {
            notes.extend(outcome.err().map(|why| format!("{name} does not get {what} back: {}", why.message)));
        };
        for row in rows.edge.domains_of(name) {
            let is_foreign = self.edge.domain(&row.domain).is_some_and(|other| self.are_apart(name, &other.app));
            let added = self.add_domain(&AddDomain::new(name.clone(), row.domain.clone()));
            note(
                row.domain.to_string(),
                if is_foreign { Err(crate::rules::domains::taken(&row.domain)) } else { added },
            );
        }
        for row in rows.edge.ports_of(name) {
            note(format!("port {}", row.port), self.add_port(&same_port(row)));
        }
        if let Some(row) = rows.replication_of(name)
            && self.set_replicated(&SetReplicated::new(name.clone(), Some(row.layout))).is_err()
        {
            let count = row.layout.members();
            notes.push(format!("{name} is a single server; `pontoon db replicas {name} {count}` adds its replicas"));
        }
        Ok(())
    }

    /// Only between the same two apps as before, and within a project. If one of them is in the trash, it brings the link back later.
    fn restore_link_v6(
        &mut self,
        deletion: &Deletion,
        (from, label, link): (&AppName, &String, &Link),
        notes: &mut Notes,
    ) {
        let is_same = |state: &Self, name: &AppName| {
            state
                .app(name)
                .is_some_and(|app| app.created_at <= deletion.at && Some(app.project_name()) == deletion.project)
        };
        let add = |state: &mut Self| {
            state.edit_links(from, |links| {
                links.entry(label.clone()).or_insert_with(|| link.clone());
            })
        };
        let Some(other) = [from, &link.app].into_iter().find(|name| !is_same(self, name)) else { return add(self) };
        let holder = self.trash.values().find(|item| is_same(&item.rows, other)).map(|item| item.deletion.id);
        let next_step = match holder {
            Some(id) => {
                self.change_trashed(id, add);
                format!("{other} is in the trash, too; `pontoon trash restore {other}` brings it back")
            }
            None => format!("{other} is gone, or in another project; link or attach it again"),
        };
        notes.push(format!("{from} does not reach {}: {next_step}", link.app));
    }

    /// Webhooks and log drains.
    fn restore_receivers_v6(&mut self, rows: &Self, notes: &mut Notes) {
        for (label, hook) in rows.webhooks.iter().flat_map(|row| &row.hooks) {
            let hooks = &mut Arc::make_mut(self.webhooks.get_or_insert_default()).hooks;
            if hooks.entry(label.clone()).or_insert_with(|| hook.clone()) != hook {
                notes.push(format!("there is another webhook {label} now; add the app's again"));
            }
        }
        for (label, drain) in rows.log_drains.iter().flat_map(|row| &row.drains) {
            let drains = &mut Arc::make_mut(self.log_drains.get_or_insert_default()).drains;
            if drains.entry(label.clone()).or_insert_with(|| drain.clone()) != drain {
                notes.push(format!("there is another log drain {label} now; add the app's again"));
            }
        }
    }
}
