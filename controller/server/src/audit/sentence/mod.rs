//! Says in a sentence who did what to which thing.

mod phrases;
mod template;

use http::{StatusCode, Uri};
use pontoon_api::{AuditRecord, Endpoint};
use pontoon_core::State;

use self::template::Facts;

/// In characters, so that a record stays small.
const MAX_DEED: usize = 300;

/// A requested change, until its result is known.
pub(crate) struct Deed {
    endpoint: Endpoint,
    phrase: &'static str,
    facts: Facts,
}

impl Deed {
    /// Ids get their names now, since the change may remove what they stand for.
    pub(crate) fn begin(endpoint: Endpoint, uri: &Uri, state: &State) -> Option<Self> {
        let mut facts = facts_in(endpoint, uri.path());
        if let Some(text) = facts.path.get_mut("deletion")
            && let Some(deletion) = text.parse().ok().and_then(|id| state.deletion(id))
        {
            *text = deletion.what.to_string();
        }
        if let Some(text) = facts.path.get_mut("token") {
            *text = match text.parse().ok().and_then(|id| state.api_token(id)) {
                Some(token) if let (Some(_), Some(owner)) = (&token.session, &token.owner) => {
                    format!("session {} of {owner}", token.id)
                }
                Some(token) => format!("token {} ({})", token.id, token.name),
                None => format!("token {text}"),
            };
        }
        facts.fields = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()).collect();
        Some(Self { endpoint, phrase: phrases::of(endpoint)?, facts })
    }

    /// The details come from where the handler reads them, so that a client cannot put others into the log.
    pub(crate) fn needs_body(&self) -> bool {
        self.endpoint.method() != "DELETE" && self.phrase.contains("{.")
    }

    pub(crate) fn read_body(&mut self, body: &[u8]) {
        self.facts.fields = serde_json::from_slice(body).unwrap_or_default();
    }

    /// As in `invite me@example.org`.
    pub(crate) fn end(mut self, status: StatusCode) -> String {
        // An invalid request may have a secret in any field.
        if !status.is_success() && status != StatusCode::CONFLICT {
            self.facts.fields.take();
        }
        self.facts.fill(self.phrase).chars().take(MAX_DEED).collect()
    }
}

pub(crate) fn endpoint_named(action: &str) -> Option<Endpoint> {
    Endpoint::ALL.iter().copied().find(|endpoint| endpoint.name() == action)
}

fn facts_in(endpoint: Endpoint, path: &str) -> Facts {
    let parts = endpoint.path().split('/').zip(path.split('/'));
    let named = parts.filter_map(|(name, value)| Some((name.strip_prefix('{')?.strip_suffix('}')?, decoded(value))));
    Facts { path: named.collect(), ..Facts::default() }
}

fn decoded(segment: &str) -> String {
    let escaped = segment.replace('+', "%2B").replace('=', "%3D").replace('&', "%26");
    form_urlencoded::parse(escaped.as_bytes()).map(|(text, _)| text).collect()
}

/// Without `deed`, as for the records of released versions, it says what the endpoint and the path tell.
pub(crate) fn of(record: &AuditRecord, deed: Option<String>) -> String {
    if let Some(count) = record.left_out {
        return format!("The controller {} could not write {count} records.", record.controller);
    }
    let (who, deed) = (actor(record), deed.unwrap_or_else(|| deed_of(record)));
    let (verb, rest) = deed.split_once(' ').unwrap_or((&deed, ""));
    let verb = if record.status < 400 { phrases::past_tense(verb) } else { format!("tried to {verb}") };
    format!("{who} {verb} {rest}.").replace(char::is_control, "?")
}

fn actor(record: &AuditRecord) -> String {
    if matches!(record.action.as_str(), "RecoverAdminToken" | "PurgeOnController") {
        return format!("Root on the controller {}", record.controller);
    }
    match record {
        AuditRecord { user: Some(user), token_name: Some(name), is_personal_token: true, .. } => {
            format!("The token \"{name}\" of {user}")
        }
        AuditRecord { user: Some(user), .. } => user.to_string(),
        AuditRecord { token_name: Some(name), .. } if !name.is_empty() => format!("The token \"{name}\""),
        AuditRecord { token: Some(id), .. } => format!("The token {id}"),
        AuditRecord { machine: Some(machine), .. } => format!("The {machine}"),
        AuditRecord { from: Some(address), .. } => format!("Somebody at {address}"),
        _ => "Somebody".to_owned(),
    }
}

fn deed_of(record: &AuditRecord) -> String {
    let (path, app) = (record.path.as_deref().unwrap_or_default(), record.app.as_deref().unwrap_or("an app"));
    let of_endpoint = |endpoint| Some(facts_in(endpoint, path).fill(phrases::of(endpoint)?));
    let session = if path.ends_with("/terminal") { "a terminal in" } else { "a connection to" };
    match record.action.as_str() {
        "NoToken" => "use the API without a token".to_owned(),
        "WrongToken" => "use the API with a wrong token".to_owned(),
        "ExpiredToken" => "use the API with an expired token".to_owned(),
        "SignIn" if record.pending.is_some() => "pass only the first step of signing in".to_owned(),
        "JoinCluster" => "join the cluster".to_owned(),
        "RecoverAdminToken" => "create an admin token".to_owned(),
        "PurgeOnController" => of_endpoint(Endpoint::Purge).unwrap_or_default(),
        "OpenTerminal" => format!("open {session} {app}"),
        "CloseTerminal" => format!("close {session} {app}"),
        action => endpoint_named(action).and_then(of_endpoint).unwrap_or_else(|| format!("call {action}")),
    }
}

#[cfg(test)]
mod tests;
