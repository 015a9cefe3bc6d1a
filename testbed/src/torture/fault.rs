//! What can go wrong, and how the lab causes it.

use std::mem::discriminant;
use std::time::Duration;

use anyhow::Result;
use nix::sys::signal::Signal;

use crate::lab::{Database, Role, Site};
use crate::world::World;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    PowerLoss,
    /// The site loses power, and returns with its disk as it was before the last update of the replica.
    OlderDisk,
    /// All sites lose power.
    Blackout,
    Cut,
    DropOutgoing,
    DropIncoming,
    /// The site can dial the others, but cannot be dialled.
    RefuseConnections,
    /// Between the site and one other.
    CutLink,
    /// Milliseconds more for each round trip between any two sites.
    Delay(u64),
    Kill(Role),
    KillEverywhere(Role),
    Pause(Role),
    /// The container of the site's member.
    KillDatabase,
    RestartDocker,
    FullDisk,
    /// By this many seconds.
    WrongClock(i32),
    LostBucket,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) at: Site,
}

impl Kind {
    pub(super) fn cuts_power(self) -> bool {
        matches!(self, Self::PowerLoss | Self::OlderDisk | Self::Blackout)
    }

    fn is_everywhere(self) -> bool {
        matches!(self, Self::Blackout | Self::Delay(_) | Self::KillEverywhere(_) | Self::LostBucket)
    }

    fn stops_programs(self) -> bool {
        self.cuts_power() || matches!(self, Self::Kill(_) | Self::KillEverywhere(_) | Self::Pause(_))
    }

    /// Whether the lab cannot do both to one site.
    pub(super) fn collides_with(self, other: Self) -> bool {
        discriminant(&self) == discriminant(&other) || (self.stops_programs() && other.stops_programs())
    }

    /// Whether it can do both in one round.
    pub(super) fn goes_with(self, other: Self) -> bool {
        // Two wrong clocks of three would be right.
        let is_exclusive = self.is_everywhere() || other.is_everywhere() || matches!(self, Self::WrongClock(_));
        !(self.collides_with(other) && is_exclusive)
    }
}

impl Fault {
    /// `None` if it concerns all.
    pub(super) fn site(&self) -> Option<Site> {
        (!self.kind.is_everywhere()).then_some(self.at)
    }

    pub(super) fn begin(&self, world: &World) -> Result<()> {
        let (lab, site) = (&world.lab, self.at);
        let (machines, network) = (&lab.machines, lab.machines.network());
        let mut others = machines.sites().iter().copied().filter(|other| *other != site);
        match self.kind {
            Kind::PowerLoss => machines.power_off(&[site]),
            Kind::OlderDisk => world.power_off_with_older_disk(site),
            Kind::Blackout => machines.power_off(machines.sites()),
            Kind::Cut => network.cut_off(site),
            Kind::DropOutgoing => others.try_for_each(|other| network.drop_packets(site, other)),
            Kind::DropIncoming => others.try_for_each(|other| network.drop_packets(other, site)),
            Kind::RefuseConnections => others.try_for_each(|other| network.drop_connections(other, site)),
            Kind::CutLink => others.take(1).try_for_each(|other| {
                network.drop_packets(site, other)?;
                network.drop_packets(other, site)
            }),
            Kind::Delay(millis) => network.delay(Duration::from_millis(millis)),
            Kind::Kill(role) => lab.stop_role(site, role),
            Kind::KillEverywhere(role) => machines.sites().iter().try_for_each(|site| lab.stop_role(*site, role)),
            Kind::Pause(role) => lab.signal(site, role, Signal::SIGSTOP),
            Kind::KillDatabase => {
                // The site may have no member, or one that has just stopped.
                let _ = lab.kill_servos(site, Database::NAME);
                Ok(())
            }
            Kind::RestartDocker => machines.signal(site, "docker", Signal::SIGTERM),
            Kind::FullDisk => machines.disk(site)?.fill(),
            Kind::WrongClock(seconds) => world.set_clock(site, seconds),
            Kind::LostBucket => world.bucket.set_lost(machines, true),
        }
    }

    pub(super) fn end(&self, world: &World) -> Result<()> {
        let (lab, machines, site) = (&world.lab, &world.lab.machines, self.at);
        match self.kind {
            Kind::PowerLoss | Kind::OlderDisk => machines.power_on(&[site]),
            Kind::Blackout => machines.power_on(machines.sites()),
            Kind::Cut | Kind::DropOutgoing | Kind::DropIncoming | Kind::RefuseConnections | Kind::CutLink => lab.heal(),
            Kind::Delay(_) => machines.network().end_delay(),
            Kind::Kill(role) => lab.start_role(site, role),
            Kind::KillEverywhere(role) => machines.sites().iter().try_for_each(|site| lab.start_role(*site, role)),
            Kind::Pause(role) => lab.signal(site, role, Signal::SIGCONT),
            Kind::KillDatabase | Kind::RestartDocker => Ok(()),
            Kind::FullDisk => machines.disk(site)?.make_room(),
            Kind::WrongClock(_) => world.set_clock(site, 0),
            Kind::LostBucket => world.bucket.set_lost(machines, false),
        }
    }
}
