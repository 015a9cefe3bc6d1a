//! The servos of a route that is awake.

use std::sync::Arc;

use pontoon_model::NoServo;

use super::servo::Servo;

/// The servos of a route at one version.
#[derive(Debug)]
pub struct Target {
    /// Why there is no servo; empty if there are some.
    pub reason: Box<str>,
    pub(super) cause: NoServo,
    /// Ordered by tier: this site's servos, other sites', suspect ones of this site, suspect ones of other sites.
    pub(super) servos: Box<[Arc<Servo>]>,
    /// Index in `servos` at which each tier ends.
    pub(super) tier_ends: [u32; TIERS],
}

/// See [`Target::servos`].
pub(super) const TIERS: usize = 4;
/// This tier and later ones contain suspect servos.
const FIRST_SUSPECT_TIER: usize = 2;

impl Target {
    /// `servos`: each with its tier.
    pub(super) fn new(reason: &str, mut servos: Vec<(usize, Arc<Servo>)>) -> Self {
        servos.sort_by_key(|(tier, servo)| (*tier, servo.id));
        let mut tier_ends = [0; TIERS];
        for (tier, end) in tier_ends.iter_mut().enumerate() {
            *end = servos.partition_point(|(of, _)| *of <= tier) as u32;
        }
        let servos = servos.into_iter().map(|(_, servo)| servo).collect();
        Self { reason: reason.into(), cause: NoServo::from_reason(reason), servos, tier_ends }
    }

    pub(super) fn tier(local: bool, suspect: bool) -> usize {
        if suspect { FIRST_SUSPECT_TIER + usize::from(!local) } else { usize::from(!local) }
    }

    /// Ordered by tier.
    pub fn servos(&self) -> &[Arc<Servo>] {
        &self.servos
    }

    pub fn len(&self) -> usize {
        self.servos.len()
    }

    pub fn is_empty(&self) -> bool {
        self.servos.is_empty()
    }
}
