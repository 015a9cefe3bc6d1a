//! Sends every endpoint and page as every kind of caller, and compares who gets through with `roles.txt` and `pages.txt`. A new one
//! fails until its line is there; read that line as the decision that it is.

use std::fmt::Write;
use std::time::Duration;

use axum::body::Body;
use expect_test::expect_file;
use futures_util::StreamExt;
use http::Request;
use pontoon_api::{Endpoint, Needs, call};
use serde_json::{Value, json};

use super::fresh_address;
use crate::fixture::{Fixture, TOKEN, archive, from_json, header, parsed};

/// In every name of the other project.
const FOREIGN: &str = "foreign";

struct Scene {
    api: Fixture,
    /// Weakest first, since the strong ones destroy things.
    callers: Vec<(&'static str, String)>,
}

/// `shop` is in the project `team`, `blog` in `default`, and `foreign-app` in `foreign`.
async fn scene() -> Scene {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    for (project, app) in [("team", "spare"), (FOREIGN, "foreign-app")] {
        api.ok(TOKEN, call::create_project(&from_json(json!({"project": project})))).await;
        api.ok(TOKEN, call::create_app(&from_json(json!({"name": app, "project": project})))).await;
    }
    api.ok(TOKEN, call::move_app(&parsed("shop"), &from_json(json!({"project": "team"})))).await;
    let foreign = parsed("foreign-app");
    let source = api.upload("foreign-app", archive(&[("index.html", "x")])).await.1;
    api.ok(TOKEN, call::start_build(&foreign, &from_json(json!({"source": source["digest"]})))).await;
    for domain in ["foreign.example.org", "taken.example.org"] {
        api.ok(TOKEN, call::add_domain(&foreign, &from_json(json!({"domain": domain})))).await;
    }
    let member =
        async |name: &str, project: &str, role: &str| api.person(name, json!({"projects": {project: role}})).await;
    let token_of = async |session: &str, scope: &str| {
        api.ok(session, call::create_token(&from_json(json!({"scopes": [scope]})))).await.token
    };
    let (viewer, admin) = (member("viewer", "team", "viewer").await, api.person("root", json!({"admin": true})).await);
    let with_totp = api.person("careful", json!({"admin": true})).await;
    api.enable_totp(&with_totp).await;
    let callers = vec![
        ("anybody", String::new()),
        ("without-code", api.sign_in("careful").await.token),
        ("outsider", member("foreign-admin", FOREIGN, "admin").await),
        ("deploy:blog", api.token(&["deploy:blog"], None).await.1),
        ("other-project:deploy", api.token(&["project:foreign:deploy"], None).await.1),
        ("project:read", api.token(&["project:team:read"], None).await.1),
        ("viewer's-admin-token", token_of(&viewer, "admin").await),
        ("viewer", viewer),
        ("read", api.token(&["read"], None).await.1),
        ("admin's-read-token", token_of(&admin, "read").await),
        ("deploy-only:shop", api.token(&["deploy-only:shop"], None).await.1),
        ("project:deploy-only", api.token(&["project:team:deploy-only"], None).await.1),
        ("project:deploy", api.token(&["project:team:deploy"], None).await.1),
        ("deploy:shop", api.token(&["deploy:shop"], None).await.1),
        ("developer", member("developer", "team", "developer").await),
        ("project-admin", member("lead", "team", "admin").await),
        ("cluster-admin", admin),
        ("admin", TOKEN.to_owned()),
    ];
    Scene { api, callers }
}

fn filled(path: &str) -> String {
    let part = |part| match part {
        "{app}" => "shop",
        "{project}" => "team",
        "{user}" => "nobody@example.org",
        "{role}" => "agent",
        other if other.starts_with('{') => "999",
        other => other,
    };
    Vec::from_iter(path.split('/').map(part)).join("/")
}

/// Valid enough to reach the checks in the handler.
fn body(endpoint: Endpoint) -> Option<Value> {
    Some(match endpoint {
        Endpoint::ChangeManyLabels => json!([{"app": "shop", "set": {"team": "blue"}}]),
        Endpoint::ChangeProject => json!({}),
        Endpoint::CreateApp | Endpoint::CreateService => json!({"name": "new", "project": "team"}),
        Endpoint::SetUpApp => json!({"app": "shop"}),
        Endpoint::DeployTemplate => json!({"source": "none", "template": "none"}),
        Endpoint::InspectGitProject => json!({"repository": {"url": "none"}}),
        Endpoint::SetMember => json!({"role": "viewer"}),
        Endpoint::SetProjectSecondCopies | Endpoint::SetAppSecondCopies => json!({"enabled": true}),
        Endpoint::LockProject => json!({"locked": false}),
        Endpoint::EnterCode | Endpoint::DisableTotp => json!({"code": "1"}),
        Endpoint::EnableTotp => json!({"secret": "A", "code": "1"}),
        Endpoint::ChangePassword => json!({"current": "wrong", "new": "short"}),
        Endpoint::AddDomain => json!({"domain": "own.example.org"}),
        _ => return None,
    })
}

/// Whether the caller got through. Fails if a member of `team` learns of the other project.
async fn got_through(caller: &str, what: &str, answer: axum::response::Response) -> bool {
    let status = answer.status().as_u16();
    let is_sent_away = header(&answer, "location").is_some_and(|to| to.starts_with("/sign-in"));
    // Streams have no end.
    let parts =
        answer.into_body().into_data_stream().take_until(tokio::time::sleep(Duration::from_millis(50))).take(20);
    let text: String =
        parts.map(|part| String::from_utf8_lossy(&part.unwrap_or_default()).into_owned()).collect().await;
    assert!(
        ![429, 500].contains(&status) && !text.contains("there is nothing at"),
        "{what} as {caller}: {status} {text:.300}"
    );
    if ["anybody", "without-code", "viewer", "viewer's-admin-token", "developer", "project-admin"].contains(&caller)
        || caller.starts_with("project:")
        || caller == "deploy-only:shop"
    {
        assert!(!text.contains(FOREIGN), "{what} as {caller}: {text:.2000}");
    }
    !(is_sent_away || [401, 403].contains(&status) || text.contains("there is no app shop in the projects of"))
}

#[tokio::test]
async fn each_endpoint_admits_exactly_those_of_its_line() {
    let Scene { api, callers } = scene().await;
    let (_, expired) = api.token(&["admin"], Some(Duration::from_millis(1))).await;
    let (id, revoked) = api.token(&["admin"], None).await;
    api.ok(TOKEN, call::revoke_token(parsed(id))).await;
    let (mut endpoints, mut table) = (Endpoint::ALL.to_vec(), String::new());
    endpoints
        .sort_by_key(|endpoint| [Endpoint::DestroyApp, Endpoint::SignOut].iter().position(|last| last == endpoint));
    for endpoint in endpoints {
        let query = if endpoint == Endpoint::FollowEvents { "?from=0" } else { "" };
        let (method, path) = (endpoint.method(), format!("{}{query}", filled(endpoint.path())));
        write!(table, "{method} {}:", endpoint.path()).unwrap();
        for (name, token) in &callers {
            let offers =
                api.ask("GET", "/v1/operations?app=shop&project=team", Some(token), None, fresh_address()).await.body;
            let is_offered = offers["allowed"].as_array().map(|all| all.contains(&endpoint.name().into()));
            let answer = api
                .open(
                    method,
                    &path,
                    Some(token.as_str()).filter(|token| !token.is_empty()),
                    body(endpoint),
                    fresh_address(),
                )
                .await;
            let is_admitted = got_through(name, endpoint.name(), answer).await;
            if ["/v1/apps/{app}", "/v1/projects/{project}"].iter().any(|start| endpoint.path().starts_with(start)) {
                assert_eq!(is_offered.unwrap_or_default(), is_admitted, "{endpoint:?} as {name}");
            }
            if is_admitted {
                write!(table, " {name}").unwrap();
            }
        }
        table.push('\n');
        let invalid = [("a token that nobody made", "not valid"), (&expired, "has expired"), (&revoked, "was revoked")];
        for (token, part) in
            invalid.into_iter().filter(|_| !matches!(endpoint.needs(), Needs::Nothing | Needs::Signature))
        {
            let answer = api.ask(method, &path, Some(token), body(endpoint), fresh_address()).await;
            assert!(answer.status == 401 && answer.message().contains(part), "{endpoint:?}: {}", answer.body);
        }
    }
    expect_file!["roles.txt"].assert_eq(&table);
}

/// Forms only call endpoints, so for them it shows who gets that far.
#[tokio::test]
async fn each_page_admits_exactly_those_of_its_line() {
    let (Scene { api, callers }, mut table) = (scene().await, String::new());
    for (path, method) in pontoon_dashboard::paths().flat_map(|path| [(path, "GET"), (path, "POST")]) {
        assert!(pontoon_dashboard::owns(path), "{path}");
        let open = |token: &str, site: &str| {
            let request = Request::builder()
                .method(method)
                .uri(format!("{}?snapshot=1", filled(path)))
                .header("sec-fetch-site", site);
            api.app.answer(
                request.header("cookie", format!("pontoon_session={token}")).body(Body::empty()).unwrap(),
                fresh_address(),
            )
        };
        if open(TOKEN, "same-origin").await.status() == 405 {
            continue;
        }
        assert!(method == "GET" || open(TOKEN, "same-site").await.status() == 403, "{path} takes a form of an app");
        write!(table, "{method} {path}:").unwrap();
        for (name, token) in callers
            .iter()
            .filter(|(name, _)| method == "GET" || ["anybody", "without-code", "cluster-admin"].contains(name))
        {
            if got_through(name, path, open(token, "same-origin").await).await {
                write!(table, " {name}").unwrap();
            }
        }
        table.push('\n');
    }
    expect_file!["pages.txt"].assert_eq(&table);
}

#[tokio::test]
async fn those_who_may_only_read_get_no_form_and_no_link_to_a_forbidden_page() {
    let Scene { api, callers } = scene().await;
    for (name, token) in callers.iter().filter(|(name, _)| ["viewer", "read"].contains(name)) {
        let (mut paths, mut seen) =
            (vec!["/".to_owned(), "/search?q=shop".to_owned()], std::collections::BTreeSet::new());
        while let Some(path) = paths.pop() {
            let request = Request::get(&path).header("cookie", format!("pontoon_session={token}"));
            let (status, page) = api.send(request.body(Body::empty()).unwrap()).await;
            let page = String::from_utf8_lossy(&page);
            assert_eq!(status, 200, "{path} as {name}");
            assert!(!page.contains(r#"name="_form""#) || ["/account", "/tokens"].contains(&&*path), "{path} as {name}");
            let links = page.split("href=\"").skip(1).filter_map(|rest| rest.split(['"', '?', '#']).next());
            let own = links.filter(|link| link.starts_with('/') && !link.starts_with("/reference/"));
            paths.extend(own.map(str::to_owned).filter(|link| seen.insert(link.clone())));
        }
        assert!(seen.contains("/apps/shop/settings"), "{seen:?}");
    }
}

#[tokio::test]
async fn a_project_admin_reaches_no_other_project_through_a_body() {
    let Scene { api, callers } = scene().await;
    let lead = &callers.iter().find(|(name, _)| *name == "project-admin").unwrap().1;
    let hidden = "there is no app foreign-app in the projects of";
    for (method, path, body, part) in [
        ("PATCH", "/v1/apps/shop/links", json!({"set": {"x": {"app": "foreign-app"}}}), hidden),
        ("POST", "/v1/apps/shop/promote", json!({"from": "foreign-app"}), hidden),
        ("PUT", "/v1/apps/shop/git/previews", json!({"fork": "foreign-app"}), hidden),
        ("POST", "/v1/services", json!({"name": "copy", "project": "team", "like": "foreign-app"}), hidden),
        ("POST", "/v1/services", json!({"name": "copy", "project": "team", "standby_of": "foreign-app"}), hidden),
        ("POST", "/v1/services", json!({"name": "copy", "project": "team", "data": {"from": "foreign-app"}}), hidden),
        (
            "POST",
            "/v1/services",
            json!({"name": "copy", "project": "team", "attach": {"app": "foreign-app", "variable": "A"}}),
            hidden,
        ),
        ("POST", "/v1/apps/shop/service-import", json!({"source": {"service": "foreign-app"}}), hidden),
        ("POST", "/v1/tokens", json!({"scopes": ["deploy:foreign-app"]}), hidden),
        ("PATCH", "/v1/labels", json!([{"app": "foreign-app", "set": {"a": "b"}}]), hidden),
        ("POST", "/v1/apps/shop/domains", json!({"domain": "taken.example.org/login"}), "is taken by an app"),
        ("POST", "/v1/apps", json!({"name": "foreign-app"}), "is taken"),
        ("POST", "/v1/apps", json!({"name": "mine", "project": "default"}), "the role admin in the project default"),
        ("PATCH", "/v1/projects/new", json!({"set": {"A": "b"}}), "the role developer in the project new"),
        ("DELETE", "/v1/tokens/t1", json!({}), "you have no token"),
    ] {
        let answer = api.ask(method, path, Some(lead), Some(body), fresh_address()).await;
        assert!(answer.message().contains(part), "{method} {path}: {}", answer.body);
    }
}
