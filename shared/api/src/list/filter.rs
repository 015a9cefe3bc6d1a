//! The parameter `filter` of lists. It works on the JSON of an item, so every field can be used, and is checked against the
//! item's schema, so that a misspelled field or state is an error and not an empty list.

use serde_json::Value;

/// Each condition is tried on every item, of which there may be a million.
const MAX_CONDITIONS: usize = 16;

pub(super) struct Filter(Vec<Condition>);

struct Condition {
    field: String,
    /// Within the field, if that is an object.
    key: Option<String>,
    test: Test,
}

enum Test {
    Equals(String),
    /// In lower case.
    Contains(String),
}

impl Filter {
    /// `schema` is that of an item, without references.
    pub(super) fn parse(text: &str, schema: &Value) -> Result<Self, String> {
        if text.split(',').count() > MAX_CONDITIONS {
            return Err(format!("a filter has at most {MAX_CONDITIONS} conditions"));
        }
        let parse = |part| Condition::parse(part, schema).map_err(|why| format!("cannot filter by {part:?}: {why}"));
        text.split(',').map(parse).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn matches(&self, item: &Value) -> bool {
        self.0.iter().all(|Condition { field, key, test }| {
            test.holds_for(key.as_ref().map_or(&item[field], |key| &item[field][key]))
        })
    }
}

impl Condition {
    fn parse(text: &str, schema: &Value) -> Result<Self, String> {
        let at = text.find(['=', '~']).ok_or("write FIELD=VALUE or FIELD~TEXT")?;
        let (name, value) = (&text[..at], &text[at + 1..]);
        let (field, key) = name.split_once('.').map_or((name, None), |(field, key)| (field, Some(key)));
        let Some(described) = schema["properties"].get(field) else {
            let fields = schema["properties"].as_object().into_iter().flatten().map(|(name, _)| name.as_str());
            return Err(format!("the fields of this list are {}", fields.collect::<Vec<_>>().join(", ")));
        };
        match (key, has_type(described, "object")) {
            (Some(_), false) => return Err(format!("{field} is not an object")),
            (None, true) => return Err(format!("{field} is an object; write {field}.KEY")),
            _ => {}
        }
        let test = if text[at..].starts_with('~') {
            Test::Contains(value.to_lowercase())
        } else {
            check_value(described, value).map_err(|kind| format!("{field} is {kind}"))?;
            Test::Equals(value.to_owned())
        };
        Ok(Self { field: field.to_owned(), key: key.map(str::to_owned), test })
    }
}

/// The schema itself, and its alternatives if it is optional.
fn alternatives(schema: &Value) -> impl Iterator<Item = &Value> {
    std::iter::once(schema).chain(schema["anyOf"].as_array().into_iter().flatten())
}

fn has_type(schema: &Value, kind: &str) -> bool {
    alternatives(schema).any(|one| match &one["type"] {
        Value::Array(kinds) => kinds.iter().any(|other| other == kind),
        other => other == kind,
    })
}

/// Whether a field can have this value; the error says which values it can have.
fn check_value(schema: &Value, value: &str) -> Result<(), String> {
    let words = alternatives(schema).filter_map(|one| one["enum"].as_array()).flatten();
    let words: Vec<&str> = words.filter_map(Value::as_str).collect();
    match value {
        "null" if has_type(schema, "null") => Ok(()),
        _ if !words.is_empty() && !words.contains(&value) => Err(format!("one of {}", words.join(", "))),
        _ if has_type(schema, "integer") && value.parse::<i128>().is_err() => Err("a number".to_owned()),
        _ if has_type(schema, "boolean") && value.parse::<bool>().is_err() => Err("true or false".to_owned()),
        _ => Ok(()),
    }
}

impl Test {
    fn holds_for(&self, value: &Value) -> bool {
        let text = match value {
            Value::Array(items) => return items.iter().any(|item| self.holds_for(item)),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        match self {
            Self::Equals(wanted) => text == *wanted,
            Self::Contains(part) => !value.is_null() && text.to_lowercase().contains(part),
        }
    }
}
