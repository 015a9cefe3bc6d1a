//! Tests domains, traffic settings and certificates.

mod ports;

use http::Method;
use pontoon_api::call;
use pontoon_api::query::{AppQuery, DomainQuery};
use serde_json::{Value, json};

use crate::fixture::{Fixture, HERE, archive, from_json, parsed};
use crate::rest::extract::Key;

#[tokio::test]
async fn domains_are_added_listed_and_removed_by_the_owner_of_their_app() {
    let api = Fixture::with_apps().await;
    let add = async |app: &str, domain: &str| {
        api.run(call::add_domain(&parsed(app), &from_json(json!({"domain": domain})))).await
    };
    assert_eq!(add("shop", "Shop.Example.org/").await.0, 200);
    assert_eq!(add("blog", "*.example.org").await.0, 200);
    let taken = add("blog", "shop.example.org").await;
    assert!(taken.0 == 409 && taken.1.to_string().contains("belongs to app shop"), "{taken:?}");
    let bad = add("blog", "https://a.b").await;
    assert!(bad.0 == 400 && bad.1.to_string().contains("without http://"), "{bad:?}");
    assert_eq!(add("nope", "a.b").await.0, 404);
    for unfit in ["1.2.3.4", "[::1]", "bad_name.org", "localhost", "a.7"] {
        assert_eq!(add("shop", unfit).await.0, 400, "{unfit}");
    }
    for own in ["shop.localhost", "shop.localhost/a", "shop--v3.localhost", "blog.localhost"] {
        let refused = add("shop", own).await;
        assert!(refused.0 == 409 && refused.1.to_string().contains("choose another host name"), "{refused:?}");
    }
    for (app, already) in [("twice", false), ("twice", true)] {
        let added = add("blog", &format!("{app}.example")).await;
        assert_eq!((added.0, &added.1["already"]), (200, &json!(already)), "{added:?}");
    }
    assert_eq!(
        api.run(call::remove_domain(&parsed("blog"), &DomainQuery { domain: "twice.example".into() })).await.0,
        200
    );

    let names = |list: &Value| -> Vec<String> {
        list.as_array()
            .unwrap()
            .iter()
            .map(|row| format!("{}={}", row["domain"], row["app"]).replace('"', ""))
            .collect()
    };
    let all = api.run(call::list_domains(&AppQuery::ALL)).await.1;
    assert_eq!(names(&all), ["*.example.org=blog", "shop.example.org=shop"]);
    let one = api.run(call::list_domains(&AppQuery { app: Some(parsed("shop")) })).await.1;
    assert_eq!(names(&one), ["shop.example.org=shop"]);
    let shop = api.token(&["deploy:shop"], None).await.1;
    assert_eq!(names(&api.ask("GET", "/v1/domains", Some(&shop), None, HERE).await.body), ["shop.example.org=shop"]);
    assert_eq!(api.ask("GET", "/v1/domains?app=blog", Some(&shop), None, HERE).await.status, 403);
    // A path or a subdomain on another app's host needs that app's scope, too.
    let mine = async |token: &str, domain: &str| {
        let body = Some(json!({"domain": domain}));
        api.ask("POST", "/v1/apps/shop/domains", Some(token), body, HERE).await.status
    };
    let both = api.token(&["deploy:shop", "deploy:blog"], None).await.1;
    for (domain, alone) in [("x.example.org", 403), ("shop.example.org/pay", 200), ("example.org", 200)] {
        assert_eq!(mine(&shop, domain).await, alone, "{domain}");
        assert_eq!(mine(&both, domain).await, 200, "{domain}");
        let path = format!("/v1/apps/shop/domains?domain={domain}");
        assert_eq!(api.call(Method::DELETE, &path, None).await.0, 200);
    }
    let shown = api.run(call::show_app(&parsed("shop"))).await.1;
    assert_eq!(shown["domains"], json!(["shop.localhost", "shop.example.org"]));

    assert_eq!(
        api.run(call::remove_domain(&parsed("blog"), &DomainQuery { domain: "shop.example.org".into() })).await.0,
        404
    );
    assert_eq!(
        api.run(call::remove_domain(&parsed("shop"), &DomainQuery { domain: "shop.example.org".into() })).await.0,
        200
    );
    assert_eq!(names(&api.run(call::list_domains(&AppQuery::ALL)).await.1), ["*.example.org=blog"]);
}

