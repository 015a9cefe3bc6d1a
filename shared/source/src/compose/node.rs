//! A value of a compose file with its path. Keys are taken out as they are read, so what is left at the end was ignored.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use anyhow::{Context, anyhow, bail};
use serde_json::Value;

use super::Variables;

#[derive(Clone)]
pub(crate) struct Node {
    /// As in `services.web.ports`.
    pub(crate) path: String,
    pub(crate) value: Value,
}

/// Whether a no-break space has become part of a key, or has kept a key from being one.
fn is_misread(value: &Value) -> bool {
    let is_lost_key = |text: &str| ["image:\u{a0}", "build:\u{a0}", "-\u{a0}"].iter().any(|key| text.starts_with(key));
    match value {
        Value::Object(map) => map.iter().any(|(key, value)| key.contains('\u{a0}') || is_misread(value)),
        Value::Array(items) => items.iter().any(is_misread),
        other => other.as_str().is_some_and(is_lost_key),
    }
}

impl Node {
    pub(super) fn expand(&mut self, variables: &Variables) -> anyhow::Result<()> {
        expand(&mut self.value, &self.path, variables)
    }

    /// Leaves variables as they are.
    pub(crate) fn parse_plain(text: &str) -> anyhow::Result<Self> {
        // `no` and `022` stay text. Errors do not quote lines, which may contain passwords.
        let options = serde_saphyr::options! { strict_booleans: true, leading_zero_numbers_as_strings: true, with_snippet: false };
        let parsed = serde_saphyr::from_str_with_options(text, options);
        if let Some(why) = pontoon_api::manifest::odd_space(text)
            && !parsed.as_ref().is_ok_and(|value: &Value| value.is_object() && !is_misread(value))
        {
            anyhow::bail!("it is not valid YAML: {why}");
        }
        let value = parsed.map_err(|error| {
            let why = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
            let advice = if error.to_string().contains("out of range") { "; put the number in quotes" } else { "" };
            anyhow!("it is not valid YAML: {why}{advice}")
        })?;
        Ok(Self { path: String::new(), value })
    }

    fn child(&self, key: &str, value: Value) -> Self {
        Self { path: below(&self.path, key), value }
    }

    pub(crate) fn take(&mut self, key: &str) -> Self {
        let value = self.value.as_object_mut().and_then(|map| map.remove(key)).unwrap_or_default();
        self.child(key, value)
    }

    /// Many keys take either a mapping, or just the value of its `key`.
    pub(crate) fn take_or_self(&mut self, key: &str) -> Self {
        if self.value.is_object() { self.take(key) } else { self.clone() }
    }

    pub(crate) fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    /// Names the keys that are left, except extensions.
    pub(crate) fn ignored(&self) -> Option<String> {
        let keys = self.value.as_object()?.keys().filter(|key| !key.starts_with("x-"));
        let keys: Vec<&str> = keys.map(String::as_str).collect();
        let place = if self.path.is_empty() { "the top level" } else { &self.path };
        (!keys.is_empty()).then(|| format!("ignored in {place}: {}", keys.join(", ")))
    }

    pub(crate) fn text(&self) -> anyhow::Result<Option<String>> {
        match &self.value {
            Value::Null => Ok(None),
            Value::String(text) => Ok(Some(text.clone())),
            Value::Bool(_) | Value::Number(_) => Ok(Some(self.value.to_string())),
            Value::Array(_) | Value::Object(_) => {
                bail!("{} must be a single value; check its indentation and quotes", self.path)
            }
        }
    }

    pub(crate) fn required(&self) -> anyhow::Result<String> {
        self.text()?.with_context(|| format!("{} needs a value", self.path))
    }

    pub(crate) fn parsed<T: FromStr<Err: Display>>(&self) -> anyhow::Result<Option<T>> {
        self.text()?.map(|text| text.parse().map_err(|error| anyhow!("{}: {error}", self.path))).transpose()
    }

