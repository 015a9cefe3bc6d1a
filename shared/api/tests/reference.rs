//! Writes `docs/reference/rest.md` from the OpenAPI document. `UPDATE_EXPECT=1` renews it.

use std::fmt::{self, Write as _};

use expect_test::expect_file;
use pontoon_api::Endpoint;
use serde_json::Value;

const INTRODUCTION: &str = "\
# REST API reference

<!-- Generated from shared/api/src/endpoint/mod.rs. Renew it with `UPDATE_EXPECT=1 cargo nextest run -p pontoon-api`. -->

[The API guide](../api.md) explains tokens, errors, retries and paging, with examples. `GET /v1/openapi.json` has the same
content as this page, for client generators. Times are in Unix milliseconds, sizes in bytes, and CPU in thousandths of a core.
";

/// Parameters that many endpoints share are described once: a heading, the endpoints that take them, an endpoint to read
/// them from, and their names.
const SHARED: [(&str, &str, Endpoint, &[&str]); 4] = [
    ("Consistency", "Every `GET` takes:", Endpoint::ShowStatus, &["consistency", "at_index"]),
    (
        "Idempotency key",
        "Changes take this header, unless they say otherwise:",
        Endpoint::Restart,
        &["Idempotency-Key"],
    ),
    ("Paging and filter", "Lists that can grow take:", Endpoint::ListApps, &["limit", "after", "filter"]),
    (
        "Log filter",
        "Logs take these. They apply to the lines that `tail` leaves.",
        Endpoint::AppLogs,
        &["text", "servo", "since", "until"],
    ),
];

#[test]
fn the_reference_is_current() -> fmt::Result {
    let mut page = Page { document: &pontoon_api::endpoint::openapi::document(), text: INTRODUCTION.to_owned() };
    page.contents()?;
    page.shared_parameters()?;
    for feature in items(&page.document["tags"]) {
        page.feature(feature)?;
    }
    page.types()?;
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/rest.md")].assert_eq(&page.text);
    Ok(())
}

struct Page<'a> {
    document: &'a Value,
    text: String,
}

impl<'a> Page<'a> {
    fn operation(&self, endpoint: Endpoint) -> &'a Value {
        &self.document["paths"][endpoint.path()][endpoint.method().to_lowercase()]
    }

    fn parameters_named(&self, endpoint: Endpoint, names: &[&str]) -> Vec<&'a Value> {
        let all = &self.operation(endpoint)["parameters"];
        names.iter().filter_map(|name| items(all).find(|parameter| parameter["name"] == *name)).collect()
    }

    fn contents(&mut self) -> fmt::Result {
        writeln!(self.text, "\n- [Shared parameters](#shared-parameters)")?;
        for feature in items(&self.document["tags"]) {
            let name = text(&feature["name"]);
            writeln!(self.text, "- [{}](#{name}): {}", capitalized(name), text(&feature["description"]))?;
        }
        writeln!(self.text, "- [Types](#types)")
    }

    fn shared_parameters(&mut self) -> fmt::Result {
        writeln!(self.text, "\n## Shared parameters")?;
        for (heading, who, endpoint, names) in SHARED {
            let parameters = self.parameters_named(endpoint, names);
            assert_eq!(parameters.len(), names.len(), "{heading}");
            writeln!(self.text, "\n### {heading}\n\n{who}")?;
            self.parameter_table(&parameters)?;
        }
        Ok(())
    }

    fn parameter_table(&mut self, parameters: &[&Value]) -> fmt::Result {
        writeln!(self.text, "\n| Parameter | Type | Description |\n|---|---|---|")?;
        for parameter in parameters {
            let place = if parameter["in"] == "header" { " (header)" } else { "" };
            let required = if parameter["required"] == true { ", required" } else { "" };
            let (name, kind) = (text(&parameter["name"]), kind(&parameter["schema"]));
            writeln!(self.text, "| `{name}`{place} | {kind}{required} | {} |", cell(&parameter["description"]))?;
        }
        Ok(())
    }

    fn feature(&mut self, feature: &Value) -> fmt::Result {
        writeln!(self.text, "\n## {}\n\n{}", capitalized(text(&feature["name"])), text(&feature["description"]))?;
        for endpoint in Endpoint::ALL {
            if self.operation(*endpoint)["tags"][0] == feature["name"] {
                self.endpoint(*endpoint)?;
            }
        }
        Ok(())
    }

    fn endpoint(&mut self, endpoint: Endpoint) -> fmt::Result {
        let operation = self.operation(endpoint);
        let (about, scope) = text(&operation["description"]).split_once("\n\n").expect("the scope is a paragraph");
        writeln!(self.text, "\n### `{} {}`\n\n{about}\n\n- {scope}", endpoint.method(), endpoint.path())?;
        if let Some(body) = operation.get("requestBody") {
            let optional = if body["required"] == true { "" } else { " (optional)" };
            writeln!(self.text, "- Body{optional}: {}", content(body))?;
        }
        let (_, response) = members(&operation["responses"]).next().expect("every operation has a response");
        let pending = operation["responses"].get("202").map_or("", |_| "; status 202 while it is in progress");
        writeln!(self.text, "- Response: {}{pending}", content(response))?;
        let mut own: Vec<&Value> =
            items(&operation["parameters"]).filter(|parameter| parameter["in"] != "path").collect();
        for (heading, _, example, names) in SHARED {
            let shared = self.parameters_named(example, names);
            if shared.iter().all(|parameter| own.contains(parameter)) {
                own.retain(|parameter| !shared.contains(parameter));
                if matches!(example, Endpoint::ListApps | Endpoint::AppLogs) {
                    writeln!(self.text, "- [{heading}](#{})", heading.to_lowercase().replace(' ', "-"))?;
                }
            }
        }
        if endpoint.method() != "GET" && !endpoint.takes_idempotency_key() {
            writeln!(self.text, "- `Idempotency-Key` has no effect.")?;
        }
        if own.is_empty() { Ok(()) } else { self.parameter_table(&own) }
    }

    fn types(&mut self) -> fmt::Result {
        writeln!(
            self.text,
            "\n## Types\n\nLater versions may add fields to responses, and values to states and roles."
        )?;
        for (name, schema) in members(&self.document["components"]["schemas"]) {
            writeln!(self.text, "\n### {name} type")?;
            if let Some(about) = schema["description"].as_str() {
                writeln!(self.text, "\n{}", without_code_links(about))?;
            }
            match (schema.get("properties"), schema.get("oneOf").or(schema.get("anyOf"))) {
                (Some(_), _) => self.field_table(schema)?,
                (None, Some(variants)) => items(variants).try_for_each(|variant| self.variant(variant))?,
                (None, None) => writeln!(self.text, "\nType: {}.", kind(schema))?,
            }
        }
        Ok(())
    }

    fn variant(&mut self, schema: &Value) -> fmt::Result {
        writeln!(self.text, "\n{}", format!("Variant: {}", cell(&schema["description"])).trim_end())?;
        match schema.get("properties") {
            Some(_) => self.field_table(schema),
            None => writeln!(self.text, "\nType: {}.", kind(schema)),
        }
    }

    fn field_table(&mut self, schema: &Value) -> fmt::Result {
        writeln!(self.text, "\n| Field | Type | Description |\n|---|---|---|")?;
        for (name, field) in members(&schema["properties"]) {
            let optional = if items(&schema["required"]).any(|one| one == name) { "" } else { ", optional" };
            writeln!(self.text, "| `{name}` | {}{optional} | {} |", kind(field), cell(&field["description"]))?;
        }
        Ok(())
    }
}

