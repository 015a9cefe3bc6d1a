//! Describes one endpoint, from the types in its row.

use pontoon_model::{
    AppName, BuildId, ControllerName, DeletionId, DeploymentId, Digest, HostName, MachineRole, OperationId,
    ProcessName, ReleaseNumber, ServoId, SiteName, TokenId,
};
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::endpoint::Endpoint;
use crate::error::ErrorBody;
use crate::list::{ListQuery, Listed};
use crate::media::{
    Archive, Binary, Changes, Events, Git, Lines, List, Log, Progress, PushEvent, Tar, Text, WebSocket,
};
use crate::observability::logs::{LogFilter, LogLine};
use crate::query::{ConsistencyQuery, Parameters};
use crate::schema::{inline_schema, portable};

const JSON: &str = "application/json";
const BYTES: &str = "application/octet-stream";

/// An OpenAPI operation that is being put together.
pub struct Operation<'a> {
    schemas: &'a mut SchemaGenerator,
    parameters: Vec<Value>,
    body: Option<Value>,
    responses: Map<String, Value>,
}

pub(super) fn describe(endpoint: Endpoint, schemas: &mut SchemaGenerator) -> Value {
    let mut operation = Operation { schemas, parameters: Vec::new(), body: None, responses: Map::new() };
    endpoint.describe(&mut operation);
    if endpoint.method() == "GET" {
        operation.query::<ConsistencyQuery>();
    }
    if endpoint.takes_idempotency_key() {
        operation.header(
            "Idempotency-Key",
            "A UUID or 32 hexadecimal digits: a retry with the same key is not applied twice.",
        );
    }
    if Endpoint::WITH_REVISION.contains(&endpoint) {
        operation.header(
            crate::access::permissions::REVISION_HEADER,
            "From `GET /v1/operations`: the change gets 409 if these settings have changed since.",
        );
    }
    let error = match endpoint.path().starts_with("/git/") {
        true => text("text/plain"),
        false => operation.json::<ErrorBody>(),
    };
    operation.respond("default", "An error, with what to do about it", error);
    let mut described = json!({
        "operationId": endpoint.name(),
        "summary": summary(endpoint.name()),
        "description": format!("{}\n\nScope: {}.", endpoint.text(), endpoint.needs().text()),
        "tags": [endpoint.feature().tag()],
        "parameters": operation.parameters,
        "responses": operation.responses,
    });
    if matches!(endpoint.needs(), crate::endpoint::Needs::Signature | crate::endpoint::Needs::Nothing) {
        described["security"] = json!([]);
    }
    if let Some(body) = operation.body {
        described["requestBody"] = body;
    }
    described
}

/// `ListApps` as `List apps`.
fn summary(name: &str) -> String {
    let mut text = String::new();
    for letter in name.chars() {
        match letter.is_ascii_uppercase() && !text.is_empty() {
            true => text.extend([' ', letter.to_ascii_lowercase()]),
            false => text.push(letter),
        }
    }
    text
}

impl Operation<'_> {
    pub(crate) fn path<P: PathParameter>(&mut self, name: &str) {
        self.parameters.push(json!({ "name": name, "in": "path", "required": true, "schema": P::schema() }));
    }

    pub(crate) fn query<Q: Parameters>(&mut self) {
        self.query_fields(&inline_schema::<Q>());
    }

    fn query_fields(&mut self, object: &Value) {
        for (name, schema) in object["properties"].as_object().into_iter().flatten() {
            let required = object["required"].as_array().is_some_and(|all| all.iter().any(|one| one == name));
            let mut schema = without_null(schema.clone());
            let text = schema.as_object_mut().and_then(|schema| schema.remove("description"));
            let mut parameter = json!({ "name": name, "in": "query", "required": required, "schema": schema });
            if let Some(text) = text {
                parameter["description"] = text;
            }
            self.parameters.push(parameter);
        }
    }

    fn header(&mut self, name: &str, text: &str) {
        self.parameters
            .push(json!({ "name": name, "in": "header", "schema": { "type": "string" }, "description": text }));
    }

    pub(crate) fn body<B: JsonSchema>(&mut self, required: bool) {
        self.body = Some(json!({ "required": required, "content": self.json::<B>() }));
    }

    fn schema<T: JsonSchema>(&mut self) -> Value {
        let mut schema = self.schemas.subschema_for::<T>().to_value();
        portable::rewrite(&mut schema);
        schema
    }

    fn json<T: JsonSchema>(&mut self) -> Value {
        json!({ JSON: { "schema": self.schema::<T>() } })
    }

    fn respond(&mut self, status: &str, text: &str, content: Value) {
        self.responses.insert(status.to_owned(), json!({ "description": text, "content": content }));
    }

    fn done(&mut self, content: Value) {
        self.respond("200", "Done", content);
    }
}

/// A URL cannot say null: an optional parameter is left out.
fn without_null(mut schema: Value) -> Value {
    if let Some(Value::Array(choices)) = schema.as_object_mut().and_then(|schema| schema.remove("anyOf")) {
        let mut value = choices.into_iter().find(|choice| choice["type"] != "null").unwrap_or_default();
        value["description"] = schema["description"].take();
        return value;
    }
    if let Some(kind) = schema["type"].as_array().and_then(|kinds| kinds.iter().find(|kind| *kind != "null")) {
        schema["type"] = kind.clone();
    }
    if let Some(Value::Array(values)) = schema.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
    schema
}