    /// As in `1m30s`.
    pub(crate) fn duration(&self) -> anyhow::Result<Option<std::time::Duration>> {
        let parsed =
            self.text()?.map(|text| text.parse::<jiff::SignedDuration>().ok().and_then(|time| time.try_into().ok()));
        parsed.map(|time| time.with_context(|| format!("{} must be a time, as in 30s or 1m30s", self.path))).transpose()
    }

    /// A single value counts as a list of one.
    pub(crate) fn items(self) -> Vec<Self> {
        match self.value {
            Value::Null => Vec::new(),
            Value::Array(items) => items.into_iter().map(|value| Self { path: self.path.clone(), value }).collect(),
            _ => vec![self],
        }
    }

    pub(crate) fn texts(self) -> anyhow::Result<Vec<String>> {
        self.items().iter().map(Self::required).collect()
    }

    /// A mapping, or a list of `KEY` and `KEY=VALUE`.
    pub(crate) fn entries(mut self) -> anyhow::Result<Vec<(String, Self)>> {
        let pairs: Vec<(String, Value)> = match self.value.as_object_mut() {
            Some(map) => std::mem::take(map).into_iter().collect(),
            None => self.clone().texts()?.into_iter().map(pair).collect(),
        };
        Ok(pairs.into_iter().map(|(key, value)| (key.clone(), self.child(&key, value))).collect())
    }

    /// Like [`Self::entries`]. A name without a value has that of the variable, if there is one.
    pub(crate) fn values(self, variables: &Variables) -> anyhow::Result<BTreeMap<String, String>> {
        let mut values = BTreeMap::new();
        for (name, value) in self.entries()? {
            values.extend(value.text()?.or_else(|| variables.get(&name)).map(|value| (name, value)));
        }
        Ok(values)
    }

    /// A command: a list of words, or a line that is split without running a shell.
    pub(crate) fn words(self, notes: &mut Vec<String>) -> anyhow::Result<Option<Vec<String>>> {
        match &self.value {
            Value::Null => Ok(None),
            Value::String(whole) => {
                let (line, rest) = whole.split_at(first_operator(whole).unwrap_or(whole.len()));
                notes.extend(rest.chars().find(|c| !c.is_ascii_digit()).map(|operator| {
                    format!(
                        "{} ends at its {operator}, as in Docker Compose; to run all of it, write sh -c '…'",
                        self.path
                    )
                }));
                // `#` is hidden from shlex, which would take it for the start of a comment.
                let words = shlex::split(&line.replace('#', "\0"));
                let words = words.with_context(|| format!("{} has an unclosed quote", self.path))?;
                Ok(Some(words.iter().map(|word| word.replace('\0', "#")).collect()))
            }
            _ => self.texts().map(Some),
        }
    }
}

/// Where a line has the first operator of a shell that is neither quoted nor escaped.
fn first_operator(line: &str) -> Option<usize> {
    let (mut quote, mut characters) = (None, line.char_indices());
    while let Some((at, character)) = characters.next() {
        match (quote, character) {
            (None | Some('"'), '\\') => drop(characters.next()),
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            // With the number of the stream, as in `2>&1`.
            (None, '>') if line[..at].ends_with(" 1") || line[..at].ends_with(" 2") => return Some(at - 1),
            (None, ';' | '&' | '|' | '<' | '>') => return Some(at),
            _ => {}
        }
    }
    None
}

/// An item of a list that stands for a mapping: `KEY` or `KEY=VALUE`.
pub(crate) fn pair(text: String) -> (String, Value) {
    text.split_once('=').map_or((text.clone(), Value::Null), |(key, value)| (key.into(), value.into()))
}

fn expand(value: &mut Value, path: &str, variables: &Variables) -> anyhow::Result<()> {
    match value {
        Value::String(text) => variables
            .expand(text, &BTreeMap::new())
            .map(|expanded| *text = expanded)
            .map_err(|why| anyhow!("{path}: {why}")),
        Value::Array(items) => items.iter_mut().try_for_each(|item| expand(item, path, variables)),
        Value::Object(map) => map.iter_mut().try_for_each(|(key, item)| expand(item, &below(path, key), variables)),
        _ => Ok(()),
    }
}

fn below(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}