#[tokio::test]
async fn traffic_settings_are_changed_by_name() {
    let api = Fixture::with_apps().await;
    let path = "/v1/apps/shop/traffic";
    let defaults = api.call(Method::GET, path, None).await.1;
    assert_eq!(
        (&defaults["version"], &defaults["hold_ms"], &defaults["affinity"]),
        (&json!(0), &json!(10_000), &json!(false))
    );
    assert_eq!(api.call(Method::PATCH, path, json!({"rate": 7})).await.0, 200);
    let changed = api.call(Method::PATCH, path, json!({"maintenance": true})).await;
    assert_eq!(changed.0, 200);
    let now = api.call(Method::GET, path, None).await.1;
    assert_eq!((&now["rate"], &now["maintenance"], &now["version"]), (&json!(7), &json!(true), &changed.1["index"]));
    for (body, status, part) in [
        (json!({}), 400, "nothing to change"),
        (json!({"colour": 1}), 400, "is not a setting"),
        (json!({"hold_ms": 90_000}), 400, "hold_ms is 90000"),
        (json!({"rate": 1, "version": 0}), 409, "changed by someone else"),
    ] {
        let refused = api.call(Method::PATCH, path, body).await;
        assert!(refused.0 == status && refused.1.to_string().contains(part), "{part}: {refused:?}");
    }
    let again =
        api.call(Method::PATCH, path, json!({"rate": null, "maintenance": null, "version": now["version"]})).await;
    assert_eq!(again.0, 200);
    assert_eq!(api.call(Method::GET, path, None).await.1, defaults);
}

#[tokio::test]
async fn a_certificate_is_checked_listed_without_its_key_and_removed() {
    let api = Fixture::with_apps().await;
    let made = rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap();
    let (chain, key) = (made.cert.pem(), made.signing_key.serialize_pem());
    let other = rcgen::KeyPair::generate().unwrap().serialize_pem();
    let refused = api.run(call::put_certificate(&from_json(json!({"chain": chain, "key": other})))).await;
    assert!(refused.0 == 400 && refused.1.to_string().contains("matches no certificate in the chain"), "{refused:?}");
    let mut taken = api.run(call::put_certificate(&from_json(json!({"chain": chain, "key": key})))).await;
    assert!(taken.1["note"].as_str().unwrap().contains("self-signed"), "{taken:?}");
    taken.1.as_object_mut().unwrap().remove("note");
    assert_eq!((taken.0, &taken.1["names"], &taken.1["origin"]), (200, &json!(["a.example"]), &json!("uploaded")));
    let listed = api.run(call::list_certificates()).await.1;
    assert_eq!(listed, json!([taken.1]));
    assert!(!listed.to_string().contains("PRIVATE"));
    let path = format!("/v1/certificates/{}", taken.1["fingerprint"].as_str().unwrap());
    assert_eq!(api.call(Method::DELETE, &path, None).await.0, 200);
    assert_eq!(api.call(Method::DELETE, &path, None).await.0, 404);
}

#[tokio::test]
async fn acme_settings_without_consent_keep_the_authority_and_what_they_do_not_name() {
    let api = Fixture::with_apps().await;
    let set = async |body| api.run(call::set_acme(&from_json(body))).await.0;
    let directory = "https://127.0.0.1:9/dir";
    let first = json!({"directory": directory, "email": "you@a.example", "except": ["a.example"], "agree_tos": true});
    assert_eq!(set(first).await, 200);
    assert_eq!(set(json!({"except": ["b.example"]})).await, 200);
    assert_ne!(set(json!({"directory": "https://127.0.0.1:9/other"})).await, 200);
    let shown = api.ok(crate::fixture::TOKEN, call::show_acme()).await;
    assert_eq!((shown.directory.as_deref(), shown.email.as_deref()), (Some(directory), Some("you@a.example")));
    assert_eq!(shown.except, ["a.example", "b.example"]);
}

