//! Apps: create, destroy, scale, environment.

use std::collections::BTreeMap;

use pontoon_model::{
    App, AppName, CollectMap, MemoryBytes, ProcessName, ProjectName, ReleaseNumber, ReleaseReason, Scale, Secret,
    SiteName, Size, Undo,
};

use super::commands::{ChangeEnv, CreateApp, DestroyApp, SetScale, StageEnv};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Limit per process type: a higher number is a typing error. Controllers rely on this limit when they send a route to balancers,
/// because a route is never split.
pub const MAX_SERVOS: u32 = 10_000;
/// More than any machine has: a typing error.
pub const MAX_MEMORY: MemoryBytes = MemoryBytes::mib(4 * 1024 * 1024);
/// In thousandths of a core; more than any machine has.
pub const MAX_CPU: u32 = 1_024_000;
/// In bytes. The kernel allows 128 KiB per variable, but every controller keeps the state in memory.
pub const MAX_ENV_VALUE: usize = 32 * 1024;
/// All variables of one app together, in bytes.
pub const MAX_ENV_TOTAL: usize = 128 * 1024;

impl SetScale {
    /// `scale` with the fields that this command has.
    pub fn applied_to(&self, mut scale: Scale) -> Scale {
        if let Some(count) = self.anywhere {
            scale.count.anywhere = count;
        }
        if let Some(in_site) = &self.in_site {
            scale.count.in_site = in_site.iter().filter(|(_, n)| **n > 0).map(|(s, n)| (s.clone(), *n)).collect_map();
        }
        scale.size = Size { memory: self.memory.unwrap_or(scale.size.memory), cpu: self.cpu.unwrap_or(scale.size.cpu) };
        scale
    }
}

impl State {
    pub(crate) fn app_or_reject(&self, name: &AppName) -> Result<App, Rejected> {
        self.apps.get(name).map(|app| App::clone(app)).ok_or_else(|| self.no_such_app(name))
    }

    pub fn no_such_app(&self, name: &AppName) -> Rejected {
        if name.as_str().parse().is_ok_and(|project| self.project(&project).is_some()) {
            return Rejected::not_found(format!(
                "app {name} does not exist, but a project does; name one of its apps, which `pontoon app list` shows"
            ));
        }
        Rejected::not_found(format!(
            "app {name} does not exist; `pontoon app list` shows the apps, `pontoon app create {name}` creates it"
        ))
    }

    pub(crate) fn create_app(&mut self, command: &CreateApp) -> Outcome {
        self.create_app_in(&ProjectName::of_other_apps(), &command.name).map(|()| Reply::Done)
    }

    pub(crate) fn create_app_in(&mut self, project: &ProjectName, name: &AppName) -> Result<(), Rejected> {
        if self.apps.contains_key(name) {
            return Err(Rejected::conflict(format!("app {name} exists already; choose another name")));
        }
        if let Some(project) = self.group_named(name) {
            return Err(Rejected::conflict(format!(
                "the project {0} uses the name {name}; choose another name, or run `pontoon project remove {0} --volumes` first",
                project.name
            )));
        }
        self.add_app(project, name)
    }

    /// Every app is made here.
    pub(crate) fn add_app(&mut self, project: &ProjectName, name: &AppName) -> Result<(), Rejected> {
        self.check_labels(name)?;
        self.check_default_host(project, name)?;
        self.check_inheritance(project, name)?;
        let project = self.project(project).map(|row| row.name.clone());
        let id = pontoon_model::AppId(self.next_owner_id());
        self.put_app(App { id, project, ..App::new(name.clone(), self.header.time) });
        self.record_first_id(name);
        self.forget_former_app(name);
        // An app that was destroyed at an older feature level has left them.
        self.remove_webhooks_of(name);
        Ok(())
    }

    pub(crate) fn destroy_app(&mut self, command: &DestroyApp) -> Outcome {
        let app = self.app_or_reject(&command.name)?;
        self.check_unprotected(&app.name)?;
        self.check_detached(&app.name)?;
        self.remove_app_with_rows(&app);
        Ok(Reply::Done)
    }

