//! The output of programs. It keeps its colours; all other escape sequences are dropped.

use anstyle_parse::{DefaultCharAccumulator, Params, Parser, Perform};
use maud::{Markup, html};
use pontoon_api::LogLine;

use super::{Tone, notices};
use crate::api::Log;
use crate::failure::Answer;
use crate::text::utc;

/// Of the HTML of a log, so that its page stays below 300 kB.
const MOST_BYTES: usize = 180_000;
/// In characters.
const LONGEST_LINE: usize = 4_000;

#[derive(Clone, Copy, Default, PartialEq)]
struct Style {
    /// The bits for red, green and blue, as in ANSI.
    colour: Option<u16>,
    is_bold: bool,
}

#[derive(Default)]
struct Spans {
    style: Style,
    all: Vec<(Style, String)>,
    /// After a carriage return, as progress bars print them.
    overwrites: bool,
}

impl Perform for Spans {
    fn print(&mut self, sign: char) {
        if std::mem::take(&mut self.overwrites) {
            self.all.clear();
        }
        match self.all.last_mut() {
            Some((style, text)) if *style == self.style => text.push(sign),
            _ => self.all.push((self.style, sign.into())),
        }
    }

    fn execute(&mut self, byte: u8) {
        match byte {
            b'\t' => self.print('\t'),
            b'\r' => self.overwrites = true,
            _ => {}
        }
    }

    fn csi_dispatch(&mut self, parameters: &Params, _: &[u8], _: bool, action: u8) {
        let mut codes = parameters.iter().flatten().copied().filter(|_| action == b'm');
        while let Some(code) = codes.next() {
            match code {
                0 => self.style = Style::default(),
                1 | 22 => self.style.is_bold = code == 1,
                30..=37 | 90..=97 => self.style.colour = Some(code % 10),
                38 => self.style.colour = nearest_colour(&mut codes),
                39 => self.style.colour = None,
                // A background could make the text unreadable.
                48 | 58 => drop(nearest_colour(&mut codes)),
                _ => {}
            }
        }
    }
}

/// One of the eight that are readable on the page, for one of 256 or a true colour.
fn nearest_colour(codes: &mut impl Iterator<Item = u16>) -> Option<u16> {
    let parts = match (codes.next()?, codes.next()?) {
        (2, red) => [red, codes.next()?, codes.next()?],
        (_, basic @ 0..16) => return Some(basic % 8),
        (_, cube @ 16..232) => [(cube - 16) / 36, (cube - 16) / 6 % 6, (cube - 16) % 6],
        _ => return Some(0),
    };
    let half = parts.iter().max()? / 2;
    Some(parts.iter().zip([1, 2, 4]).filter(|(part, _)| **part > half).map(|(_, bit)| bit).sum())
}

fn coloured(text: &str) -> Markup {
    let end = text.char_indices().nth(LONGEST_LINE).map_or(text.len(), |(at, _)| at);
    let (mut parser, mut spans) = (Parser::<DefaultCharAccumulator>::new(), Spans::default());
    text[..end].bytes().for_each(|byte| parser.advance(&mut spans, byte));
    html! {
        @for (style, text) in &spans.all {
            @if *style == Style::default() { (text) } @else { span.{ "ansi-" (style.colour.unwrap_or(7)) }.bold[style.is_bold] { (text) } }
        }
        @if end < text.len() { span.source { " … and " (text.len() - end) " more bytes" } }
    }
}

/// The class for a line that begins with the level of a warning or an error, as most loggers write it.
fn level(text: &str) -> Option<&'static str> {
    let start = text.get(..text.floor_char_boundary(80))?;
    let is_named =
        |word: &&str| word.len() > 3 && (start.contains(&format!("level={word}")) || *word == word.to_uppercase());
    start.split(|sign: char| !sign.is_ascii_alphabetic()).filter(is_named).find_map(|word| {
        match &*word.to_ascii_lowercase() {
            "error" | "fatal" | "critical" | "panic" => Some(Some("ansi-1")),
            "warn" | "warning" => Some(Some("ansi-3")),
            "info" | "debug" => Some(None),
            _ => None,
        }
    })?
}

