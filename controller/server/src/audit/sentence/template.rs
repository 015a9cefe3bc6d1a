//! Fills in the phrase of an endpoint.
//!
//! - `{app}` is a parameter of the path.
//! - `{.name}` is a field of the body or query, and `{.}` the whole body. Of a map, only the keys are shown.
//! - `{.locked=true}` shows nothing, and is missing unless the field has that value; `*` stands for any.
//! - `[a|b]` is the first choice in which nothing is missing, or else nothing.

use std::collections::BTreeMap;

use pontoon_model::accounts::Roles;
use serde::Deserialize as _;
use serde_json::Value;

#[derive(Default)]
pub(super) struct Facts {
    pub(super) path: BTreeMap<&'static str, String>,
    pub(super) fields: Value,
}

impl Facts {
    pub(super) fn fill(&self, template: &str) -> String {
        let first_choice = |part: &str| part.split('|').find_map(|choice| self.fill_choice(choice));
        template.split(['[', ']']).filter_map(first_choice).collect()
    }

    fn fill_choice(&self, choice: &str) -> Option<String> {
        let parts = choice.split(['{', '}']).enumerate();
        parts.map(|(at, part)| if at % 2 == 0 { Some(part.to_owned()) } else { self.get(part) }).collect()
    }

    fn get(&self, name: &str) -> Option<String> {
        let Some(field) = name.strip_prefix('.') else {
            // A long path is recorded without its end.
            return Some(self.path.get(name).map_or("?", String::as_str).to_owned());
        };
        if let Some((field, wanted)) = field.split_once('=') {
            let found = shown(&self.fields[field])?;
            return (wanted == "*" || found == wanted).then(String::new);
        }
        match (field, &self.fields) {
            ("", body) => listed(body.as_object()?.keys().filter(|key| *key != "version").map(|key| name_in(key))),
            ("roles", body) => Roles::deserialize(&body[field]).ok().map(|roles| roles.to_string()),
            (_, Value::Array(items)) => listed(items.iter().filter_map(|item| shown(&item[field]))),
            (_, body) => shown(&body[field]),
        }
    }
}

fn shown(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(name_in(text)),
        Value::Array(items) => listed(items.iter().filter_map(shown)),
        Value::Object(map) => listed(map.keys().map(|key| name_in(key))),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
    }
}

/// People type `NAME=VALUE` by mistake where a name belongs.
fn name_in(text: &str) -> String {
    text.split_once('=').map_or_else(|| text.to_owned(), |(name, _)| format!("{name}=…"))
}

fn listed(names: impl Iterator<Item = String>) -> Option<String> {
    let names = Vec::from_iter(names);
    (!names.is_empty()).then(|| pontoon_source::listed(&names))
}
