//! Expands the variables in a word of a Dockerfile.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use super::{Instruction, words};

/// Deeper than any real file nests `${A:-${B}}`.
const MOST_NESTED: usize = 16;
/// In bytes. Each `ARG` could double the value of the one before.
const LONGEST: usize = 8192;

#[derive(Debug, Clone, Default)]
pub(super) struct Variables(pub(super) BTreeMap<String, String>);

impl Variables {
    /// Follows an `ARG` or `ENV`. `given` has the build's arguments. A value that cannot be expanded becomes one that no image has.
    pub(super) fn follow(&mut self, instruction: &Instruction, given: &BTreeMap<String, String>) {
        let is_argument = instruction.name == "ARG";
        for word in words(&instruction.rest).into_iter().filter(|_| is_argument || instruction.name == "ENV") {
            let (name, default) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            let value = given
                .get(name)
                .filter(|_| is_argument)
                .cloned()
                .or_else(|| Some(self.expand(default?).unwrap_or("?".into())));
            self.0.extend(value.map(|value| (name.to_owned(), value)));
        }
    }

    /// `None` if it uses more than defaults and alternatives.
    pub(super) fn expand(&self, word: &str) -> Option<String> {
        self.until(&mut word.chars().peekable(), None, 0)
    }

    fn until(&self, rest: &mut Peekable<Chars<'_>>, end: Option<char>, depth: usize) -> Option<String> {
        let mut text = String::new();
        while depth <= MOST_NESTED && text.len() <= LONGEST {
            match rest.next() {
                found if found == end => return Some(text),
                None => break,
                Some('\'') if end != Some('"') => text.extend(rest.by_ref().take_while(|c| *c != '\'')),
                Some('"') => text += &self.until(rest, Some('"'), depth + 1)?,
                Some('\\') => text.extend(rest.next()),
                Some('$') => text += &self.variable(rest, depth)?,
                Some(other) => text.push(other),
            }
        }
        None
    }

    fn variable(&self, rest: &mut Peekable<Chars<'_>>, depth: usize) -> Option<String> {
        let has_braces = rest.next_if_eq(&'{').is_some();
        let name: String = std::iter::from_fn(|| rest.next_if(|c| c.is_alphanumeric() || *c == '_')).collect();
        let value = self.0.get(&name).cloned();
        if !has_braces || rest.next_if_eq(&'}').is_some() {
            return Some(value.unwrap_or_default());
        }
        let empty_is_unset = rest.next_if_eq(&':').is_some();
        let value = value.filter(|value| !empty_is_unset || !value.is_empty());
        match (rest.next()?, self.until(rest, Some('}'), depth + 1)?) {
            ('-', default) => Some(value.unwrap_or(default)),
            ('+', alternative) => Some(value.map(|_| alternative).unwrap_or_default()),
            ('?', _) => value,
            _ => None,
        }
    }
}
