//! The first page: is anything wrong, and where; the apps, the hosts, and what has changed last.

use std::collections::HashMap;

use maud::{Markup, html};
use pontoon_api::problems::Severity;
use pontoon_api::query::AuditQuery;
use pontoon_api::usage::{HostUsage, Usage};
use pontoon_api::{App, Host, Status, call};
use pontoon_model::ProcessName;

use super::activity;
use crate::api::{Answer, Api};
use crate::layout::{self, Rated as _, State, state};
use crate::text::{message, time};

const CHANGES: usize = 8;

pub(crate) async fn show(api: Api) -> Answer<Markup> {
    let changes = AuditQuery { limit: Some(CHANGES), ..AuditQuery::default() };
    let (status, apps, hosts, usage, audit) = tokio::join!(
        api.send(call::show_status()),
        api.send(call::list_apps()),
        // A token for single apps may not read these.
        api.send(call::list_hosts()),
        api.send(call::show_usage()),
        api.send(call::show_audit(&changes)),
    );
    let (status, apps) = (status?, apps?);
    Ok(layout::page(
        "Overview",
        "/",
        html! {
            h1 { "Overview" }
            (layout::live("status", 5, health(&status)))
            section aria-labelledby="apps" {
                div.title { h2 #apps { "Apps" } a.button href="/apps/new" { "New app" } }
                (layout::live("app-list", 5, apps_table(&apps)))
            }
            @if let Ok(hosts) = hosts {
                section aria-labelledby="hosts" {
                    div.title { h2 #hosts { "Hosts" } a href="/hosts" { "Add or drain hosts" } }
                    (layout::live("host-list", 10, hosts_table(&hosts, &usage.unwrap_or_default())))
                }
            }
            @if let Ok(audit) = audit {
                section aria-labelledby="changes" {
                    div.title { h2 #changes { "Latest changes" } a href="/activity" { "All" } }
                    (layout::live("change-list", 10, activity::table(&audit.records)))
                }
            }
        },
    ))
}

fn health(status: &Status) -> Markup {
    html! {
        @if status.problems.is_empty() {
            p.well role="status" { (state(State::Good, "Everything works")) }
        } @else {
            div.problem role="status" {
                h2 { (state(State::Bad, match status.problems.len() { 1 => "1 problem".to_owned(), n => format!("{n} problems") })) }
                ul {
                    @for problem in &status.problem_details {
                        li { (severity(problem.severity)) ": " (message(&problem.to_string())) " (began " (time(problem.since)) ")" }
                    }
                }
            }
        }
        dl.facts {
            div { dt { "Servos" } dd { (status.servos_ready) " of " (status.servos) " ready" } }
            div { dt { "Hosts" } dd { (status.hosts_up) " of " (status.hosts) " up" } }
            div { dt { "Balancers" } dd { (status.balancers_text()) } }
            div { dt { "Controllers" } dd { (status.controllers_text()) ", led by " (status.leader.as_deref().unwrap_or("none")) } }
        }
    }
}

fn severity(severity: Severity) -> Markup {
    match severity {
        Severity::Warning | Severity::Unknown => state(State::Busy, "Warning"),
        Severity::Critical => state(State::Bad, "Critical"),
    }
}

fn apps_table(apps: &[App]) -> Markup {
    html! {
        @if apps.is_empty() {
            p { "There are no apps yet. " a href="/apps/new" { "Create one" } " from a folder or an archive, or run " code { "pontoon deploy" } "." }
            p.hint { "To see the apps of a project, ask one of its admins for a role." }
        } @else {
            div.scroll tabindex="0" role="region" aria-label="List of apps" {
                table {
                    thead { tr { th scope="col" { "App" } th scope="col" { "State" } th scope="col" { "Release" } th scope="col" { "Address" } } }
                    tbody {
                        @for app in apps {
                            tr {
                                th scope="row" { a #{ "app-" (app.name) } href={ "/apps/" (app.name) } { (app.name) } }
                                td { (app_state(app)) }
                                td { (app.live.map_or("–".to_owned(), |live| live.to_string())) }
                                td { @if let Some(url) = app.urls.first().filter(|_| app.scale.contains_key(&ProcessName::web())) { a href=(url) { (url) } } @else { "–" } }
                            }
                        }
                    }
                }
            }
        }
    }
}

pub(crate) fn app_state(app: &App) -> Markup {
    let wanted: u32 = app.scale.values().map(|scale| scale.count + scale.sites.values().sum::<u32>()).sum();
    let ready = format!("{} of {wanted} ready", app.ready);
    match (app.live, app.deployment) {
        _ if !app.waiting.is_empty() => state(State::Bad, format!("{ready}; waiting")),
        (_, Some(_)) => state(State::Busy, "deploying"),
        (None, None) => state(State::Busy, "not deployed"),
        (Some(_), None) if wanted == 0 => state(State::Good, "live, without servos"),
        (Some(_), None) if app.ready < wanted => state(State::Bad, ready),
        (Some(_), None) => state(State::Good, ready),
    }
}

pub(crate) fn hosts_table(hosts: &[Host], usage: &Usage) -> Markup {
    let used: HashMap<_, &HostUsage> = usage.hosts.iter().map(|used| (&used.host, used)).collect();
    html! {
        div.scroll tabindex="0" role="region" aria-label="List of hosts" {
            table {
                thead { tr { th scope="col" { "Host" } th scope="col" { "Site" } th scope="col" { "State" } th scope="col" { "Servos" }
                    th scope="col" { "CPU" } th scope="col" { "Memory" } th scope="col" { "Disk" } } }
                tbody {
                    @for host in hosts {
                        tr {
                            th scope="row" { (host.name) }
                            td { (host.site) }
                            td { (host.state.badge()) }
                            td.number { (host.servos) }
                            @if let Some(used) = used.get(&host.name) {
                                td { (part(u64::from(used.cpu.0), u64::from(used.cores) * 1000, &format!("CPU of {}", host.name))) }
                                td { (part(used.memory.0, used.memory_total.0, &format!("memory of {}", host.name))) }
                                td { (part(used.disk_total.0.saturating_sub(used.disk_free.0), used.disk_total.0, &format!("disk of {}", host.name))) }
                            } @else {
                                td { "–" } td { "–" } td { "–" }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn part(used: u64, whole: u64, name: &str) -> Markup {
    let percent = used * 100 / whole.max(1);
    html! { meter min="0" max="100" high="90" value=(percent) aria-label=(name) { (percent) "%" } " " (percent) "%" }
}
