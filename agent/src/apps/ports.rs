//! Assigns ports on the host to servos: at random, and for as long as the servo exists.
//!
//! A balancer that lost its controllers may still send requests to the port of a stopped servo. Therefore a released
//! port rests for a while before another servo gets it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use pontoon_model::{ServoId, Timestamp};
use serde::{Deserialize, Serialize};

/// How long a released port is not reused. A balancer that cannot be reached delays the stop of a servo by up to 60 s;
/// this is twice that, as clocks may differ. The port that has rested longest is reused first, so most ports rest far
/// longer.
pub const PORT_REST: Duration = Duration::from_secs(120);

/// The ports in use and the resting ones. Part of the journal.
#[pontoon_model::wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    leases: BTreeMap<ServoId, u16>,
    /// Released ports, with the time of the release.
    resting: BTreeMap<u16, Timestamp>,
    /// How many of the ports after a servo's own it has, too.
    #[since(8)]
    others: BTreeMap<ServoId, u8>,
}

/// There is no free port.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "no free port in {first}-{last}: {leased} are leased, {resting} were in use less than {} s ago, and the others are used by \
     other programs; configure a larger range of `ports` for this agent", PORT_REST.as_secs()
)]
pub struct NoPort {
    first: u16,
    last: u16,
    leased: usize,
    resting: usize,
}

impl Ports {
    pub fn of(&self, servo: ServoId) -> Option<u16> {
        self.leases.get(&servo).copied()
    }

    /// How many of the ports after its own a servo has, too.
    pub fn others_of(&self, servo: ServoId) -> u8 {
        self.others.get(&servo).copied().unwrap_or_default()
    }

    /// The servo's port, or a new one if it has none, with the `others` that follow it. The new one is random:
    /// `pick(n)` returns an index below n. `is_free` tells whether no other program uses a port.
    pub fn lease(
        &mut self,
        (servo, others): (ServoId, u8),
        range: &RangeInclusive<u16>,
        now: Timestamp,
        mut pick: impl FnMut(usize) -> usize,
        is_free: impl Fn(u16) -> bool,
    ) -> Result<u16, NoPort> {
        if let Some(port) = self.of(servo) {
            return Ok(port);
        }
        let taken: BTreeSet<u16> = self.leases().flat_map(|(servo, port)| block(port, self.others_of(servo))).collect();
        let last_use = |first: u16| block(first, others).filter_map(|port| self.resting.get(&port)).max().copied();
        let fits = |first: &u16| {
            first.checked_add(others.into()).is_some_and(|last| range.contains(&last))
                && !block(*first, others).any(|port| taken.contains(&port))
        };
        let (mut fresh, mut rested): (Vec<u16>, Vec<u16>) =
            range.clone().filter(fits).partition(|first| last_use(*first).is_none());
        rested.retain(|first| last_use(*first).is_some_and(|since| now.since(since) >= PORT_REST));
        rested.sort_by_key(|first| last_use(*first));
        let random = std::iter::from_fn(|| {
            (!fresh.is_empty()).then(|| fresh.swap_remove(pick(fresh.len()).min(fresh.len() - 1)))
        });
        let Some(port) = random.chain(rested).find(|first| block(*first, others).all(&is_free)) else {
            let (first, last) = (*range.start(), *range.end());
            return Err(NoPort { first, last, leased: taken.len(), resting: self.resting.len() });
        };
        self.adopt((servo, others), port);
        Ok(port)
    }

    /// Also records the ports of a running servo that was found after the journal was lost.
    pub fn adopt(&mut self, (servo, others): (ServoId, u8), port: u16) {
        self.leases.entry(servo).or_insert(port);
        self.others.extend((others > 0).then_some((servo, others)));
        for port in block(port, others) {
            self.resting.remove(&port);
        }
    }

    /// Releases the servo's ports, after the servo has gone or if another program uses one. Returns whether it had
    /// any.
    pub fn release(&mut self, servo: ServoId, now: Timestamp) -> bool {
        let Some(first) = self.leases.remove(&servo) else { return false };
        let others = self.others.remove(&servo).unwrap_or_default();
        self.resting.extend(block(first, others).map(|port| (port, now)));
        true
    }

    pub fn leases(&self) -> impl Iterator<Item = (ServoId, u16)> + '_ {
        self.leases.iter().map(|(servo, port)| (*servo, *port))
    }
}

fn block(first: u16, others: u8) -> RangeInclusive<u16> {
    first..=first.saturating_add(others.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANGE: RangeInclusive<u16> = 20_000..=20_002;

    fn lease(ports: &mut Ports, servo: u64, now_s: u64) -> Result<u16, NoPort> {
        ports.lease((ServoId(servo), 0), &RANGE, Timestamp(now_s * 1000), |_| 0, |_| true)
    }

    #[test]
    fn a_servo_keeps_its_port() {
        let mut ports = Ports::default();
        let port = lease(&mut ports, 1, 0).unwrap();
        assert_eq!(lease(&mut ports, 1, 9).unwrap(), port);
        assert_ne!(lease(&mut ports, 2, 9).unwrap(), port);
    }

    #[test]
    fn a_released_port_rests_and_the_longest_rested_is_reused_first() {
        let mut ports = Ports::default();
        let all: Vec<u16> = (1..=3).map(|servo| lease(&mut ports, servo, 0).unwrap()).collect();
        ports.release(ServoId(2), Timestamp(10_000));
        ports.release(ServoId(1), Timestamp(20_000));
        assert!(lease(&mut ports, 4, 100).is_err(), "both rest");
        assert_eq!(lease(&mut ports, 4, 140).unwrap(), all[1]);
        assert_eq!(lease(&mut ports, 5, 140).unwrap(), all[0]);
        let error = lease(&mut ports, 6, 999).unwrap_err().to_string();
        assert!(error.contains("20000-20002: 3 are leased, 0 were"), "{error}");
    }

    #[test]
    fn unused_ports_are_preferred_to_rested_ones() {
        let mut ports = Ports::default();
        let first = lease(&mut ports, 1, 0).unwrap();
        ports.release(ServoId(1), Timestamp(0));
        assert_ne!(lease(&mut ports, 2, 100_000).unwrap(), first);
        assert_ne!(lease(&mut ports, 3, 100_000).unwrap(), first);
        assert_eq!(lease(&mut ports, 4, 100_000).unwrap(), first);
    }

    #[test]
    fn the_other_ports_of_a_servo_follow_its_own_and_rest_with_it() {
        let mut ports = Ports::default();
        let two =
            |ports: &mut Ports, servo| ports.lease((ServoId(servo), 1), &RANGE, Timestamp(0), |n| n - 1, |_| true);
        assert_eq!((two(&mut ports, 1), ports.others_of(ServoId(1))), (Ok(20_001), 1));
        assert!(two(&mut ports, 2).is_err(), "one port is left");
        assert_eq!(lease(&mut ports, 3, 0), Ok(20_000));
        ports.release(ServoId(1), Timestamp(0));
        assert!(lease(&mut ports, 4, 100).is_err(), "both rest");
        assert_eq!([4, 5].map(|servo| lease(&mut ports, servo, 120).unwrap()), [20_001, 20_002]);
    }

    #[test]
    fn ports_of_other_programs_are_skipped() {
        let mut ports = Ports::default();
        let port = ports.lease((ServoId(1), 0), &RANGE, Timestamp(0), |n| n - 1, |port| port == 20_001).unwrap();
        assert_eq!(port, 20_001);
        assert!(ports.lease((ServoId(2), 0), &RANGE, Timestamp(0), |_| 7, |port| port == 20_001).is_err());
    }
}
