//! Which roles a new machine gets, so that the cluster survives the loss of a site.

use std::collections::BTreeSet;

use pontoon_api::states::{ControllerRole, HostState};
use pontoon_api::{Controller, Host, call};
use pontoon_model::{MachineRole, SiteName};

use super::{DEFAULT_SITE, Roles};
use crate::client::Client;
use crate::output::counted;
use crate::verb::machines::ssh::{ADDRESS_LABEL, Destination};

pub(super) fn votes(controller: &Controller) -> bool {
    matches!(controller.role, ControllerRole::Leader | ControllerRole::Voter)
}

/// Where a cluster has its roles.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// The site of each controller that votes.
    voters: Vec<SiteName>,
    /// The site of each learner, which may be a controller that is still joining.
    learners: Vec<SiteName>,
    /// The learner that votes once there is a third controller.
    waiting: Option<String>,
    balancers: BTreeSet<SiteName>,
    /// Machines that `machine add` has set up as the first of their site, and so could give a controller.
    candidates: Vec<(SiteName, Destination)>,
    has_backups: bool,
}

impl Layout {
    pub(super) async fn fetch(client: &Client) -> anyhow::Result<Self> {
        let controllers = client.send(call::list_controllers()).await?;
        let balancers = client.send(call::list_balancers()).await?;
        let sites = |is: fn(&Controller) -> bool| {
            controllers.iter().filter(|one| is(one)).map(|one| one.site.clone()).collect()
        };
        let candidate = |host: &Host| {
            let is_first = balancers.iter().any(|balancer| balancer.name.as_str() == host.name.as_str());
            let address = host.labels.get(ADDRESS_LABEL)?.parse().ok()?;
            (is_first && host.state == HostState::Up).then(|| (host.site.clone(), address))
        };
        Ok(Self {
            // Only for advice.
            has_backups: client.send(call::show_backups()).await.is_ok_and(|backups| backups.is_some()),
            voters: sites(votes),
            learners: sites(|one| one.role == ControllerRole::Learner),
            waiting: controllers.iter().find(|one| one.wants_vote).map(|one| one.name.clone()),
            candidates: client.send(call::list_hosts()).await?.iter().filter_map(candidate).collect(),
            balancers: balancers.iter().map(|balancer| balancer.site.clone()).collect(),
        })
    }

    /// For a caller that cannot set up other machines.
    pub(super) fn without_ssh(self) -> Self {
        Self { candidates: Vec::new(), ..self }
    }

    /// The roles of a new machine in `site`.
    pub(super) fn roles(&self, site: &SiteName) -> Roles {
        let controller = self.needs_controller(site).then_some(MachineRole::Controller);
        let balancer = (!self.balancers.contains(site)).then_some(MachineRole::Balancer);
        controller.into_iter().chain([MachineRole::Agent]).chain(balancer).collect()
    }

    /// A second machine gets a controller unless it is told otherwise.
    fn is_single_server(&self) -> bool {
        self.voters.len() + self.learners.len() == 1 && self.balancers.len() <= 1
    }

    fn has_controller(&self, site: &SiteName) -> bool {
        self.voters.contains(site) || self.learners.contains(site)
    }

    fn needs_controller(&self, site: &SiteName) -> bool {
        if self.has_controller(site) {
            // A second one would hold up the quorum when the site fails, unless nobody has named any sites.
            let mut all = self.voters.iter().chain(&self.learners);
            return self.voters.len() + self.learners.len() < 3 && all.all(|site| site.as_str() == DEFAULT_SITE);
        }
        match self.voters.len() {
            0..=2 | 4 => true,
            // Four tolerate no more failures than three, so a fourth comes only together with a fifth.
            3 => self.candidates.iter().any(|(other, _)| other != site && !self.has_controller(other)),
            _ => false,
        }
    }

