//! The reference of the API, made from its description for programs.

use std::collections::BTreeMap;

use maud::{Markup, html};
use pontoon_api::call;
use serde_json::Value;

use crate::api::{Answer, Api};
use crate::layout;

const TYPES: &str = "#/components/schemas/";

pub(crate) async fn show(api: Api) -> Answer<Markup> {
    let document = api.send(call::show_open_api()).await?;
    let mut groups: BTreeMap<&str, Vec<(&str, &str, &Value)>> = BTreeMap::new();
    for (path, methods) in members(&document["paths"]) {
        for (method, operation) in members(methods) {
            groups.entry(text(&operation["tags"][0])).or_default().push((path, method, operation));
        }
    }
    Ok(layout::page(
        "API",
        "/reference",
        html! {
            h1 { "API" }
            p {
                "Every request needs the header " code { "Authorization: Bearer TOKEN" } ", with one of your " a href="/tokens" { "tokens" } ". "
                code { (call::show_open_api().request()) } " describes the same for programs."
            }
            @for (group, operations) in &groups {
                section aria-labelledby={ "group-" (group) } {
                    h2 #{ "group-" (group) } { (group) }
                    @for (path, method, operation) in operations { (endpoint(path, method, operation)) }
                }
            }
            section aria-labelledby="types" {
                h2 #types { "Types" }
                @for (name, schema) in members(&document["components"]["schemas"]) {
                    h3 #{ "type-" (name) } { (name) }
                    p { (text(&schema["description"])) }
                    @if schema["properties"].is_object() { (fields(name, schema)) } @else { p { (kind(schema)) } }
                }
            }
        },
    ))
}

fn endpoint(path: &str, method: &str, operation: &Value) -> Markup {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let done = members(&operation["responses"]).find(|(status, _)| *status != "default");
    html! {
        details {
            summary { code { (method.to_uppercase()) " " (path) } " " (text(&operation["summary"])) }
            @for paragraph in text(&operation["description"]).split("\n\n") { p { (paragraph) } }
            dl {
                @for parameter in parameters {
                    dt { code { (text(&parameter["name"])) } " in the " (text(&parameter["in"])) }
                    dd { (kind(&parameter["schema"])) ". " (text(&parameter["description"])) }
                }
                @if operation["requestBody"].is_object() { dt { "Body" } dd { (content(&operation["requestBody"])) } }
                @if let Some((_, answer)) = done { dt { "Response" } dd { (content(answer)) } }
            }
        }
    }
}

fn content(part: &Value) -> Markup {
    // Bytes are the last resort: they also stand beside media types that generators do not know.
    let first = members(&part["content"]).min_by_key(|(media, _)| *media == "application/octet-stream");
    html! {
        @if let Some((media, content)) = first {
            code { (media) } @if content["schema"].as_object().is_some_and(|schema| !schema.is_empty()) { ": " (kind(&content["schema"])) }
        } @else { "a WebSocket" }
    }
}

fn fields(name: &str, schema: &Value) -> Markup {
    let required = |field: &str| schema["required"].as_array().is_some_and(|all| all.iter().any(|one| one == field));
    html! {
        div.scroll tabindex="0" role="region" aria-label={ "Fields of " (name) } {
            table {
                thead { tr { th scope="col" { "Field" } th scope="col" { "Type" } th scope="col" { "Meaning" } } }
                tbody {
                    @for (field, schema) in members(&schema["properties"]) {
                        tr {
                            th scope="row" { code { (field) } }
                            td { (kind(schema)) @if !required(field) { ", optional" } }
                            td { p { (text(&schema["description"])) } }
                        }
                    }
                }
            }
        }
    }
}

/// The type of a value in words, with links to those that have fields.
fn kind(schema: &Value) -> Markup {
    if let Some(name) = schema["$ref"].as_str().and_then(|reference| reference.strip_prefix(TYPES)) {
        return html! { a href={ "#type-" (name) } { (name) } };
    }
    let choices = ["anyOf", "oneOf"].iter().find_map(|key| schema[key].as_array());
    if let Some(choices) = choices {
        return html! { @for (at, choice) in choices.iter().enumerate() { @if at > 0 { " or " } (kind(choice)) } };
    }
    if let Some(values) = schema["enum"].as_array() {
        return html! { @for (at, value) in values.iter().enumerate() { @if at > 0 { " or " } code { (value) } } };
    }
    match &schema["type"] {
        Value::String(kind) if kind == "array" => html! { "list of " (self::kind(&schema["items"])) },
        Value::String(kind) if kind == "object" && schema["additionalProperties"].is_object() => {
            html! { "object with values of " (self::kind(&schema["additionalProperties"])) }
        }
        Value::String(kind) => html! { (kind) },
        Value::Array(kinds) => html! { (kinds.iter().map(text).collect::<Vec<_>>().join(" or ")) },
        _ if schema["const"].is_string() => html! { code { (schema["const"]) } },
        _ => html! { "any value" },
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn members(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    value.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn types_are_written_in_words() {
        let words = |schema: Value| kind(&schema).into_string();
        assert_eq!(words(json!({ "type": "array", "items": { "type": "string" } })), "list of string");
        let app = json!({ "anyOf": [{ "$ref": "#/components/schemas/App" }, { "type": "null" }] });
        assert_eq!(words(app), r##"<a href="#type-App">App</a> or null"##);
        assert_eq!(words(json!({ "type": ["integer", "null"] })), "integer or null");
    }
}
