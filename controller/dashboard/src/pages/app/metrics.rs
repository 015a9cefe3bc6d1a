//! An app's load over time, with its deploys.

use pontoon_api::states::DeploymentState;

use crate::pages::prelude::*;
use crate::ui::chart::{self, Charts, Unit};

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/metrics", get(show))]
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let charts = charts(&api, &app).await?;
    Ok(Page::of_app(&app, Tab::Metrics).show(html! {
        div.heading { p.hint { "Dotted lines mark deploys. Times are in UTC." } (chart::range_picker()) }
        div.columns { @for chart in charts { div.card { (chart) } } }
    }))
}

/// The most telling ones first.
pub(super) async fn charts(api: &Api, app: &AppName) -> Answer<Vec<Markup>> {
    let (range, query) = chart::chosen_range();
    let (history, deployments) =
        try_join!(api.send(call::app_history(app, &query)), api.send(call::list_deployments(app)))?;
    let went_live = deployments.iter().rev().filter(|one| one.state == DeploymentState::Done);
    let markers = went_live.filter_map(|one| Some((one.ended_at?, one.release.to_string()))).collect();
    let charts =
        Charts { range, step_seconds: history.step_seconds, points: &history.points, time: |point| point.at, markers };
    let mut all = vec![
        charts.draw("Requests", Unit::Number, &[("per second", |point| Some(point.rate))]),
        charts.draw("Response time", Unit::Millis, &[("median", |point| point.p50_ms), ("95%", |point| point.p95_ms)]),
        charts.draw("CPU", Unit::Number, &[("cores", |point| Some(text::cores(point.cpu)))]),
        charts.draw("Memory", Unit::Bytes, &[("all servos", |point| Some(point.memory.0 as f64))]),
        charts.draw(
            "Server errors",
            Unit::Number,
            &[("% of requests", |point| Some(point.errors as f64 * 100.0 / point.requests.max(1) as f64))],
        ),
        charts.draw("Servos", Unit::Number, &[("running", |point| Some(point.servos.into()))]),
    ];
    if history.points.iter().all(|point| point.requests == 0) {
        all[..4].rotate_left(2);
    }
    Ok(all)
}
