//! Tests apps and their labels.

mod one_offs;
mod side_release;

use http::Method;
use pontoon_api::call;
use serde_json::json;

use crate::fixture::{Fixture, archive, code, create_app, from_json, parsed};

#[tokio::test]
async fn an_archive_with_secrets_gets_the_warnings_of_a_folder() {
    let api = Fixture::with_apps().await;
    let key = "-----BEGIN PRIVATE KEY-----";
    let files = [("index.html", ""), (".env", "A=b"), (".env.example", ""), ("a.pem", key), ("cert.pem", "")];
    let notes = api.upload("shop", archive(&files)).await.1["notes"].take();
    let named = notes.as_array().unwrap().iter().filter_map(|note| note.as_str()?.split_once(" looks like a secret"));
    assert_eq!(Vec::from_iter(named.map(|(start, _)| start)), ["warning: .env", "warning: a.pem"]);
}

#[tokio::test]
async fn only_a_caller_that_may_change_variables_brings_back_old_ones() {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    let (_, token) = api.token(&["deploy-only:shop"], None).await;
    let from = std::net::Ipv4Addr::LOCALHOST.into();
    let status = async |body| api.ask("POST", "/v1/apps/shop/rollback", Some(&token), Some(body), from).await.status;
    // The app has no release yet.
    assert_eq!((status(json!({})).await, status(json!({"keep_env": false})).await), (409, 403));
}

#[tokio::test]
async fn an_app_is_made_changed_and_removed() {
    let api = Fixture::start().await;
    let created = api.run(create_app("guestbook")).await;
    assert_eq!((created.0, &created.1["domains"]), (200, &json!(["guestbook.localhost"])), "{created:?}");
    assert_eq!(code(&api.run(create_app("guestbook")).await), (409, "conflict"));

    let scaled =
        api.run(call::set_scale(&parsed("guestbook"), &from_json(json!({"count": 3, "memory": 64 << 20})))).await;
    let at = scaled.1["index"].as_u64().expect("an index");
    let shown = api.run(call::show_app(&parsed("guestbook")).at_index(parsed(at))).await.1;
    assert_eq!(shown["scale"]["web"]["count"], 3);

    let body = json!({"set": {"GREETING": "hello"}, "unset": []});
    assert_eq!(api.run(call::change_env(&parsed("guestbook"), &from_json(body))).await.0, 200);
    assert_eq!(api.run(call::show_env(&parsed("guestbook"))).await.1, json!({"GREETING": "hello"}));

    assert_eq!(code(&api.call(Method::POST, "/v1/apps/guestbook/rollback", None).await), (409, "conflict"));
    assert_eq!(
        code(&api.run(call::run_one_off(&parsed("guestbook"), &from_json(json!({"command": "ls"})))).await),
        (409, "conflict")
    );

    let status = api.run(call::show_status()).await.1;
    assert_eq!((&status["leader"], &status["apps"]), (&json!("a"), &json!(1)), "{status}");
    assert_eq!(api.run(call::destroy_app(&parsed("guestbook"))).await.0, 200);
    assert_eq!(api.run(call::list_apps()).await.1, json!([]));
}

#[tokio::test]
async fn labels_are_set_removed_and_shown_with_the_app() {
    let api = Fixture::start().await;
    api.run(create_app("guestbook")).await;
    let path = "/v1/apps/guestbook/labels";
    assert_eq!(api.call(Method::GET, path, None).await.1, json!({}));
    let changed = api.call(Method::PATCH, path, json!({"set": {"team": "blue", "old": "x"}})).await;
    assert!(changed.0 == 200 && changed.1["index"].is_u64(), "{changed:?}");
    assert_eq!(api.call(Method::PATCH, path, json!({"set": {"team": "red"}, "unset": ["old"]})).await.0, 200);
    assert_eq!(api.call(Method::GET, path, None).await.1, json!({"team": "red"}));
    assert_eq!(api.run(call::show_app(&parsed("guestbook"))).await.1["labels"], json!({"team": "red"}));
    for (body, part) in [
        (json!({}), "nothing to change"),
        (json!({"set": {"bad name": ""}}), "\"bad name\""),
        (json!({"set": {"team": "x".repeat(257)}}), "label team"),
        (json!({"set": {"team": 1}}), "body"),
    ] {
        let refused = api.call(Method::PATCH, path, body).await;
        let message = refused.1["error"]["message"].as_str().unwrap();
        assert!(code(&refused) == (400, "invalid") && message.contains(part), "{refused:?}");
    }
    let many: serde_json::Map<_, _> = (0..64).map(|n| (format!("l{n:02}"), json!("x"))).collect();
    let refused = api.call(Method::PATCH, path, json!({"set": many})).await;
    assert!(refused.1["error"]["message"].as_str().unwrap().contains("label l63"), "{refused:?}");
}

#[tokio::test]
async fn a_list_of_labels_is_one_entry_with_an_answer_per_item() {
    let api = Fixture::start().await;
    api.run(create_app("a")).await;
    api.run(create_app("b")).await;
    let item = |app: &str, name: &str| json!({"app": app, "set": {name: "x"}});
    let body = json!([item("a", "one"), item("nope", "two"), item("b", "three")]);
    let (status, answer) = api.call(Method::PATCH, "/v1/labels", body).await;
    assert_eq!((status, answer.as_array().unwrap().len()), (200, 3), "{answer}");
    assert_eq!((&answer[0]["error"], &answer[1]["error"]["code"]), (&json!(null), &json!("not_found")));
    assert_eq!((&answer[0]["index"], &answer[2]["error"]), (&answer[2]["index"], &json!(null)));
    assert_eq!(api.run(call::show_labels(&parsed("b"))).await.1, json!({"three": "x"}));

    // An invalid item refuses the whole list before anything is proposed.
    let refused = api.call(Method::PATCH, "/v1/labels", json!([item("a", "four"), item("b", "-")])).await;
    assert!(code(&refused) == (400, "invalid") && refused.1.to_string().contains("item 1"), "{refused:?}");
    assert_eq!(api.run(call::show_labels(&parsed("a"))).await.1, json!({"one": "x"}));
    for body in [json!([]), json!(vec![item("a", "x"); 1001]), json!({})] {
        assert_eq!(code(&api.call(Method::PATCH, "/v1/labels", body).await), (400, "invalid"));
    }
    assert_eq!(api.call(Method::PATCH, "/v1/labels", json!(vec![item("a", "x"); 1000])).await.0, 200);
}