/// What a request body or a response consists of.
fn content(part: &Value) -> String {
    // Bytes are the last resort: they also stand beside media types that generators do not know.
    match members(&part["content"]).min_by_key(|(media, _)| *media == "application/octet-stream") {
        None => "a WebSocket".to_owned(),
        Some(("application/json", content)) => kind(&content["schema"]),
        Some(("application/x-ndjson", content)) => format!("a stream with one {} per line", kind(&content["schema"])),
        Some(("*/*", _)) => "git's smart HTTP protocol".to_owned(),
        Some((media, _)) => format!("`{media}`"),
    }
}

/// A schema in words.
fn kind(schema: &Value) -> String {
    let either = |choices: Vec<String>| choices.join(" or ");
    if let Some(name) = schema["$ref"].as_str().and_then(|reference| reference.rsplit('/').next()) {
        return format!("[{name}](#{}-type)", name.to_lowercase());
    }
    if let Some(choices) = schema.get("anyOf").or(schema.get("oneOf")) {
        return either(items(choices).map(kind).collect());
    }
    if let Some(words) = schema.get("enum") {
        return either(items(words).map(|word| format!("`{}`", word.as_str().unwrap_or("null"))).collect());
    }
    if let Some(word) = schema["const"].as_str() {
        return format!("`{word}`");
    }
    let values = schema.get("additionalProperties").filter(|values| values.is_object());
    let named = |name: &Value| match (text(name), values) {
        ("array", _) => format!("list of {}", kind(&schema["items"])),
        ("object", Some(values)) => format!("map of {}", kind(values)),
        (name, _) => name.to_owned(),
    };
    match &schema["type"] {
        Value::Null => "any JSON".to_owned(),
        Value::Array(names) => either(names.iter().map(named).collect()),
        name => named(name),
    }
}

fn cell(description: &Value) -> String {
    without_code_links(text(description)).replace('\n', " ").replace('|', "\\|")
}

/// Comments link to types as rustdoc does.
fn without_code_links(text: &str) -> String {
    text.replace("[`", "`").replace("`]", "`")
}

fn capitalized(word: &str) -> String {
    word[..1].to_uppercase() + &word[1..]
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn members(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    value.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}
