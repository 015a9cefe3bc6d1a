//! Brings back an app with its live release. Its servos are placed as after the loss of a host, and keep trying until
//! their database is up. The release command has run on that data already.

use pontoon_model::git::GitRow;
use pontoon_model::{
    App, AppName, Build, Deletion, Deployment, DomainRow, Layout, LogDrain, PortRow, Release, Webhook,
};

use crate::data::{replication, volumes};
use crate::observability::commands::{PutLogDrain, PutWebhook};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::rules;
use crate::state::State;
use crate::traffic::commands::{AddDomain, AddPort, SetAccess, SetTraffic};
use crate::trash::Notes;
use crate::trash::commands::PresentVariables;
use crate::trash::tables::AppTables;

impl State {
    pub(super) fn check_name_is_free(&self, name: &AppName, deletion: &Deletion) -> Result<(), Rejected> {
        let is_foreign = self.is_used_by_other_than(name, deletion.owner);
        if self.app(name).is_none() {
            return if is_foreign { Err(self.belongs_to_another(name, deletion)) } else { Ok(()) };
        }
        let way_out = match is_foreign {
            true => "another project has it, and would have to remove that app and all its data",
            false => "remove the app or database that has it now",
        };
        Err(Rejected::conflict(format!(
            "the name {name} is in use again; {way_out}. Then run `pontoon trash restore {}`",
            deletion.id
        )))
    }

