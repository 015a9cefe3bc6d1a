//! `pontoon cron`: commands that run on a schedule.

use std::time::Duration;

use clap::Subcommand;
use pontoon_api::apps::jobs::{Job, PutJob};
use pontoon_api::call;
use pontoon_kit::clock;
use pontoon_model::ProcessName;

use super::one_off;
use crate::args::{AppArg, parse_duration};
use crate::output::{self, age, table};
use crate::session::{Session, app_of};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the cron jobs of an app, with their last results
    List(AppArg),
    /// Add or replace a cron job, without a deploy
    Set {
        /// Name of the job
        job: ProcessName,
        /// When it runs, e.g. "0 3 * * *" or @hourly
        schedule: String,
        /// Shell command, in quotes
        command: String,
        /// Time zone of the schedule, e.g. Europe/Berlin [default: UTC]
        #[arg(long, value_name = "ZONE")]
        timezone: Option<String>,
        /// Stop a run after this time [default: 1h]
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        stop_after: Option<Duration>,
        #[command(flatten)]
        app: AppArg,
    },
    /// Remove a cron job that is not in pontoon.toml
    Remove {
        /// Name of the job
        job: ProcessName,
        #[command(flatten)]
        app: AppArg,
    },
    /// Run a cron job now
    Run {
        /// Name of the job
        job: ProcessName,
        #[command(flatten)]
        app: AppArg,
    },
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::List(app) => {
            let jobs = session.client.send(call::list_jobs(&app_of(&app)?)).await?;
            Ok(output::print(session.format, &jobs, |jobs| list(jobs))?)
        }
        Verb::Set { job, schedule, command, timezone, stop_after, app } => {
            let timeout_seconds = stop_after.map(|time| time.as_secs().try_into().unwrap_or(u32::MAX));
            let (app, body) = (app_of(&app)?, PutJob { schedule, command, timezone, timeout_seconds });
            let changed = session.client.send(call::put_job(&app, &job, &body)).await?;
            let message = format!("set the job {job}; `pontoon cron list --app {app}` shows when it runs");
            Ok(output::print(session.format, &changed, |_| message)?)
        }
        Verb::Remove { job, app } => {
            let changed = session.client.send(call::remove_job(&app_of(&app)?, &job)).await?;
            Ok(output::print(session.format, &changed, |_| format!("removed the job {job}"))?)
        }
        Verb::Run { job, app } => {
            let app = app_of(&app)?;
            let servo = one_off::start(&session.client, &app, || call::run_job(&app, &job)).await?;
            let message = format!("{job} runs in servo {}; `pontoon logs --app {app}` shows its output", servo.id);
            Ok(output::print(session.format, &servo, |_| message)?)
        }
    }
}

fn list(jobs: &[Job]) -> String {
    let row = |job: &Job| {
        let last = job.runs.first();
        let reason = last.and_then(|run| run.exit.as_ref()).map(|exit| exit.reason.clone());
        [
            job.name.clone(),
            format!("{}{}", job.schedule, job.timezone.as_ref().map(|zone| format!(" ({zone})")).unwrap_or_default()),
            job.next.map(|next| clock::rfc3339(next / 1000)).unwrap_or_default(),
            last.map(|run| age(run.started)).unwrap_or_default(),
            last.map(|run| run.state.to_string()).unwrap_or_default(),
            reason.unwrap_or_default(),
            job.command.clone(),
        ]
    };
    table(["JOB", "SCHEDULE", "NEXT", "LAST RUN", "STATE", "RESULT", "COMMAND"], jobs.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_api::Exit;
    use pontoon_api::apps::jobs::Run;
    use pontoon_model::ServoId;

    use super::*;

    #[test]
    fn the_list_shows_how_the_last_run_ended() {
        let started = clock::unix_millis() - 7_300_000;
        let exit = Exit { code: 1, reason: "exited with code 1".into(), last_lines: vec!["no database".into()] };
        let (state, ended, exit) = ("failed".into(), Some(started + 1), Some(exit));
        let run = Run { state, planned: started, started, ended, servo: Some(ServoId(4)), exit };
        let tidy = Job {
            editable: false,
            timeout_seconds: None,
            name: "tidy".into(),
            schedule: "0 3 * * *".into(),
            timezone: Some("Europe/Berlin".into()),
            command: "python tidy.py".into(),
            next: Some(1_800_000_000_000),
            runs: vec![run],
        };
        let new = Job { name: "mail".into(), schedule: "@hourly".into(), timezone: None, runs: vec![], ..tidy.clone() };
        expect![[r#"
            JOB    SCHEDULE                    NEXT                   LAST RUN   STATE    RESULT               COMMAND
            mail   @hourly                     2027-01-15T08:00:00Z   -          -        -                    python tidy.py
            tidy   0 3 * * * (Europe/Berlin)   2027-01-15T08:00:00Z   2h         failed   exited with code 1   python tidy.py"#]]
        .assert_eq(&list(&[new, tidy]));
    }
}
