//! The faults of a seed. A seed fixes what is done, but not how the cluster's threads and packets interleave.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::fault::{Fault, Kind};
use crate::lab::{Role, Site};
use crate::world::observer::Places;

/// Below the 8 s after which a host is lost; above that; and long enough for the failover of a volume.
const SHORT: std::ops::Range<u64> = 1..7;
const MEDIUM: std::ops::Range<u64> = 9..16;
const LONG: std::ops::Range<u64> = 40..46;

#[derive(Debug, Clone, PartialEq)]
pub struct Schedule {
    pub seed: u64,
    pub(super) rounds: Vec<Round>,
    /// It follows the first check, and comes alone: with another fault, a person may have to choose between two copies.
    pub(super) older_disk: Option<Round>,
    /// The most that the operator does between two checks.
    pub(super) commands_per_check: usize,
    /// The first check after this time is the last.
    pub time_limit: Option<Duration>,
}

/// One fault, or two at once.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Round {
    faults: Vec<(Kind, Victim)>,
    /// From the first fault to the second.
    pub(super) stagger: Duration,
    /// From the last fault to the end of both.
    pub(super) hold: Duration,
    /// Whether it ends earlier, once the database and the volume take writes in other sites.
    pub(super) ends_after_failover: bool,
}

/// The site that a fault hits.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Victim {
    Primary,
    Volume,
    Leader,
    /// Counted round and round.
    Number(usize),
}

impl Schedule {
    pub(super) const ROUNDS_PER_CHECK: usize = 5;

    pub fn of(seed: u64, faults: usize) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut schedule = Self { seed, rounds: Vec::new(), older_disk: None, commands_per_check: 5, time_limit: None };
        while let left @ 1.. = faults - schedule.faults() {
            let count = if random.random_bool(0.6) { left.min(2) } else { 1 };
            let mut faults = vec![(kind(&mut random), victim(&mut random))];
            while faults.len() < count {
                let second = kind(&mut random);
                faults.extend(second.goes_with(faults[0].0).then(|| (second, victim(&mut random))));
            }
            // Nothing can be done to a machine without power.
            faults.sort_by_key(|(kind, _)| kind.cuts_power());
            let holds = [SHORT, SHORT, MEDIUM, MEDIUM, MEDIUM, LONG];
            let hold = holds.choose(&mut random).cloned().unwrap_or(MEDIUM);
            let (stagger, hold) = (random.random_range(0..6), random.random_range(hold));
            let (stagger, hold) = (Duration::from_secs(stagger), Duration::from_secs(hold));
            schedule.rounds.push(Round { faults, stagger, hold, ends_after_failover: false });
        }
        let victim = [Victim::Leader, Victim::Volume, Victim::Primary, victim(&mut random)][seed as usize % 4];
        schedule.older_disk = Some(Round {
            faults: vec![(Kind::OlderDisk, victim)],
            stagger: Duration::ZERO,
            hold: Duration::from_secs(random.random_range(SHORT.start..MEDIUM.end)),
            ends_after_failover: false,
        });
        schedule
    }

    /// The site with the volume loses power until the others have taken over; so does that of the primary, if it is another.
    pub fn site_loss() -> Self {
        let round = |victim| Round {
            faults: vec![(Kind::PowerLoss, victim)],
            stagger: Duration::ZERO,
            hold: Duration::from_secs(120),
            ends_after_failover: true,
        };
        Self {
            seed: 0,
            rounds: vec![round(Victim::Volume), round(Victim::Primary)],
            older_disk: None,
            time_limit: None,
            commands_per_check: 1,
        }
    }

    pub fn faults(&self) -> usize {
        self.rounds.iter().map(|round| round.faults.len()).sum()
    }
}

fn kind(random: &mut StdRng) -> Kind {
    let role = Role::ALL[random.random_range(0..3)];
    match random.random_range(0..24) {
        0..4 => Kind::PowerLoss,
        4 => Kind::Blackout,
        5..7 => Kind::Cut,
        7 => Kind::DropOutgoing,
        8 => Kind::DropIncoming,
        9 => Kind::RefuseConnections,
        10 => Kind::CutLink,
        11 => Kind::Delay(random.random_range(30..250)),
        12..14 => Kind::Kill(role),
        14 => Kind::KillEverywhere(role),
        15..18 => Kind::Pause(role),
        18 => Kind::KillDatabase,
        19 => Kind::RestartDocker,
        20 => Kind::FullDisk,
        21..23 => Kind::WrongClock([-3600, -40, 40, 3600][random.random_range(0..4)]),
        _ => Kind::LostBucket,
    }
}

fn victim(random: &mut StdRng) -> Victim {
    match random.random_range(0..5) {
        0 => Victim::Primary,
        1 => Victim::Volume,
        2 => Victim::Leader,
        _ => Victim::Number(random.random_range(0..15)),
    }
}

impl Round {
    pub(super) fn aim(&self, places: Places, sites: &[Site]) -> Vec<Fault> {
        let after = |site: Site| sites[(site as usize + 1) % sites.len()];
        let mut faults: Vec<Fault> = Vec::new();
        for &(kind, victim) in &self.faults {
            let mut site = match victim {
                Victim::Primary => places.primary,
                Victim::Volume => places.volume,
                Victim::Leader => places.leader,
                Victim::Number(number) => sites[number % sites.len()],
            };
            if faults.iter().any(|other| other.at == site && other.kind.collides_with(kind)) {
                site = after(site);
            }
            faults.push(Fault { kind, at: site });
        }
        faults
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::mem::discriminant;

    use super::*;

    #[test]
    fn a_seed_always_gives_the_same_faults_and_ten_seeds_have_every_kind() {
        assert_eq!(Schedule::of(1, 30), Schedule::of(1, 30));
        assert_ne!(Schedule::of(1, 30).rounds, Schedule::of(2, 30).rounds);
        let rounds: Vec<_> = (1..=10).flat_map(|seed| Schedule::of(seed, 30).rounds).collect();
        let kinds: Vec<_> = rounds.iter().flat_map(|round| &round.faults).map(|(kind, _)| *kind).collect();
        assert_eq!((kinds.len(), kinds.iter().map(discriminant).collect::<HashSet<_>>().len()), (300, 16));
        assert!(Role::ALL.iter().all(|role| kinds.contains(&Kind::Kill(*role)) && kinds.contains(&Kind::Pause(*role))));
    }
}
