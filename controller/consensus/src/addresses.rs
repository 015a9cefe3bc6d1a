//! Addresses of the other controllers. Any of them may be out of date, whatever its source, so all known addresses of a
//! controller are tried in turn until one answers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::config::ConsensusConfig;

/// The addresses of all controllers, by Raft id. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Addresses {
    configured: Arc<BTreeMap<u64, SocketAddr>>,
    /// Use only the configured address of a controller, if it has one.
    fixed: bool,
    learned: Arc<Mutex<BTreeMap<u64, LearnedAddresses>>>,
}

/// Addresses learned of one controller since this one started.
#[derive(Debug, Clone, Copy, Default)]
struct LearnedAddresses {
    /// From the Raft membership.
    member: Option<SocketAddr>,
    /// Announced by the controller itself.
    announced: Option<SocketAddr>,
    /// What its host name leads to. Only a candidate: this machine's resolver may be behind.
    resolved: Option<SocketAddr>,
    /// The address in use, once another one has failed.
    current: Option<SocketAddr>,
}

impl Addresses {
    pub(super) fn new(config: &ConsensusConfig) -> Self {
        let configured = config.members.iter().map(|member| (member.id.0, member.grpc)).collect();
        Self { configured: Arc::new(configured), fixed: config.fixed_addresses, learned: Arc::default() }
    }

    /// The address to try for `id`.
    pub(super) fn get(&self, id: u64) -> Option<SocketAddr> {
        self.current(&self.lock(), id)
    }

    /// The address that `id` has announced.
    pub(super) fn announced(&self, id: u64) -> Option<SocketAddr> {
        self.lock().get(&id)?.announced
    }

    pub(super) fn announce(&self, id: u64, address: SocketAddr) {
        self.lock().entry(id).or_default().announced = Some(address);
    }

    pub(super) fn set_resolved(&self, id: u64, address: SocketAddr) {
        self.lock().entry(id).or_default().resolved = Some(address);
    }

    /// Updates the addresses that come from the membership.
    pub(super) fn set_members(&self, members: impl Iterator<Item = (u64, SocketAddr)>) {
        let mut learned = self.lock();
        members.for_each(|(id, address)| learned.entry(id).or_default().member = Some(address));
    }

    /// Notes that `id` did not answer at `address`, so that the next known address is tried.
    pub(super) fn mark_failed(&self, id: u64, address: SocketAddr) {
        let mut learned = self.lock();
        // Several connections to one address fail together: only the first failure switches to the next address.
        if self.current(&learned, id) != Some(address) {
            return;
        }
        let known = self.known(&learned, id);
        let next = known.iter().position(|one| *one == address).map_or(0, |at| (at + 1) % known.len());
        learned.entry(id).or_default().current = known.get(next).copied();
    }

    fn current(&self, learned: &BTreeMap<u64, LearnedAddresses>, id: u64) -> Option<SocketAddr> {
        let known = self.known(learned, id);
        let current = learned.get(&id).and_then(|learned| learned.current);
        current.filter(|current| known.contains(current)).or_else(|| known.first().copied())
    }

    /// The configured address comes first: it may be one that only this controller can use, such as a tunnel.
    fn known(&self, learned: &BTreeMap<u64, LearnedAddresses>, id: u64) -> Vec<SocketAddr> {
        let configured = self.configured.get(&id).copied();
        if let Some(configured) = configured.filter(|_| self.fixed) {
            return vec![configured];
        }
        let belongs_to_another = |address: &SocketAddr| {
            learned.iter().any(|(other, learned)| *other != id && learned.member == Some(*address))
        };
        let LearnedAddresses { member, announced, resolved, .. } = learned.get(&id).copied().unwrap_or_default();
        let mut known = Vec::new();
        for address in [configured.filter(|address| !belongs_to_another(address)), member, announced, resolved]
            .into_iter()
            .flatten()
        {
            if !known.contains(&address) {
                known.push(address);
            }
        }
        known
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, LearnedAddresses>> {
        self.learned.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn configured(fixed: bool) -> Addresses {
        let configured = Arc::new(BTreeMap::from([(1, at(1)), (2, at(2))]));
        Addresses { configured, fixed, learned: Arc::default() }
    }

    #[test]
    fn an_address_is_kept_until_it_fails_and_then_each_known_one_is_tried() {
        let addresses = configured(false);
        assert_eq!((addresses.get(1), addresses.get(3)), (Some(at(1)), None));
        addresses.set_members([(1, at(10)), (3, at(3))].into_iter());
        addresses.announce(1, at(100));
        assert_eq!((addresses.get(1), addresses.get(3)), (Some(at(1)), Some(at(3))));
        // Two connections fail together.
        addresses.mark_failed(1, at(1));
        addresses.mark_failed(1, at(1));
        assert_eq!(addresses.get(1), Some(at(10)));
        addresses.mark_failed(1, at(10));
        assert_eq!(addresses.get(1), Some(at(100)));
        addresses.set_members([(1, at(100))].into_iter());
        assert_eq!(addresses.get(1), Some(at(100)), "one that works stays, whatever the others become");
        addresses.mark_failed(1, at(100));
        assert_eq!(addresses.get(1), Some(at(1)));
    }

    #[test]
    fn an_address_that_another_controller_has_by_now_is_not_tried() {
        let addresses = configured(false);
        addresses.set_members([(1, at(2)), (2, at(1))].into_iter());
        assert_eq!((addresses.get(1), addresses.get(2)), (Some(at(2)), Some(at(1))));
    }

    #[test]
    fn fixed_addresses_are_never_replaced() {
        let addresses = configured(true);
        addresses.announce(1, at(100));
        addresses.set_members([(1, at(10)), (3, at(3))].into_iter());
        addresses.mark_failed(1, at(1));
        assert_eq!((addresses.get(1), addresses.get(3)), (Some(at(1)), Some(at(3))));
    }
}
