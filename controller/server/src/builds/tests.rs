//! Tests uploads and the start of builds.

mod git;
mod settings;

use std::io::Write;

use axum::body::Body;
use http::header::AUTHORIZATION;
use http::{Method, Request, StatusCode};
use pontoon_api::call;
use serde_json::json;

use crate::fixture::{Fixture, TOKEN, archive, code, create_app, from_json, parsed};

#[tokio::test]
async fn a_source_is_inspected_stored_and_built() {
    let api = Fixture::start().await;
    api.run(create_app("site")).await;
    api.until_newest_level().await;
    let manifest = "[scale]\nweb = 2\n[autoscale.web]\nmax = 4\nrequests = 10";
    let bytes = archive(&[("index.html", "<h1>hi</h1>"), ("pontoon.toml", manifest)]);
    let (status, source) = api.upload("site", bytes).await;
    assert_eq!((status, &source["language"], &source["files"]), (200, &json!("static"), &json!(2)), "{source}");
    assert_eq!(api.stored(), 1);

    let (status, build) =
        api.run(call::start_build(&parsed("site"), &from_json(json!({"source": source["digest"]})))).await;
    assert_eq!((status, &build["state"]), (200, &json!("queued")), "{build}");
    let path = format!("/v1/apps/site/builds/{}", build["id"]);
    assert_eq!(api.call(Method::GET, &path, None).await.1["language"], "static");
    // The build carries the scale and the rules, so that nothing changes if it fails.
    let (state, web) = (api.api.cluster.feed.snapshot(), pontoon_model::ProcessName::web());
    let carried = &state.builds().next().unwrap().settings;
    assert_eq!((carried.initial_scale[&web].count.total(), carried.autoscale[&web].max), (2, 4));
    let app = state.apps().next().unwrap();
    assert!(app.scale.is_empty() && state.autoscale_of(&app.name).is_none());
    api.run(call::set_scale(&parsed("site"), &from_json(json!({"count": 3})))).await;
    api.run(call::start_build(&parsed("site"), &from_json(json!({"source": source["digest"]})))).await;
    assert_eq!(api.run(call::show_app(&parsed("site"))).await.1["scale"]["web"]["count"], 3);

    let request = Request::post("/v1/apps/new/source?dry_run=true").header(AUTHORIZATION, format!("Bearer {TOKEN}"));
    let (status, seen) = api.send(request.body(Body::from(archive(&[("index.html", "")]))).unwrap()).await;
    let seen: serde_json::Value = serde_json::from_slice(&seen).unwrap();
    assert_eq!((status, &seen["runtime"], api.stored()), (StatusCode::OK, &json!("static"), 1), "{seen}");

    let unknown = json!({"source": "00".repeat(32)});
    assert_eq!(code(&api.run(call::start_build(&parsed("site"), &from_json(unknown))).await), (404, "not_found"));
}

#[tokio::test]
async fn only_the_latest_try_of_a_failed_first_deploy_is_retried() {
    let (api, app) = (Fixture::start().await, parsed("site"));
    api.run(create_app("site")).await;
    api.until_newest_level().await;
    let (_, source) = api.upload("site", archive(&[("index.html", ""), ("pontoon.toml", "[scale]\nweb = 2")])).await;
    let first = api.ok(TOKEN, call::start_build(&app, &from_json(json!({"source": source["digest"]})))).await.id;
    let is_refused = async || api.run(call::retry_build(&app, first, &Default::default())).await.0 == 409;
    assert!(is_refused().await, "it is still queued");
    api.ok(TOKEN, call::cancel_build(&app, first)).await;
    assert!(api.ok(TOKEN, call::show_build(&app, first)).await.can_retry);
    let second = api.ok(TOKEN, call::retry_build(&app, first, &Default::default())).await.id;
    assert_eq!(
        api.state().build(second).unwrap().settings.initial_scale[&pontoon_model::ProcessName::web()].count.total(),
        2
    );
    assert!(is_refused().await, "another build is queued");
    api.ok(TOKEN, call::cancel_build(&app, second)).await;
    assert!(is_refused().await, "a later build has failed");
}