    pub(crate) fn remove_app_with_rows(&mut self, app: &App) {
        self.interrupt_operations_of(&app.name);
        // A service may have the name of its project.
        if self.git_of(&app.name).is_some_and(|row| !row.is_compose) {
            self.close_previews(&app.name);
            self.git.remove(&app.name);
        }
        self.record_adopted(&app.name);
        if self.group_of(&app.name).is_none() {
            self.release_volumes(&app.name);
        }
        if app.preview_of.is_some() {
            self.delete_data(&app.name);
        }
        self.leave_project(&app.name);
        self.note_former_app(app);
        self.links.remove(&app.name);
        self.redirect_links(&app.name, None);
        // Its servos are no longer assigned, so the agents stop them. Balancers answer 404 from this route version on.
        let servos: Vec<_> = self.servos_of(&app.name).map(|servo| servo.id).collect();
        servos.into_iter().for_each(|id| self.remove_servo(id));
        let builds: Vec<_> = self.builds().filter(|build| build.app == app.name).map(|build| build.id).collect();
        builds.into_iter().for_each(|id| self.remove_build(id));
        let deployments: Vec<_> = self.deployments().filter(|row| row.app == app.name).map(|row| row.id).collect();
        deployments.into_iter().for_each(|id| self.remove_deployment(id));
        let releases: Vec<_> = self.releases(&app.name).map(|release| release.number).collect();
        releases.into_iter().for_each(|number| self.remove_release(&app.name, number));
        self.remove_app(&app.name);
        self.jobs.remove(&app.name);
        self.autoscale.remove(&app.name);
        self.remove_token_scopes(|scope| scope.app() == Some(&app.name));
        self.remove_log_drains_of(&app.name);
        self.remove_webhooks_of(&app.name);
        self.first_ids.remove(&app.name);
        self.remove_edge_rows_of(&app.name);
    }

    pub(crate) fn set_scale(&mut self, command: &SetScale) -> Outcome {
        let mut app = self.app_or_reject(&command.app)?;
        self.check_process(&app, &command.process)?;
        self.check_sites(command)?;
        self.check_hosts(command)?;
        let old = app.scale_of(&command.process);
        let scale = command.applied_to(old.clone());
        check_scale(&scale)?;
        let is_stateful = self
            .live_release(&app.name)
            .is_some_and(|row| row.settings.service.is_some() && !row.settings.volumes.is_empty());
        if is_stateful && scale.count.total() > 1 {
            return Err(Rejected::invalid(format!(
                "{} is a service, and two of its servos would write to the same files; give it more memory instead",
                app.name
            )));
        }
        if scale.count.total() > old.count.total().max(1) {
            self.check_may_grow(&app.name)?;
        }
        let resized = scale.size != old.size;
        let grows = scale.count.total() > old.count.total() || scale.size.memory > old.size.memory;
        let gets_second = old.count.total() == 1 && scale.count.total() > 1;
        if scale.count.total() < old.count.total() {
            // The servos that stop may have written files since they were last looked at.
            app.files.check = None;
        }
        app.scale.insert(command.process.clone(), scale);
        if grows {
            self.check_limits(&app, 0)?;
            self.check_size(&app.name, app.scale_of(&command.process).size.memory)?;
        }
        if gets_second {
            self.note_only_servo(&app.name, &command.process);
            app.files = self.app_or_reject(&app.name)?.files;
        }
        let live = app.live;
        self.put_app(app);
        match live {
            // The limits of a servo cannot change, so another size needs new servos.
            Some(_) if resized => self.replace_servos(&command.app),
            _ => Ok(Reply::Done),
        }
    }

    /// Refuses a `[scale]` that `pontoon scale` would refuse.
    pub(crate) fn check_initial_scale(&self, app: &App, wanted: &BTreeMap<ProcessName, Scale>) -> Result<(), Rejected> {
        let (mut trial, default) = (self.clone(), Size::default());
        for (process, Scale { count, size }) in
            wanted.iter().filter(|(process, _)| self.takes_initial_scale(app, process))
        {
            let command = SetScale {
                app: app.name.clone(),
                process: process.clone(),
                anywhere: Some(count.anywhere),
                in_site: Some(count.in_site.clone()),
                memory: Some(size.memory).filter(|memory| *memory != default.memory),
                cpu: Some(size.cpu).filter(|cpu| *cpu != default.cpu),
            };
            let within =
                |why: Rejected| Rejected { message: format!("[scale] of pontoon.toml: {}", why.message), ..why };
            trial.set_scale(&command).map_err(within)?;
        }
        Ok(())
    }

