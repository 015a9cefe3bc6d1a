//! The faults that a replicated service must survive without a person.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use super::ledger::Url;
use super::{Database, Lab, Role, Site};
use crate::cluster::PATIENCE;
use crate::until;

/// A fault lasts at least this long: longer than the 8 s after which a silent host is lost.
const DURATION: Duration = Duration::from_secs(10);
/// How long a service that must not fail over is watched: twice what a failover takes.
const WATCHED_FOR: Duration = Duration::from_secs(24);
/// A standby that is cut off for this long misses dozens of commits, and its host is not lost yet.
const LAG: Duration = Duration::from_secs(4);
/// Statements that were under way when a fault began have ended after this time.
const IN_FLIGHT: Duration = Duration::from_secs(2);

/// The member that a fault hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Primary,
    Standby,
}

/// Where the Raft leader is when a site fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leader {
    InThatSite,
    Elsewhere,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    PowerOff(Target, Leader),
    CutOff(Target, Leader),
    /// The primary's site receives packets, but the others get none from it.
    DropPacketsFromPrimary,
    /// The primary's site sends packets, but receives none.
    DropPacketsToPrimary,
    /// No other site can connect to the primary's, which can connect to them.
    DropConnectionsToPrimary(Leader),
    /// One standby gets no packets from the primary's site. Both reach the third site.
    DropPacketsToStandby,
    /// The primary's host reaches the other hosts, but no controller.
    CutFromControllers,
    PauseAgent(Target),
    KillAgent(Target),
    KillServer(Target),
    /// Pauses the Raft leader, and powers off the primary's site meanwhile.
    PauseLeaderAndPowerOff,
    /// A standby misses commits, and is back when the primary's site loses power.
    LaggingStandby,
    /// The primary's site loses power, and then its successor's, in the middle of the promotion.
    PowerOffDuringPromotion,
    /// The old primary (`Standby`) or the new one loses power while the old one is being rewound.
    PowerOffDuringRewind(Target),
    FullDisk(Target),
    Wipe(Target),
    /// One standby lags, the other is wiped, and the primary's server is down: only the primary has all commits.
    WipeWhileOtherLags,
    PowerOffEverything,
    StopControllers,
    /// The primary crashes while all controllers are down.
    KillServerWithoutControllers,
    /// The primary and a standby are down. The service must wait until one is back.
    OneMemberLeft,
    /// `pontoon restart`, which is a switchover.
    Restart,
    /// `pontoon scale --memory`, which is a switchover.
    ChangeMemory,
}

/// What a fault did to the clients.
#[derive(Debug, Clone, Copy)]
pub struct Outcome {
    /// The longest time without a commit, from the fault until the clients that can be served were served again.
    pub pause: Duration,
    /// The same from then until all members were back.
    pub pause_in_recovery: Duration,
    pub has_new_primary: bool,
}

/// The members before a fault.
#[derive(Clone, Copy)]
struct Scene<'a> {
    database: &'a Database,
    lab: &'a Lab,
    primary: Site,
    standby: Site,
    /// With two members, the site that has none.
    other_standby: Site,
    epoch: u64,
}

impl Fault {
    /// Causes the fault, waits until the service copes with it, ends it, and waits until the service is healthy. `choice` picks the
    /// standby. The caller checks the rows.
    pub fn run(self, database: &Database, choice: usize) -> Result<Outcome> {
        self.cause_and_end(database, choice).with_context(|| format!("fault {self:?}"))
    }

    fn cause_and_end(self, database: &Database, choice: usize) -> Result<Outcome> {
        let before = database.until_healthy()?;
        let primary = before.primary()?;
        let mut standbys = primary.others();
        standbys.rotate_left(choice % 2);
        standbys.sort_by_key(|site| before.members.iter().all(|member| member.host != *site));
        let (lab, epoch) = (&database.lab, before.epoch);
        let scene = Scene { database, lab, primary, standby: standbys[0], other_standby: standbys[1], epoch };
        if let Some(leader) = self.leader(scene) {
            lab.move_leader(leader)?;
        }
        let begun = Instant::now();
        eprintln!("{self:?}: the primary is in {primary}, the standby in {}, epoch {epoch}", scene.standby);
        let served = self.cause(scene)?;
        sleep(DURATION.saturating_sub(begun.elapsed()));
        match self {
            // An agent is paused or cut off meanwhile. On a busy machine that takes so long that its clients' servo is replaced.
            Self::Wipe(_) | Self::LaggingStandby => database.until_served_by_any_servo(&served),
            _ => database.until_served(&served),
        }?;
        let coped = Instant::now();
        self.end(scene)?;
        let has_new_primary = database.until_healthy()?.primary()? != primary;
        let history = database.ledger.history();
        let (pause, pause_in_recovery) =
            (history.longest_pause(begun..coped), history.longest_pause(coped..Instant::now()));
        let outcome = Outcome { pause, pause_in_recovery, has_new_primary };
        eprintln!("{self:?}: {outcome:.1?}; healthy after {:.0?}", begun.elapsed());
        Ok(outcome)
    }

