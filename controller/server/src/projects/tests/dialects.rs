//! Addresses, passwords and values that a compose file gets from its dialect.

use pontoon_api::call;
use pontoon_model::{Digest, Forwarding};
use serde_json::json;

use super::{TWO, change, cluster, deploy, refused, upload};
use crate::fixture::{TOKEN, archive, parsed};

const SHARED_NAME: &str = "services:
  web: { image: a, labels: ['traefik.http.routers.web.rule=Host(`$DOMAIN`)'] }
  api:
    image: b
    environment: [JWT_SECRET=$JWT_SECRET]
    labels:
      - traefik.http.routers.api.rule=Host(`$DOMAIN`) && PathPrefix(`/api`)
      - traefik.http.routers.api.middlewares=staff,strip
      - traefik.http.middlewares.strip.stripprefix.prefixes=/api
      - traefik.http.middlewares.staff.basicauth.users=ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";

#[tokio::test]
async fn a_password_and_a_path_on_a_shared_name_are_there_before_anything_runs_and_come_back_from_the_trash() {
    let api = cluster().await;
    let (status, plan) = deploy(&api, TOKEN, SHARED_NAME).await;
    assert_eq!((status, &plan["services"][0]["url"]), (200, &json!("http://wiki-web.localhost/api")), "{plan}");
    let check = || {
        let state = api.state();
        let row = state.edge().domain(&parsed("wiki-web.localhost/api")).unwrap().clone();
        assert_eq!((row.app.as_str(), row.forwarding), ("wiki-api", Forwarding { port: None, strips_prefix: true }));
        assert_eq!(state.edge().access_of(&row.app).0.login.unwrap().user, "ann");
        state.project(&parsed("wiki")).unwrap().variables["JWT_SECRET"].clone()
    };
    let secret = check();
    assert_eq!(deploy(&api, TOKEN, &SHARED_NAME.replace("staff,", "").replace("basicauth", "retry")).await.0, 200);
    assert!(secret.is_sealed() && check() == secret);

    api.ok(TOKEN, call::destroy_project(&parsed("wiki"), &Default::default())).await;
    let deleted = api.ok(TOKEN, call::list_trash()).await[0].id;
    api.ok(TOKEN, call::undelete(deleted)).await;
    check();
}

#[tokio::test]
async fn no_other_app_may_have_a_path_on_a_default_name() {
    let api = cluster().await;
    assert_eq!(deploy(&api, TOKEN, TWO).await.0, 200);
    for (app, domain) in [("shop", "wiki-web.localhost/a"), ("wiki-db", "shop.localhost/a")] {
        let request = pontoon_api::traffic::edge::AddDomain::of(&domain);
        refused(&api.run(call::add_domain(&parsed(app), &request)).await, 409, "is a host name of app");
    }
}

#[tokio::test]
async fn a_host_name_of_another_project_is_left_alone() {
    let api = cluster().await;
    let request = pontoon_api::traffic::edge::AddDomain::of(&"shop.io");
    api.ok(TOKEN, call::add_domain(&parsed("shop"), &request)).await;
    let (status, plan) = deploy(&api, TOKEN, &SHARED_NAME.replace("$DOMAIN", "shop.io")).await;
    assert_eq!((status, api.state().edge().domains_at("shop.io").count()), (200, 1), "{plan}");
}

#[tokio::test]
async fn a_missing_secret_is_in_the_plan_and_refuses_the_deploy_until_it_is_stored() {
    let (api, file) = (cluster().await, "services: { a: { image: a, environment: [KEY=$STRIPE_SECRET_KEY] } }");
    let (status, plan) = upload(&api, TOKEN, "?dry_run=true", file).await;
    assert_eq!((status, &plan["values"][0]["source"]), (200, &json!("missing")), "{plan}");
    refused(&deploy(&api, TOKEN, file).await, 422, "pontoon project env set wiki STRIPE_SECRET_KEY=VALUE");
    assert_eq!(api.state().projects().count(), 0);
    change(&api, json!({"set": {"STRIPE_SECRET_KEY": ""}})).await;
    assert_eq!(deploy(&api, TOKEN, file).await.0, 200);
}

#[tokio::test]
async fn only_a_plan_proposes_a_file_and_an_address_and_later_deploys_keep_both() {
    let api = cluster().await;
    let for_server = "services: { web: { image: server, expose: [80] } }";
    let files = || archive(&[("compose.yaml", TWO), ("docker-compose.coolify.yml", for_server)]);
    assert_eq!(upload(&api, TOKEN, "?dry_run=true", files()).await.1["file"], "compose.yaml");
    assert_eq!(upload(&api, TOKEN, "?dry_run=true", for_server).await.1["services"][0]["url"], json!(null));
    let folder = Digest::of(b"folder");
    for query in [format!("?propose=true&folder={folder}"), String::new()] {
        let (_, plan) = upload(&api, TOKEN, &query, files()).await;
        assert_eq!(plan["file"], "docker-compose.coolify.yml", "{plan}");
        assert_eq!(plan["services"][0]["url"], "http://wiki-web.localhost/");
        api.ok(TOKEN, call::cancel_project_deploy(&parsed("wiki"))).await;
    }
    assert_eq!(api.state().project(&parsed("wiki")).unwrap().compose.folder, Some(folder));
}

#[tokio::test]
async fn choices_that_contradict_each_other_or_name_no_service_are_not_stored() {
    let api = cluster().await;
    assert_eq!(deploy(&api, TOKEN, SHARED_NAME).await.0, 200);
    let (both, unknown) = (json!({"public": ["web"], "private": ["web"]}), json!({"public": ["nope"]}));
    for (addresses, why) in [(both, "both public and private"), (unknown, "there is no service")] {
        let body = serde_json::from_value(json!({ "addresses": addresses })).unwrap();
        refused(&api.run(call::change_project(&parsed("wiki"), &body)).await, 400, why);
    }
    assert!(api.state().project(&parsed("wiki")).unwrap().compose.addresses.is_empty());
}