#[tokio::test]
async fn acme_is_configured_and_no_response_contains_a_key() {
    let api = Fixture::with_apps().await;
    let shown = async || api.run(call::show_acme()).await.1;
    let off = shown().await;
    assert_eq!((&off["on"], &off["directory"], &off["names"]), (&json!(false), &Value::Null, &json!([])));
    for domain in ["a.example", "*.b.example", "x.c.example", "not.example"] {
        let body = json!({"domain": domain});
        assert_eq!(api.run(call::add_domain(&parsed("shop"), &from_json(body))).await.0, 200);
    }
    let made = rcgen::generate_simple_self_signed(["*.c.example".to_owned()]).unwrap();
    let (chain, key) = (made.cert.pem(), made.signing_key.serialize_pem());
    assert_eq!(api.run(call::put_certificate(&from_json(json!({"chain": chain, "key": key})))).await.0, 200);
    let states = |list: &Value| -> Vec<String> {
        let state = |row: &Value| format!("{}={}", row["host"].as_str().unwrap(), row["certificate"].as_str().unwrap());
        list["names"].as_array().unwrap().iter().map(state).collect()
    };
    assert_eq!(
        states(&shown().await),
        ["*.b.example=wildcard", "a.example=none", "not.example=none", "x.c.example=uploaded"]
    );

    for (body, part) in [
        (json!({"email": "you@a.example"}), "terms of service are accepted"),
        (json!({"email": "you", "agree_tos": true}), "not an e-mail address"),
        (
            json!({"email": "you@a.example", "agree_tos": true, "directory": "http://a/dir"}),
            "not an ACME directory URL",
        ),
        (json!({"email": "you@a.example", "agree_tos": true, "eab_kid": "k"}), "belong together"),
        (json!({"email": "you@a.example", "agree_tos": true, "eab_kid": "k", "eab_hmac": "?"}), "is not base64url"),
        (json!({"email": "you@a.example", "agree_tos": true, "authority": "x"}), "no CERTIFICATE in it"),
        (json!({"email": "you@a.example", "agree_tos": true, "colour": 1}), "colour"),
    ] {
        let refused = api.call(Method::PUT, "/v1/acme", body).await;
        assert!(refused.0 == 400 && refused.1.to_string().contains(part), "{part}: {refused:?}");
    }
    let secret = "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0";
    let body = json!({
        // In TEST-NET, where nothing answers.
        "directory": "https://192.0.2.1/dir", "email": "you@a.example", "agree_tos": true,
        "eab_kid": "kid-1", "eab_hmac": secret, "except": ["Not.example."],
    });
    assert_eq!(api.call(Method::PUT, "/v1/acme", body).await.0, 200);
    let on = shown().await;
    assert_eq!(
        (&on["on"], &on["directory"], &on["eab_kid"], &on["except"]),
        (&json!(true), &json!("https://192.0.2.1/dir"), &json!("kid-1"), &json!(["not.example"]))
    );
    assert_eq!(states(&on), ["*.b.example=wildcard", "a.example=waits", "not.example=none", "x.c.example=uploaded"]);
    let domains = api.run(call::list_domains(&AppQuery::ALL)).await.1;
    assert_eq!((&domains[1]["domain"], &domains[1]["certificate"]), (&json!("a.example"), &json!("waits")));
    for path in ["/v1/acme", "/v1/domains", "/v1/certificates"] {
        let text = api.call(Method::GET, path, None).await.1.to_string();
        assert!(!text.contains(secret) && !text.contains("PRIVATE"), "{path}: {text}");
    }

    let nothing = api.run(call::retry_orders(&from_json(json!({})))).await;
    assert!(nothing.0 == 400 && nothing.1.to_string().contains("no order has failed"), "{nothing:?}");
    let failed = |host: &str| {
        let trouble =
            Some(pontoon_model::Trouble { failures: 3, error: "why not".into(), at: pontoon_model::Timestamp(1) });
        let (begun_at, next_try) = (pontoon_model::Timestamp(1), pontoon_model::Timestamp(u64::MAX));
        let order = pontoon_model::OrderRow { host: host.into(), trouble, begun_at, next_try, suggested: None };
        pontoon_core::Command::from(pontoon_core::command::NoteOrder { host: host.into(), order: Some(order) })
    };
    api.api.cluster.propose_all(Key::none(), vec![failed("a.example")]).await.unwrap();
    let waits = &shown().await["names"][1];
    assert_eq!((&waits["error"], &waits["next"]), (&json!("why not"), &json!(u64::MAX)));
    let other = api.run(call::retry_orders(&from_json(json!({"host": "b.example"})))).await;
    assert!(other.0 == 400 && other.1.to_string().contains("no order for b.example"), "{other:?}");
    assert_eq!(api.run(call::retry_orders(&from_json(json!({"host": "a.example"})))).await.0, 200);
    assert_eq!(shown().await["names"][1]["error"], Value::Null);
    assert_eq!(api.run(call::end_acme()).await.0, 200);
    assert_eq!(shown().await["on"], json!(false));
}

