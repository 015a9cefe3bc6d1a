//! The first page of an app: how it does, and the forms that people use every day.

use std::collections::BTreeMap;

use axum::extract::{Form, Path};
use axum::response::Redirect;
use http::HeaderMap;
use maud::{Markup, html};
use pontoon_api::autoscale::Autoscale;
use pontoon_api::history::{AppPoint, History};
use pontoon_api::query::HistoryQuery;
use pontoon_api::requests::AppRequests;
use pontoon_api::states::ServoState;
use pontoon_api::usage::Usage;
use pontoon_api::{App, AppScale, Servo, SetScale, call};
use pontoon_model::{AppName, CpuMillis, MemoryBytes, ProcessName};
use serde::Deserialize;

use super::overview::app_state;
use super::{Once, apps, deployments, logs, then_watch};
use crate::api::{Answer, Api, Failure};
use crate::layout::{self, Rated as _};
use crate::text::{message, millis, time};
use crate::{charts, session};

pub(crate) async fn show(api: Api, Path(name): Path<AppName>, headers: HeaderMap) -> Answer<Markup> {
    let (app, servos, usage, requests, history, lines, latest) = tokio::join!(
        api.send(call::show_app(&name)),
        api.send(call::list_servos(&name)),
        api.send(call::show_usage()),
        api.send(call::show_requests(&name)),
        api.send(call::app_history(&name, &HistoryQuery { points: Some(120), ..HistoryQuery::default() })),
        logs::newest(&api, &name, 15),
        deployments::latest(&api, &name),
    );
    let (app, servos) = (app?, servos?);
    let usage = usage.unwrap_or_default();
    // The answer takes weeks of history to compute, and no update shows it.
    let autoscale = match session::is_update(&headers) {
        true => Autoscale::default(),
        false => api.send(call::show_autoscale(&name)).await.unwrap_or_default(),
    };
    Ok(layout::app_page(
        &name,
        "",
        html! {
            (layout::live("app", 5, html! { (summary(&app, &servos)) (latest) (traffic(requests.ok())) (servos_table(&servos, &usage)) (crash(&servos)) }))
            @if let Ok(history) = history { (figures(&history)) }
            section aria-labelledby="log" {
                div.title { h2 #log { "Latest output" } a href={ "/apps/" (name) "/logs" } { "All logs" } }
                (layout::live("lines", 5, logs::lines_or_why(&lines)))
            }
            (apps::deploy_form(&app))
            (scale_form(&app, &autoscale))
            section aria-labelledby="restart" {
                h2 #restart { "Restart" }
                p { "Replaces all servos. No request is lost." }
                (layout::button(&format!("/apps/{name}/restart"), "Restart"))
            }
        },
    ))
}

fn summary(app: &App, servos: &[Servo]) -> Markup {
    let mut sites = BTreeMap::new();
    for servo in servos.iter().filter(|servo| servo.state == ServoState::Ready) {
        *sites.entry(&servo.site).or_insert(0) += 1;
    }
    html! {
        dl.facts {
            div { dt { "State" } dd { (app_state(app)) } }
            div { dt { "Release" } dd { (app.live.map_or("none".to_owned(), |live| live.to_string())) } }
            @if !sites.is_empty() {
                div { dt { "Servos per site" } dd { @for (site, count) in &sites { (site) ": " (count) br; } } }
            }
            div { dt { "Address" } dd { @for url in &app.urls { a href=(url) { (url) } br; } @if app.urls.is_empty() { "none yet" } } }
        }
        @if !app.waiting.is_empty() {
            div.problem role="status" { ul { @for why in &app.waiting { li { (message(why)) } } } }
        }
    }
}

fn traffic(requests: Option<AppRequests>) -> Markup {
    let Some(window) = requests.and_then(|requests| requests.windows.into_iter().last()) else { return html! {} };
    html! {
        dl.facts {
            div { dt { "Requests" } dd { (format!("{:.1}", window.rate)) " per second" } }
            div { dt { "Server errors" } dd { (window.statuses.get("5xx").copied().unwrap_or(0)) " in " (window.seconds / 60) " minutes" } }
            div { dt { "Time to first byte" } dd { @if window.requests == 0 { "–" } @else { "half within " (millis(window.p50_ms)) ", 99% within " (millis(window.p99_ms)) } } }
        }
    }
}

fn servos_table(servos: &[Servo], usage: &Usage) -> Markup {
    html! {
        div.scroll tabindex="0" role="region" aria-label="Servos" {
            table {
                caption { "Servos" }
                thead { tr { th scope="col" { "Servo" } th scope="col" { "Process" } th scope="col" { "State" } th scope="col" { "Site" } th scope="col" { "Host" }
                    th scope="col" { "Release" } th scope="col" { "CPU" } th scope="col" { "Memory" } th scope="col" { "Restarts" } } }
                tbody {
                    @for servo in servos {
                        @let used = usage.servos.iter().find(|used| used.servo == servo.id);
                        tr {
                            th scope="row" {
                                (servo.id)
                                @if servo.state == ServoState::Ready {
                                    " " a href={ "/apps/" (servo.app) "/servos/" (servo.id) "/terminal" } { "Terminal" span.hidden { " in " (servo.id) } }
                                }
                            }
                            td { (servo.process) }
                            td { (servo_badge(servo)) @if let Some(exit) = &servo.exit { br; small { "last exit: " (exit.reason) } } }
                            td { (servo.site) }
                            td { (servo.host) }
                            td { (servo.release) }
                            td.number { (used.map_or("–".to_owned(), |used| used.cpu.to_string())) }
                            td.number { (used.map_or("–".to_owned(), |used| used.memory.to_string())) " of " (servo.memory) }
                            td.number { (servo.restarts) }
                        }
                    }
                }
            }
        }
    }
}

/// Why a servo does not come up. Scaling starts servos without a deployment that could report this.
fn crash(servos: &[Servo]) -> Markup {
    let mut down = servos
        .iter()
        .filter(|servo| servo.one_off.is_none() && matches!(servo.state, ServoState::Exited | ServoState::Starting));
    html! {
        @if let Some((servo, exit)) = down.find_map(|servo| Some((servo, servo.exit.as_ref()?))) {
            p.problem { "Servo " (servo.id) " (" (servo.process) ") is not running: " (message(&exit.reason)) }
            (deployments::last_lines(&exit.last_lines))
        }
    }
}

fn figures(history: &History<AppPoint>) -> Markup {
    let step = history.step_seconds;
    let of = |value: &dyn Fn(&AppPoint) -> Option<f64>| {
        history.points.iter().map(|point| (point.at, value(point))).collect::<Vec<_>>()
    };
    html! {
        section aria-labelledby="day" {
            h2 #day { "The last day" }
            div.charts {
                (charts::line("Requests", step, &of(&|point| Some(point.rate)), |rate| format!("{rate:.1}/s")))
                (charts::line("95% answered within", step, &of(&|point| point.p95_ms), |ms| millis(Some(ms))))
                (charts::line("CPU", step, &of(&|point| Some(f64::from(point.cpu.0) / 1000.0)), |cores| format!("{cores:.2} cores")))
                (charts::line("Memory", step, &of(&|point| Some(point.memory.0 as f64)), |bytes| MemoryBytes(bytes as u64).to_string()))
            }
        }
    }
}

fn scale_form(app: &App, autoscale: &Autoscale) -> Markup {
    html! {
        section aria-labelledby="scale" {
            h2 #scale { "Scale" }
            @for (process, scale) in &app.scale {
                form.row method="post" action={ "/apps/" (app.name) "/scale" } {
                    (layout::once())
                    input type="hidden" name="process" value=(process);
                    input type="hidden" name="seen" value=(described(scale));
                    label { (process) " servos" input type="number" name="count" min="0" max="1000" required value=(scale.count); }
                    label { "Memory per servo" input name="memory" required size="8" value=(scale.memory); }
                    label { "Cores per servo" input name="cpu" required size="5" value=(scale.cpu); }
                    button { "Scale " (process) }
                }
                @if let Some(rules) = autoscale.rules.get(process) {
                    p.hint { "Autoscaling keeps " (process) " between " (rules.min) " and " (rules.max) " servos, and will override this number." }
                }
                @if let Some(status) = autoscale.status.get(process) {
                    p.hint { "Load: " (status.load) ". Autoscaling: " (message(&status.summary())) "." }
                }
            }
            @if !autoscale.decisions.is_empty() {
                (layout::table("Latest autoscaling decisions", &["When", "Process", "Servos", "Why"], html! {
                    @for decision in autoscale.decisions.iter().rev().take(5) {
                        tr { td { (time(decision.at.0)) } td { (decision.process) } td { (decision.from) " to " (decision.to) } td { small { (decision.text) } } }
                    }
                }))
            }
        }
    }
}

fn described(AppScale { count, memory, cpu, .. }: &AppScale) -> String {
    format!("{count} × {memory} and {cpu} cores")
}

#[derive(Deserialize)]
pub(crate) struct NewScale {
    key: Option<String>,
    /// The scale that the page has shown.
    seen: String,
    process: String,
    count: String,
    memory: String,
    cpu: String,
}

pub(crate) async fn scale(api: Api, Path(name): Path<AppName>, Form(form): Form<NewScale>) -> Answer<Redirect> {
    let process: ProcessName = form.process.parse().map_err(Failure::of)?;
    let count = form
        .count
        .trim()
        .parse()
        .map_err(|_| Failure::invalid("The number of servos must be a whole number, as in 2."))?;
    let memory: MemoryBytes = form.memory.parse().map_err(Failure::invalid)?;
    let cpu: CpuMillis = form.cpu.parse().map_err(Failure::of)?;
    let app = api.send(call::show_app(&name)).await?;
    // A form that is sent twice finds its own values.
    let is_other =
        |now: &&AppScale| described(now) != form.seen && (now.count, now.memory, now.cpu) != (count, memory, cpu);
    if let Some(now) = app.scale.get(&process).filter(is_other) {
        return Err(Failure::outdated(format!("The scale of {process} has changed to {}", described(now))));
    }
    let body =
        SetScale { process: Some(process), count: Some(count), sites: None, memory: Some(memory), cpu: Some(cpu) };
    then_watch(api.send_once(call::set_scale(&name, &body), form.key.as_deref()).await, &name, &format!("/apps/{name}"))
}

pub(crate) async fn restart(api: Api, Path(name): Path<AppName>, Form(Once { key }): Form<Once>) -> Answer<Redirect> {
    then_watch(api.send_once(call::restart(&name), key.as_deref()).await, &name, &format!("/apps/{name}"))
}

/// A one-off is meant to exit.
fn servo_badge(servo: &pontoon_api::Servo) -> maud::Markup {
    let has_succeeded = servo.one_off.is_some() && servo.exit.as_ref().is_some_and(|exit| exit.code == 0);
    match servo.state {
        ServoState::Exited if has_succeeded => crate::layout::state(crate::layout::State::Good, &servo.state),
        _ => servo.state.badge(),
    }
}
