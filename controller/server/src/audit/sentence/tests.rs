use serde_json::{Value, json};

use super::*;

fn record(action: &str, path: &str, status: u16) -> AuditRecord {
    let user = "me@example.org".parse().ok();
    AuditRecord { action: action.into(), path: Some(path.into()), status, user, ..AuditRecord::default() }
}

#[track_caller]
fn says(endpoint: Endpoint, uri: &str, body: &Value, status: u16, expected: &str) {
    let mut deed = Deed::begin(endpoint, &uri.parse().unwrap(), &State::default()).unwrap();
    if deed.needs_body() {
        deed.read_body(body.to_string().as_bytes());
    }
    let deed = deed.end(StatusCode::from_u16(status).unwrap());
    assert_eq!(of(&record(endpoint.name(), uri, status), Some(deed)), format!("me@example.org {expected}."));
}

#[test]
fn every_endpoint_that_changes_something_has_a_sentence() {
    let changes = Endpoint::ALL.iter().filter(|endpoint| endpoint.method() != "GET");
    let without = Vec::from_iter(changes.filter(|endpoint| phrases::of(**endpoint).is_none()));
    assert!(without.is_empty(), "add {without:?} to phrases.rs");
}

/// Whether a part of the OpenAPI document has a property or a parameter of this name.
fn has_field(document: &Value, part: &Value, field: &str) -> bool {
    if let Some(target) = part["$ref"].as_str() {
        return has_field(document, document.pointer(&target[1..]).unwrap(), field);
    }
    if let Some(properties) = part["properties"].as_object() {
        return properties.contains_key(field);
    }
    let members = part.as_object().into_iter().flat_map(|map| map.values());
    let mut children = members.chain(part.as_array().into_iter().flatten());
    part["name"] == field || children.any(|child| has_field(document, child, field))
}

#[test]
fn a_phrase_names_all_of_its_path_and_only_fields_that_exist_and_are_no_secrets() {
    let document = pontoon_api::endpoint::openapi::document();
    let names = |text: &'static str| text.split(['{', '}']).skip(1).step_by(2);
    for (endpoint, phrase) in Endpoint::ALL.iter().filter_map(|one| Some((one, phrases::of(*one)?))) {
        let operation = &document["paths"][endpoint.path()][endpoint.method().to_lowercase()];
        let input = json!([operation["requestBody"], operation["parameters"]]);
        let parameters = std::collections::BTreeSet::from_iter(names(phrase).filter(|name| !name.starts_with('.')));
        assert_eq!(parameters, names(endpoint.path()).collect(), "{endpoint:?}");
        for field in names(phrase).filter_map(|name| name.strip_prefix('.')?.split('=').next()) {
            assert!(field.is_empty() || has_field(&document, &input, field), "{endpoint:?} has no {field}");
            let secrets = ["url", "command", "code", "token", "key", "secret", "password", "login"];
            assert!(!secrets.iter().any(|word| field.contains(word)), "{endpoint:?} shows {field}");
        }
        assert!(!phrase.split(['[', ']']).step_by(2).any(|fixed| fixed.contains("{.")), "old records have no fields");
    }
}

#[test]
fn a_sentence_has_the_details_of_its_request() {
    let admin = json!({"email": "new@example.org", "roles": {"admin": true, "projects": {}}});
    says(Endpoint::InviteUser, "/v1/users?email=other", &admin, 200, "invited new@example.org (cluster admin)");
    for (task, expected) in [
        (json!({"action": "snapshot"}), "started a snapshot of the volumes of shop"),
        (json!({"action": "restore", "snapshot": 3}), "started restoring snapshot 3 into the volumes of shop"),
    ] {
        says(Endpoint::StartVolumeTask, "/v1/apps/shop/data/task", &task, 200, expected);
    }
    says(Endpoint::LockApp, "/v1/apps/shop/lock", &json!({"locked": false}), 409, "tried to unlock shop");
    let (uri, ignored) = ("/v1/apps/shop/domains?domain=a.test", json!({"domain": "b.test"}));
    says(Endpoint::RemoveDomain, uri, &ignored, 200, "removed the domain a.test from shop");
}

#[test]
fn values_stay_out_even_if_they_are_in_the_wrong_field() {
    let (uri, body) = ("/v1/apps/shop/env", json!({"set": {"A": "hush"}, "unset": ["B=hush"]}));
    says(Endpoint::ChangeEnv, uri, &body, 200, "changed the variables of shop, setting A, removing B=…");
    says(Endpoint::ChangeEnv, uri, &json!({"set": "hush"}), 400, "tried to change the variables of shop");
    let login = json!({"login": "me:hush"});
    says(Endpoint::ChangeAccess, "/v1/apps/shop/access", &login, 200, "changed the access settings of shop (login)");
}

#[test]
fn old_records_say_what_their_path_tells() {
    for (action, path, expected) in [
        ("InviteUser", "/v1/users", "invited somebody"),
        ("RemoveUser", "/v1/users/a+b%40example.org%1B", "removed the account of a+b@example.org?"),
        ("PutJob", "/v1/apps/shop/jobs/tidy", "saved the cron job tidy of shop"),
        ("Unheard", "/v1/unheard", "called Unheard"),
    ] {
        assert_eq!(of(&record(action, path, 200), None), format!("me@example.org {expected}."));
    }
}

#[test]
fn a_token_is_told_from_its_owner_and_a_password_from_a_sign_in() {
    let session = AuditRecord { token_name: Some("CI".into()), ..record("SignIn", "", 200) };
    assert_eq!(of(&session, None), "me@example.org signed in.");
    let half = AuditRecord { pending: Some(pontoon_model::accounts::Pending::Code), ..session.clone() };
    assert_eq!(of(&half, None), "me@example.org passed only the first step of signing in.");
    let token = AuditRecord { is_personal_token: true, ..session };
    assert_eq!(of(&token, Some("restart shop".into())), "The token \"CI\" of me@example.org restarted shop.");
}
