//! Moves a domain between apps without an outage.

use pontoon_model::{App, AppName, Domain, ProcessName};

use super::commands::{AddDomain, AwaitDomain, MoveDomain};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::rules::domains::projects_near;
use crate::state::State;

impl State {
    pub(crate) fn move_domain(&mut self, MoveDomain { domain, from, to }: &MoveDomain) -> Result<(), Rejected> {
        let (old, new) = (self.app_or_reject(from)?, self.app_or_reject(to)?);
        if self.edge.domain(domain).is_none_or(|row| row.app != *from) {
            return Err(Rejected::not_found(format!(
                "{from} has no domain {domain}; `pontoon domain list --app {from}` lists its domains"
            )));
        }
        if old.project != new.project {
            return Err(Rejected::conflict(format!(
                "the domain {domain} belongs to {from}, which is in another project; choose another domain"
            )));
        }
        if self.answers_requests(&old) && !self.answers_requests(&new) {
            return Err(Rejected::conflict(format!(
                "{to} has no web servo that is ready, so {domain} stays with {from}; deploy {to} first"
            )));
        }
        // The project keeps the name, so it may stay beside the same names of others.
        let near = projects_near(self, domain);
        self.remove_domain_row(domain);
        self.add_domain(&AddDomain { app: to.clone(), domain: domain.clone(), near })?;
        self.forget_permits_of_former_hosts(from);
        Ok(())
    }

    /// A request wakes an app that is scaled to zero.
    fn answers_requests(&self, app: &App) -> bool {
        let mut web = self.servos_of(&app.name).filter(|servo| servo.process == ProcessName::web());
        self.is_asleep(app) || web.any(|servo| self.is_live_of(app, servo) && self.is_ready(servo))
    }

    pub(crate) fn await_domain(&mut self, AwaitDomain { app, domain }: &AwaitDomain) -> Outcome {
        let row = self.app_or_reject(app)?;
        if domain.wildcard().is_some() {
            return Err(Rejected::invalid(format!("{domain} is a wildcard; name one host of {app}")));
        }
        self.put_app(App { awaited_host: Some(domain.host().to_owned()), ..row });
        Ok(Reply::Done)
    }

    pub(super) fn end_wait_for(&mut self, app: &AppName, domain: &Domain) {
        if let Some(row) = self.app(app).filter(|row| row.awaited_host.as_deref() == Some(domain.host())).cloned() {
            self.put_app(App { awaited_host: None, ..App::clone(&row) });
        }
    }
}