    pub(super) fn restore_app(&mut self, app: &App, rows: &Self, notes: &mut Notes) -> Result<(), Rejected> {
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
        } = AppTables::of(rows);
        let name = &app.name;
        self.add_app(&app.project_name(), name)?;
        self.rejoin_compose_file(app, rows)?;
        releases.values().filter(|row| row.app == *name).for_each(|row| self.put_release(Release::clone(row)));
        builds.values().filter(|row| row.app == *name).for_each(|row| self.put_build(Build::clone(row)));
        deployments.values().filter(|row| row.app == *name).for_each(|row| self.put_deployment(Deployment::clone(row)));
        self.put_app(app.clone());
        self.note_what_release_lacks(name, notes);
        if let Some(row) = autoscale.get(name) {
            self.put_autoscale_rules(name, row.rules.clone());
        }
        if let Some(row) = git.get(name).filter(|row| !row.is_compose) {
            self.reconnect(row, notes);
        }
        // An app that had a password or an allowlist must not come back open.
        if let Some(row) = traffic.get(name) {
            self.set_traffic(&SetTraffic { app: name.clone(), traffic: row.traffic.clone(), after: None })?;
        }
        if let Some(row) = access.get(name) {
            self.set_access(&SetAccess { app: name.clone(), access: row.access.clone(), after: None })?;
        }
        let mut note = |what: &dyn std::fmt::Display, outcome: Outcome| {
            notes.extend(outcome.err().map(|why| format!("{name} does not get {what} back: {why}")));
        };
        for row in domains.values().filter(|row| row.app == *name) {
            note(&row.domain, self.restore_domain(row));
        }
        self.forget_permits_of_former_hosts(name);
        for row in ports.values().filter(|row| row.app == *name) {
            note(&format!("port {}", row.port), self.add_port(&same_port(row)));
        }
        if let Some(row) = replication.get(name) {
            note(&"its replicas", self.restore_replicas(name, row.layout, row.is_default));
        }
        let is_own = |app: &Option<AppName>| app.as_ref() == Some(name);
        for (label, hook) in webhooks.iter().flat_map(|row| &row.hooks).filter(|(_, hook)| is_own(&hook.app)) {
            note(&format!("the webhook {label}"), self.restore_webhook(label, hook));
        }
        for (label, drain) in log_drains.iter().flat_map(|row| &row.drains).filter(|(_, drain)| is_own(&drain.app)) {
            note(&format!("the log drain {label}"), self.restore_log_drain(label, drain));
        }
        Ok(())
    }

    fn rejoin_compose_file(&mut self, app: &App, rows: &Self) -> Result<(), Rejected> {
        let (name, project) = (&app.name, app.project_name());
        let Some((label, service)) = rows.project(&project).and_then(|row| row.service_of(name)) else {
            return match self.group_named(name) {
                None => Ok(()),
                Some(_) => Err(Rejected::conflict(format!(
                    "the compose file of {project} keeps its volumes under the name {name} now; deploy the source of \
                     this app under another name"
                ))),
            };
        };
        if let Some(other) = self.project_or_reject(&project)?.services.get(label).filter(|other| other.app != *name) {
            return Err(Rejected::conflict(format!(
                "the service {label} of {project} is the app {0} now; run `pontoon app remove {0}` first",
                other.app
            )));
        }
        self.change_project(&project, |row| drop(row.services.insert(label.clone(), service.clone())));
        Ok(())
    }

    /// Its grant may have ended with it, and its volumes may have been deleted for good.
    fn note_what_release_lacks(&self, name: &AppName, notes: &mut Notes) {
        let Some(live) = self.live_release(name) else { return };
        if let Err(why) = self.check_grant(name, &live.settings) {
            notes.push(format!("{name} does not start yet: {why}"));
        }
        for volume in live.settings.volumes.keys().filter(|volume| !self.has_volume(self.data_owner(name), volume)) {
            notes.push(format!(
                "{name} starts with an empty volume {volume}; `pontoon trash list` and `pontoon volume show --app \
                 {name}` show what is left of its files"
            ));
        }
    }

    pub(super) fn reconnect(&mut self, row: &GitRow, notes: &mut Notes) {
        let name = &row.app;
        if self.git_of(name).is_some() {
            notes.push(format!("{name} is connected to another repository now; `pontoon git connect` changes that"));
            return;
        }
        // Its previews were closed.
        self.git.insert(name.clone(), GitRow { pulls: Default::default(), ..row.clone() }.into());
    }

    fn restore_domain(&mut self, DomainRow { app, domain, forwarding, .. }: &DomainRow) -> Outcome {
        rules::domains::check_free(self, app, domain)?;
        let added = self.add_domain(&AddDomain::new(app.clone(), domain.clone()))?;
        self.set_forwarding(domain, *forwarding);
        Ok(added)
    }

    /// As for a new service, the planner adds the standbys once its server runs.
    fn restore_replicas(&mut self, name: &AppName, layout: Layout, is_default: bool) -> Outcome {
        let add_them = |why: Rejected| {
            Rejected::conflict(format!("{why}. Then run `pontoon db replicas {name} {}`", layout.members()))
        };
        if let Some(data) = self.volumes_of(name) {
            let memory = volumes::loader_size(self, name).memory;
            replication::check_room(self, name, &data.host, memory, layout).map_err(add_them)?;
        }
        self.check_volumes_not_older(name).map_err(add_them)?;
        self.add_replication(name, layout, is_default);
        Ok(Reply::Done)
    }

    fn restore_webhook(&mut self, name: &str, hook: &Webhook) -> Outcome {
        if self.webhooks.as_ref().is_some_and(|row| row.hooks.contains_key(name)) {
            return Err(name_is_taken());
        }
        self.put_webhook(&PutWebhook { name: name.to_owned(), hook: hook.clone() })
    }

    fn restore_log_drain(&mut self, name: &str, drain: &LogDrain) -> Outcome {
        if self.log_drains.as_ref().is_some_and(|row| row.drains.contains_key(name)) {
            return Err(name_is_taken());
        }
        self.put_log_drain(&PutLogDrain { name: name.to_owned(), drain: drain.clone() })
    }

    /// Gives the app and its live release today's variables, before anything of it runs.
    pub(super) fn bring_up_to_date(&mut self, name: &AppName, present: &PresentVariables) -> Result<(), Rejected> {
        let app = self.app_or_reject(name)?;
        if let Some(project) = self.project(&app.project_name()).cloned()
            && self.takes_shared_variables(&app)
        {
            if !project.shared.iter().eq(present.shared.keys()) {
                return Err(Rejected::conflict(format!(
                    "the variables of {} have just changed; try again",
                    project.name
                )));
            }
            let removed = Vec::from_iter(app.shared_env.difference(&project.shared).cloned());
            self.follow_project(name, &present.shared, &removed)?;
        }
        if let Some(live) = self.live_release(name).cloned() {
            let env = self.with_present_variables(&self.app_or_reject(name)?, &live);
            self.put_release(Release { env, ..Release::clone(&live) });
        }
        Ok(())
    }
}

fn name_is_taken() -> Rejected {
    Rejected::conflict("another one has that name now; add it again under a new name")
}

pub(crate) fn same_port(PortRow { app, process, port, settings, .. }: &PortRow) -> AddPort {
    AddPort {
        app: app.clone(),
        process: process.clone(),
        port: Some(*port),
        range: (*port, *port),
        settings: *settings,
    }
}
