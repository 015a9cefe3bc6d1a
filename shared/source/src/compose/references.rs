//! Where the text of a compose file uses variables.

use std::ops::Range;

use serde_json::Value;

use super::closing_brace;

#[derive(Debug, Clone)]
pub(crate) struct Reference {
    pub(crate) name: String,
    pub(crate) rule: Rule,
}

/// What follows the name, with or without a colon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Rule {
    Plain,
    /// `-`, with the default.
    Default(String),
    /// `?`, with the message.
    Required(String),
    /// `+`
    Switch,
}

impl Reference {
    pub(crate) fn is_required(&self) -> bool {
        matches!(self.rule, Rule::Required(_))
    }

    pub(crate) fn default(&self) -> Option<&str> {
        if let Rule::Default(word) = &self.rule { Some(word) } else { None }
    }
}

/// In all texts of a document.
pub(crate) fn references(value: &Value) -> Vec<Reference> {
    reached(value, &|_| false)
}

/// Without those in the default of a variable that has a value, which nothing looks at.
pub(super) fn reached(value: &Value, has_value: &dyn Fn(&str) -> bool) -> Vec<Reference> {
    let of_text = |text| {
        let (mut found, mut from) = (Vec::new(), 0);
        for (reference, place) in in_text(text) {
            if place.start < from {
                continue;
            }
            from = if reference.rule != Rule::Switch && has_value(&reference.name) { place.end } else { from };
            found.push(reference);
        }
        found
    };
    match value {
        Value::String(text) => of_text(text),
        Value::Array(items) => items.iter().flat_map(|item| reached(item, has_value)).collect(),
        Value::Object(entries) => entries.values().flat_map(|item| reached(item, has_value)).collect(),
        _ => Vec::new(),
    }
}

/// Each with its place. One in the default of another follows that.
pub(super) fn in_text(text: &str) -> Vec<(Reference, Range<usize>)> {
    let (mut found, mut from) = (Vec::new(), 0);
    while let Some(at) = text[from..].find('$').map(|at| from + at) {
        let after = &text[at + 1..];
        from = at + 1 + usize::from(after.starts_with('$'));
        found.extend(read(after).map(|(reference, length)| (reference, at..at + 1 + length)));
    }
    found
}

/// `text` follows a `$`. Also returns how much of it the reference takes.
fn read(text: &str) -> Option<(Reference, usize)> {
    let (inner, braces) = match text.strip_prefix('{') {
        Some(inner) => (&inner[..closing_brace(inner).ok()?], true),
        None => (text, false),
    };
    let (name, rest) = super::interpolate::split_name(inner);
    let mut word = if braces { rest.strip_prefix(':').unwrap_or(rest) } else { "" }.chars();
    let rule = match word.next() {
        Some('-') => Rule::Default(word.as_str().to_owned()),
        Some('?') => Rule::Required(word.as_str().to_owned()),
        Some('+') => Rule::Switch,
        _ => Rule::Plain,
    };
    let length = if braces { inner.len() + 2 } else { name.len() };
    (!name.is_empty()).then(|| (Reference { name: name.to_owned(), rule }, length))
}
