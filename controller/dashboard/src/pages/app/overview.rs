//! The first page of an app: how it does.

use pontoon_api::Servo;
use pontoon_api::observability::requests::AppRequests;
use pontoon_api::observability::usage::Usage;
use pontoon_api::query::AppQuery;
use pontoon_api::states::ServoState;

use super::{domains, logs, metrics, progress};
use crate::pages::cluster::outages;
use crate::pages::home::problems;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}", get(show)),
        ("/apps/{app}/restart", post(restart)),
        ("/apps/{app}/servos/replace", post(replace_servo)),
        ("/apps/{app}/servos/stop", post(stop_one_off)),
    ]
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let (row, servos, domains, traffic, effect, findings) = try_join!(
        api.send(call::show_app(&app)),
        api.send(call::list_servos(&app)),
        api.send(call::list_domains(&AppQuery::of(&app))),
        api.send(call::show_traffic(&app)),
        super::restart_effect(&api, &app),
        super::findings::show(&api, &app),
    )?;
    let (usage, requests, status, charts, lines, latest, verdict) = tokio::join!(
        api.send(call::show_usage()),
        api.send(call::show_requests(&app)),
        api.send(call::show_status()),
        metrics::charts(&api, &app),
        logs::newest(&api, &app, 12),
        progress::latest(&api, &app),
        outages::verdict(&api, &app),
    );
    let (status, usage, project) = (status?, usage.unwrap_or_default(), super::project_of(&row));
    let staged = super::staged::notice(&api, &app).await?;
    let restart = Form::new(Endpoint::Restart, format!("/apps/{app}/restart"), "Restart").subject(&app);
    let page = Page::of_app(&app, Tab::Overview).action(html! { @if row.live.is_some() { (restart.dialog(&effect)) } });
    let deploy =
        html! { @if Tab::Deploy.is_open() { (ui::offer(Endpoint::StartBuild, Tab::Deploy.of(&app), "New deploy")) } };
    Ok(page.action(deploy).show(html! {
        (problems::draw(status.problem_details.iter().filter(|problem| problem.app.as_ref() == Some(&app))))
        (super::image::offers(status.image_updates.iter().filter(|other| **other == app)))
        (notices(Tone::Warning, traffic.settings.maintenance.then_some("Maintenance mode is on. It is turned off under Traffic.")))
        (staged)
        (latest)
        (findings)
        div.card #summary {
            dl.facts {
                (fact("State", super::state(&row)))
                (fact("Release", or_dash(row.live)))
                (fact("Project", project.as_str()))
                (fact("Addresses", domains::addresses(&row, &domains)))
                @if let Ok(requests) = &requests { (load(requests)) }
            }
            (notices(Tone::Warning, &row.waiting))
            (verdict?)
        }
        @if row.live.is_some() { div.columns #charts { @for chart in charts.iter().flatten().take(2) { div.card { (chart) } } } }
        (card("Servos").show(html! { (servo_list(&servos, &usage, Some(&app))) (crash(&servos)) }))
        @if !servos.is_empty() {
            (card("Latest output").action(ui::offer(Endpoint::AppLogs, Tab::Logs.of(&app), "All logs")).show(ui::log::lines_or_why(&lines)))
        }
    }))
}

fn load(requests: &AppRequests) -> Markup {
    let Some(window) = requests.windows.last().filter(|window| window.requests > 0) else { return html! {} };
    html! {
        (fact("Requests", format!("{:.1} per second", window.rate)))
        (fact("Server errors", format!("{} in {} minutes", window.statuses.get("5xx").unwrap_or(&0), window.seconds / 60)))
        (fact("Median response", text::millis(window.p50_ms)))
    }
}

/// Of one app, with their actions, or of any apps.
pub(crate) fn servo_list<'a>(
    servos: impl IntoIterator<Item = &'a Servo>,
    usage: &Usage,
    app: Option<&AppName>,
) -> Markup {
    let list =
        List::new("servos", servos, |one| format!("{} {}.{} {} {}", one.app, one.process, one.id, one.host, one.site));
    let columns =
        ["Servo", "State", "Host", "Release", "Cores", "Memory", "Restarts", if app.is_some() { "" } else { "App" }];
    list.or(Icon::App, "No servos run here.").table(&columns, |servo| {
        let used = usage.servos.iter().find(|used| used.servo == servo.id && servo.state != ServoState::Lost);
        // A one-off is meant to exit.
        let has_succeeded = servo.one_off.is_some() && servo.exit.as_ref().is_some_and(|exit| exit.code == 0);
        html! {
            th scope="row" { a href={ "/apps/" (servo.app) "/servos/" (servo.id) } { (servo.process) "." (servo.id) } }
            td { @if has_succeeded { (badge(Tone::Good, "succeeded")) } @else { (servo.state.badge()) } }
            td { (ui::host_link(&servo.host)) span.hint { " in " (servo.site) } }
            td { (servo.release) }
            td { (or_dash(used.map(|used| format!("{:.2}", text::cores(used.cpu))))) }
            td { (or_dash(used.map(|used| used.memory))) span.hint { " of " (servo.memory) } }
            td { (servo.restarts) }
            td { @if app.is_some() { div.actions { (actions(servo)) } } @else { (ui::app_link(&servo.app)) } }
        }
    })
}

pub(super) fn actions(Servo { app, id, state, one_off, exit, .. }: &Servo) -> Markup {
    let replace = Form::new(Endpoint::RestartServo, format!("/apps/{app}/servos/replace"), "Replace").item(id);
    let stop = Form::new(Endpoint::EndOneOff, format!("/apps/{app}/servos/stop"), "Stop").item(id);
    html! {
        @if *state == ServoState::Ready { (ui::offer(Endpoint::OpenTerminal, format!("/apps/{app}/servos/{id}/terminal"), "Terminal")) }
        @if one_off.is_none() { (replace.dialog("Its connections end, and only the files in volumes stay.")) }
        @else if exit.is_none() { (stop.ask("Its command is interrupted wherever it is.")) }
    }
}

/// Why a servo does not come up. Scaling starts servos without a deployment that could report this.
fn crash(servos: &[Servo]) -> Markup {
    let mut down = servos
        .iter()
        .filter(|servo| servo.one_off.is_none() && matches!(servo.state, ServoState::Exited | ServoState::Starting));
    html! {
        @if let Some((servo, exit)) = down.find_map(|servo| Some((servo, servo.exit.as_ref()?))) {
            (notices(Tone::Bad, [format!("Servo {} ({}) is not running: {}", servo.id, servo.process, exit.reason)]))
            (ui::log::last_lines(&exit.last_lines))
        }
    }
}

async fn restart(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    watch(form.send(call::restart(&app)).await?, &app, Tab::Overview.of(&app), "Restarting")
}

async fn replace_servo(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    watch(
        form.send(call::restart_servo(&app, form.get("item")?)).await?,
        &app,
        Tab::Overview.of(&app),
        "The servo is being replaced",
    )
}

async fn stop_one_off(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::end_one_off(&app, form.get("item")?)).await?;
    done(Tab::Overview.of(&app), "The servo is stopping")
}
