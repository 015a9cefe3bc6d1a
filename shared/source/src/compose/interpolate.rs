//! `$NAME` and `${NAME:-default}` in the values of a compose file.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::{Context, bail, ensure};

/// Of defaults within defaults.
const MAX_DEPTH: usize = 16;
/// All expanded text together, in bytes: variables that refer to each other can double it with each line.
const MAX_TOTAL: usize = 16 * 1024 * 1024;

pub type Values = BTreeMap<String, String>;

#[derive(Clone)]
pub(crate) struct Variables {
    values: Values,
    /// A required variable without a value is only noted.
    is_lenient: bool,
    /// Those that `?` has found without a value.
    lacking: Rc<RefCell<BTreeSet<String>>>,
    missing: Rc<RefCell<BTreeSet<String>>>,
    /// Each with whether it had a value.
    used: Rc<RefCell<BTreeMap<String, bool>>>,
    total: Rc<Cell<usize>>,
}

impl Variables {
    pub(crate) fn new(values: Values) -> Self {
        let (lacking, missing, used, total) = Default::default();
        Self { values, is_lenient: false, lacking, missing, used, total }
    }

    /// Both count what is missing and expanded together.
    pub(crate) fn with_defaults(&self, mut values: Values) -> Self {
        values.extend(self.values.clone());
        Self { values, ..self.clone() }
    }

    pub(crate) fn lenient(&self) -> Self {
        Self { is_lenient: true, ..self.clone() }
    }

    pub(crate) fn without(&self, name: &str) -> Self {
        let mut others = self.clone();
        others.values.remove(name);
        others
    }

    pub(crate) fn get(&self, name: &str) -> Option<String> {
        self.note_use(name, self.values.contains_key(name));
        self.values.get(name).cloned()
    }

    /// Does not count as a use.
    pub(crate) fn peek(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub(crate) fn all(&self) -> Values {
        self.values.clone()
    }

    pub(crate) fn note_use(&self, name: &str, has_value: bool) {
        *self.used.borrow_mut().entry(name.to_owned()).or_default() |= has_value;
    }

    /// If it was used: whether it had a value.
    pub(crate) fn was_used(&self, name: &str) -> Option<bool> {
        self.used.borrow().get(name).copied()
    }

    pub(crate) fn lacks(&self, name: &str) -> bool {
        self.lacking.borrow().contains(name)
    }

    pub(crate) fn used(&self) -> BTreeMap<String, bool> {
        self.used.borrow().clone()
    }

    /// Those that were used without a value or a default.
    pub(crate) fn missing(&self) -> BTreeSet<String> {
        self.missing.borrow().clone()
    }

    /// `more` has further variables, of lower precedence.
    pub(crate) fn expand(&self, text: &str, more: &Values) -> anyhow::Result<String> {
        let (mut expanded, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once('$') {
            let (name, behind) = split_name(after);
            let value;
            (value, rest) = match after.strip_prefix('{') {
                Some(inner) => {
                    let end = closing_brace(inner)?;
                    (self.substitute(&inner[..end], more)?, &inner[end + 1..])
                }
                None if name.is_empty() => ("$".to_owned(), after.strip_prefix('$').unwrap_or(after)),
                None => (self.substitute(name, more)?, behind),
            };
            self.total.set(self.total.get() + value.len());
            ensure!(self.total.get() <= MAX_TOTAL, "its variables expand to more than {MAX_TOTAL} bytes");
            expanded.extend([before, &value]);
        }
        Ok(expanded + rest)
    }

    /// The value of what stands between the braces.
    fn substitute(&self, expression: &str, more: &Values) -> anyhow::Result<String> {
        let (name, rule) = split_name(expression);
        let value = self
            .get(name)
            .or_else(|| more.get(name).cloned())
            .filter(|value| !(value.is_empty() && rule.starts_with(':')));
        let mut word = rule.strip_prefix(':').unwrap_or(rule).chars();
        match (word.next().filter(|_| !name.is_empty()), value) {
            (None | Some('-' | '?'), Some(value)) => Ok(value),
            (Some('-'), None) | (Some('+'), Some(_)) => self.expand(word.as_str(), more),
            (Some('+'), None) => Ok(String::new()),
            (Some('?'), None) if self.is_lenient => {
                self.lacking.borrow_mut().insert(name.to_owned());
                Ok(String::new())
            }
            (Some('?'), None) => {
                let why = Some(word.as_str()).filter(|why| !why.is_empty()).map(|why| format!(": {why}"));
                bail!(
                    "set the variable {name}, in .env, in your shell or with `pontoon project env`{}",
                    why.unwrap_or_default()
                )
            }
            (None, None) if !name.is_empty() => {
                self.missing.borrow_mut().insert(name.to_owned());
                Ok(String::new())
            }
            _ => bail!("${{{name}…}} is not a valid substitution; write $$ for a dollar sign"),
        }
    }
}

pub(super) fn split_name(text: &str) -> (&str, &str) {
    let is_part =
        |(at, byte): &(usize, u8)| byte.is_ascii_alphabetic() || *byte == b'_' || (*at > 0 && byte.is_ascii_digit());
    text.split_at(text.bytes().enumerate().take_while(is_part).count())
}

pub(crate) fn closing_brace(text: &str) -> anyhow::Result<usize> {
    let mut depth = 0;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'}' if depth == 0 => return Ok(at),
            b'}' => depth -= 1,
            b'{' => depth += 1,
            _ => {}
        }
        ensure!(depth < MAX_DEPTH, "substitutions are nested more than {MAX_DEPTH} deep");
    }
    None.context("a ${ has no closing }; write $$ for a dollar sign")
}