#[tokio::test]
async fn the_size_at_the_top_of_scale_is_for_every_process_type() {
    let api = Fixture::start().await;
    api.until_newest_level().await;
    api.run(create_app("site")).await;
    let files =
        [("Procfile", "web: serve\nworker: work\nmail: send"), ("pontoon.toml", "[scale]\nmemory = '64M'\nworker = 1")];
    let (_, source) = api.upload("site", archive(&files)).await;
    api.run(call::start_build(&parsed("site"), &from_json(json!({"source": source["digest"]})))).await;
    let scale = api.api.cluster.feed.look(|state| state.builds().next().unwrap().settings.initial_scale.clone());
    let found: Vec<_> =
        scale.iter().map(|(name, one)| format!("{name} {} {}", one.count.total(), one.size.memory)).collect();
    assert_eq!(found, ["mail 0 64M", "web 1 64M", "worker 1 64M"]);
}

#[tokio::test]
async fn a_refused_upload_leaves_nothing() {
    let api = Fixture::start().await;
    assert_eq!(code(&api.upload("nope", archive(&[("index.html", "")])).await), (404, "not_found"));
    api.run(create_app("site")).await;
    let mut zeros = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut header = tar::Header::new_ustar();
    header.set_path("zeros").unwrap();
    header.set_size(40 << 20);
    header.set_cksum();
    zeros.write_all(header.as_bytes()).unwrap();
    zeros.write_all(&vec![0; 40 << 20]).unwrap();
    let cases = [
        ("no archive", b"hello".to_vec(), (422, "bad_source")),
        ("nothing that runs", archive(&[("README", "")]), (422, "bad_source")),
        ("a bomb", zeros.finish().unwrap(), (413, "too_large")),
    ];
    for (name, bytes, expected) in cases {
        let answer = api.upload("site", bytes).await;
        assert_eq!(code(&answer), expected, "{name}: {}", answer.1);
    }
    let announced = Request::post("/v1/apps/site/source")
        .header(AUTHORIZATION, format!("Bearer {TOKEN}"))
        .header(http::header::CONTENT_LENGTH, u64::MAX)
        .body(Body::empty())
        .unwrap();
    assert_eq!(api.send(announced).await.0, StatusCode::PAYLOAD_TOO_LARGE);
    assert_eq!(api.stored(), 0);
}

#[tokio::test]
async fn an_app_from_heroku_waits_for_its_variables_and_generates_its_secret_once() {
    let (api, shop) = (Fixture::start().await, parsed("shop"));
    api.until_newest_level().await;
    api.run(create_app("shop")).await;
    let app = r#"{"env": {"KEY": {"generator": "secret"}, "STRIPE": {}}, "addons": ["heroku-postgresql", "sendgrid"]}"#;
    let (_, source) = api.upload("shop", archive(&[("Procfile", "web: serve"), ("app.json", app)])).await;
    assert!(source["notes"][0].as_str().unwrap().contains("no add-on sendgrid"), "{source}");
    let start = async || api.run(call::start_build(&shop, &from_json(json!({"source": source["digest"]})))).await;
    let env = async || api.run(call::show_env(&shop)).await.1;

    let (status, refusal) = start().await;
    let message = refusal["error"]["message"].as_str().unwrap();
    assert!(status == 400 && message.contains("db create postgres shop-postgres"), "{message}");
    assert!(message.contains("env set STRIPE=VALUE") && env().await == json!({}), "{message}");

    api.run(call::change_env(&shop, &from_json(json!({"set": {"STRIPE": "", "DATABASE_URL": "elsewhere"}})))).await;
    assert_eq!(start().await.0, 200);
    let first = env().await;
    assert_eq!(first["KEY"].as_str().unwrap().len(), 64);
    assert_eq!((start().await.0, env().await), (200, first));
}

#[tokio::test]
async fn a_site_that_had_a_password_goes_public_only_by_force() {
    let (api, shop) = (Fixture::start().await, parsed("shop"));
    api.until_newest_level().await;
    api.run(create_app("shop")).await;
    for (file, text, usual) in [
        ("Staticfile.auth", "me:hash", 409),
        ("team/.htaccess", "AuthType Basic\r\n  authuserfile /etc/users\r\n", 409),
        (".htaccess", "# AuthUserFile /etc/users\nRewriteEngine On", 200),
    ] {
        let (_, source) = api.upload("shop", archive(&[("index.html", ""), (file, text)])).await;
        for (force, status) in [(false, usual), (true, 200)] {
            let wanted = from_json(json!({"source": source["digest"], "force": force}));
            assert_eq!(api.run(call::start_build(&shop, &wanted)).await.0, status, "{file}");
        }
    }
}
