//! Hides known secrets in text.

use std::cmp::Reverse;
use std::collections::BTreeSet;

pub const HIDDEN: &str = "[hidden]";
/// A shorter value is more likely a word or a number, such as `true` or `8080`.
const SHORTEST: usize = 6;
/// Values of variables such as `NODE_ENV`. Paths and messages have them, too.
const WORDS: [&str; 4] = ["development", "localhost", "production", "staging"];

/// The texts to hide, longest first, since one may contain another.
#[derive(Clone, Default)]
pub struct Mask(BTreeSet<(Reverse<usize>, String)>);

impl Mask {
    pub fn of(values: impl IntoIterator<Item: AsRef<str>>) -> Self {
        let mut mask = Self::default();
        values.into_iter().for_each(|value| mask.add(value.as_ref()));
        mask
    }

    /// Adds each line of a value, also as it stands in JSON, and the password if the line is a URL.
    pub fn add(&mut self, value: &str) {
        for line in value.lines().map(str::trim) {
            let json = serde_json::Value::from(line).to_string();
            let quoted = &json[1..json.len() - 1];
            let password = line.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@')?.0.split_once(':'));
            let forms = [line, quoted, password.unwrap_or_default().1].into_iter();
            let secret = forms.filter(|form| form.len() >= SHORTEST && !WORDS.contains(form));
            self.0.extend(secret.map(|form| (Reverse(form.len()), form.to_owned())));
        }
    }

    pub fn hide(&self, text: &mut String) {
        for (_, secret) in &self.0 {
            if text.contains(secret) {
                *text = text.replace(secret, HIDDEN);
            }
        }
    }
}

impl std::fmt::Debug for Mask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Mask({HIDDEN})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_hidden_in_the_forms_in_which_apps_print_them() {
        let url = "postgres://shop:seven-herons@db/shop";
        let mask = Mask::of([url, "first line\nsay \"hi\"", "with\ta\u{1}tab", "production", "8080"]);
        for (text, shown) in [
            ("no postgres://shop:seven-herons@db/shop!", "no [hidden]!"),
            ("password=seven-herons", "password=[hidden]"),
            (r#"first line, "say \"hi\"""#, r#"[hidden], "[hidden]""#),
            (r#"{"key":"with\ta\u0001tab"}"#, r#"{"key":"[hidden]"}"#),
            ("production on 8080", "production on 8080"),
        ] {
            let mut text = text.to_owned();
            mask.hide(&mut text);
            assert_eq!(text, shown);
        }
    }
}
