//! Prints results to stdout, as tables or as the API's JSON, and messages to stderr.
//!
//! Much of what is printed was stored by other users, so control characters are escaped here: a terminal would execute
//! them. Only the output of the user's own command ([`verbatim`] and terminal sessions) bypasses that.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use comfy_table::presets::NOTHING;
use comfy_table::{ContentArrangement, Table};
use pontoon_api::traffic::dns::DnsRecord;
use pontoon_kit::clock;
use serde::Serialize;

use crate::args::Format;

/// Placeholder for an empty cell of a table.
pub const NONE: &str = "-";

/// Prints `value` in `format`; `table` formats it for people.
pub fn print<T: Serialize + ?Sized>(format: Format, value: &T, table: impl FnOnce(&T) -> String) -> io::Result<()> {
    match format {
        Format::Table => line(table(value).trim_end()),
        Format::Json => line(&serde_json::to_string_pretty(value)?),
    }
}

/// Prints one or more lines to stdout. Unlike `println!`, it does not panic if the reader has closed the pipe.
pub fn line(text: &str) -> io::Result<()> {
    verbatim(io::stdout().lock(), &escaped(text))
}

/// Prints a line of an app's log to stdout, with its colours.
pub fn log_line(text: &str) -> io::Result<()> {
    verbatim(io::stdout().lock(), &with_colours(text))
}

/// Prints a value that scripts read, such as that of a variable: unchanged, unless stdout is a terminal.
pub fn value(format: Format, text: &str) -> io::Result<()> {
    match format == Format::Table && !io::stdout().is_terminal() {
        true => verbatim(io::stdout().lock(), text.trim_end()),
        false => print(format, text, str::to_owned),
    }
}

/// Prints a line without escaping anything.
pub fn verbatim(mut to: impl Write, text: &str) -> io::Result<()> {
    to.write_all(text.as_bytes())?;
    to.write_all(b"\n")?;
    to.flush()
}

/// Shows control characters as text, except line feeds and tabs.
pub fn escaped(text: &str) -> Cow<'_, str> {
    escape_except(text, &['\n', '\t'])
}

/// Shows all control characters as text, so that a value cannot forge further rows.
pub fn one_line(text: &str) -> Cow<'_, str> {
    escape_except(text, &[])
}

/// Uses the notation of JSON, so that JSON keeps its meaning: serde_json leaves DEL and the C1 controls unescaped.
fn escape_except<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let needs_escape = |c: char| c.is_control() && !kept.contains(&c);
    if !text.contains(needs_escape) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            c if !needs_escape(c) => escaped.push(c),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            c => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    escaped.into()
}

/// Keeps what colours and progress bars need, which only affects the current line: carriage returns, and the sequences
/// `ESC [ … m` (colours) and `ESC [ … K` (erase in line). Other control characters are shown as text.
fn with_colours(text: &str) -> String {
    const START: &str = "\x1b[";
    let mut shown = String::with_capacity(text.len());
    for (at, part) in text.split(START).enumerate() {
        if at > 0 {
            let command = part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';' || c == ':');
            shown.push_str(&if command.starts_with(['m', 'K']) { START.into() } else { escaped(START) });
        }
        shown.push_str(&escape_except(part, &['\n', '\t', '\r']));
    }
    shown
}

/// `1 bundle`, `2 bundles`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Prints one line to stderr. Unlike `eprintln!`, it does not panic if the terminal was closed.
pub fn note(text: &str) {
    let _ = verbatim(io::stderr().lock(), &escaped(text));
}

/// Prints a line of a build's or an app's log to stderr, with its colours.
pub fn log_note(text: &str) {
    let _ = verbatim(io::stderr().lock(), &with_colours(text));
}

/// Prints a question to stderr, without a line feed.
pub fn prompt(text: &str) -> io::Result<()> {
    io::stderr().write_all(escaped(text).as_bytes())
}

/// A table without borders, with three spaces between columns; nothing is ever wrapped or cut.
pub fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    aligned(&header, &mut rows.into_iter().map(Vec::from))
}

/// Not generic, so that it is compiled once.
fn aligned(header: &[&str], rows: &mut dyn Iterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled).set_header(header);
    for row in rows {
        table.add_row(
            row.iter().map(|cell| if cell.is_empty() { NONE.to_owned() } else { one_line(cell).into_owned() }),
        );
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 3));
    }
    trim_lines(&table.to_string())
}

