use http::Request;
use pontoon_api::builds::proposal::AppSetUp;
use pontoon_api::{Call, Source, call};
use pontoon_model::SettingKey;
use serde_json::{Value, json};

use crate::fixture::{Fixture, TOKEN, archive, create_app, from_json, parsed};

async fn cluster() -> Fixture {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    for app in ["shop", "blog"] {
        api.ok(TOKEN, call::destroy_app(&parsed(app))).await;
    }
    api.add_host("a", "a").await;
    api.ok(TOKEN, call::create_project(&from_json(json!({"project": "team"})))).await;
    api
}

fn database(kind: &str, variable: &str) -> Value {
    json!({"kind": kind, "variable": variable, "because": "", "suffix": kind})
}

/// The request for `shop` with a secret, a release command and two databases, and these fields instead.
fn request(fields: Value) -> Call<AppSetUp> {
    let mut body = json!({
        "app": "shop", "secrets": {"SECRET_KEY": "hex"}, "settings": {"release": "migrate"},
        "databases": [database("postgres", "DATABASE_URL"), database("valkey", "REDIS_URL")],
    });
    body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    call::set_up_app(&from_json(body))
}

#[tokio::test]
async fn one_request_sets_up_all_and_a_second_one_adds_nothing() {
    let (api, shop) = (cluster().await, parsed("shop"));
    let admin = api.person("ana", json!({"projects": {"team": "admin"}})).await;
    let first = api.ok(&admin, request(json!({"create": true}))).await;
    assert_eq!(Vec::from_iter(first.databases.keys().map(|name| name.as_str())), ["shop-postgres", "shop-valkey"]);
    let state = api.state();
    assert!(state.apps().all(|app| app.project_name().as_str() == "team"));
    assert_eq!(state.app(&shop).unwrap().settings[&SettingKey::Release], "migrate");
    assert_eq!(Vec::from_iter(state.pending_attachments(&shop)), ["DATABASE_URL", "REDIS_URL"]);
    let secret = api.ok(TOKEN, call::show_env(&shop)).await["SECRET_KEY"].clone();
    api.ok(&admin, request(json!({"app": "blog", "create": true, "databases": []}))).await;
    assert_eq!(secret.len(), 64);
    assert_ne!(api.ok(TOKEN, call::show_env(&parsed("blog"))).await["SECRET_KEY"], secret);

    assert_eq!(api.ok(&admin, request(json!({}))).await, first);
    assert_eq!(api.ok(TOKEN, call::show_env(&shop)).await["SECRET_KEY"], secret);
    assert_eq!(api.state().running_operations().count(), 2);
    api.refuses(&admin, request(json!({"create": true})), "exists already").await;
}

#[tokio::test]
async fn a_refused_part_leaves_nothing() {
    let api = cluster().await;
    let refused = async |mut fields: Value, why: &str| {
        let before = api.state().apps().count();
        (fields["create"], fields["project"]) = (json!(true), json!("team"));
        api.refuses(TOKEN, request(fields), why).await;
        assert_eq!(api.api.cluster.newest_state().await.unwrap().apps().count(), before, "{why}");
    };
    refused(json!({"settings": {"port": "0"}}), "1 to 65535").await;
    refused(json!({"databases": [database("oracle", "URL")]}), "oracle").await;
    refused(json!({"databases": vec![database("valkey", "URL"); 21]}), "at most 20").await;
    // Only the last of its three apps is too many.
    api.ok(TOKEN, call::set_quota(&parsed("team"), &from_json(json!({"apps": 2})))).await;
    refused(json!({}), "quota").await;
    api.run(create_app("shop-valkey")).await;
    refused(json!({}), "pontoon db attach shop-valkey --as REDIS_URL").await;
}

#[tokio::test]
async fn each_part_needs_its_own_right() {
    let (api, shop) = (cluster().await, parsed("shop"));
    api.ok(TOKEN, call::create_app(&from_json(json!({"name": "shop", "project": "team"})))).await;
    let developer = api.person("dev", json!({"projects": {"team": "developer"}})).await;
    api.refuses(&developer, request(json!({})), "the role admin").await;
    api.refuses(&developer, request(json!({"app": "new", "create": true, "databases": []})), "admin").await;
    assert!(api.ok(TOKEN, call::show_env(&shop)).await.is_empty());
    api.ok(&developer, request(json!({"databases": []}))).await;
    assert!(api.ok(TOKEN, call::show_env(&shop)).await.contains_key("SECRET_KEY"));
}

#[tokio::test]
async fn an_app_that_was_created_empty_gets_a_plan_for_what_it_lacks_until_it_is_built() {
    let (api, shop) = (cluster().await, parsed("shop"));
    api.run(create_app("shop")).await;
    api.ok(TOKEN, request(json!({"databases": [], "variables": {"REDIS_URL": "redis://elsewhere"}}))).await;
    let upload = async |query: &str| -> Source {
        let files = [("requirements.txt", "psycopg\nredis"), ("Procfile", "web: x"), (".env.example", "JWT_SECRET=")];
        let post = Request::post(format!("/v1/apps/shop/source{query}"));
        let post = post.header("authorization", format!("Bearer {TOKEN}")).body(archive(&files).into());
        serde_json::from_slice(&api.send(post.unwrap()).await.1).unwrap()
    };
    let plan = upload("?plan=true").await.proposal.unwrap();
    assert_eq!(Vec::from_iter(plan.databases.iter().map(|one| one.kind.as_str())), ["postgres"]);
    assert_eq!(Vec::from_iter(plan.secrets.keys()), ["JWT_SECRET"]);

    let plain = upload("").await;
    assert!(plain.proposal.is_none() && plain.notes.concat().contains("JWT_SECRET"), "{:?}", plain.notes);
    api.ok(TOKEN, call::start_build(&shop, &from_json(json!({"source": plain.digest})))).await;
    assert!(upload("?plan=true").await.proposal.is_none());
}

#[tokio::test]
async fn a_variable_for_nixpacks_decides_what_an_upload_and_its_build_start() {
    let (api, shop) = (cluster().await, parsed("shop"));
    let variables = json!({"NIXPACKS_PHP_ROOT_DIR": "/app/site", "NIXPACKS_PKGS": "cowsay"});
    api.ok(TOKEN, request(json!({"create": true, "databases": [], "variables": variables}))).await;
    let post = Request::post("/v1/apps/shop/source").header("authorization", format!("Bearer {TOKEN}"));
    let post = post.body(archive(&[("index.php", ""), ("site/index.php", "")]).into());
    let source: Source = serde_json::from_slice(&api.send(post.unwrap()).await.1).unwrap();
    assert!(source.notes.concat().contains("not followed: NIXPACKS_PKGS"), "{:?}", source.notes);

    api.ok(TOKEN, call::start_build(&shop, &from_json(json!({"source": source.digest})))).await;
    let state = api.state();
    let build = state.newest_build(&shop).unwrap();
    assert_eq!(build.processes[&pontoon_model::ProcessName::web()].command, "/pontoon/serve-php site");
    assert!(build.settings.follows_declarations);
}
