//! The times that a PostgreSQL service can be restored to.

use pontoon_api::data::volumes::AppData;
use pontoon_kit::clock;
use pontoon_model::{RestorableRange, Timestamp};

use crate::output::table;
pub(crate) use crate::output::utc;

/// Rounded up, so that what is shown can be restored.
pub(crate) fn utc_start(time: Timestamp) -> String {
    clock::rfc3339(time.0.div_ceil(1000))
}

/// Joins the ranges that overlap.
fn merged(ranges: &[RestorableRange]) -> Vec<RestorableRange> {
    let mut merged: Vec<RestorableRange> = Vec::new();
    let mut ranges = ranges.to_vec();
    ranges.sort_by_key(|range| range.from);
    for range in &ranges {
        match merged.last_mut() {
            Some(last) if range.from <= last.until || last.is_open => {
                (last.until, last.is_open) = (last.until.max(range.until), range.is_open);
            }
            _ => merged.push(*range),
        }
    }
    merged
}

pub(super) fn show(data: &AppData) -> Option<String> {
    let ranges = merged(&data.restorable);
    let mut rows = Vec::new();
    for (index, range) in ranges.iter().enumerate() {
        let state = match (range.is_open, &data.archive_error) {
            (true, None) => "yes, and later writes follow",
            _ => "yes",
        };
        let until = utc(range.until).max(utc_start(range.from));
        rows.push([utc_start(range.from), until.clone(), state.to_owned()]);
        let next = ranges.get(index + 1).map(|next| utc_start(next.from));
        let gap_end = next.or_else(|| (!range.is_open).then(|| "now".to_owned()));
        rows.extend(gap_end.map(|end| [until, end, "no: a gap".to_owned()]));
    }
    let table = (!rows.is_empty()).then(|| table(["FROM", "UNTIL", "RESTORABLE"], rows));
    let error = data.archive_error.as_ref().map(|why| format!("the WAL cannot be archived: {why}"));
    table.into_iter().chain(error).reduce(|table, error| format!("{table}\n\n{error}"))
}
