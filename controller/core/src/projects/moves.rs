//! What an app leaves behind when it moves into another project.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_model::{App, AppName, Link, ProjectName, Release, SideRelease};

use crate::outcome::Rejected;
use crate::state::State;

impl State {
    /// `moved` has `app`, its standby and its previews.
    pub(super) fn prepare_move(
        &mut self,
        app: &App,
        moved: &[Arc<App>],
        to: &ProjectName,
        keep: bool,
    ) -> Result<(), Rejected> {
        // Moving the apps of `default` one by one is how projects begin, and it has no variables.
        if app.project.is_some() {
            self.check_not_deploying(app)?;
            if !keep {
                self.check_takes_nothing_along(app, moved, to)?;
            }
            self.forget_earlier_variables(app);
        }
        let is_closed = self.network_of(to).is_some();
        let changes_network = is_closed || self.wall_of(&app.name).is_some();
        self.restart_all(&Vec::from_iter(moved.iter().map(|row| &row.name).filter(|_| changes_network)))
    }

    /// Dropping these could take the app down, so a person decides.
    fn check_takes_nothing_along(&self, app: &App, moved: &[Arc<App>], to: &ProjectName) -> Result<(), Rejected> {
        let (name, from) = (&app.name, app.project_name());
        let mut steps = Vec::new();
        let shared = self.project(&from).into_iter().flat_map(|project| &project.shared);
        let is_staged_away = |key: &&String| {
            !app.env.contains_key(*key) && self.running_releases(app).any(|row| row.env.contains_key(*key))
        };
        let variables =
            BTreeSet::from_iter(app.shared_env.iter().chain(shared.filter(is_staged_away)).map(String::as_str));
        if !variables.is_empty() {
            steps.push(format!("pontoon env unset {} --app {name}", Vec::from_iter(variables).join(" ")));
        }
        let stays_apart = |other: &AppName| {
            moved.iter().all(|row| row.name != *other) && self.app(other).is_some_and(|row| row.project_name() != *to)
        };
        let removal = |user: &AppName, link_name: &String, link: &Link| match link.variable {
            Some(_) => format!("pontoon db detach {} --app {user}", link.app),
            None => format!("pontoon link remove {link_name} --app {user}"),
        };
        for own in moved.iter().map(|row| &row.name) {
            let outgoing = self.links_of(own).filter(|(_, link)| stays_apart(&link.app));
            steps.extend(outgoing.map(|(link_name, link)| removal(own, link_name, link)));
            let incoming = self.links_to(own).filter(|(user, ..)| stays_apart(user));
            steps.extend(incoming.map(|(user, link_name, link)| removal(user, link_name, link)));
        }
        if steps.is_empty() {
            return Ok(());
        }
        Err(Rejected::conflict(format!(
            "{name} would take variables or links of {from} along, and the members of {to} could use them. Add --keep if they may, or \
             if the linked apps will follow. Otherwise do this first:\n  {}",
            steps.join("\n  ")
        )))
    }

    fn running_releases<'a>(&'a self, app: &'a App) -> impl Iterator<Item = &'a Arc<Release>> {
        let beside = self.edge.beside_of(&app.name).iter().filter_map(SideRelease::release);
        app.live.map(|live| live.release).into_iter().chain(beside).filter_map(|number| self.release(&app.name, number))
    }

    /// Otherwise a rollback, or a failure of the last deployment, would bring back what the app had in its former project.
    fn forget_earlier_variables(&mut self, app: &App) {
        let running = Vec::from_iter(self.running_releases(app).map(|release| release.number));
        let earlier =
            self.releases(&app.name).filter(|release| !running.contains(&release.number) && release.env != app.env);
        for release in Vec::from_iter(earlier.cloned()) {
            self.put_release(Release { env: app.env.clone(), ..Release::clone(&release) });
        }
        if let Some(live) = app.live {
            self.undo.remove(&live.deployment);
        }
    }
}
