//! What the members and tokens of one project cannot do to another (docs/security.md).

use pontoon_api::call;
use serde_json::json;

use crate::fixture::{Fixture, TOKEN, from_json, parsed};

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
