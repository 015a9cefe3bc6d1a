//! Commands that run on a schedule, or once.

use pontoon_api::RunOneOff;
use pontoon_api::apps::jobs::{Job, PutJob};
use pontoon_model::ProcessName;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/jobs", get(show).post(save)),
        ("/apps/{app}/jobs/run", post(run)),
        ("/apps/{app}/jobs/remove", post(remove)),
        ("/apps/{app}/run", post(run_once)),
    ]
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let jobs = api.send(call::list_jobs(&app)).await?;
    let new = Form::new(Endpoint::PutJob, Tab::Jobs.of(&app), "Add a job")
        .fields([Field::text("name", "Name").example("tidy-up").required()]);
    let once = Form::new(Endpoint::RunOneOff, format!("/apps/{app}/run"), "Run");
    let once =
        once.fields([Field::text("command", "Command to run").example("python manage.py migrate").required().wide()]);
    Ok(Page::of_app(&app, Tab::Jobs).show(html! {
        (card("Cron jobs").action(editor(new, None).dialog("It stays through deploys and rollbacks.")).show(list(&app, &jobs)))
        (card("Latest runs").show(runs(&app, &jobs)))
        (card("Run a command once").about("It runs in a new servo of the live release, with the app's variables.").show(once))
    }))
}

fn editor(form: Form, job: Option<&Job>) -> Form {
    let schedule = Field::text("schedule", "Schedule")
        .example("0 3 * * *")
        .hint("Minute, hour, day, month, weekday; or `@hourly`.");
    form.fields([
        schedule.maybe(job.map(|job| &job.schedule)).required(),
        Field::area("command", "Command", 2).maybe(job.map(|job| &job.command)).required(),
        Field::text("timezone", "Time zone").example("UTC").maybe(job.and_then(|job| job.timezone.as_ref())),
        Field::text("timeout", "Stop it after")
            .example("1h")
            .maybe(job.and_then(|job| job.timeout_seconds).map(text::seconds)),
    ])
}

fn list(app: &AppName, jobs: &[Job]) -> Markup {
    let list = List::new("jobs", jobs, |job| job.name.clone())
        .or(Icon::Clock, "There are no cron jobs. They can also be declared in `pontoon.toml`.");
    list.table(&["Job", "Schedule", "Command", "Next run", ""], |job| {
        let form = |endpoint, action, verb| Form::new(endpoint, format!("/apps/{app}/jobs{action}"), verb).item(&job.name);
        html! {
            th scope="row" { (job.name) @if !job.editable { p.hint { "from the source" } } }
            td { code { (job.schedule) } " " span.hint { (job.timezone.as_deref().unwrap_or("UTC")) } }
            td.prose { code { (job.command) } }
            td { (time_or(job.next, "never")) }
            td {
                div.actions {
                    (form(Endpoint::RunJob, "/run", "Run now"))
                    @if job.editable {
                        (editor(form(Endpoint::PutJob, "", "Save"), Some(job)).dialog_behind("Edit", "The next run uses this."))
                        (form(Endpoint::RemoveJob, "/remove", "Remove").ask("It no longer runs, unless the source has a job of this name."))
                    }
                }
            }
        }
    })
}

fn runs(app: &AppName, jobs: &[Job]) -> Markup {
    let mut runs = Vec::from_iter(jobs.iter().flat_map(|job| job.runs.iter().map(move |run| (&job.name, run))));
    runs.sort_by_key(|(_, run)| std::cmp::Reverse(run.started));
    List::new("runs", runs, |(job, run)| format!("{job} {}", or_dash(run.servo))).table(&["Job", "Outcome", "Started", "Took", ""], |(job, run)| {
        html! {
            th scope="row" { (job) }
            td.prose { (run.state.badge()) @if let Some(exit) = run.exit.as_ref().filter(|exit| exit.code != 0) { " " span.hint { (exit.reason) } } }
            td { (time(run.started)) }
            td { (or_dash(run.ended.map(|at| text::seconds(at.saturating_sub(run.started) / 1000)))) }
            td { @if let Some(servo) = run.servo { div.actions { a.button href={ (Tab::Logs.of(app)) "?servo=" (servo) } { "Output" } } } }
        }
    })
}

async fn save(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let body = PutJob {
        schedule: form.get("schedule")?,
        command: form.get("command")?,
        timezone: form.text("timezone"),
        timeout_seconds: form.seconds("timeout")?,
    };
    let name: ProcessName = form.optional("item")?.map_or_else(|| form.get("name"), Ok)?;
    if form.text("item").is_none() {
        form.confirm_replacing(name.as_str(), form.send(call::list_jobs(&app)).await?.iter().map(|job| &job.name))?;
    }
    form.send(call::put_job(&app, &name, &body)).await?;
    done(Tab::Jobs.of(&app), format!("Saved the job {name}"))
}

async fn run(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::run_job(&app, &form.get("item")?)).await?;
    done(Tab::Jobs.of(&app), "The job is starting")
}

async fn remove(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::remove_job(&app, &form.get("item")?)).await?;
    done(Tab::Jobs.of(&app), "Removed the job")
}

async fn run_once(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let servo = form
        .send(call::run_one_off(&app, &RunOneOff { command: form.get("command")?, terminal: false, release: None }))
        .await?;
    done(format!("/apps/{app}/servos/{}", servo.id), "")
}