/// Asserts that every field of an event's row equals that of the REST response.
fn agrees(row: &Value, answer: &Value) {
    for (name, value) in row.as_object().unwrap() {
        assert_eq!(value, &answer[name], "{name} of {row}");
    }
}

#[tokio::test]
async fn events_cover_the_edge_table_with_the_fields_of_responses_and_without_secrets() {
    let api = Fixture::with_apps().await;
    let source = api.upload("shop", archive(&[("index.html", "hello")])).await.1;
    let made = rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap();
    let (chain, key) = (made.cert.pem(), made.signing_key.serialize_pem());
    for (method, path, body) in [
        (Method::POST, "/v1/apps/shop/domains", json!({"domain": "a.example/b"})),
        (Method::PATCH, "/v1/apps/shop/traffic", json!({"maintenance": true, "maintenance_page": "<p>soon</p>"})),
        (Method::POST, "/v1/apps/shop/ports", json!({"process": "tcp-mqtt", "proxy_protocol": "v2"})),
        (Method::POST, "/v1/apps/shop/builds", json!({"source": source["digest"], "beside": {}})),
        (Method::POST, "/v1/certificates", json!({"chain": chain, "key": key})),
    ] {
        let done = api.call(method, path, body).await;
        assert_eq!(done.0, 200, "{path}: {done:?}");
    }
    let answer = async |path: &str| api.call(Method::GET, path, None).await.1;
    let (domains, ports) = (answer("/v1/domains").await, answer("/v1/ports").await);
    let (mut traffic, mut beside) = (answer("/v1/apps/shop/traffic").await, answer("/v1/apps/shop/beside").await);
    for (method, path) in
        [(Method::DELETE, "/v1/apps/shop/domains?domain=a.example/b"), (Method::DELETE, "/v1/apps/shop/ports/10000")]
    {
        assert_eq!(api.call(method, path, None).await.0, 200, "{path}");
    }
    let defaults = json!({"maintenance": null, "maintenance_page": null});
    assert_eq!(api.run(call::change_traffic(&parsed("shop"), &from_json(defaults))).await.0, 200);
    let (read, shop) = (api.token(&["read"], None).await.1, api.token(&["deploy:shop"], None).await.1);
    api.run(call::change_labels(&parsed("shop"), &from_json(json!({"set": {"last": "one"}})))).await;

    let all = api.events(&read).await;
    let rows = |table: &str, key: &str| -> Vec<Value> {
        let of = all.iter().filter(|change| change["table"] == table && change["key"] == key);
        of.map(|change| change["row"].clone()).collect()
    };
    for (table, key, answer) in [("domains", "a.example/b", &domains[0]), ("ports", "shop/tcp-mqtt", &ports[0])] {
        let rows = rows(table, key);
        assert_eq!((rows.len(), &rows[1]), (2, &Value::Null), "{table}: {rows:?}");
        agrees(&rows[0], answer);
    }
    let told = rows("traffic", "shop");
    assert_eq!((told.len(), &told[0]["maintenance"], &told[1]), (2, &json!(true), &Value::Null), "{told:?}");
    traffic["app"] = json!("shop");
    agrees(&told[0], &traffic);
    assert!(told[0].get("maintenance_page").is_none() && told[0].get("error_page").is_none(), "{told:?}");
    let told = rows("beside", "shop");
    assert_eq!((told.len(), &told[0]["app"]), (1, &json!("shop")), "{told:?}");
    // The number of servos follows from its share.
    beside[0]["servos"] = Value::Null;
    agrees(&told[0]["beside"][0], &beside[0]);
    let certificate = all.iter().find(|change| change["table"] == "certificates").unwrap();
    assert_eq!(certificate["row"]["names"], json!(["a.example"]));
    let text = serde_json::to_string(&all).unwrap();
    let secret = key.lines().nth(1).unwrap();
    assert!(!text.contains("PRIVATE") && !text.contains(secret) && !text.contains("sealed"), "{text}");

    // A token for this app sees all of that, except for the certificate.
    let own = api.events(&shop).await;
    for table in ["domains", "ports", "traffic", "beside"] {
        let of = |all: &[Value]| all.iter().filter(|change| change["table"] == table).count();
        assert_eq!(of(&own), of(&all), "{table}");
    }
    assert!(own.iter().all(|change| change["table"] != "certificates"), "{own:?}");
}

