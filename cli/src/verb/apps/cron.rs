//! `pontoon cron`: commands that run on a schedule.

use clap::Subcommand;
use pontoon_api::call;
use pontoon_api::jobs::Job;
use pontoon_kit::clock;
use pontoon_model::ProcessName;

use crate::args::AppArg;
use crate::output::{self, age, table};
use crate::session::{Session, app_of};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the cron jobs of the live release, with their last results
    List(AppArg),
    /// Run a cron job now
    Run {
        /// Job to run: NAME of [cron.NAME] in pontoon.toml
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
        Verb::Run { job, app } => {
            let app = app_of(&app)?;
            let servo = session.client.send(call::run_job(&app, &job)).await?;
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
    use pontoon_api::jobs::Run;
    use pontoon_model::ServoId;

    use super::*;

    #[test]
    fn the_list_shows_how_the_last_run_ended() {
        let started = clock::unix_millis() - 7_300_000;
        let exit = Exit { code: 1, reason: "exited with code 1".into(), last_lines: vec!["no database".into()] };
        let (state, ended, exit) = ("failed".into(), Some(started + 1), Some(exit));
        let run = Run { state, planned: started, started, ended, servo: Some(ServoId(4)), exit };
        let tidy = Job {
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
