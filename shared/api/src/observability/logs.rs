//! Selects lines of a log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A line must meet every condition that is set. It applies to the lines that `tail` leaves.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogFilter {
    /// Only lines from this time on, in Unix milliseconds. Lines without a time, such as Pontoon's own notes, are kept.
    pub since: Option<u64>,
    /// Only lines that have a time, up to this one, in Unix milliseconds. Not together with `follow`.
    pub until: Option<u64>,
    /// Only lines that contain this text, ignoring case.
    pub text: Option<String>,
    /// Only lines of this servo or process type: `s12`, `web` or `web.s12`.
    pub servo: Option<String>,
}

impl LogFilter {
    pub fn matches(&self, line: &LogLine) -> bool {
        let is_source = |name: &String| {
            line.source == *name || line.source.split('.').any(|part| part == name || is_id(part, name))
        };
        self.since.is_none_or(|since| line.at.is_none_or(|at| at >= since))
            && self.until.is_none_or(|until| line.at.is_some_and(|at| at <= until))
            && self.servo.as_ref().is_none_or(is_source)
            && self.text.as_ref().is_none_or(|text| line.text.to_lowercase().contains(&text.to_lowercase()))
    }
}

/// Whether `number` is the servo `id` as the API's JSON has it: 12 for `s12`.
fn is_id(id: &str, number: &str) -> bool {
    id.strip_prefix('s') == Some(number) && number.parse::<u64>().is_ok()
}

/// A line of output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// Unix milliseconds, if known.
    pub at: Option<u64>,
    /// The servo or build that wrote it, for example `web.s12` or `build.b3`.
    pub source: String,
    pub stderr: bool,
    /// Without the line end.
    pub text: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(at: Option<u64>) -> LogLine {
        LogLine { at, source: "web.s12".into(), stderr: false, text: "Listening on 80".into() }
    }

    #[test]
    fn both_ends_of_a_time_span_are_included() {
        let span = |since, until| LogFilter { since, until, ..LogFilter::default() };
        assert!(span(Some(100), Some(100)).matches(&line(Some(100))));
        assert!(!span(Some(101), None).matches(&line(Some(100))));
        assert!(!span(None, Some(99)).matches(&line(Some(100))));
        assert!(span(Some(100), None).matches(&line(None)));
        assert!(!span(None, Some(100)).matches(&line(None)));
    }

    #[test]
    fn a_source_is_named_by_its_servo_its_process_type_or_both() {
        let matches =
            |servo: &str| LogFilter { servo: Some(servo.into()), ..LogFilter::default() }.matches(&line(None));
        assert_eq!(["s12", "12", "web", "web.s12"].map(matches), [true; 4]);
        assert_eq!(["s1", "s2", "we", "worker.s12"].map(matches), [false; 4]);
    }

    #[test]
    fn text_is_found_in_any_case() {
        let matches = |text: &str| LogFilter { text: Some(text.into()), ..LogFilter::default() }.matches(&line(None));
        assert_eq!(["LISTEN", "on 80", "on 81", "web"].map(matches), [true, true, false, false]);
    }
}
