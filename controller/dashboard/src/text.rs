//! Figures and times as people read them.

use maud::{Markup, html};
use pontoon_kit::clock::{rfc3339, unix_millis};

/// A time in Unix milliseconds, as the time since then; the exact one is its title.
pub(crate) fn time(at: u64) -> Markup {
    let exact = rfc3339(at / 1000);
    html! { time datetime=(exact) title=(exact) { (since(unix_millis(), at)) } }
}

pub(crate) fn since(now: u64, at: u64) -> String {
    let seconds = now.abs_diff(at) / 1000;
    let (count, unit) = match seconds {
        0..5 => return "now".to_owned(),
        5..60 => (seconds, "second"),
        60..3_600 => (seconds / 60, "minute"),
        3_600..86_400 => (seconds / 3_600, "hour"),
        _ => (seconds / 86_400, "day"),
    };
    let span = format!("{count} {unit}{}", if count == 1 { "" } else { "s" });
    if at > now { format!("in {span}") } else { format!("{span} ago") }
}

pub(crate) fn in_query(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// A message of the API, with the commands between its backticks set as code.
pub(crate) fn message(text: &str) -> Markup {
    let is_paired = text.matches('`').count().is_multiple_of(2);
    html! {
        @if is_paired {
            @for (at, part) in text.split('`').enumerate() { @if at % 2 == 1 { code { (part) } } @else { (part) } }
        } @else { (text) }
    }
}

pub(crate) fn millis(ms: Option<f64>) -> String {
    match ms {
        None => "–".to_owned(),
        Some(ms) if ms < 10.0 => format!("{ms:.1} ms"),
        Some(ms) if ms < 1000.0 => format!("{ms:.0} ms"),
        Some(ms) => format!("{:.1} s", ms / 1000.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_in_a_message_become_code_and_everything_stays_text() {
        assert_eq!(message("<b> see `ps <i>`").0, "&lt;b&gt; see <code>ps &lt;i&gt;</code>");
        assert_eq!(message("a ` alone").0, "a ` alone");
    }

    #[test]
    fn times_are_rounded_down() {
        let now = 1_000_000_000;
        let text = |ms_ago: u64| since(now, now - ms_ago);
        assert_eq!(
            [text(0), text(59_999), text(60_000), text(7_300_000)],
            ["now", "59 seconds ago", "1 minute ago", "2 hours ago"]
        );
        assert_eq!(since(now, now + 3 * 86_400_000), "in 3 days");
    }
}
