//! Small charts, drawn on the server. A table beside each has the same figures.

use std::fmt::Write;

use maud::{Markup, html};

use crate::text::time;

const WIDTH: f64 = 300.0;
const HEIGHT: f64 = 60.0;
/// Makes a point visible that no line leads from.
const DOT: &str = "h0";
/// Rows of the table.
const ROWS: usize = 24;

/// A line over time; points are in Unix milliseconds. Where points are missing, the line is interrupted.
pub(crate) fn line(
    name: &str,
    step_seconds: u64,
    points: &[(u64, Option<f64>)],
    show: impl Fn(f64) -> String,
) -> Markup {
    let highest = points.iter().filter_map(|(_, value)| *value).fold(0.0, f64::max);
    let newest = points.iter().rev().find_map(|(_, value)| *value);
    let summary = match newest {
        Some(newest) => format!("{} now, at most {}", show(newest), show(highest)),
        None => "no metrics yet".to_owned(),
    };
    html! {
        figure.chart {
            figcaption { strong { (name) } " " (summary) }
            svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) role="img" aria-label={ (name) ": " (summary) } preserveAspectRatio="none" {
                path d=(path(step_seconds, points, highest)) vector-effect="non-scaling-stroke" {}
            }
            details {
                summary { "Values" }
                table {
                    thead { tr { th scope="col" { "From" } th scope="col" { (name) } } }
                    tbody {
                        @for (at, value) in points.iter().rev().step_by(points.len().div_ceil(ROWS).max(1)) {
                            tr { td { (time(*at)) } td.number { (value.map_or("–".to_owned(), &show)) } }
                        }
                    }
                }
            }
        }
    }
}

fn path(step_seconds: u64, points: &[(u64, Option<f64>)], highest: f64) -> String {
    let (Some((first, _)), Some((last, _))) = (points.first(), points.last()) else { return String::new() };
    let span = (last - first).max(1) as f64;
    let (mut text, mut before) = (String::new(), None);
    for (at, value) in points {
        let Some(value) = value else {
            before = None;
            continue;
        };
        let (x, y) = (
            (at - first) as f64 / span * WIDTH,
            HEIGHT - 1.0 - value / highest.max(f64::MIN_POSITIVE) * (HEIGHT - 2.0),
        );
        let is_next = before.is_some_and(|before| at - before <= 2 * step_seconds * 1000);
        let _ = write!(text, "{}{x:.1} {y:.1}{}", if is_next { 'L' } else { 'M' }, if is_next { "" } else { DOT });
        before = Some(*at);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_interrupted_where_nothing_is_known() {
        let points =
            [(0, Some(0.0)), (60_000, Some(5.0)), (120_000, None), (180_000, Some(10.0)), (600_000, Some(10.0))];
        assert_eq!(path(60, &points, 10.0), "M0.0 59.0h0L30.0 30.0M90.0 1.0h0M300.0 1.0h0");
        assert_eq!(path(60, &[], 0.0), "");
        assert_eq!(path(60, &[(0, Some(0.0))], 0.0), "M0.0 59.0h0", "without a division by zero");
    }
}
