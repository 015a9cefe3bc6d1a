//! Takes the lost machines out of a restored state.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_model::operations::rescue::Rescue;
use pontoon_model::{App, AppName, BackupTarget, Copies, Host, MachineRole, Place, SiteName};

use crate::access::commands::RevokeMachine;
use crate::state::{Settings, State};

/// Where a cluster is rebuilt.
#[derive(Debug, Clone)]
pub struct Circumstances {
    pub is_rehearsal: bool,
    /// As the rescue has opened it. The files may have been copied to another address, and the keys may be new.
    pub target: BackupTarget,
    /// Those of the new machines.
    pub sites: BTreeSet<SiteName>,
    /// Replaces the base domain.
    pub base_domain: Option<String>,
}

impl State {
    /// For a state that [`Self::into_next_epoch`] has just made.
    pub fn into_rescue(mut self, circumstances: &Circumstances) -> Self {
        let Circumstances { is_rehearsal, target, sites, base_domain } = circumstances;
        self.header.rescue = Some(Rescue { index: self.header.index, is_rehearsal: *is_rehearsal, has_begun: false });
        self.lose_machines();
        self.lose_data_on_hosts(target);
        self.spread_over(sites);
        if let Some(base_domain) = base_domain.clone() {
            self.change_base_domain(base_domain);
        }
        if *is_rehearsal {
            self.forget_the_outside();
        } else {
            // The former cluster is fenced off.
            self.header.backup_writer.took_over_at = Some(self.header.time);
        }
        self.rebuild_indexes();
        self
    }

    fn lose_machines(&mut self) {
        for (role, name) in Vec::from_iter(self.trust.machines.keys().cloned()) {
            if role != MachineRole::Controller {
                // Only the last controller is refused.
                let _ = self.revoke_machine(&RevokeMachine { role, name });
            }
        }
        for name in Vec::from_iter(self.balancers.keys().cloned()) {
            self.remove_balancer(&name);
        }
        self.change_edge(|edge| {
            if let Some(zone) = &mut edge.zone {
                Arc::make_mut(zone).balancers.clear();
            }
        });
        // A new machine may get the name of an old one, and must not start what that ran.
        for servo in Vec::from_iter(self.servos.values().cloned()) {
            self.stop_servo_now(&servo);
        }
        for host in Vec::from_iter(self.hosts().cloned()) {
            let mut host = Host::clone(&host);
            host.facts.drained_since = None;
            self.put_host(host);
        }
    }

    fn lose_data_on_hosts(&mut self, target: &BackupTarget) {
        let former =
            self.backups.as_mut().map(|row| std::mem::replace(&mut Arc::make_mut(row).target, target.clone()).url);
        let owners = BTreeSet::<AppName>::from_iter(self.volumes.keys().chain(self.copies.keys()).cloned());
        for owner in &owners {
            self.end_volume_task(owner, Some("the cluster was lost".into()));
            self.dissolve_members(owner, "the cluster was lost");
            self.begin_new_history(owner);
        }
        let former = former.map(Place::Storage);
        let forget_hosts = |state: &mut Self| {
            for owner in Vec::from_iter(state.copies.keys().cloned()) {
                state.change_copies(&owner, |copies| keep_stored(copies, former.as_ref(), &target.url));
            }
        };
        forget_hosts(self);
        self.change_trash(forget_hosts);
    }

    fn change_base_domain(&mut self, base_domain: String) {
        let former = format!(".{}", self.header.settings.base_domain);
        self.change_edge(|edge| {
            if let Some(address) = &mut edge.dashboard
                && let Some(label) = address.host.strip_suffix(&former)
            {
                address.host = format!("{label}.{base_domain}");
            }
        });
        self.put_settings(Settings { base_domain });
        self.replace_zone(None);
    }

    /// Servos that were bound to a site that is gone may run anywhere.
    fn spread_over(&mut self, sites: &BTreeSet<SiteName>) {
        for app in Vec::from_iter(self.apps().cloned()) {
            let mut changed = App::clone(&app);
            for count in changed.scale.values_mut().map(|scale| &mut scale.count) {
                count.anywhere +=
                    count.in_site.extract_if(.., |site, _| !sites.contains(site)).map(|(_, n)| n).sum::<u32>();
            }
            if changed != *app {
                self.put_app(changed);
            }
        }
    }

    /// Without these settings nothing is sent, ordered, fetched or rented. Servos are kept offline by their wall, which a grant can lift.
    fn forget_the_outside(&mut self) {
        (self.webhooks, self.log_drains, self.dns_failover, self.cloudflare) = (None, None, None, None);
        (self.acme, self.pools, self.git) = Default::default();
        for name in Vec::from_iter(self.projects.keys().cloned()) {
            self.change_project(&name, |project| project.grants.clear());
        }
        self.change_trash(Self::forget_the_outside);
    }
}

/// Leaves what is in the backup target, which was at `former` and is at `url` now.
fn keep_stored(copies: &mut Copies, former: Option<&Place>, url: &str) {
    let is_stored = |place: &Place| matches!(place, Place::Storage(_));
    copies.replica = None;
    copies.snapshots.retain(|snapshot| is_stored(&snapshot.location.place));
    copies.repositories.retain(|repository| is_stored(&repository.location.place));
    copies.leftovers.retain(|leftover| is_stored(&leftover.location.place));
    for place in places(copies).filter(|place| Some(&**place) == former) {
        *place = Place::Storage(url.to_owned());
    }
}

fn places(copies: &mut Copies) -> impl Iterator<Item = &mut Place> {
    let snapshots = copies.snapshots.iter_mut().map(|snapshot| &mut snapshot.location.place);
    let repositories = copies.repositories.iter_mut().map(|repository| &mut repository.location.place);
    let leftovers = copies.leftovers.iter_mut().map(|leftover| &mut leftover.location.place);
    let series = copies.archive.histories.iter_mut().flat_map(|history| &mut history.series);
    snapshots.chain(repositories).chain(leftovers).chain(series.map(|series| &mut series.place))
}
