//! The reference of the API, made from its description for programs.

use serde_json::Value;

use crate::pages::prelude::*;

const TYPES: &str = "#/components/schemas/";

pub(super) fn routes() -> Routes {
    vec![("/reference", get(show)), ("/reference/{name}", get(show_type))]
}

async fn show(api: Api) -> Answer<Markup> {
    let document = api.send(call::show_open_api()).await?;
    let all = Endpoint::ALL.iter().map(|row| (row, &document["paths"][row.path()][row.method().to_lowercase()]));
    let list = List::new("endpoints", all, |(row, operation)| {
        format!("{} {} {}", row.method(), row.path(), text(&operation["description"]))
    });
    let list =
        list.items("rows", |(row, operation)| html! { li { div { (endpoint(row.path(), row.method(), operation)) } } });
    let about = format!(
        "Every request needs the header `Authorization: Bearer TOKEN`. `{}` describes the same for programs.",
        call::show_open_api().request()
    );
    Ok(Page::of(Section::Reference).about(about).without_updates().show(html! { div.card { (list) } }))
}

async fn show_type(api: Api, Path(name): Path<String>) -> Answer<Markup> {
    let document = api.send(call::show_open_api()).await?;
    let schema =
        document["components"]["schemas"].get(&name).ok_or_else(|| Failure::not_found("The API has no such type."))?;
    let content =
        html! { div.card { @if schema["properties"].is_object() { (fields(schema)) } @else { p { (kind(schema)) } } } };
    Ok(Page::new(Section::Reference, &name).about(text(&schema["description"])).without_updates().show(content))
}

fn endpoint(path: &str, method: &str, operation: &Value) -> Markup {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let done = members(&operation["responses"]).find(|(status, _)| *status != "default");
    html! {
        details {
            summary { code { (method) " " (path) } " " (text(&operation["summary"])) }
            @for paragraph in text(&operation["description"]).split("\n\n") { p { (message(paragraph)) } }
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

fn fields(schema: &Value) -> Markup {
    let required = |field: &str| schema["required"].as_array().is_some_and(|all| all.iter().any(|one| one == field));
    let rows = html! {
        @for (field, schema) in members(&schema["properties"]) {
            tr {
                th scope="row" { code { (field) } }
                td.prose { span { (kind(schema)) } @if !required(field) { ", optional" } }
                td.prose { (message(text(&schema["description"]))) }
            }
        }
    };
    ui::table("fields", &["Field", "Type", "Meaning"], rows)
}

/// The type of a value in words, with links to those that have fields.
fn kind(schema: &Value) -> Markup {
    if let Some(name) = schema["$ref"].as_str().and_then(|reference| reference.strip_prefix(TYPES)) {
        return html! { a href={ "/reference/" (name) } { (name) } };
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
        assert_eq!(words(app), r#"<a href="/reference/App">App</a> or null"#);
        assert_eq!(words(json!({ "type": ["integer", "null"] })), "integer or null");
    }
}