    /// The machine that should get the fifth controller, if there are four.
    pub(super) fn fifth(&self) -> Option<&Destination> {
        let found = self.candidates.iter().find(|(site, _)| self.voters.len() == 4 && !self.has_controller(site));
        found.map(|(_, address)| address)
    }

    /// Whether a quorum and a balancer would be left without any one site.
    pub(super) fn summary(&self) -> String {
        if self.is_single_server() && self.has_backups {
            return "If this server is lost, `pontoon rescue` rebuilds it from its backups.".to_owned();
        }
        if self.is_single_server() {
            return "Set up backups with `pontoon backup set`, so that `pontoon rescue` can rebuild this server."
                .to_owned();
        }
        let sites: BTreeSet<_> = self.voters.iter().collect();
        let has_quorum_without =
            |lost: &&SiteName| self.voters.iter().filter(|site| site != lost).count() > self.voters.len() / 2;
        let verdict = match sites.iter().all(has_quorum_without) && self.balancers.len() > 1 {
            true => {
                "That is enough to survive the loss of a site; `pontoon status --sites` checks your apps and domains too"
            }
            false => {
                "To survive the loss of a site, it needs a controller in each of three sites, and balancers in two"
            }
        };
        let two = match (self.voters.len(), &self.waiting) {
            (1, Some(name)) => format!(
                " Controller {name} keeps a copy of the state, and votes once there is a third: two voters would both be needed for \
                 every change."
            ),
            (2, _) => " Changes now need both controllers; `pontoon controller make-learner NAME` makes one enough."
                .to_owned(),
            _ => String::new(),
        };
        format!(
            "The cluster has {} in {}, and balancers in {}.{two} {verdict}.",
            counted(self.voters.len() as u64, "voting controller"),
            counted(sites.len() as u64, "site"),
            counted(self.balancers.len() as u64, "site")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a machine in each site as `machine add` does. Returns the initials of their roles, and whether the cluster
    /// survives a site.
    fn add(sites: &str) -> (String, bool) {
        let (mut layout, mut given) = (Layout::default(), Vec::new());
        for site in sites.split(' ') {
            let site: SiteName = site.parse().unwrap();
            let roles = layout.roles(&site);
            let mut initials: String = roles.iter().map(|role| &role.label()[..1]).collect();
            if roles.contains(&MachineRole::Controller) {
                layout.voters.push(site.clone());
            }
            if roles.contains(&MachineRole::Balancer) {
                layout.balancers.insert(site.clone());
                layout.candidates.push((site.clone(), site.as_str().parse().unwrap()));
            }
            if let Some(fifth) = layout.fifth().map(ToString::to_string) {
                initials.push_str(&format!("+{fifth}"));
                layout.voters.push(fifth.parse().unwrap());
            }
            given.push(initials);
        }
        (given.join(" "), layout.summary().contains("enough to survive"))
    }

    #[test]
    fn three_sites_survive_one_in_any_order() {
        assert_eq!(add("x y z"), ("cab cab cab".into(), true));
        assert_eq!(add("x x x y y z z"), ("cab a a cab a cab a".into(), true));
        assert_eq!(add("x y y"), ("cab cab a".into(), false));
    }

    #[test]
    fn the_fourth_controller_comes_with_the_fifth() {
        assert_eq!(add("v w x y y"), ("cab cab cab ab a".into(), true));
        assert_eq!(add("u v w x y z"), ("cab cab cab ab cab+x ab".into(), true));
    }

    #[test]
    fn machines_without_a_site_share_three_controllers() {
        assert_eq!(add("main main main main"), ("cab ca ca a".into(), false));
        assert_eq!(add("main y main z"), ("cab cab a cab".into(), true));
    }

    #[test]
    fn a_single_server_is_told_to_set_up_backups_only_if_it_has_none() {
        for has_backups in [false, true] {
            let layout = Layout { voters: vec!["x".parse().unwrap()], has_backups, ..Layout::default() };
            assert_eq!(layout.summary().contains("Set up backups"), !has_backups);
        }
    }
}
