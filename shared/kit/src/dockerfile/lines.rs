//! Splits a Dockerfile into instructions.

use std::collections::BTreeMap;

use super::Instruction;

/// The lines that follow a word like `<<EOF`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Heredoc {
    /// As in `<<-'EOF'`.
    pub(super) word: String,
    pub(super) name: String,
    pub(super) body: String,
    pub(super) has_end: bool,
}

impl Heredoc {
    fn begun_by(word: &str) -> Option<Self> {
        let name = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
        let name = name.strip_prefix('-').unwrap_or(name).trim_start().replace(['"', '\''], "");
        let is_name = !name.is_empty() && !name.contains('<');
        is_name.then(|| Self { word: word.to_owned(), name, body: String::new(), has_end: false })
    }

    fn unindented<'a>(&self, line: &'a str) -> &'a str {
        if self.word.contains("<<-") { line.trim_start_matches('\t') } else { line }
    }

    /// Its body without the tabs that `<<-` removes.
    pub(super) fn content(&self) -> String {
        self.body.split_inclusive('\n').map(|line| self.unindented(line)).collect()
    }

    pub(super) fn expands_variables(&self) -> bool {
        !self.word.contains(['"', '\''])
    }
}

/// The name and the value in a line such as `# syntax=docker/dockerfile:1`.
pub(super) fn directive(line: &str) -> Option<(String, String)> {
    let (name, value) = line.trim_start().strip_prefix('#')?.split_once('=')?;
    let name = name.trim().to_ascii_lowercase();
    matches!(&*name, "syntax" | "escape" | "check").then(|| (name, value.trim().to_owned()))
}

/// Joins continued lines, and drops comments and empty lines, also between those.
pub(super) fn instructions(text: &str, escape: char) -> Vec<Instruction> {
    let last_lines: BTreeMap<&str, usize> = text.lines().map(str::trim).zip(1..).collect();
    let is_code = |(line, _): &(&str, usize)| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let (mut lines, mut instructions) = (text.lines().zip(1..), Vec::new());
    while let Some((mut line, first)) = lines.find(is_code) {
        let (mut joined, mut last) = (String::new(), first);
        while let Some(begun) = line.trim_end().strip_suffix(escape).filter(|begun| !begun.ends_with(escape)) {
            joined.push_str(begun);
            (line, last) = lines.find(is_code).unwrap_or(("", last));
        }
        let mut instruction = instruction(first, (joined + line).trim());
        // Otherwise it is probably a shift, as in `$((1 <<2))`.
        instruction.heredocs.retain(|heredoc| last_lines.get(&*heredoc.name).is_some_and(|end| *end > last));
        for heredoc in &mut instruction.heredocs {
            for (line, _) in lines.by_ref() {
                heredoc.has_end = heredoc.unindented(line) == heredoc.name;
                if heredoc.has_end {
                    break;
                }
                heredoc.body.extend([line, "\n"]);
            }
        }
        instructions.push(instruction);
    }
    instructions
}

pub(super) fn instruction(line: usize, text: &str) -> Instruction {
    let (name, mut rest) = split(text);
    let (name, mut flags) = (name.to_ascii_uppercase(), Vec::new());
    if matches!(&*name, "ADD" | "COPY" | "FROM" | "HEALTHCHECK" | "RUN") {
        for flag in words(rest).into_iter().take_while(|word| word.starts_with("--")) {
            flags.push(flag.to_owned());
            rest = rest[flag.len()..].trim_start();
        }
    }
    let takes_heredocs = matches!(&*name, "ADD" | "COPY" | "ONBUILD" | "RUN");
    let heredocs = words(rest).into_iter().filter(|_| takes_heredocs).filter_map(Heredoc::begun_by).collect();
    Instruction { line, name, flags, rest: rest.to_owned(), heredocs }
}

/// The first word and what follows it.
pub(super) fn split(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Splits at spaces outside of quotes, except those after `<<`. The words keep their quotes.
pub(super) fn words(text: &str) -> Vec<&str> {
    let (mut words, mut start, mut quote, mut is_escaped) = (Vec::new(), 0, None, false);
    for (at, c) in text.char_indices() {
        match (c, quote) {
            _ if std::mem::take(&mut is_escaped) => {}
            ('\\', None | Some('"')) => is_escaped = true,
            ('"' | '\'', None) => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            (' ' | '\t', None) if !matches!(&text[start..at], "<<" | "<<-") => {
                words.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    words.push(&text[start..]);
    words.retain(|word| !word.is_empty());
    words
}