/// Names and values, one pair a line, values aligned.
pub fn pairs<'a>(pairs: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let pairs: Vec<_> = pairs.into_iter().collect();
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0) + 1;
    let line = |(name, value): (&str, String)| format!("{:width$}  {}", format!("{name}:"), one_line(&value));
    pairs.into_iter().map(line).collect::<Vec<_>>().join("\n")
}

fn trim_lines(text: &str) -> String {
    text.lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

/// How long ago `at` (Unix milliseconds) was: `5s`, `12m`, `3h`, `9d`.
pub fn age(at: u64) -> String {
    short(Duration::from_millis(clock::unix_millis().saturating_sub(at)))
}

/// A duration, rounded down to one unit.
pub fn short(duration: Duration) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    match duration.as_secs() {
        // Below two of a unit, use the smaller one: "1m" would hide up to half of the time.
        s if s < 2 * MINUTE => format!("{s}s"),
        s if s < 2 * HOUR => format!("{}m", s / MINUTE),
        s if s < 2 * DAY => format!("{}h", s / HOUR),
        s => format!("{}d", s / DAY),
    }
}

/// A duration in the largest unit that needs no rounding: `1d`, `36h`, `90s`.
pub fn exactly(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let units = [(86_400, "d"), (3_600, "h"), (60, "m")];
    let whole = units.into_iter().find(|(unit, _)| seconds >= *unit && seconds.is_multiple_of(*unit));
    whole.map_or_else(|| format!("{seconds}s"), |(unit, name)| format!("{}{name}", seconds / unit))
}

/// The value, or a dash.
pub fn or_none<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| value.to_string())
}

pub fn dns_records(all: &[DnsRecord]) -> String {
    table(["NAME", "TYPE", "VALUE"], all.iter().map(|one| [one.name.clone(), one.kind.to_string(), one.value.clone()]))
}

pub(crate) fn utc(time: pontoon_model::Timestamp) -> String {
    pontoon_kit::clock::rfc3339(time.0 / 1000)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_table_has_no_borders_and_cuts_nothing() {
        let long = "x".repeat(200);
        let text = table(["NAME", "RELEASE"], [["guestbook".into(), "v12".into()], [long.clone(), String::new()]]);
        assert!(text.contains(&long) && text.lines().count() == 3, "{text}");
        let text = table(["NAME", "RELEASE"], [["guestbook".into(), "v12".into()], ["a".into(), String::new()]]);
        expect![[r#"
            NAME        RELEASE
            guestbook   v12
            a           -"#]]
        .assert_eq(&text);
    }

    #[test]
    fn pairs_are_aligned() {
        let text = pairs([("name", "guestbook".into()), ("live", "v3".into())]);
        expect![[r#"
            name:  guestbook
            live:  v3"#]]
        .assert_eq(&text);
    }

    #[test]
    fn a_stored_value_stays_in_its_cell() {
        let stored = || "a\x1b[2J\nb\u{9b}".to_owned();
        expect![[r#"
            COMMAND               STATE
            a\u001b[2J\nb\u009b   ready"#]]
        .assert_eq(&table(["COMMAND", "STATE"], [[stored(), "ready".into()]]));
        assert_eq!(pairs([("user", stored())]), r"user:  a\u001b[2J\nb\u009b");
    }

    #[test]
    fn escaped_json_keeps_its_meaning() {
        let value = serde_json::json!({ "text": "\x1b\x7f\u{9b}2J\r\nü\\\u{9b}" });
        let json = serde_json::to_string_pretty(&value).unwrap();
        let printed = escaped(&json);
        assert!(!printed.contains(|c: char| c.is_control() && c != '\n'), "{printed:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&printed).unwrap(), value);
    }

    #[test]
    fn logs_keep_their_colours_and_nothing_that_controls_the_terminal() {
        let coloured = "\x1b[1;38;5;196merror\x1b[m\t50%\r\x1b[2K100%";
        assert_eq!(with_colours(coloured), coloured);
        let shown = with_colours("\x1b[2J\x1b]52;c;eA==\x07\x1b[>4;2m\x1b[");
        assert_eq!(shown, r"\u001b[2J\u001b]52;c;eA==\u0007\u001b[>4;2m\u001b[");
    }

    #[test]
    fn ages_are_short() {
        for (seconds, text) in [(0, "0s"), (119, "119s"), (120, "2m"), (7_199, "119m"), (7_200, "2h"), (200_000, "2d")]
        {
            assert_eq!(short(Duration::from_secs(seconds)), text);
        }
    }
}
