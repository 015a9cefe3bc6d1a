//! Drills: starting one, and what it has measured.

use pontoon_api::observability::outages::Outage;
use pontoon_api::operations::DrillReport;
use pontoon_model::SiteName;
use pontoon_model::operations::drill::Drill;

use super::outages;
use crate::pages::operations::{follow, page_of};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/sites/{site}/drill", get(preview).post(start))]
}

fn page(site: &SiteName) -> String {
    format!("/sites/{site}/drill")
}

/// When the cluster last survived a drill of this site, and the way to the next.
pub(crate) fn last(outage: &Outage) -> Markup {
    html! {
        p.hint {
            @match outage.survived {
                Some(drill) => { a href=(page_of(drill.operation)) { "Survived a drill" } " " (time(drill.at)) "." },
                None => "This site has not passed a drill yet.",
            }
            @if let Some(drill) = outage.failed_drill {
                " " strong { a href=(page_of(drill.operation)) { "The last drill failed" } " " (time(drill.at)) "." }
            }
        }
        @if !outage.is_down { p { (ui::offer(Endpoint::StartDrill, page(&outage.site), "Run a drill")) } }
    }
}

async fn preview(api: Api, Path(site): Path<SiteName>) -> Answer<Markup> {
    let preview = api.send(call::preview_drill(&site)).await?;
    let effect = format!(
        "{site} is cut off from the other sites and from its visitors for {} s. SSH stays open.",
        Drill::DURATION.as_secs()
    );
    let start = Form::new(Endpoint::StartDrill, page(&site), "Start the drill").ask(&effect);
    let content = html! {
        p { (effect) " The drill stops early if the outcome is worse than predicted." }
        @if preview.obstacles.is_empty() { (start) } @else { p { strong { "It is not safe now. Fix this first:" } } }
        (notices(Tone::Bad, &preview.obstacles))
    };
    let page = Page::new(Section::Overview, format!("Drill of {site}"));
    Ok(page.show(html! { (outages::draw(&preview.prediction)) (card("Drill").show(content)) }))
}

async fn start(form: Submitted, Path(site): Path<SiteName>) -> Answer<Done> {
    follow(form.send(call::start_drill(&site)).await?.operation)
}

pub(crate) fn report(report: &DrillReport) -> Markup {
    let rows = html! {
        @for probe in &report.probes {
            tr {
                th.prose scope="row" { (probe) }
                td { (probe.failed) " of " (probe.sent) }
                td { (format!("{:.1} s", probe.longest_pause_ms as f64 / 1000.0)) }
                td { (probe.allowed_pause_ms / 1000) " s" }
                td { @if let Some(lost) = probe.lost { (lost) } }
            }
        }
    };
    card("Measured").show(html! {
        dl.facts {
            (fact("Isolated for", format!("{} s", report.isolated_secs)))
            (fact("Predicted", html! {
                @for gap in &report.predicted { p { (message(gap)) } }
                @if report.predicted.is_empty() { (outages::SURVIVES) }
            }))
        }
        (ui::table("probes", &["Probe", "Failed", "Longest pause", "Expected at most", "Lost writes"], rows))
        @for what in &report.unprobed { p.hint { "Not probed: " (message(what)) } }
    })
}
