//! Charts over time, drawn on the server. Places are in percent, so that texts keep their size at any width.

use std::fmt::Write;
use std::ops::Range;

use maud::{Markup, html};
use pontoon_api::query::HistoryQuery;
use pontoon_kit::clock::unix_millis;

use crate::text::{millis, utc};
use crate::visit;

const HOUR: u64 = 3_600_000;
const RANGES: [(u64, &str); 5] =
    [(1, "1 hour"), (6, "6 hours"), (24, "1 day"), (7 * 24, "7 days"), (30 * 24, "30 days")];
/// Makes a point visible that no line leads from.
const DOT: &str = "h0";
/// Of the table with the same figures.
const ROWS: usize = 12;

fn chosen_hours() -> u64 {
    visit::query().raw("hours").parse().unwrap_or(1).clamp(1, 30 * 24)
}

/// The time that the page's address asks for, and the query for its history.
pub(crate) fn chosen_range() -> (Range<u64>, HistoryQuery) {
    let now = unix_millis();
    let since = now.saturating_sub(chosen_hours() * HOUR);
    (since..now, HistoryQuery { since: Some(since), until: None, points: Some(120) })
}

pub(crate) fn range_picker() -> Markup {
    html! {
        nav.segments aria-label="Time range" {
            @for (hours, name) in RANGES { a href=(visit::here_with("hours", hours)) aria-current=[(hours == chosen_hours()).then_some("true")] { (name) } }
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Number,
    Millis,
    Bytes,
}

impl Unit {
    fn show(self, value: f64) -> String {
        let short = |value: f64| {
            let digits = if value < 1.0 { 1000.0 } else { 10.0 };
            (value * digits).round() / digits
        };
        match self {
            _ if value == 0.0 => "0".to_owned(),
            Self::Number => short(value).to_string(),
            Self::Millis => millis(Some(value)),
            Self::Bytes if value >= 1024_f64.powi(3) => format!("{}G", short(value / 1024_f64.powi(3))),
            Self::Bytes => format!("{}M", short(value / 1024_f64.powi(2))),
        }
    }

    /// A round top of the axis, whose half is round, too.
    fn top(self, highest: f64) -> f64 {
        match self {
            Self::Bytes => highest.max(2e6).log2().ceil().exp2(),
            _ if highest <= 0.0 => 2.0,
            _ => {
                let power = 10_f64.powf(highest.max(0.01).log10().floor());
                [2.0, 4.0, 6.0, 8.0]
                    .into_iter()
                    .map(|step| step * power)
                    .find(|top| *top > highest)
                    .unwrap_or(10.0 * power)
            }
        }
    }
}

/// The name of a line, and its value at a point.
pub(crate) type Line<P> = (&'static str, fn(&P) -> Option<f64>);

/// What the charts of a page share. Times are Unix milliseconds.
pub(crate) struct Charts<'a, P> {
    pub(crate) range: Range<u64>,
    pub(crate) step_seconds: u64,
    pub(crate) points: &'a [P],
    pub(crate) time: fn(&P) -> u64,
    /// Such as deploys, oldest first.
    pub(crate) markers: Vec<(u64, String)>,
}

pub(crate) fn place(range: &Range<u64>, at: u64) -> f64 {
    let part = at.saturating_sub(range.start) as f64 / range.end.saturating_sub(range.start).max(1) as f64;
    (part.min(1.0) * 10_000.0).round() / 100.0
}

/// Labels at round times, below an `svg`.
pub(crate) fn time_axis(range: &Range<u64>) -> Markup {
    let steps = [1, 5, 15, 30, 120, 360, 720, 1_440, 2_880, 10_080, 43_200].map(|minutes| minutes * 60_000);
    let length = range.end.saturating_sub(range.start);
    let step = steps.into_iter().find(|step| length / step <= 4).unwrap_or(length / 4);
    html! {
        @for at in (range.start.div_ceil(step)..=range.end / step).map(|count| count * step) {
            @let part = if step >= 24 * HOUR { 5..10 } else { 11..16 };
            text x={ (place(range, at)) "%" } y="100%" dy="18" text-anchor="middle" { (utc(at).get(part).unwrap_or_default()) }
        }
    }
}

impl<P> Charts<'_, P> {
    pub(crate) fn draw(&self, title: &str, unit: Unit, lines: &[Line<P>]) -> Markup {
        let highest = lines.iter().flat_map(|line| self.points.iter().filter_map(line.1)).reduce(f64::max);
        let top = unit.top(highest.unwrap_or_default());
        let value = |line: &Line<P>, point| line.1(point).map_or("–".to_owned(), |value| unit.show(value));
        let when = |point| utc((self.time)(point)).get(5..16).unwrap_or_default().to_owned();
        let tips = Vec::from_iter(self.points.iter().map(|point| {
            let values = Vec::from_iter(lines.iter().map(|line| format!("{}: {}", line.0, value(line, point))));
            format!("{}|{} UTC\n{}", place(&self.range, (self.time)(point)), when(point), values.join("\n"))
        }));
        let summary =
            highest.map_or("no values in this time".to_owned(), |highest| format!("at most {}", unit.show(highest)));
        html! {
            figure.chart {
                figcaption { strong { (title) } @for (at, line) in lines.iter().enumerate() { span.legend.{ "line-" (at) } { (line.0) } } }
                div.plot tabindex="0" role="group" aria-label={ (title) ": " (summary) } data-tips=(tips.join(";")) {
                    svg aria-hidden="true" {
                        @for (y, value) in [("0%", top), ("50%", top / 2.0), ("100%", 0.0)] {
                            line.grid x2="100%" y1=(y) y2=(y) {}
                            text x="-8" y=(y) dy="4" text-anchor="end" { (unit.show(value)) }
                        }
                        (time_axis(&self.range))
                        (self.marks())
                        svg viewBox="0 0 100 100" preserveAspectRatio="none" {
                            @for (at, line) in lines.iter().enumerate().rev() { path.{ "line-" (at) } d=(self.path(line.1, top)) {} }
                        }
                        @if highest.is_none() { text x="50%" y="30%" text-anchor="middle" { "No values in this time" } }
                    }
                    div.tip data-keep aria-live="polite" {}
                }
                details {
                    summary { "Values" span.hidden { " of " (title) } }
                    table {
                        thead { tr { th scope="col" { "UTC" } @for line in lines { th scope="col" { (line.0) } } } }
                        tbody {
                            @for point in self.points.iter().rev().step_by(self.points.len().div_ceil(ROWS).max(1)) {
                                tr { td { (when(point)) } @for line in lines { td { (value(line, point)) } } }
                            }
                        }
                    }
                }
            }
        }
    }

    /// Of markers that are close together, only the last has its name.
    fn marks(&self) -> Markup {
        let within = self.markers.iter().filter(|(at, _)| self.range.contains(at));
        let placed = Vec::from_iter(within.map(|(at, name)| (place(&self.range, *at), name)));
        html! {
            @for (at, (x, name)) in placed.iter().enumerate() {
                line.marker x1={ (x) "%" } x2={ (x) "%" } y2="100%" {}
                @if placed.get(at + 1).is_none_or(|next| next.0 - x > 8.0) { text x={ (x) "%" } y="-5" text-anchor="middle" { (name) } }
            }
        }
    }

    /// Where points are missing, the line is interrupted.
    fn path(&self, value: fn(&P) -> Option<f64>, top: f64) -> String {
        let (mut text, mut before) = (String::new(), None);
        for point in self.points {
            let at = (self.time)(point);
            let is_next = before.is_some_and(|before| at.abs_diff(before) <= 2 * self.step_seconds * 1000);
            before = value(point).map(|value| {
                let (x, y) = (place(&self.range, at), 100.0 - value / top * 100.0);
                let _ = write!(text, "{}{x} {y:.1}{}", if is_next { 'L' } else { 'M' }, if is_next { "" } else { DOT });
                at
            });
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_interrupted_where_nothing_is_known() {
        let points =
            &[(0, Some(0.0)), (60_000, Some(5.0)), (120_000, None), (180_000, Some(10.0)), (600_000, Some(10.0))];
        let charts = Charts { range: 0..600_000, step_seconds: 60, points, time: |point| point.0, markers: Vec::new() };
        assert_eq!(charts.path(|point| point.1, 10.0), "M0 100.0h0L10 50.0M30 0.0h0M100 0.0h0");
    }

    #[test]
    fn an_axis_ends_at_a_round_value_above_all_points() {
        assert_eq!(
            [0.0, 0.003, 1.0, 4.0, 950.0].map(|highest| Unit::Number.show(Unit::Number.top(highest))),
            ["2", "0.02", "2", "6", "1000"]
        );
        assert_eq!(Unit::Bytes.show(Unit::Bytes.top(3e8)), "512M");
    }
}