/// As a file, without escape sequences.
pub(crate) fn plain(log: &Log) -> String {
    let mut text = String::new();
    if !log.is_complete || log.lines.len() < log.found {
        text.push_str("Some lines are missing; `pontoon logs` gets all of them.\n");
    }
    for line in &log.lines {
        let (mut parser, mut spans) = (Parser::<DefaultCharAccumulator>::new(), Spans::default());
        line.text.bytes().for_each(|byte| parser.advance(&mut spans, byte));
        text.push_str(&format!("{} {} ", line.at.map(utc).unwrap_or_default(), line.source));
        text.extend(spans.all.iter().map(|(_, part)| part.as_str()).chain(["\n"]));
    }
    text
}

pub(crate) fn line(line: &LogLine) -> Markup {
    html! {
        div class=[level(&line.text)] data-at=[line.at] {
            span.source { @if let Some(at) = line.at { (utc(at).get(5..).unwrap_or_default()) " " } (line.source) } " " (coloured(&line.text))
        }
    }
}

/// `follow` is the stream of further lines.
pub(crate) fn lines(log: &Log, follow: Option<&str>) -> Markup {
    let fitting = log.lines.iter().rev().map(line).scan(MOST_BYTES, |room, line| {
        *room = room.checked_sub(line.0.len())?;
        Some(line)
    });
    let shown = Vec::from_iter(fitting);
    let late =
        "Lines are missing: the log could not be read completely before the timeout. `$ pontoon logs` waits longer.";
    html! {
        (notices(Tone::Warning, (!log.is_complete).then_some(late)))
        div.log #output tabindex="0" role="region" aria-label="Output" data-follow=[follow] { @for line in shown.iter().rev() { (line) } }
        @if shown.len() < log.found { p.hint { "These are the newest " (shown.len()) " lines." } }
    }
}

/// For pages that have more to show than a log.
pub(crate) fn lines_or_why(log: &Answer<Log>) -> Markup {
    log.as_ref().map_or_else(|failure| notices(Tone::Neutral, [&failure.message]), |log| lines(log, None))
}

pub(crate) fn last_lines(lines: &[String]) -> Markup {
    html! {
        @if !lines.is_empty() {
            p.hint { "Last lines of output" }
            div.log tabindex="0" { @for line in lines { div { (coloured(line)) } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_stay_and_nothing_else_has_an_effect() {
        for (printed, shown) in [
            ("\x1b[1;31m<b>\x1b[m ü", r#"<span class="ansi-1 bold">&lt;b&gt;</span> ü"#),
            ("\x1b[38;5;46ma\x1b[38;2;0;31;200mb", r#"<span class="ansi-2">a</span><span class="ansi-4">b</span>"#),
            ("\x1b[48;5;31m\x1b[2Ja\x1b]8;;javascript:x\x07b", "ab"),
            ("10%\r100%\r", "100%"),
        ] {
            assert_eq!(coloured(printed).0, shown);
        }
    }

    #[test]
    fn long_lines_do_not_make_a_large_page() {
        let line = LogLine { at: None, source: "web".into(), stderr: false, text: "<".repeat(9_000) };
        let shown = lines(&Log { lines: vec![line; 500], found: 500, is_complete: true }, None).0;
        assert!(shown.len() < 190_000 && shown.contains("the newest 11 lines") && shown.contains("5000 more bytes"));
    }

    #[test]
    fn the_first_level_of_a_line_gives_its_colour() {
        for (text, expected) in [
            ("[2026-01-01 12:00] [7] [ERROR] no database", Some("ansi-1")),
            ("time=12:00 level=warn msg=slow", Some("ansi-3")),
            ("INFO GET /ERROR 404", None),
            ("GET /error 200", None),
        ] {
            assert_eq!(super::level(text), expected, "{text}");
        }
    }
}