    /// `[scale]` counts until the app has been live, except where somebody has set the scale. That of an earlier deploy which is still
    /// in progress does not count as such.
    pub(crate) fn takes_initial_scale(&self, app: &App, process: &ProcessName) -> bool {
        let undo = app.deployment.and_then(|id| self.undo.get(&id)).map(|row| &row.undo);
        let is_from_deploy =
            undo.is_some_and(|undo| undo.counts.contains_key(process) && undo.sizes.contains_key(process));
        app.live.is_none() && (is_from_deploy || !app.scale.contains_key(process))
    }

    pub(crate) fn check_process(&self, app: &App, process: &ProcessName) -> Result<(), Rejected> {
        let Some(release) = app.live.and_then(|live| self.release(&app.name, live.release)) else { return Ok(()) };
        if release.processes.contains_key(process) {
            return Ok(());
        }
        let known: Vec<_> = release.processes.keys().map(ProcessName::as_str).collect();
        Err(Rejected::invalid(format!(
            "{} {} has no process {process}; it has: {}",
            app.name,
            release.number,
            known.join(", ")
        )))
    }

    fn check_sites(&self, command: &SetScale) -> Result<(), Rejected> {
        let known = |site: &SiteName| {
            self.hosts().any(|host| host.site == *site) || self.pools().any(|pool| pool.settings.template.site == *site)
        };
        let Some(site) = command.in_site.iter().flat_map(|sites| sites.keys()).find(|site| !known(site)) else {
            return Ok(());
        };
        Err(Rejected::invalid(format!("there is no host in site {site}; `pontoon host list` shows the sites")))
    }

    /// Refuses a size that is larger than every host. If hosts only lack free memory now, the planner waits for it.
    fn check_hosts(&self, command: &SetScale) -> Result<(), Rejected> {
        // The size of a pool's machines is not known before one has joined.
        if self.pools().any(|pool| pool.machines.is_empty() && pool.may_grow()) {
            return Ok(());
        }
        let memory = self.hosts().map(|host| host.capacity.memory).max();
        if let Some((wanted, most)) = command.memory.zip(memory).filter(|(wanted, most)| wanted > most) {
            return Err(Rejected::invalid(format!(
                "no host has {wanted} of memory for a servo; the largest has {most}"
            )));
        }
        let cpu = self.hosts().map(|host| host.capacity.cpu).max();
        if let Some((wanted, most)) = command.cpu.zip(cpu).filter(|(wanted, most)| wanted > most) {
            return Err(Rejected::invalid(format!("no host has {wanted} cores; the largest has {most}")));
        }
        Ok(())
    }

    pub(crate) fn change_env(&mut self, command: &ChangeEnv) -> Outcome {
        let ChangeEnv { app, set, unset } = command;
        self.check_overrides(app, set.keys().chain(unset))?;
        let is_changed = self.set_env(app, set, unset)?;
        self.stop_sharing(app, set.keys().chain(unset));
        self.deploy_env(app, set.keys().chain(unset).cloned().collect(), is_changed)
    }

    /// Gives the servos the app's values of `keys`. These may have been staged, or be on their way in another deployment.
    pub(crate) fn deploy_env(&mut self, name: &AppName, keys: Vec<String>, is_changed: bool) -> Outcome {
        let app = self.app_or_reject(name)?;
        let has_values = |release: ReleaseNumber| {
            self.release(name, release).is_some_and(|row| keys.iter().all(|key| row.env.get(key) == app.env.get(key)))
        };
        let Some(live) = app.live else {
            // A first deployment would go live without them.
            return match app.deployment.and_then(|id| self.deployment(id)).map(|row| row.release) {
                Some(first) if !self.predates_rules() && !has_values(first) => {
                    self.release_again(name, first, ReleaseReason::Env { keys }, true)
                }
                _ => Ok(Reply::Done),
            };
        };
        match app.deployment.and_then(|id| self.deployment(id)) {
            _ if is_changed => {}
            _ if self.predates_undo() => return Ok(Reply::Done),
            Some(next) if !has_values(next.release) => {}
            _ if has_values(live.release) => return Ok(Reply::Done),
            Some(next) => return Ok(Reply::Release { number: next.release, deployment: next.id }),
            None => {}
        }
        self.release_again(name, live.release, ReleaseReason::Env { keys }, true)
    }

    /// The values stay, even if a deployment that has set the same ones fails.
    pub(crate) fn stage_env(&mut self, StageEnv { app, set, unset }: &StageEnv) -> Outcome {
        self.check_overrides(app, set.keys().chain(unset))?;
        self.set_env(app, set, unset)?;
        self.stop_sharing(app, set.keys().chain(unset));
        let env = set.keys().chain(unset).map(|key| (key.clone(), None)).collect_map();
        self.make_final(app, &Undo { env, ..Undo::default() });
        Ok(Reply::Done)
    }

