//! The preview of a pull request is an app of its own, so it shares no variable, link, volume or build cache with production.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_model::CollectMap;
use pontoon_model::git::{GitRow, PreviewOf, PreviewRules, preview_names};
use pontoon_model::{Access, App, AppName, AutoscaleRules, Count, Link, ProcessName, Scale, Secret};

use crate::apps::lifecycle::{MAX_ENV_TOTAL, check_env_name, check_scale};
use crate::outcome::Rejected;
use crate::state::State;
use crate::state::Work;
use crate::traffic::commands::SetAccess;

/// Of one app. The leader sees this many pull requests.
const MOST_PREVIEWS: u32 = 50;
/// The names of previews must have room for this number.
const HIGHEST_NUMBER: u32 = 99_999;

impl State {
    /// The preview of a pull request and its database, as far as they exist. For a compose file, its main service stands for all.
    pub fn preview_apps(&self, app: &AppName, number: u32) -> [Option<&Arc<App>>; 2] {
        if let Some(project) = self.preview_project(app, number) {
            return [self.main_service(project), None];
        }
        let is_ours = |row: &&Arc<App>| row.preview_of.as_ref().is_some_and(|of| of.app == *app && of.number == number);
        preview_names(app, number).map_or([None, None], |names| names.map(|name| self.app(&name).filter(is_ours)))
    }

    /// Whether a pull request has a preview, or may get one.
    pub fn has_room_for_preview(&self, row: &GitRow, number: u32) -> bool {
        let others =
            row.pulls.keys().filter(|other| **other != number && self.preview_apps(&row.app, **other)[0].is_some());
        row.previews.as_ref().is_some_and(|rules| others.count() < rules.limit as usize)
    }

    /// The links by which `app` has `service` attached.
    pub fn attachments(&self, app: &AppName, service: &AppName) -> Result<BTreeMap<String, Link>, Rejected> {
        let found = self.links_of(app).filter(|(_, link)| link.app == *service && link.variable.is_some());
        let found = found.filter(|_| self.paused_for(app, Work::Link(service)).is_none());
        let found: BTreeMap<_, _> = found.map(|(name, link)| (name.clone(), link.clone())).collect_map();
        if found.is_empty() {
            return Err(Rejected::invalid(format!(
                "{service} is not attached to {app}, so previews cannot get a fork of it; see `pontoon db list`"
            )));
        }
        Ok(found)
    }

    pub(super) fn check_preview_rules(&self, row: &GitRow, rules: &PreviewRules) -> Result<(), Rejected> {
        let (app, invalid) = (&row.app, |why: String| Err(Rejected::invalid(why)));
        if row.remote.as_ref().is_none_or(|remote| remote.forge.is_none()) {
            return invalid(
                "previews need the API of GitHub, GitLab, Gitea or Forgejo; give the repository an access \
                 token with `pontoon git connect --token-stdin`"
                    .into(),
            );
        }
        if preview_names(app, HIGHEST_NUMBER).is_none() {
            return invalid(format!(
                "{0} is too long a name for previews: {0}-pr-{HIGHEST_NUMBER}-db must fit into {1} characters",
                app,
                AppName::MAX_LEN
            ));
        }
        if !(1..=MOST_PREVIEWS).contains(&rules.limit) {
            return invalid(format!("the limit must be 1 to {MOST_PREVIEWS} previews"));
        }
        if rules.sleep_after_secs < AutoscaleRules::LEAST_SLEEP_AFTER {
            return invalid(format!(
                "previews can scale to zero after {} s at the earliest",
                AutoscaleRules::LEAST_SLEEP_AFTER
            ));
        }
        if rules.env.iter().map(|(name, value)| name.len() + value.value_len()).sum::<usize>() > MAX_ENV_TOTAL {
            return invalid(format!("the variables of previews may have {MAX_ENV_TOTAL} bytes together"));
        }
        rules.env.iter().try_for_each(|(name, value)| check_env_name(name).and(self.check_secret(value)))?;
        if row.is_compose {
            self.check_project_previews(app, rules)?;
        }
        for (process, count) in &rules.processes {
            let app = self.app_or_reject(app)?;
            self.check_process(&app, process)?;
            check_scale(&Scale { count: Count::anywhere(*count), ..app.scale_of(process) })?;
        }
        if rules.members {
            self.check_has_dashboard("limiting previews to the project's members, which is the default,")?;
        }
        match (&rules.fork, rules.members || rules.login.is_some() || rules.is_fork_empty) {
            (Some(service), false) => {
                invalid(format!("a fork of {service} would show its data to anybody; do not make the previews public"))
            }
            (Some(service), true) => self.attachments(app, service).map(drop),
            (None, _) => Ok(()),
        }
    }

