//! What the members and tokens of one project cannot do to another (docs/security.md).

use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use pontoon_api::call;
use pontoon_model::Digest;
use serde_json::json;

use crate::fixture::{ELECTED, Fixture, HERE, TOKEN, from_json, parsed};
use crate::rest::caller::Caller;

/// With `site` in the project `ours`, and `store` in `theirs`. Returns the session of `dev`, a developer of `ours`.
async fn agency() -> (Fixture, String) {
    let api = super::cluster().await;
    for (project, app) in [("ours", "site"), ("theirs", "store")] {
        api.ok(TOKEN, call::create_project(&from_json(json!({"project": project})))).await;
        api.ok(TOKEN, call::create_app(&from_json(json!({"name": app, "project": project})))).await;
    }
    let dev = api.person("dev", json!({"projects": {"ours": "developer"}})).await;
    (api, dev)
}

#[tokio::test]
async fn names_near_those_of_another_project_need_a_cluster_admin() {
    let (api, dev) = agency().await;
    let add = |app: &str, domain: &str| call::add_domain(&parsed(app), &from_json(json!({"domain": domain})));
    api.ok(TOKEN, call::set_base_domain(&from_json(json!({"base_domain": "apps.agency.org"})))).await;
    for (app, domain) in [("store", "customer.org"), ("store", "shop.brand.org"), ("blog", "agency.org")] {
        api.ok(TOKEN, add(app, domain)).await;
    }
    for domain in
        ["*.customer.org", "www.customer.org", "a.b.customer.org/x", "*.brand.org", "brand.org", "us.agency.org"]
    {
        api.refuses(&dev, add("site", domain), "another project").await;
    }
    api.refuses(&dev, add("site", "*.apps.agency.org"), "cluster admin").await;
    api.ok(TOKEN, add("site", "us.agency.org")).await;
    for domain in ["www.us.agency.org", "us.agency.org/docs", "news.apps.agency.org", "mycustomer.org", "*.own.org"] {
        api.ok(&dev, add("site", domain)).await;
    }
}

#[tokio::test]
async fn a_taken_port_does_not_name_the_app_of_another_project() {
    let (api, dev) = agency().await;
    let add = |app: &str| call::add_port(&parsed(app), &from_json(json!({"port": 10_001})));
    api.ok(TOKEN, add("store")).await;
    assert_eq!(api.call_as(&dev, add("site")).await.message(), "port 10001 is taken; choose another, or leave it out");
}

#[tokio::test]
async fn a_download_breaks_off_when_its_person_loses_the_role() {
    let (api, dev) = agency().await;
    let state = api.state();
    let caller = Caller::new(state.api_token_of(&Digest::of(dev.as_bytes())).unwrap().clone(), HERE, &state);
    let part = || stream::iter([std::io::Result::Ok("part".into())]);
    assert_eq!(api.api.while_allowed(&caller, part()).collect().await.unwrap().to_bytes(), "part");

    let endless = api.api.while_allowed(&caller, part().chain(stream::pending()));
    api.ok(TOKEN, call::remove_member(&parsed("ours"), &parsed("dev@example.org"))).await;
    let ended = tokio::time::timeout(ELECTED, endless.collect()).await.expect("it ends");
    assert!(ended.is_err());
}

#[tokio::test]
async fn the_digest_of_a_source_of_another_project_builds_nothing() {
    let (api, dev) = agency().await;
    api.ok(
        TOKEN,
        call::set_member(&parsed("theirs"), &parsed("dev@example.org"), &from_json(json!({"role": "viewer"}))),
    )
    .await;
    let files = || crate::fixture::archive(&[("index.html", "theirs")]);
    let build = from_json(json!({"source": api.upload("store", files()).await.1["digest"]}));
    api.ok(TOKEN, call::start_build(&parsed("store"), &build)).await;
    api.refuses(&dev, call::start_build(&parsed("site"), &build), "was not uploaded for any of your apps").await;
    api.upload("site", files()).await;
    api.ok(&dev, call::start_build(&parsed("site"), &build)).await;
}

#[tokio::test]
async fn a_token_of_a_project_deploys_its_later_apps_and_ends_with_it() {
    let (api, _) = agency().await;
    api.ok(TOKEN, call::create_project(&from_json(json!({"project": "team"})))).await;
    let (_, token) = api.token(&["project:team:deploy-only"], None).await;
    let later = parsed("later");
    api.ok(TOKEN, call::create_app(&from_json(json!({"name": "later", "project": "team"})))).await;
    let source = api.upload("later", crate::fixture::archive(&[("index.html", "x")])).await.1;
    api.ok(&token, call::start_build(&later, &from_json(json!({"source": source["digest"]})))).await;
    api.refuses(&token, call::show_env(&later), "this needs deploy:later").await;
    api.refuses(&token, call::show_app(&parsed("store")), "this needs read").await;

    api.ok(TOKEN, call::destroy_app(&later)).await;
    assert_eq!(api.call(http::Method::DELETE, "/v1/projects/team", None).await.0, 200);
    api.refuses(&token, call::show_app(&later), "was revoked").await;
}

#[tokio::test]
async fn a_viewer_does_not_see_the_commands_of_metrics() {
    let (api, dev) = agency().await;
    let viewer = api.person("viewer", json!({"projects": {"ours": "viewer"}})).await;
    let rules =
        json!({"web": {"min": 1, "max": 2, "metrics": {"jobs": 5}, "commands": {"jobs": "count --key hunter2"}}});
    api.ok(&dev, call::set_autoscale(&parsed("site"), &from_json(rules))).await;
    for (person, sees) in [(&dev, true), (&viewer, false)] {
        let shown = api.call_as(person, call::show_autoscale(&parsed("site"))).await.body;
        assert_eq!(shown.to_string().contains("hunter2"), sees, "{shown}");
    }
}

#[tokio::test]
async fn the_allowlist_binds_the_dashboard_the_api_and_git_and_locks_nobody_out() {
    let (api, _) = agency().await;
    let allow = |list: serde_json::Value| call::change_sign_in(&from_json(json!({"allow_from": list})));
    api.refuses(TOKEN, allow(json!(["198.51.100.0/24"])), "would lock you out").await;
    api.ok(TOKEN, allow(json!([HERE, "198.51.100.0/24"]))).await;
    for path in ["/v1/apps", "/v1/sign-in", "/sign-in", "/git/site.git/info/refs?service=git-receive-pack"] {
        for (from, is_admitted) in [("198.51.100.9", true), ("198.51.101.9", false)] {
            let status = api.open("GET", path, Some(TOKEN), None, parsed(from)).await.status();
            assert_eq!(status != 403, is_admitted, "{path} from {from}: {status}");
        }
    }
}
