//! The first page: what is wrong, what is left to set up, and what would survive.

mod checklist;
mod map;
pub(crate) mod problems;

use pontoon_api::Status;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/", get(show))]
}

async fn show(api: Api) -> Answer<Markup> {
    let status = api.send(call::show_status()).await?;
    let (steps, content) = match may(Endpoint::ShowOutages) {
        true => try_join!(checklist::draw(&api, &status), map::draw(&api, &status.problem_details))?,
        false => (html! {}, card("Your apps").show(super::app::list(&api.send(call::list_apps()).await?))),
    };
    let problems = &status.problem_details;
    let page = match problems.len() {
        0 => Page::of(Section::Overview).action(badge(Tone::Good, "No problems")),
        count => Page::of(Section::Overview).state(&counted(count, "problem")),
    };
    let page = page.action(ui::offer(Endpoint::CreateApp, "/new", "New app"));
    Ok(page.show(
        html! { (problems::draw(problems)) (steps) (content) @if may(Endpoint::ShowOutages) { (totals(&status)) } },
    ))
}

fn totals(status: &Status) -> Markup {
    let part = |some: u32, all: u32| html! { (some) span.hint { " of " (all) @if status.is_stale() { ", stale: there is no leader" } } };
    html! {
        dl.tiles {
            (fact("Apps and databases", status.apps))
            (fact("Servos ready", part(status.servos_ready, status.servos)))
            (fact("Hosts up", part(status.hosts_up, status.hosts)))
            (fact("Controllers", status.controllers_text()))
            (fact("Balancers", status.balancers_text()))
        }
    }
}
