//! Jobs, which the leader starts when their schedule wants it.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_model::{
    App, AppName, CollectMap, Exit, HostState, Job, JobRun, JobsRow, ProcessName, Servo, ServoStatus, Timestamp,
};

use super::commands::{RunJob, SetJob};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;
use crate::state::Work;

/// Of an app itself; they are stored in its row.
const MOST_JOBS: usize = 50;

impl State {
    /// The jobs of an app and of its live release, each with the time from which it counts.
    pub fn jobs_of<'a>(&'a self, app: &'a App) -> BTreeMap<&'a String, (&'a Job, Timestamp)> {
        let live = self.live_release(&app.name).into_iter();
        let deployed =
            live.flat_map(|live| live.settings.jobs.iter().map(|(name, job)| (name, (job, live.created_at))));
        deployed.chain(app.jobs.iter().map(|(name, (job, since))| (name, (job, *since)))).collect_map()
    }

    pub(crate) fn set_job(&mut self, SetJob { app, name, job }: &SetJob) -> Outcome {
        let mut row = self.app_or_reject(app)?;
        let is_deployed = self.live_release(app).map(|live| live.settings.jobs.contains_key(name));
        match (job, is_deployed) {
            (Some(_), None) => {
                return Err(Rejected::conflict(format!(
                    "{app} has no live release that could run a job; deploy it first"
                )));
            }
            (Some(job), _) => drop(row.jobs.insert(name.clone(), (job.clone(), self.header.time))),
            (None, _) if row.jobs.remove(name).is_some() => {}
            (None, Some(true)) => {
                return Err(Rejected::conflict(format!(
                    "the job {name} is part of the source; remove it there, and deploy"
                )));
            }
            (None, _) => return Err(no_such_job(app, name)),
        }
        if row.jobs.len() > MOST_JOBS {
            return Err(Rejected::invalid(format!("{app} has {MOST_JOBS} jobs, which is the limit; remove one first")));
        }
        if job.is_none() && is_deployed != Some(true) && !self.runs_of(app, name).is_empty() {
            // Nothing would end the run at its timeout.
            if self.running(app, name).is_some() {
                return Err(Rejected::conflict(format!("the job {name} is running; wait for it, or stop its servo")));
            }
            self.change_runs(app, |row| drop(row.runs.remove(name)));
        }
        self.put_app(row);
        self.set_author(app, Work::Job(name), self.author().filter(|_| job.is_some()));
        Ok(Reply::Done)
    }

    pub(crate) fn run_job(&mut self, command: &RunJob) -> Outcome {
        let RunJob { app: name, job, planned } = command;
        let app = self.app_or_reject(name)?;
        let wanted = self.jobs_of(&app).get(job).ok_or_else(|| no_such_job(name, job))?.0.clone();
        if let Some(author) = self.paused_for(name, Work::Job(job)) {
            return Err(Rejected::conflict(format!(
                "the job {job} is paused, because {author} has set it and is no longer a developer there; check its command, and set it \
                 again with `pontoon cron set`"
            )));
        }
        if self.runs_of(name, job).last().is_some_and(|last| last.planned >= *planned) {
            return Ok(Reply::Done);
        }
        // Two runs at once could process the same things twice.
        let overlaps = self.running(name, job).is_some();
        let now = self.header.time;
        let mut run = JobRun { planned: *planned, started: now, servo: None, ended: None, row: None };
        if overlaps {
            let reason = "skipped, as the run before it had not ended".to_owned();
            run.ended = Some((now, Exit { code: Exit::NOT_STARTED, reason, last_lines: Vec::new() }));
        } else {
            let servo = self.place_one_off(&app, None, &ProcessName::cron(), &wanted.command)?;
            self.set_one_off_author(servo, app.authors.jobs.get(job).cloned());
            run.servo = Some(servo);
        }
        let reply = run.servo.map_or(Reply::Done, Reply::Servo);
        self.change_runs(name, |row| {
            let runs = row.runs.entry(job.clone()).or_default();
            runs.push(run);
            while runs.len() > JobsRow::KEPT {
                // One that still runs must stay, however many were skipped since.
                runs.remove(runs.iter().position(|run| run.ended.is_some()).unwrap_or(0));
            }
        });
        Ok(reply)
    }

    /// The run of a job that has not ended.
    pub fn running(&self, app: &AppName, job: &str) -> Option<&JobRun> {
        self.runs_of(app, job).iter().find(|run| self.is_running(run))
    }

    /// Whether a run has neither ended nor been lost with its host.
    pub fn is_running(&self, run: &JobRun) -> bool {
        let servo = run.servo.filter(|_| run.ended.is_none()).and_then(|id| self.servo(id));
        servo.is_some_and(|servo| !self.host_is(&servo.host, HostState::Lost))
    }

    /// Records how a run ended, if the servo had one.
    pub(crate) fn note_end_of_run(&mut self, servo: &Servo) {
        if servo.process == ProcessName::run() && !self.predates_facts() {
            return self.keep_result(servo);
        }
        if servo.process != ProcessName::cron() || !self.jobs.contains_key(&servo.app) {
            return;
        }
        let now = self.header.time;
        let exit = match &servo.status {
            ServoStatus::Exited(exit) => Exit::clone(exit),
            _ => Exit { code: Exit::NOT_STARTED, reason: "it was stopped".into(), last_lines: Vec::new() },
        };
        let is_open = |run: &&mut JobRun| run.servo == Some(servo.id) && run.ended.is_none();
        self.change_runs(&servo.app, |row| {
            if let Some(run) = row.runs.values_mut().flatten().find(is_open) {
                run.ended = Some((now, exit));
            }
        });
    }

    /// Keeps the last state of a command that somebody ran.
    fn keep_result(&mut self, servo: &Servo) {
        let ServoStatus::Exited(exit) = &servo.status else { return };
        if self.ended_one_off(&servo.app, servo.id).is_some() {
            return;
        }
        let ended = Some((self.header.time, Exit::clone(exit)));
        let (planned, started) = (servo.created_at, servo.created_at);
        let run = JobRun { planned, started, servo: Some(servo.id), ended, row: Some(servo.clone().into()) };
        self.change_runs(&servo.app, |row| {
            let runs = row.runs.entry(JobsRow::ONE_OFFS.to_owned()).or_default();
            runs.push(run);
            runs.drain(..runs.len().saturating_sub(JobsRow::KEPT_ONE_OFFS));
        });
    }

    fn change_runs(&mut self, app: &AppName, change: impl FnOnce(&mut JobsRow)) {
        let row = self.jobs.entry(app.clone());
        change(Arc::make_mut(row.or_insert_with(|| JobsRow { app: app.clone(), runs: Default::default() }.into())));
    }
}

fn no_such_job(app: &AppName, job: &str) -> Rejected {
    Rejected::not_found(format!("{app} has no job {job}; `pontoon cron list` lists its jobs"))
}
