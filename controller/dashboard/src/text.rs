//! Figures and times as people read them.

use std::fmt::Display;
use std::time::Duration;

use maud::{Markup, html};
use pontoon_api::Offer;
use pontoon_kit::clock::{rfc3339, unix_millis};
use pontoon_model::{CpuMillis, MemoryBytes};

use crate::ui::controls;

/// A time in Unix milliseconds, as the time since then; the exact one is its title.
pub(crate) fn time(at: u64) -> Markup {
    let exact = rfc3339(at / 1000);
    html! { time datetime=(exact) title=(exact) { (since(unix_millis(), at)) } }
}

pub(crate) fn since(now: u64, at: u64) -> String {
    let seconds = now.abs_diff(at) / 1000;
    let (count, unit) = match seconds {
        0..5 => return if at > now { "now" } else { "just now" }.to_owned(),
        5..60 => (seconds, "second"),
        60..3_600 => (seconds / 60, "minute"),
        3_600..172_800 => (seconds / 3_600, "hour"),
        _ => (seconds / 86_400, "day"),
    };
    let span = format!("{count} {unit}{}", if count == 1 { "" } else { "s" });
    if at > now { format!("in {span}") } else { format!("{span} ago") }
}

pub(crate) fn in_query(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// A message of the API. A command between its backticks, or on an indented line, becomes a link to the control that
/// does the same, or else code. One that begins with `$ ` is meant for a terminal.
pub(crate) fn message(text: &str) -> Markup {
    advice(text, &[])
}

/// The same for a text whose `offers` have buttons beside it. Their commands become the titles of those.
pub(crate) fn advice(text: &str, offers: &[Offer]) -> Markup {
    if !text.matches('`').count().is_multiple_of(2) {
        return html! { (text) };
    }
    let control = |command: &str| match offers.iter().find(|offer| offer.command == command) {
        Some(offer) => Some(html! { "the button “" (offer.title) "”" }),
        None => controls::instead_of(command),
    };
    let text = Vec::from_iter(text.split('\n').map(quoted_if_command)).join("\n");
    let parts = Vec::from_iter(text.split('`'));
    html! {
        @for pair in parts.chunks(2) {
            @match pair.get(1).map(|code| (code, control(code))) {
                Some((_, Some(control))) => { (before_control(pair[0])) (control) }
                Some((code, None)) => { (pair[0]) code { (code.strip_prefix("$ ").unwrap_or(code)) } }
                None => (pair[0]),
            }
        }
    }
}

fn quoted_if_command(line: &str) -> String {
    let is_command = line.starts_with("  pontoon ") && !line.contains('`');
    if is_command { format!("  `{}`", line.trim_start()) } else { line.to_owned() }
}

/// One runs a command, but uses a control.
fn before_control(text: &str) -> String {
    let swap = |run: &str, word: &str| Some(format!("{}{word}", text.strip_suffix(run)?));
    swap("run ", "use ").or_else(|| swap("Run ", "Use ")).unwrap_or_else(|| text.to_owned())
}

pub(crate) fn millis(ms: Option<f64>) -> String {
    match ms {
        None => "–".to_owned(),
        Some(ms) if ms < 10.0 => format!("{ms:.1} ms"),
        Some(ms) if ms < 1000.0 => format!("{ms:.0} ms"),
        Some(ms) => format!("{:.1} s", ms / 1000.0),
    }
}

/// As in `2026-01-31 14:30:00`.
pub(crate) fn utc(at: u64) -> String {
    rfc3339(at / 1000).trim_end_matches('Z').replace('T', " ")
}

pub(crate) fn time_or(at: Option<u64>, otherwise: &str) -> Markup {
    at.map_or_else(|| html! { (otherwise) }, time)
}

pub(crate) fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "–".to_owned(), |value| value.to_string())
}

pub(crate) fn counted(count: impl Display, thing: &str) -> String {
    let count = count.to_string();
    format!("{count} {thing}{}", if count == "1" { "" } else { "s" })
}

pub(crate) fn joined(items: impl IntoIterator<Item: Display>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", ")
}

pub(crate) fn as_lines(pairs: impl IntoIterator<Item = (impl Display, impl Display)>) -> String {
    Vec::from_iter(pairs.into_iter().map(|(name, value)| format!("{name} = {value}"))).join("\n")
}

/// The word that the API has for a variant.
pub(crate) fn word(variant: impl serde::Serialize) -> String {
    serde_json::to_value(variant).ok().and_then(|word| word.as_str().map(str::to_owned)).unwrap_or_default()
}

pub(crate) fn seconds(seconds: impl Into<u64>) -> String {
    match seconds.into() {
        // Not in months and years, which are no whole days.
        days if days > 0 && days.is_multiple_of(86_400) => format!("{}d", days / 86_400),
        seconds => humantime::format_duration(Duration::from_secs(seconds)).to_string(),
    }
}

/// Not rounded, so that saving a form does not change it.
pub(crate) fn exact_size(MemoryBytes(bytes): MemoryBytes) -> String {
    let unit =
        [(30, 'G'), (20, 'M'), (10, 'K')].into_iter().find(|(bits, _)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    unit.map_or_else(|| bytes.to_string(), |(bits, unit)| format!("{}{unit}", bytes >> bits))
}

pub(crate) fn cores(cpu: CpuMillis) -> f64 {
    f64::from(cpu.0) / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_in_a_message_become_code_and_everything_stays_text() {
        assert_eq!(message("<b> see `ps <i>`").0, "&lt;b&gt; see <code>ps &lt;i&gt;</code>");
        assert_eq!(message("a ` alone").0, "a ` alone");
        assert_eq!(message("run `$ pontoon logs`").0, "run <code>pontoon logs</code>");
        assert_eq!(message("first:\n  pontoon env unset A").0, "first:\n  the app's Variables");
    }

    #[test]
    fn an_offered_command_becomes_the_title_of_its_button() {
        let restart = pontoon_model::Action::Restart { app: "shop".parse().unwrap() };
        let text = format!("run {restart}, or see `pontoon ps --app shop`");
        let shown = r#"use the button “Restart shop”, or see <a href="/apps/shop">“Servos” under Overview of shop</a>"#;
        assert_eq!(advice(&text, &[restart.into()]).0, shown);
    }

    #[test]
    fn a_form_reads_back_the_values_that_it_shows() {
        for size in [0, 1_500, 3 << 19, (21 << 29), 1 << 30].map(MemoryBytes) {
            assert_eq!(exact_size(size).parse(), Ok(size));
        }
        for cpu in (10..4_000).map(CpuMillis) {
            assert_eq!(cores(cpu).to_string().parse::<CpuMillis>().unwrap(), cpu);
        }
        for time in [0_u64, 90, 31_536_000, 31_536_001] {
            assert_eq!(humantime::parse_duration(&seconds(time)).unwrap().as_secs(), time);
        }
    }

    #[test]
    fn times_are_rounded_down() {
        let now = 1_000_000_000;
        let text = |ms_ago: u64| since(now, now - ms_ago);
        assert_eq!(
            [text(0), text(59_999), text(60_000), text(7_300_000)],
            ["just now", "59 seconds ago", "1 minute ago", "2 hours ago"]
        );
        assert_eq!(since(now, now + 3 * 86_400_000), "in 3 days");
    }
}
