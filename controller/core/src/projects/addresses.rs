//! The domains of a project's services, and who gets in there.

use pontoon_model::{Access, AddressChoices, Admission, AppName, Domain, Forwarding, ProjectName};

use super::commands::{DeployProject, ServicePlan};
use crate::outcome::Rejected;
use crate::state::State;
use crate::traffic::commands::{AddDomain, SetAccess};

impl State {
    pub(super) fn give_addresses(&mut self, plan: &ServicePlan, command: &DeployProject) -> Result<(), Rejected> {
        self.restrict_service(&plan.app, &plan.admission)?;
        for domain in &plan.domains {
            self.add_domain(&AddDomain { app: plan.app.clone(), domain: domain.clone(), near: command.near.clone() })?;
            let own = plan.forwarding.iter().find(|(forwarded, _)| forwarded == domain);
            self.set_forwarding(domain, own.map(|(_, forwarding)| *forwarding).unwrap_or_default());
        }
        Ok(())
    }

    /// A password or an allowlist stays when the file no longer has it. A pull request replaces neither of its preview.
    fn restrict_service(&mut self, app: &AppName, wanted: &Admission) -> Result<(), Rejected> {
        let now = self.edge.access_of(app).0;
        let is_preview = self.project_of(app).is_some_and(|project| project.preview_of.is_some());
        let mut access = Access { paths: wanted.paths.clone(), ..now };
        if wanted.login.is_some() && !(is_preview && access.login.is_some()) {
            access.login.clone_from(&wanted.login);
        }
        if !wanted.allow_from.is_empty() && (!is_preview || access.allow_from.is_empty()) {
            access.allow_from.clone_from(&wanted.allow_from);
        }
        if access == self.edge.access_of(app).0 {
            return Ok(());
        }
        self.set_access(&SetAccess { app: app.clone(), access, after: None }).map(drop)
    }

    pub(crate) fn set_forwarding(&mut self, domain: &Domain, forwarding: Forwarding) {
        if let Some(row) = self.edge.domain(domain).filter(|row| row.forwarding != forwarding) {
            self.put_domain_row(pontoon_model::DomainRow { forwarding, ..(**row).clone() });
        }
    }

    pub(super) fn choose_addresses(&mut self, name: &ProjectName, newer: &AddressChoices) -> Result<(), Rejected> {
        if newer.is_empty() {
            return Ok(());
        }
        let mut all = self.project_or_reject(name)?.compose.addresses;
        all.merge(newer);
        check_choices(&all)?;
        self.change_project(name, |project| project.compose.addresses = all);
        Ok(())
    }

    /// Whether `domain` of `app` may be on the default host name of an app of `project`. The services of a compose
    /// file often share one name, as with `/api`.
    pub(crate) fn may_share_default_host(&self, app: &AppName, domain: &Domain, project: Option<&ProjectName>) -> bool {
        let is_of_project = self.project_of(app).is_some_and(|own| Some(&own.name) == project);
        self.feature_level() >= crate::level::COMPOSE_ADDRESSES && domain.path() != "/" && is_of_project
    }

    /// Whether `domain` of `app` would take requests from `owner`, whose default host name it has.
    pub(crate) fn intrudes_on(&self, owner: &AppName, app: &AppName, domain: &Domain) -> bool {
        let project = self.project_of(owner).map(|project| &project.name);
        owner != app && !self.may_share_default_host(app, domain, project)
    }
}

pub(super) fn check_choices(choices: &AddressChoices) -> Result<(), Rejected> {
    let is_too_long = choices.private.iter().any(|name| name.len() > 63);
    if choices.public.len() + choices.private.len() > AddressChoices::MOST || is_too_long {
        let most = AddressChoices::MOST;
        return Err(Rejected::invalid(format!("a project can have {most} chosen addresses; name only its services")));
    }
    Ok(())
}
