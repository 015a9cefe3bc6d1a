//! Nothing starts with a password that has been replaced.
//!
//! The core cannot read sealed values, but it can compare them: a deployment has the credentials that its app has now,
//! or those that already run. A URL enters an app only from a controller that has just read the service's password.

use pontoon_model::{AppName, Link, ReleaseReason, ServiceSettings};

use super::Change;
use crate::outcome::Rejected;
use crate::state::State;
use crate::state::difference::rows;

pub(super) fn check(change: &Change<'_>) -> Result<(), Rejected> {
    check_attachments(change)?;
    check_deployments(change)
}

/// The deployment of a new password may fail, and then the service takes that back.
fn check_attachments(Change { before, after, apps }: &Change<'_>) -> Result<(), Rejected> {
    let is_unsettled = |service: &AppName| {
        let both = before.app(service).zip(before.live_release(service));
        let key = ServiceSettings::PASSWORD;
        both.is_some_and(|(app, live)| app.deployment.is_some() && app.env.get(key) != live.env.get(key))
    };
    for app in apps {
        let url = |state: &State, variable: &String| state.app(app)?.env.get(variable).cloned();
        for (_, Link { app: service, variable, .. }) in after.links_of(app) {
            if variable.as_ref().is_some_and(|name| url(before, name) != url(after, name)) && is_unsettled(service) {
                return Err(Rejected::conflict(format!(
                    "{service} is getting a new password, so {app} cannot have its URL yet; try again when the \
                     deployment of {service} has ended"
                )));
            }
        }
    }
    Ok(())
}

fn check_deployments(Change { before, after, .. }: &Change<'_>) -> Result<(), Rejected> {
    for deployment in rows(&before.deployments, &after.deployments).filter(|row| before.deployment(row.id).is_none()) {
        let (name, number) = (&deployment.app, deployment.release);
        let Some((release, live)) = after.release(name, number).zip(before.live_release(name)) else { continue };
        // A rollback may have changed the app's variables, too.
        let (present, origin) = match release.reason {
            ReleaseReason::Rollback { to } => (before.app(name), to),
            _ => (after.app(name), number),
        };
        let is_replaced = |variable: &&str| {
            let is_of_preview = release.settings.preview.iter().any(|plan| plan.own_variables.contains(*variable));
            let valid = [None, live.env.get(*variable), present.and_then(|app| app.env.get(*variable))];
            !is_of_preview && !valid.contains(&release.env.get(*variable))
        };
        let urls = after.attached_variables(name).filter(|url| present.is_some_and(|app| app.env.contains_key(*url)));
        if let Some(variable) = urls.chain(after.own_credentials(name).iter().copied()).find(is_replaced) {
            return Err(Rejected::conflict(format!(
                "{origin} of {name} has a {variable} that has been replaced since; deploy its source again, or run \
                 `pontoon rollback {origin} --app {name}`"
            )));
        }
    }
    Ok(())
}

impl State {
    /// The variables with the app's passwords, if it is a service.
    pub(crate) fn own_credentials(&self, app: &AppName) -> &[&str] {
        if self.service(app).is_some() { &ServiceSettings::CREDENTIALS } else { &[] }
    }

    pub(crate) fn attached_variables<'a>(&'a self, app: &'a AppName) -> impl Iterator<Item = &'a str> {
        self.links_of(app).filter_map(|(_, link)| link.variable.as_deref())
    }
}
