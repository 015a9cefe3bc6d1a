//! Limits the length of output lines.

use pontoon_model::Exit;
use pontoon_proto::LogLine;

/// Longest line that is sent, in bytes (the limit of `LogLine`).
pub(crate) const MAX_LINE: usize = 16 * 1024;

/// The line without its line break, cut to [`MAX_LINE`].
pub(crate) fn clip(text: &str) -> String {
    cut(text.trim_end_matches(['\r', '\n']), MAX_LINE).to_owned()
}

/// The last lines, within the limits of an [`Exit`].
pub(crate) fn last(lines: impl DoubleEndedIterator<Item = LogLine>) -> Vec<String> {
    let mut kept: Vec<String> =
        lines.rev().take(Exit::MAX_LINES).map(|line| cut(&line.text, Exit::MAX_LINE).to_owned()).collect();
    kept.reverse();
    kept
}

/// The same, but beginning with an earlier line that names the cause, if a long stack trace has pushed that out.
pub(crate) fn last_with_cause(mut lines: Vec<LogLine>) -> Vec<String> {
    let first_kept = lines.len().saturating_sub(Exit::MAX_LINES);
    let cause = lines.iter().rposition(|line| pontoon_proto::observed::Symptom::in_output(&line.text).is_some());
    let is_frame = |line: &LogLine| line.text.starts_with([' ', '\t']) || line.text.is_empty();
    let cause = cause.or_else(|| lines.iter().rposition(|line| !is_frame(line)));
    if let Some(cause) = cause.filter(|at| *at < first_kept) {
        lines.swap(cause, first_kept);
        lines[first_kept + 1].text = "…".to_owned();
    }
    last(lines.into_iter())
}

fn cut(text: &str, most: usize) -> &str {
    let mut end = text.len().min(most);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_cut_between_characters() {
        assert_eq!(cut("äö", 3), "ä");
        assert_eq!(clip("text\r\n"), "text");
        assert_eq!(clip(&"x".repeat(MAX_LINE + 1)).len(), MAX_LINE);
    }

    #[test]
    fn a_cause_above_a_long_stack_trace_is_kept() {
        for cause in ["KeyError: 'MAIL_KEY'", "Caused by: anything"] {
            let texts = [cause].into_iter().chain(["  at main"; 50]);
            let lines = texts.map(|text| LogLine { at: None, stderr: true, text: text.into() });
            assert_eq!(last_with_cause(lines.collect())[..3], [cause, "…", "  at main"]);
        }
    }
}
