//! Tests templates, with a catalogue on loopback.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::routing::get;
use data_encoding::BASE64;
use pontoon_api::call;
use pontoon_api::query::TemplateQuery;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{TWO, cluster, deploy, refused};
use crate::builds::download::Downloads;
use crate::fixture::{Fixture, TOKEN, from_json, parsed};
use crate::projects::catalogues;

const WIKI: &str = "
services:
  web:
    image: wiki:1
    environment: [SERVICE_URL_WEB_3000, 'KEY=${SERVICE_PASSWORD_KEY}', 'MAIL=${MAIL:?}', 'FOLDER=${HOME}']
";

/// Serves one template in the format of Coolify, and files that are no catalogue.
struct Catalogue {
    url: String,
    compose: Arc<Mutex<String>>,
    server: tokio::task::JoinHandle<()>,
}

impl Catalogue {
    async fn start() -> Self {
        let compose = Arc::new(Mutex::new(WIKI.to_owned()));
        let served = compose.clone();
        let list = async move || {
            let compose = BASE64.encode(served.lock().unwrap().as_bytes());
            json!({"wiki": {"slogan": "Pages for all", "port": "3000", "compose": compose}}).to_string()
        };
        let routes = Router::new()
            .route("/all.json", get(list))
            .route("/huge.json", get(async || " ".repeat(17 << 20)))
            .route("/page.json", get(async || axum::response::Html("<!doctype html>")))
            .route("/empty.json", get(async || "{}"));
        let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        Self { url, compose, server: pontoon_kit::spawn(async { axum::serve(listener, routes).await.unwrap() }) }
    }

    async fn added_to(api: &Fixture) -> Self {
        let catalogue = Self::start().await;
        assert_eq!(add(api, &format!("{}/all.json", catalogue.url)).await.0, 200);
        catalogue
    }
}

async fn add(api: &Fixture, url: &str) -> (u16, Value) {
    api.run(call::put_template_source("own", &from_json(json!({"url": url})))).await
}

async fn install(api: &Fixture, mut body: Value) -> (u16, Value) {
    (body["source"], body["template"]) = ("own".into(), "wiki".into());
    api.run(call::deploy_template(&parsed("wiki"), &from_json(body))).await
}

async fn variables(api: &Fixture) -> Value {
    api.run(call::show_project_env(&parsed("wiki"))).await.1
}

#[tokio::test]
async fn only_a_catalogue_that_can_be_read_is_added() {
    let (api, Catalogue { url, .. }) = (cluster().await, Catalogue::start().await);
    for (url, part) in [
        (format!("{url}/huge.json"), "larger than 16M"),
        (format!("{url}/page.json"), "a web page"),
        (format!("{url}/empty.json"), "lists no templates"),
        (format!("{url}/folder"), "cannot read meta.json of the catalogue own"),
        (url.replace("127.0.0.2", "127.0.0.1"), "private address"),
        (url.replace("//", "//user:password@"), "cannot have a password"),
        ("file:///etc/passwd".into(), "needs an http://"),
    ] {
        let answer = add(&api, &url).await;
        assert!(answer.0 >= 400 && answer.1.to_string().contains(part), "{url}: {answer:?}");
    }
    assert!(api.state().template_sources().is_empty());
}

#[tokio::test]
async fn a_search_names_the_catalogues_that_it_could_not_read() {
    let api = cluster().await;
    let catalogue = Catalogue::added_to(&api).await;
    let search = async || api.run(call::search_templates(&TemplateQuery { search: Some("PAGES".into()) })).await.1;
    assert_eq!(search().await["templates"][0]["name"], "wiki");
    catalogue.server.abort();
    let _ = catalogue.server.await;
    let error = search().await["errors"][0].to_string();
    assert!(error.contains("the catalogue own") && !error.contains(&catalogue.url), "{error}");
    assert_ne!(install(&api, json!({})).await.0, 200);
}