#[tokio::test]
async fn the_first_domain_asks_an_admin_for_consent_and_a_certificate_makes_it_the_apps_address() {
    use pontoon_core::command::{NoteHttpsPort, RegisterBalancer};

    use crate::rest::caller::Caller;

    let (api, shop) = (Fixture::with_apps().await, parsed("shop"));
    let balancer = RegisterBalancer { name: parsed("lb"), site: parsed("east"), listen: parsed("0.0.0.0:80") };
    api.api.cluster.propose(Key::none(), balancer).await.unwrap();
    api.api.cluster.propose(Key::none(), NoteHttpsPort { balancer: parsed("lb"), port: Some(443) }).await.unwrap();
    let add = async |body: Value| api.run(call::add_domain(&shop, &from_json(body))).await;
    for (domain, is_asked) in [("a.example", true), ("*.b.example", false), ("c.localhost", false)] {
        assert_eq!(add(json!({"domain": domain})).await.1["awaits_consent"], is_asked, "{domain}");
    }
    assert_eq!(add(json!({"domain": "d.example", "agree_tos": true, "email": "nobody"})).await.0, 400);
    assert!(api.state().edge().domain(&parsed("d.example")).is_none());
    let agreeing = from_json(json!({"domain": "a.example", "agree_tos": true}));
    assert!(super::acme::consent::given(&api.state(), &Caller::for_apps([&shop]), &agreeing).is_err());

    let urls = async || api.run(call::show_app(&shop)).await.1["urls"].clone();
    assert_eq!(urls().await, json!(["http://shop.localhost/"]));
    let made = rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap();
    let upload = json!({"chain": made.cert.pem(), "key": made.signing_key.serialize_pem()});
    assert!(api.run(call::put_certificate(&from_json(upload))).await.0 < 300);
    assert_eq!(urls().await, json!(["https://a.example/", "http://shop.localhost/"]));

    let agreed = add(json!({"domain": "d.example", "agree_tos": true})).await;
    assert_eq!((agreed.0, &agreed.1["awaits_consent"]), (200, &json!(false)));
    assert_eq!(api.run(call::show_acme()).await.1["directory"], pontoon_model::AcmeSettings::LETS_ENCRYPT);
}
