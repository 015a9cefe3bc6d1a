//! The list of apps. Each tab of an app is a file of this folder, or of [`super::data`].

pub(crate) mod deleted;
pub(crate) mod deploy;
pub(crate) mod domains;
mod findings;
pub(crate) mod git;
pub(crate) mod image;
mod jobs;
mod logs;
mod metrics;
pub(crate) mod overview;
pub(crate) mod progress;
mod pull_requests;
pub(crate) mod releases;
mod retry;
mod scaling;
pub(crate) mod settings;
pub(crate) mod setup;
pub(crate) mod staged;
pub(crate) mod stored_settings;
mod terminal;
mod traffic;
pub(crate) mod variables;

use pontoon_api::App;
use pontoon_api::query::AppQuery;
use pontoon_api::traffic::edge::Domain;
use pontoon_model::ProjectName;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    let own = vec![("/apps", get(show))];
    [
        own,
        deploy::routes(),
        domains::routes(),
        findings::routes(),
        git::routes(),
        image::routes(),
        pull_requests::routes(),
        jobs::routes(),
        logs::routes(),
        metrics::routes(),
        overview::routes(),
        progress::routes(),
        releases::routes(),
        retry::routes(),
        scaling::routes(),
        settings::routes(),
        stored_settings::routes(),
        terminal::routes(),
        traffic::routes(),
        variables::routes(),
        staged::routes(),
    ]
    .concat()
}

async fn show(api: Api) -> Answer<Markup> {
    let (mut apps, services, domains) = try_join!(
        api.send(call::list_apps()),
        api.send(call::list_services()),
        api.send(call::list_domains(&AppQuery::ALL))
    )?;
    apps.retain(|app| services.iter().all(|service| service.name != app.name));
    Ok(Page::of(Section::Apps)
        .action(ui::offer(Endpoint::CreateApp, "/new", "New app"))
        .show(html! { div.card { (list(&apps, &domains)) } }))
}

pub(super) fn list(apps: &[App], domains: &[Domain]) -> Markup {
    let advice = match may(Endpoint::CreateApp) {
        true => "There are no apps yet. Choose New app.",
        false => "You have no apps. To see those of a project, ask one of its admins for a role.",
    };
    let list = List::new("apps", apps, |app| {
        format!("{} {} {}", app.name, project_of(app), text::as_lines(app.labels.iter()))
    });
    list.or(Icon::App, advice).table(&["App", "State", "Project", "Release", "Deployed", "Address"], |app| {
        html! {
            th scope="row" { (ui::app_link(&app.name)) }
            td {
                (state(app))
                @if let Some(build) = app.failed_build {
                    " " a href={ "/apps/" (app.name) "/builds/" (build.0) } { (badge(Tone::Bad, "last deploy failed")) }
                }
            }
            td { (project_of(app)) }
            td { (or_dash(app.live)) @if let Some(commit) = &app.commit { " " code title=(commit.subject) { (commit.short()) } } }
            td { (time_or(app.released_at, "–")) }
            td.wraps {
                @if let Some(url) = domains::main_address(app, domains) { (ui::web_link(&url)) } @else { "–" }
            }
        }
    })
}

pub(super) fn project_of(app: &App) -> ProjectName {
    app.project.clone().unwrap_or_else(ProjectName::of_other_apps)
}

/// The members of a replicated database are more than its scale.
pub(super) fn ready_text(ready: u32, wanted: u32) -> String {
    if ready > wanted { format!("{ready} ready") } else { format!("{ready} of {wanted} ready") }
}

fn state(app: &App) -> Markup {
    let wanted = app.wanted();
    let ready = ready_text(app.ready, wanted);
    match (app.live, app.deployment) {
        _ if !app.waiting.is_empty() => badge(Tone::Bad, format!("{ready}; waiting")),
        (_, Some(_)) => badge(Tone::Busy, "deploying"),
        (None, None) if app.newest.is_some() => badge(Tone::Bad, "did not go live"),
        (None, None) => badge(Tone::Neutral, "not deployed"),
        (Some(_), None) if wanted == 0 => badge(Tone::Neutral, "scaled to zero"),
        (Some(_), None) => badge(Tone::good_if(app.ready >= wanted), ready),
    }
}

/// What people must know before all servos of an app are replaced.
pub(super) async fn restart_effect(api: &Api, app: &AppName) -> Answer<String> {
    let (data, usage) = tokio::join!(api.send(call::show_data(app)), api.send(call::show_usage()));
    let has_volumes = data.if_allowed()?.is_some_and(|data| data.volumes.iter().any(|volume| volume.in_use));
    let effect = match has_volumes {
        true => {
            "It has volumes, so each servo stops before its successor starts. Open connections end, and new ones wait meanwhile."
        }
        false => {
            "Its servos are replaced. Requests go to the new ones, or wait for them; terminals and long-lived connections end."
        }
    };
    Ok(match pontoon_api::observability::usage::UnkeptFiles::warning(&usage.unwrap_or_default().unkept_files, app) {
        Some(warning) => format!("{effect} Warning: {warning}."),
        None => effect.to_owned(),
    })
}
