//! The output of an app's servos, with a search.

use axum::extract::{Path, Query};
use maud::{Markup, html};
use pontoon_api::call;
use pontoon_api::log_filter::LogFilter;
use pontoon_api::query::LogQuery;
use pontoon_kit::clock::{rfc3339, unix_millis};
use pontoon_model::AppName;
use serde::Deserialize;

use crate::api::{Answer, Api, Log};
use crate::layout;

const SHOWN: usize = 500;
/// In hours. Hosts keep output for 14 days.
const PERIODS: [(u64, &str); 3] = [(1, "hour"), (24, "day"), (14 * 24, "14 days")];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Search {
    text: String,
    servo: String,
    hours: Option<u64>,
}

impl Search {
    fn is_empty(&self) -> bool {
        self.text.is_empty() && self.servo.is_empty() && self.hours.is_none()
    }

    fn hours(&self) -> u64 {
        self.hours.unwrap_or(24)
    }

    fn filter(&self) -> LogFilter {
        let filled = |field: &str| Some(field.trim().to_owned()).filter(|text| !text.is_empty());
        let since = unix_millis().saturating_sub(self.hours().saturating_mul(3_600_000));
        LogFilter { since: Some(since), until: None, text: filled(&self.text), servo: filled(&self.servo) }
    }
}

pub(crate) async fn show(api: Api, Path(name): Path<AppName>, Query(search): Query<Search>) -> Answer<Markup> {
    let output = if search.is_empty() {
        let log = newest(&api, &name, SHOWN).await?;
        layout::live("lines", 3, lines(&log))
    } else {
        let all = LogQuery { past: true, ..LogQuery::default() };
        let log = api.log(call::app_logs(&name, &all).filter(&search.filter()), SHOWN).await?;
        html! {
            p {
                "Lines found: " (log.found) @if log.found > SHOWN { ", of which these are the newest " (SHOWN) } ". "
                a href={ "/apps/" (name) "/logs" } { "Follow the output again" }
            }
            (lines(&log))
        }
    };
    Ok(layout::app_page(&name, "/logs", html! { (form(&search)) (output) }))
}

/// The newest lines of an app's running servos.
pub(super) async fn newest(api: &Api, app: &AppName, count: usize) -> Answer<Log> {
    let query = LogQuery { tail: u32::try_from(count).ok(), ..LogQuery::default() };
    api.log(call::app_logs(app, &query), count).await
}

fn form(search: &Search) -> Markup {
    html! {
        form.row role="search" {
            label { "Lines that contain" input type="search" name="text" value=(search.text); }
            label { "Servo or process" input name="servo" size="10" placeholder="all" value=(search.servo); }
            label {
                "In the last"
                select name="hours" {
                    @for (hours, name) in PERIODS { option value=(hours) selected[hours == search.hours()] { (name) } }
                }
            }
            button { "Search" }
        }
        p.hint { "A search includes removed servos. Times are in UTC." }
    }
}

/// For pages that have more to show than a log.
pub(crate) fn lines_or_why(log: &Answer<Log>) -> Markup {
    match log {
        Ok(log) => lines(log),
        Err(failure) => html! { p { (failure.message) } },
    }
}

fn lines(log: &Log) -> Markup {
    html! {
        @if !log.is_complete {
            p.problem { "Lines are missing: the log could not be read completely before the timeout. " code { "pontoon logs" } " waits longer." }
        }
        @if log.lines.is_empty() { p { "No output." } } @else {
            pre.log tabindex="0" role="region" aria-label="Output" {
                @for line in &log.lines {
                    span.source { @if let Some(at) = line.at { (rfc3339(at / 1000)) " " } (line.source) } " " (line.text) "\n"
                }
            }
        }
    }
}
