//! The output of an app's servos: live, and filtered by time, text and servo.

use axum::response::Response;
use futures_util::StreamExt as _;
use pontoon_api::observability::logs::LogFilter;
use pontoon_api::query::{LogQuery, OutputQuery};

use crate::api::Log;
use crate::pages::prelude::*;
use crate::pages::streams;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/logs", get(show)),
        ("/apps/{app}/logs/follow", get(follow)),
        ("/apps/{app}/logs/download", get(download)),
        ("/apps/{app}/servos/{servo}", get(of_servo)),
    ]
}

const SHOWN: u32 = 500;
/// They are sorted in memory. `pontoon logs` streams any number.
const DOWNLOADED: usize = 20_000;

fn filter() -> Answer<LogFilter> {
    let query = visit::query();
    let (since, until) = (query.moment("since")?.map(|time| time.0), query.moment("until")?.map(|time| time.0 + 999));
    Ok(LogFilter { since, until, text: query.text("text"), servo: query.text("servo") })
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let (filter, query) = (filter()?, visit::query());
    let is_search = filter != LogFilter::default();
    let log = match is_search {
        true => {
            api.log(
                call::app_logs(&app, &LogQuery { past: true, ..LogQuery::default() }).filter(&filter),
                SHOWN as usize,
            )
            .await
        }
        false => Ok(newest(&api, &app, SHOWN).await?),
    };
    let kept = form_urlencoded::Serializer::new(String::new()).extend_pairs(query.pairs()).finish();
    let stream = filter.until.is_none().then(|| format!("/apps/{app}/logs/follow?{kept}"));
    Ok(Page::of_app(&app, Tab::Logs).without_updates().show(html! {
        div.card {
            form.filter role="search" {
                (Field::text("text", "Lines that contain").value(query.raw("text")))
                button.primary { "Filter" }
                details open[filter.servo.is_some() || filter.since.or(filter.until).is_some()] {
                    summary { "Servo and time" }
                    div.filter {
                        (Field::text("servo", "Servo or process").example("web or s12").value(query.raw("servo")))
                        (Field::moment("since", "From (UTC)").value(query.raw("since")))
                        (Field::moment("until", "Until (UTC)").value(query.raw("until")))
                    }
                }
                @if is_search { a.button href=(Tab::Logs.of(&app)) { "Clear" } }
                a.button download href={ "/apps/" (app) "/logs/download?" (kept) } { "Download" }
            }
            @match &log {
                Ok(log) => {
                    (ui::log::lines(log, stream.as_deref()))
                    p.hint {
                        @if is_search { "Lines found: " (log.found) ". " }
                        @if stream.is_some() { span.scripted { "New lines follow live; scroll up to hold them still. " } }
                        "A filter also searches removed servos, for up to 14 days."
                    }
                }
                Err(failure) => (ui::refusal(Some(&failure.message))),
            }
        }
    }))
}

async fn download(api: Api, Path(app): Path<AppName>) -> Answer<Response> {
    let query = LogQuery { past: true, ..LogQuery::default() };
    let log = api.log(call::app_logs(&app, &query).filter(&filter()?), DOWNLOADED).await?;
    Ok(crate::pages::data::transfer::download(format!("{app}.log"), ui::log::plain(&log).into()))
}

async fn follow(api: Api, Path(app): Path<AppName>) -> Answer<Response> {
    let mut filter = filter()?;
    filter.since = filter.since.max(visit::query().number("after")?);
    // As many as the page keeps, for one that was hidden or cut off.
    let query = LogQuery { follow: true, tail: Some(5_000), past: false };
    let lines = api.lines(call::app_logs(&app, &query).filter(&filter).into()).await?;
    Ok(streams::respond(
        lines.filter_map(|line| async { Some(ui::log::line(&serde_json::from_str(&line.ok()?).ok()?).0) }),
    ))
}

/// The newest lines of an app's running servos.
pub(super) async fn newest(api: &Api, app: &AppName, count: u32) -> Answer<Log> {
    api.log(call::app_logs(app, &LogQuery { tail: Some(count), ..LogQuery::default() }), count as usize).await
}

async fn of_servo(api: Api, Path((app, id)): Path<(AppName, String)>) -> Answer<Markup> {
    let servo = api.send(call::show_servo(&app, id.parse().map_err(Failure::invalid)?)).await?;
    let log = api
        .log(call::servo_log(&app, servo.id, &OutputQuery { follow: false, tail: Some(SHOWN) }), SHOWN as usize)
        .await;
    let content = html! {
        dl.facts {
            @if servo.one_off.is_none() || servo.exit.is_none() { (fact("State", servo.state.badge())) }
            (fact("Host", ui::host_link(&servo.host)))
            (fact("Release", servo.release.to_string()))
            (fact("Started", time(servo.created_at)))
            @if let Some(command) = &servo.one_off { (fact("Command", html! { code { (command) } })) }
        }
        @if let Some(exit) = &servo.exit { (notices(Tone::good_if(exit.code == 0), [format!("Last exit: {}", exit.reason)])) }
        @match (&log, &servo.exit) {
            (Err(_), Some(exit)) => (ui::log::last_lines(&exit.last_lines)),
            _ => (ui::log::lines_or_why(&log)),
        }
    };
    let page = Page::of_app(&app, Tab::Logs).busy(servo.one_off.is_some() && servo.exit.is_none());
    Ok(page.show(
        card(&format!("Servo {}.{}", servo.process, servo.id)).action(super::overview::actions(&servo)).show(content),
    ))
}