    pub(super) fn open_preview(
        &mut self,
        row: &GitRow,
        number: u32,
        trusted: bool,
        env: &BTreeMap<String, Secret>,
    ) -> Result<(), Rejected> {
        let rules = row.previews.as_ref().filter(|_| self.has_room_for_preview(row, number));
        let rules = rules.ok_or_else(|| Rejected::conflict(format!("{} may have no more previews", row.app)))?;
        let [name, database] = preview_names(&row.app, number)
            .ok_or_else(|| Rejected::invalid(format!("{}-pr-{number} is too long a name for a preview", row.app)))?;
        let of = PreviewOf { app: row.app.clone(), number, trusted };
        if row.is_compose {
            self.check_project_previews(&row.app, rules)?;
            return self.open_preview_project(&(&name).into(), of, env);
        }
        if self.preview_apps(&row.app, number).iter().flatten().any(|app| app.preview_of.as_ref() != Some(&of)) {
            self.close_preview(&row.app, number);
        }
        let [has_app, has_database] = self.preview_apps(&row.app, number).map(|app| app.is_some());
        if rules.database(trusted).is_some() && !has_database {
            self.add_preview_app(&database, &of, BTreeMap::new())?;
        }
        if has_app {
            return Ok(());
        }
        let parent = self.app_or_reject(&row.app)?;
        let scale = |process: &ProcessName| {
            let count =
                rules.processes.get(process).map_or(Scale::default_of(process).count, |count| Count::anywhere(*count));
            (process.clone(), Scale { count, size: parent.scale_of(process).size })
        };
        self.add_preview_app(&name, &of, parent.scale.keys().chain(rules.processes.keys()).map(scale).collect_map())?;
        if trusted {
            self.set_env(&name, env, &[])?;
        }
        self.restrict_preview(&name, &row.app, rules)?;
        let sleeps =
            AutoscaleRules { min: 1, max: 1, sleep_after_s: Some(rules.sleep_after_secs), ..AutoscaleRules::default() };
        self.put_autoscale_rules(&name, [(ProcessName::web(), sleeps)].into());
        Ok(())
    }

    /// The previews of an app with a password are not public either.
    pub(super) fn restrict_preview(
        &mut self,
        name: &AppName,
        original: &AppName,
        rules: &PreviewRules,
    ) -> Result<(), Rejected> {
        let inherited = self.edge.access_of(original).0;
        let members = rules.members || (inherited.members && rules.login.is_none());
        let access = Access { www: None, login: rules.login.clone().or(inherited.login), members, ..inherited };
        self.set_access(&SetAccess { app: name.clone(), access, after: None }).map(drop)
    }

    fn add_preview_app(
        &mut self,
        name: &AppName,
        of: &PreviewOf,
        scale: BTreeMap<ProcessName, Scale>,
    ) -> Result<(), Rejected> {
        let has_copies = self.copies_of(name).is_some_and(|copies| {
            !copies.snapshots.is_empty() || copies.leftovers.iter().any(|left| left.delete_at.is_none())
        });
        if self.app(name).is_some() || self.group_named(name).is_some() || self.volumes_of(name).is_some() || has_copies
        {
            return Err(Rejected::invalid(format!(
                "another app or its data has the name {name}; remove that, or open a new pull request"
            )));
        }
        let parent = self.app_or_reject(&of.app)?;
        let project = parent.project_name();
        let before = self.usage_of(&project);
        self.add_app(&project, name)?;
        let app = self.app_or_reject(name)?;
        self.put_app(App { preview_of: Some(of.clone()), scale, ..app });
        self.check_quota(&project, before, self.usage_of(&project))
    }

    pub(super) fn close_preview(&mut self, app: &AppName, number: u32) {
        if let Some(project) = self.preview_project(app, number).map(|project| project.name.clone()) {
            return self.remove_preview_project(&project);
        }
        for row in self.preview_apps(app, number).map(|row| row.cloned()).iter().flatten() {
            self.remove_app_with_rows(row);
        }
    }

    pub(crate) fn close_previews(&mut self, app: &AppName) {
        let Some(row) = self.git.get(app).cloned() else { return };
        row.pulls.keys().for_each(|number| self.close_preview(app, *number));
    }

    /// Nothing is kept of a preview, least of all a copy of production's data.
    pub(crate) fn delete_data(&mut self, app: &AppName) {
        self.set_aside(app, |_| true, "the preview was removed", None);
        self.delete_snapshots(app, |_| true);
        self.expire_leftovers(app);
    }
}
