//! Rewrites schemas that are valid, but that client generators cannot use, into equivalent ones that they can.

use serde_json::{Map, Value, json};

/// Rewrites a schema and all schemas within it.
pub(crate) fn rewrite(schema: &mut Value) {
    if *schema == true {
        *schema = json!({});
    }
    let Some(keywords) = schema.as_object_mut() else { return };
    group_constants(keywords);
    merge_constants(keywords);
    open_map(keywords);
    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("properties", Value::Object(fields)) => {
                for (name, field) in fields {
                    rewrite(field);
                    name_map(name, field);
                }
            }
            ("oneOf" | "anyOf" | "allOf" | "prefixItems", Value::Array(choices)) => {
                choices.iter_mut().for_each(rewrite)
            }
            ("items", items) => rewrite(items),
            ("additionalProperties", values @ Value::Object(_)) => rewrite(values),
            _ => {}
        }
    }
}

/// If only some variants of an enum have values, the others become one choice, which [`merge_constants`] can rewrite.
fn group_constants(keywords: &mut Map<String, Value>) {
    let Some(Value::Array(choices)) = keywords.get_mut("oneOf") else { return };
    let is_constant = |choice: &Value| choice["const"].is_string();
    if choices.iter().any(is_constant) && choices.iter().any(|choice| choice["type"] == "object") {
        let constants: Vec<Value> = choices.extract_if(.., |choice| is_constant(choice)).collect();
        choices.push(json!({ "oneOf": constants }));
    }
}

/// An enum whose variants have comments is a `oneOf` of constants, of which generated clients read only the first. It
/// becomes an `enum`, and the comments go into its description.
fn merge_constants(keywords: &mut Map<String, Value>) {
    let Some(Value::Array(choices)) = keywords.get("oneOf") else { return };
    let (mut values, mut meanings) = (Vec::new(), Vec::new());
    for choice in choices {
        match (&choice["const"], &choice["enum"]) {
            (Value::String(word), _) => {
                values.push(json!(word));
                meanings.extend(
                    choice["description"].as_str().map(|text| format!("- `{word}`: {}", text.replace('\n', " "))),
                );
            }
            (_, Value::Array(words)) => values.extend(words.iter().cloned()),
            _ => return,
        }
    }
    let about = keywords.get("description").and_then(Value::as_str).unwrap_or_default();
    let description = format!("{about}\n\n{}", meanings.join("\n"));
    keywords.remove("oneOf");
    keywords.insert("type".to_owned(), json!("string"));
    keywords.insert("enum".to_owned(), values.into());
    if !description.trim().is_empty() {
        keywords.insert("description".to_owned(), description.trim().into());
    }
}

/// A map whose keys have a pattern describes its values under `patternProperties`. Generators ignore that, and their
/// clients silently drop all entries.
fn open_map(keywords: &mut Map<String, Value>) {
    let Some(Value::Object(patterns)) = keywords.get("patternProperties") else { return };
    let [(pattern, values)] = patterns.iter().collect::<Vec<_>>()[..] else { return };
    let (names, values) = (json!({ "pattern": pattern }), values.clone());
    keywords.remove("patternProperties");
    keywords.insert("propertyNames".to_owned(), names);
    keywords.insert("additionalProperties".to_owned(), values);
}

/// Generators name the class of a map after its type and field, so that of `App.scale` would clash with `AppScale`. A
/// title takes the place of the field's name.
fn name_map(field: &str, schema: &mut Value) {
    if schema["type"] == "object" && schema.get("properties").is_none() {
        schema["title"] = format!("{field} map").into();
    }
}