    /// Changes the environment of later releases. Returns false if it has these values already.
    pub(crate) fn set_env(
        &mut self,
        app: &AppName,
        set: &BTreeMap<String, Secret>,
        unset: &[String],
    ) -> Result<bool, Rejected> {
        let mut app = self.app_or_reject(app)?;
        set.keys().chain(unset).try_for_each(|key| check_env_name(key))?;
        for (key, value) in set {
            self.check_secret(value)?;
            if value.value_len() > MAX_ENV_VALUE || (!value.is_sealed() && value.0.contains('\0')) {
                return Err(unfit_value(key));
            }
        }
        let before = app.env.clone();
        app.env.extend(set.clone());
        unset.iter().for_each(|key| {
            app.env.remove(key);
        });
        let total: usize = app.env.iter().map(|(key, value)| key.len() + value.value_len()).sum();
        if total > MAX_ENV_TOTAL {
            return Err(Rejected::invalid(format!(
                "the environment would be {total} bytes; at most {MAX_ENV_TOTAL} fit"
            )));
        }
        let is_changed = app.env != before;
        if is_changed {
            self.put_app(app);
        }
        Ok(is_changed)
    }
}

/// Refuses a value that cannot be put into an environment. Call it before sealing, since a sealed value cannot be checked.
pub fn check_env_value(name: &str, value: &str) -> Result<(), Rejected> {
    if value.len() > MAX_ENV_VALUE || value.contains('\0') { Err(unfit_value(name)) } else { Ok(()) }
}

fn unfit_value(name: &str) -> Rejected {
    Rejected::invalid(format!(
        "the value of {name} is over {MAX_ENV_VALUE} bytes or holds a NUL byte; put large data into a file of the app"
    ))
}

pub(crate) fn check_scale(scale: &Scale) -> Result<(), Rejected> {
    if scale.count.total() > MAX_SERVOS {
        return Err(Rejected::invalid(format!(
            "{} servos are wanted; at most {MAX_SERVOS} are allowed",
            scale.count.total()
        )));
    }
    if scale.size.memory < Size::MIN_MEMORY || scale.size.memory > MAX_MEMORY {
        return Err(Rejected::invalid(format!(
            "memory of {} per servo is not possible; ask for {} to {MAX_MEMORY}",
            scale.size.memory,
            Size::MIN_MEMORY
        )));
    }
    if scale.size.cpu.0 < 10 || scale.size.cpu.0 > MAX_CPU {
        return Err(Rejected::invalid("cpu per servo must be 0.01 to 1024 cores".to_owned()));
    }
    Ok(())
}

pub fn check_env_name(key: &str) -> Result<(), Rejected> {
    let first = |c: char| c.is_ascii_alphabetic() || c == '_';
    let rest = |c: char| c.is_ascii_alphanumeric() || c == '_';
    if !key.starts_with(first) || !key.chars().all(rest) || key.len() > 128 {
        return Err(Rejected::invalid(format!(
            "{key:?} is not a variable name: use up to 128 letters, digits and _, not beginning with a digit"
        )));
    }
    if key == "PORT" || key.starts_with("PONTOON_") {
        return Err(Rejected::invalid(format!("{key} is set by Pontoon; choose another name")));
    }
    Ok(())
}

pub(crate) fn nothing_live(app: &AppName) -> Rejected {
    Rejected::conflict(format!("{app} has no live release; deploy it first with `pontoon deploy`"))
}

#[cfg(test)]
mod tests {
    use pontoon_model::Count;

    use super::*;

    #[test]
    fn more_servos_of_a_process_than_fit_into_a_route_are_refused_in_any_site() {
        let most = Scale { count: Count::anywhere(MAX_SERVOS), size: Size::default() };
        assert_eq!(check_scale(&most), Ok(()));
        let site: SiteName = "east".parse().unwrap();
        for (anywhere, in_site) in [(MAX_SERVOS, 1), (0, MAX_SERVOS + 1), (u32::MAX, u32::MAX)] {
            let count = Count { anywhere, in_site: [(site.clone(), in_site)].into() };
            let refused = check_scale(&Scale { count, size: Size::default() }).unwrap_err();
            assert!(refused.message.contains("at most 10000 are allowed"), "{refused}");
        }
    }
}