    /// Where the Raft leader must be, if that matters.
    fn leader(self, scene: Scene) -> Option<Site> {
        match self {
            Self::PowerOff(target, Leader::InThatSite) | Self::CutOff(target, Leader::InThatSite) => {
                Some(scene.site(target))
            }
            Self::DropConnectionsToPrimary(Leader::InThatSite) => Some(scene.primary),
            Self::PowerOff(_, Leader::Elsewhere)
            | Self::CutOff(_, Leader::Elsewhere)
            | Self::DropPacketsToStandby
            | Self::DropConnectionsToPrimary(Leader::Elsewhere)
            | Self::PauseLeaderAndPowerOff
            | Self::LaggingStandby
            | Self::WipeWhileOtherLags => Some(scene.other_standby),
            _ => None,
        }
    }

    /// Returns the sites whose clients must be served while the fault lasts.
    fn cause(self, scene: Scene) -> Result<Vec<Site>> {
        let Scene { lab, primary, standby, .. } = scene;
        let (machines, network) = (&lab.machines, lab.machines.network());
        let with_others = |cut: &dyn Fn(Site) -> Result<()>| {
            lab.avoid(primary);
            primary.others().into_iter().try_for_each(cut)
        };
        let stop_controllers = || Site::THREE.into_iter().try_for_each(|site| lab.stop_role(site, Role::Controller));
        match self {
            Self::PowerOff(target, _) => machines.power_off(&[scene.site(target)]),
            Self::CutOff(target, _) => lab.cut_off(scene.site(target)),
            Self::DropPacketsFromPrimary => with_others(&|other| network.drop_packets(primary, other)),
            Self::DropPacketsToPrimary => with_others(&|other| network.drop_packets(other, primary)),
            Self::DropConnectionsToPrimary(_) => with_others(&|other| network.drop_connections(other, primary)),
            Self::DropPacketsToStandby => network.drop_packets(primary, standby),
            Self::CutFromControllers => lab.cut_from_controllers(primary),
            Self::PauseAgent(target) => lab.signal(scene.site(target), Role::Agent, Signal::SIGSTOP),
            Self::KillAgent(target) => lab.signal(scene.site(target), Role::Agent, Signal::SIGKILL),
            Self::KillServer(target) => lab.kill_servos(scene.site(target), Database::NAME),
            Self::PauseLeaderAndPowerOff => scene.pause_leader_and_power_off(),
            Self::LaggingStandby => scene.power_off_with_lagging_standby(),
            Self::PowerOffDuringPromotion => return scene.power_off_during_promotion().map(|()| Vec::new()),
            Self::PowerOffDuringRewind(target) => return scene.power_off_during_rewind(target).map(|()| Vec::new()),
            Self::FullDisk(target) => scene.fill_disk(scene.site(target)),
            Self::Wipe(target) => lab.wipe_volumes(scene.site(target), Database::NAME),
            Self::WipeWhileOtherLags => scene.wipe_while_other_lags(),
            Self::PowerOffEverything => machines.power_off(&Site::THREE),
            Self::StopControllers => stop_controllers(),
            Self::KillServerWithoutControllers => {
                stop_controllers().and_then(|()| lab.kill_servos(primary, Database::NAME))
            }
            Self::OneMemberLeft => scene.leave_one_member(),
            Self::Restart => lab.ok(&["restart", "--app", Database::NAME]).map(drop),
            Self::ChangeMemory => lab
                .ok(&["scale", "--memory", &format!("{}M", 257 + scene.epoch % 200), "--app", Database::NAME])
                .map(drop),
        }?;
        Ok(self.served_sites(scene))
    }

    fn served_sites(self, scene: Scene) -> Vec<Site> {
        match self {
            Self::PowerOff(target, _) | Self::CutOff(target, _) | Self::PauseAgent(target) | Self::FullDisk(target) => {
                scene.site(target).others()
            }
            Self::DropPacketsFromPrimary
            | Self::DropPacketsToPrimary
            | Self::DropConnectionsToPrimary(_)
            | Self::CutFromControllers
            | Self::PauseLeaderAndPowerOff
            | Self::LaggingStandby => scene.primary.others(),
            Self::DropPacketsToStandby | Self::OneMemberLeft => vec![scene.other_standby],
            Self::PowerOffDuringPromotion
            | Self::PowerOffDuringRewind(_)
            | Self::WipeWhileOtherLags
            | Self::PowerOffEverything => Vec::new(),
            Self::KillAgent(_)
            | Self::KillServer(_)
            | Self::Wipe(_)
            | Self::StopControllers
            | Self::KillServerWithoutControllers
            | Self::Restart
            | Self::ChangeMemory => Site::THREE.to_vec(),
        }
    }

    fn end(self, scene: Scene) -> Result<()> {
        let (lab, machines) = (scene.lab, &scene.lab.machines);
        match self {
            Self::PauseAgent(target) => lab.signal(scene.site(target), Role::Agent, Signal::SIGCONT)?,
            Self::FullDisk(target) => machines.disk(scene.site(target))?.make_room()?,
            Self::WipeWhileOtherLags | Self::OneMemberLeft => lab.start_role(scene.primary, Role::Agent)?,
            Self::StopControllers | Self::KillServerWithoutControllers => {
                Site::THREE.into_iter().try_for_each(|site| lab.start_role(site, Role::Controller))?;
            }
            _ => {}
        }
        let running = machines.running();
        machines.power_on(&Site::THREE.into_iter().filter(|site| !running.contains(site)).collect::<Vec<_>>())?;
        lab.heal()
    }
}