fn text(media: &str) -> Value {
    json!({ media: { "schema": { "type": "string" } } })
}

fn bytes() -> Value {
    json!({ BYTES: { "schema": { "type": "string", "format": "binary" } } })
}

/// Client generators know few media types, and drop a response that has none of them. So a rare one is also described
/// as what it is to them: bytes.
fn bytes_of(media: &str, schema: Value) -> Value {
    let mut content = bytes();
    content[media] = json!({ "schema": schema });
    content
}

/// The type of a parameter in a path.
pub(crate) trait PathParameter {
    fn schema() -> Value;
}

macro_rules! path_parameters {
    ($($type:ty => $schema:expr;)*) => {$(
        impl PathParameter for $type {
            fn schema() -> Value {
                $schema
            }
        }
    )*};
}

path_parameters! {
    &pontoon_model::accounts::Email => json!({ "type": "string", "format": "email" });
    &str => json!({ "type": "string" });
    &AppName => inline_schema::<AppName>();
    &pontoon_model::ProjectName => inline_schema::<pontoon_model::ProjectName>();
    &ProcessName => inline_schema::<ProcessName>();
    &HostName => inline_schema::<HostName>();
    &SiteName => inline_schema::<SiteName>();
    &ControllerName => inline_schema::<ControllerName>();
    &Digest => inline_schema::<Digest>();
    MachineRole => inline_schema::<MachineRole>();
    u16 => json!({ "type": "string", "pattern": "^[0-9]+$" });
    BuildId => id("b");
    DeploymentId => id("d");
    ServoId => id("s");
    OperationId => id("op");
    DeletionId => id("del");
    TokenId => id("t");
    ReleaseNumber => id("v");
}

/// A number, with or without its prefix.
fn id(prefix: &str) -> Value {
    let prefix = if prefix.len() == 1 { prefix.to_owned() } else { format!("({prefix})") };
    json!({ "type": "string", "pattern": format!("^{prefix}?[0-9]+$") })
}

/// A request body that is not made from a type.
pub(crate) trait Upload {
    fn describe(operation: &mut Operation<'_>);
}

impl Upload for Archive {
    fn describe(operation: &mut Operation<'_>) {
        operation.body = Some(json!({ "required": true, "content": bytes() }));
    }
}

impl Upload for Changes {
    fn describe(operation: &mut Operation<'_>) {
        Archive::describe(operation);
    }
}

impl Upload for PushEvent {
    fn describe(operation: &mut Operation<'_>) {
        operation.body::<Map<String, Value>>(true);
    }
}

/// What an endpoint responds with: a type that is sent as JSON, or one of [`media`](crate::media).
pub trait Answer {
    /// What a client reads.
    type Read;

    fn describe(operation: &mut Operation<'_>);
}

impl<T: JsonSchema> Answer for T {
    type Read = T;

    fn describe(operation: &mut Operation<'_>) {
        let content = operation.json::<T>();
        operation.done(content);
    }
}

impl<T: Listed> Answer for List<T> {
    type Read = Vec<T>;

    fn describe(operation: &mut Operation<'_>) {
        operation.query::<ListQuery>();
        <Vec<T> as Answer>::describe(operation);
        operation.responses["200"]["headers"] = json!({ "Pontoon-Next": {
            "description": "The value of `after` for the next page. The last page has none.",
            "schema": { "type": "string" },
        }});
    }
}

impl<T: Answer> Answer for Progress<T> {
    type Read = T::Read;

    fn describe(operation: &mut Operation<'_>) {
        T::describe(operation);
        let content = operation.responses["200"]["content"].clone();
        operation.respond("202", "Still in progress", content);
    }
}

impl<T: JsonSchema> Answer for Lines<T> {
    type Read = Self;

    fn describe(operation: &mut Operation<'_>) {
        let line = operation.schema::<T>();
        operation.done(bytes_of("application/x-ndjson", line));
    }
}

impl Answer for Log {
    type Read = Lines<LogLine>;

    fn describe(operation: &mut Operation<'_>) {
        operation.query::<LogFilter>();
        Lines::<LogLine>::describe(operation);
    }
}

impl Answer for Events {
    type Read = Self;

    fn describe(operation: &mut Operation<'_>) {
        operation.header("Last-Event-ID", "Begin after this index. It takes precedence over `from`.");
        operation.done(text("text/event-stream"));
    }
}

impl Answer for WebSocket {
    type Read = Self;

    fn describe(operation: &mut Operation<'_>) {
        operation.responses.insert("101".to_owned(), json!({ "description": "The connection is now a WebSocket" }));
    }
}

macro_rules! streams {
    ($($name:ident => $content:expr;)*) => {$(
        impl Answer for $name {
            type Read = Self;

            fn describe(operation: &mut Operation<'_>) {
                operation.done($content);
            }
        }
    )*};
}

streams! {
    Binary => bytes();
    Tar => bytes_of("application/x-tar", json!({ "type": "string" }));
    Git => bytes_of("*/*", json!({ "type": "string" }));
    Text => text("text/plain");
}
