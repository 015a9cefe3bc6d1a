//! The first page: what is wrong, what is left to set up, and what would survive.

mod checklist;
mod map;
pub(crate) mod problems;

use pontoon_api::list::ListQuery;
use pontoon_api::query::AppQuery;
use pontoon_api::{Build, Status};

use crate::pages::app::releases::build_badge;
use crate::pages::prelude::*;

/// How many builds it shows.
const RECENT: u32 = 5;

pub(super) fn routes() -> Routes {
    vec![("/", get(show))]
}

async fn show(api: Api) -> Answer<Markup> {
    let status = api.send(call::show_status()).await?;
    let (steps, content) = match may(Endpoint::ShowOutages) {
        true => try_join!(checklist::draw(&api, &status), map::draw(&api, &status.problem_details))?,
        false => (html! {}, {
            let (apps, domains) = try_join!(api.send(call::list_apps()), api.send(call::list_domains(&AppQuery::ALL)))?;
            card("Your apps").show(super::app::list(&apps, &domains))
        }),
    };
    let builds = api.send(call::list_builds(&AppQuery::ALL).page(&ListQuery::first(RECENT))).await?;
    let problems = &status.problem_details;
    let page = match problems.len() {
        0 => Page::of(Section::Overview).action(badge(Tone::Good, "No problems")),
        count => Page::of(Section::Overview).state(&counted(count, "problem")),
    };
    let page = page.action(ui::offer(Endpoint::CreateApp, "/new", "New app"));
    Ok(page.show(
        html! {
            (problems::draw(problems)) (steps) (super::app::image::offers(status.image_updates.iter())) (content) (recent(&builds))
            @if may(Endpoint::ShowOutages) { (totals(&status)) }
        },
    ))
}

fn recent(builds: &[Build]) -> Markup {
    let rows = html! {
        @for build in builds {
            tr data-key=(build.id) {
                th scope="row" { (ui::app_link(&build.app)) }
                td { a href={ "/apps/" (build.app) "/builds/" (build.id.0) } { (time(build.created_at)) } }
                td { (build_badge(build)) }
                td { (or_dash(build.release)) }
            }
        }
    };
    html! { @if !builds.is_empty() { (card("Recent builds").show(ui::table("recent builds", &["App", "Started", "Build", "Release"], rows))) } }
}

fn totals(status: &Status) -> Markup {
    let part = |some: u32, all: u32| html! { (some) span.hint { " of " (all) @if status.is_stale() { ", stale: there is no leader" } } };
    html! {
        dl.tiles {
            (fact("Apps and databases", status.apps))
            (fact("Servos ready", html! { (part(status.servos_ready, status.servos)) p.hint { "A servo is a running container of an app." } }))
            (fact("Hosts up", part(status.hosts_up, status.hosts)))
            (fact("Controllers", status.controllers_text()))
            (fact("Balancers", status.balancers_text()))
        }
    }
}
