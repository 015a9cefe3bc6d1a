//! Holds the verdicts against what happens when a site is lost.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use pontoon_api::apps::servos::Servo;
use pontoon_api::observability::outages::{Outages, Verdict};
use pontoon_api::problems::ProblemKind;
use pontoon_api::states::{ServoState, Survival};
use pontoon_api::{Status, call};

use super::{World, check};
use crate::lab::Site;
use crate::until;

/// For all copies to be in sync, also after a failover.
const PROTECTED_WITHIN: Duration = Duration::from_secs(300);
/// For all apps to fail over at once, on a busy machine.
const SERVED_WITHIN: Duration = Duration::from_secs(150);
const PACE: Duration = Duration::from_secs(1);

impl World {
    /// Waits until every app is said to survive without a loss, and `status` has no gap.
    fn until_all_survive(&self) -> Result<Vec<Verdict>> {
        until("all apps to survive the loss of any site", PROTECTED_WITHIN, || {
            sleep(PACE);
            let Outages { verdicts, .. } = self.api.send(call::show_outages())?;
            let is_safe =
                |one: &&Verdict| one.survival == Survival::Survives && !one.gaps.iter().any(|gap| gap.gap.loses_writes);
            let others = Vec::from_iter(verdicts.iter().filter(|one| !is_safe(one)).map(ToString::to_string));
            ensure!(others.is_empty() && !verdicts.is_empty(), "{others:#?}");
            let problems = self.api.send::<Status>(call::show_status())?.problem_details;
            ensure!(problems.iter().all(|problem| problem.kind != ProblemKind::NotProtected), "{problems:?}");
            Ok(verdicts)
        })
    }

    /// Fails unless all apps are served while the site is off, and lose nothing, as their verdicts have said.
    pub fn check_verdicts_without(&self, site: Site) -> Result<()> {
        let verdicts = self.until_all_survive()?;
        self.timeline.note(format_args!("{site} loses power, with {}", self.observer.places()));
        self.lab.machines.power_off(&[site])?;
        self.lab.avoid(site);
        let since = Instant::now();
        until(&format!("all apps to be served without {site}"), SERVED_WITHIN, || {
            sleep(PACE);
            let servos: Vec<Servo> = self.api.send(call::list_all_servos().linearizable())?;
            let runs = |servo: &&Servo| servo.state == ServoState::Ready && servo.host.as_str() != site.to_string();
            for Verdict { subject, services, .. } in &verdicts {
                let apps = if services.is_empty() { std::slice::from_ref(subject) } else { services };
                let down = apps.iter().find(|app| !servos.iter().filter(runs).any(|servo| servo.app == **app));
                ensure!(down.is_none(), "{down:?} has no servo");
            }
            ensure!(self.serves_without(&|other| other == site, since), "the database or the journal takes no writes");
            self.visitors.are_served_outside(Some(site), since)?;
            self.visitors.is_served_by_name(since)
        })?;
        self.timeline.note(format_args!("all is served after {:.0?}; {}", since.elapsed(), self.pauses(since)));
        self.lab.machines.power_on(&[site])?;
        self.lab.heal()?;
        check::until_healthy(self, PROTECTED_WITHIN)?;
        let lost = self.journal.check()?;
        ensure!(lost.is_zero() && self.journal.lost.lock().unwrap().is_empty(), "the journal has lost {lost:?}");
        self.database.check_primary()
    }
}