impl Scene<'_> {
    fn site(self, target: Target) -> Site {
        match target {
            Target::Primary => self.primary,
            Target::Standby => self.standby,
        }
    }

    fn pause_leader_and_power_off(self) -> Result<()> {
        self.lab.signal(self.other_standby, Role::Controller, Signal::SIGSTOP)?;
        self.lab.machines.power_off(&[self.primary])?;
        sleep(DURATION);
        self.lab.signal(self.other_standby, Role::Controller, Signal::SIGCONT)
    }

    fn power_off_with_lagging_standby(self) -> Result<()> {
        self.database.let_lag(self.standby)?;
        self.lab.machines.power_off(&[self.primary])?;
        self.lab.heal()
    }

    /// Waits until a member in another site is named primary, which is before it serves.
    fn until_successor(self) -> Result<Site> {
        until("a new primary", PATIENCE, || {
            let primary = self.database.replication()?.primary()?;
            ensure!(primary != self.primary, "it is still in {primary}");
            Ok(primary)
        })
    }

    fn power_off_during_promotion(self) -> Result<()> {
        let machines = &self.lab.machines;
        let standbys = [self.standby, self.other_standby];
        for site in standbys {
            machines.start_program(site, "watch", "sh /lab/stop_promotion.sh")?;
        }
        machines.power_off(&[self.primary])?;
        let successor = until("a promotion", PATIENCE, || {
            let is_promoted = |site: &Site| fs::remove_file(machines.logs(*site).join("promoted")).is_ok();
            standbys.into_iter().find(is_promoted).context("there is none")
        })?;
        standbys
            .into_iter()
            .filter(|site| *site != successor)
            .try_for_each(|site| machines.stop_program(site, "watch"))?;
        machines.power_off(&[successor])?;
        // The two that are left must find out what the successor may have done.
        machines.power_on(&[self.primary])?;
        self.database.ledger.until_commit(PATIENCE * 2)
    }

    fn power_off_during_rewind(self, target: Target) -> Result<()> {
        let machines = &self.lab.machines;
        // Unlike without power, the old primary goes on writing WAL that no standby gets.
        self.lab.cut_off(self.primary)?;
        let successor = self.until_successor()?;
        self.database.ledger.until_commit(PATIENCE)?;
        self.lab.heal()?;
        machines.on(self.primary, "sh /lab/stop_rewind.sh").context("the old primary was not rewound")?;
        match target {
            Target::Standby => machines.power_off(&[self.primary]),
            Target::Primary => {
                machines.power_off(&[successor])?;
                machines.on(self.primary, "kill -CONT $(pidof pg_rewind)").map(drop)
            }
        }
    }

    fn fill_disk(self, site: Site) -> Result<()> {
        self.lab.machines.disk(site)?.fill()?;
        // The ledger alone would take minutes to need a new WAL file. This fails if the disk is the primary's.
        let mut session = self.database.ledger.session(self.other_standby, Url::Primary)?;
        let ballast = "SELECT 1 FROM pg_logical_emit_message(true, 'ballast', repeat('x', 10000000))";
        let _ = (0..5).try_for_each(|_| session.query(ballast).map(drop));
        Ok(())
    }

    fn wipe_while_other_lags(self) -> Result<()> {
        self.database.let_lag(self.standby)?;
        self.database.take_down_member(self.primary)?;
        self.lab.wipe_volumes(self.other_standby, Database::NAME)?;
        self.lab.heal()?;
        self.database.ensure_no_commits()
    }

    fn leave_one_member(self) -> Result<()> {
        self.database.take_down_member(self.standby)?;
        self.database.take_down_member(self.primary)?;
        self.database.ensure_no_commits()?;
        self.lab.start_role(self.standby, Role::Agent)
    }
}

impl Database {
    /// Cuts a standby's site off until it lacks commits. It stays cut off.
    pub fn let_lag(&self, standby: Site) -> Result<()> {
        self.lab.cut_off(standby)?;
        sleep(LAG);
        self.ledger.until_commit(PATIENCE)
    }

    /// Kills a site's agent and member. Its controller goes on, so the cluster keeps its quorum.
    pub fn take_down_member(&self, site: Site) -> Result<()> {
        self.lab.stop_role(site, Role::Agent)?;
        self.lab.kill_servos(site, Self::NAME)
    }

    /// Fails if a commit is acknowledged within the time of a failover.
    pub fn ensure_no_commits(&self) -> Result<()> {
        let since = Instant::now() + IN_FLIGHT;
        sleep(WATCHED_FOR);
        let commits = self.ledger.history().commits.iter().filter(|commit| commit.at > since).count();
        ensure!(commits == 0, "{commits} commits were acknowledged by a service that had to wait");
        Ok(())
    }
}