#[tokio::test]
async fn values_are_generated_once_and_none_comes_from_the_controller() {
    let api = cluster().await;
    let _catalogue = Catalogue::added_to(&api).await;
    refused(&install(&api, json!({})).await, 422, "--set MAIL=VALUE");
    refused(&install(&api, json!({"set": {"MAIL": "a", "MIAL": "a"}})).await, 422, "no variable MIAL");
    assert_eq!(api.state().projects().count(), 0);

    let (_, plan) = install(&api, json!({"set": {"MAIL": "a$b"}, "domains": {"": "wiki.example.org"}})).await;
    assert!(plan["notes"].to_string().contains("HOME is not set"), "{plan}");
    let first = variables(&api).await;
    assert_eq!((first["SERVICE_PASSWORD_KEY"].as_str().unwrap().len(), &first["MAIL"]), (32, &json!("a$b")));
    api.run(call::cancel_project_deploy(&parsed("wiki"))).await;
    let (_, plan) = install(&api, json!({})).await;
    assert_eq!((variables(&api).await, &plan["services"][0]["url"]), (first, &json!("http://wiki.example.org/")));
}

#[tokio::test]
async fn a_template_that_has_changed_since_its_dry_run_or_wants_the_host_is_refused() {
    let api = cluster().await;
    let (catalogue, set) = (Catalogue::added_to(&api).await, json!({"MAIL": "a"}));
    let (_, plan) = install(&api, json!({"set": set, "dry_run": true})).await;
    catalogue.compose.lock().unwrap().push_str("    volumes: ['/:/host']");
    refused(&install(&api, json!({"set": set, "digest": plan["template_digest"]})).await, 409, "has just changed");
    refused(&install(&api, json!({"set": set})).await, 409, "path:/    # amounts to root");
    assert_eq!((api.state().projects().count(), api.stored()), (0, 0));
}

#[tokio::test]
async fn a_template_and_a_compose_file_do_not_replace_each_other() {
    let api = cluster().await;
    let _catalogue = Catalogue::added_to(&api).await;
    assert_eq!(install(&api, json!({"set": {"MAIL": "a"}})).await.0, 200);
    refused(&deploy(&api, TOKEN, TWO).await, 409, "was made from the template own/wiki");
    api.call(http::Method::DELETE, "/v1/projects/wiki", None).await;
    assert_eq!(deploy(&api, TOKEN, TWO).await.0, 200);
    refused(&install(&api, json!({"set": {"MAIL": "a"}})).await, 409, "was not made from this template");
}

#[tokio::test]
async fn a_template_and_its_replicated_database_start_in_one_operation_or_not_at_all() {
    let api = cluster().await;
    let catalogue = Catalogue::added_to(&api).await;
    *catalogue.compose.lock().unwrap() = "
services:
  web: { image: 'wiki:1', environment: [SERVICE_URL_WEB_3000, 'URL=postgres://u:${SERVICE_PASSWORD_DB}@db:5432/d'] }
  db: { image: 'postgres:17', environment: [POSTGRES_USER=u, 'POSTGRES_PASSWORD=${SERVICE_PASSWORD_DB}', POSTGRES_DB=d] }
"
    .to_owned();
    let body = json!({"replicated_postgres": true});
    refused(&install(&api, body.clone()).await, 409, "cannot replace db");
    assert_eq!((api.state().apps().count(), api.state().operations().count()), (2, 0));

    api.add_host("b", "east").await;
    api.add_host("c", "west").await;
    let (status, plan) = install(&api, body).await;
    assert_eq!((status, &plan["operation"]), (200, &json!(1)), "{plan}");
    let (state, db) = (api.state(), parsed("wiki-db"));
    assert!(state.replication_of(&db).is_some() && state.project_of(&db).is_some());
    assert_eq!(state.builds().count(), 2);
}

#[tokio::test]
async fn the_default_catalogues_are_listed_until_one_is_added_and_still_found_after_that() {
    let (api, Catalogue { url, .. }) = (cluster().await, Catalogue::start().await);
    let defaults = [("public".to_owned(), format!("{url}/all.json"))].into();
    let downloads = Downloads::new(&["127.0.0.2".parse().unwrap()]).with_catalogues(&defaults);
    assert_eq!(catalogues::listed(&downloads, &api.state()), defaults);
    assert_eq!(add(&api, &format!("{url}/all.json")).await.0, 200);
    assert_eq!(Vec::from_iter(catalogues::listed(&downloads, &api.state()).into_keys()), ["own"]);
    assert!(catalogues::find(&downloads, &api.state(), "public", "wiki").await.is_ok());
}
