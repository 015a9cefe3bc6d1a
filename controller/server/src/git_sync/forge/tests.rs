//! GitHub and GitLab, by their API references. The cluster tests use a real Gitea.

use std::sync::{Arc, Mutex};

use axum::response::IntoResponse;
use expect_test::expect;

use super::*;

pub(super) const SHA: &str = "6dcb09b5b57875f334f61aebed695e2e4193db5e";

type Requests = Arc<Mutex<Vec<String>>>;

/// A forge that gives these answers in turn, and notes the requests.
pub(super) async fn forge(kind: ForgeKind, answers: Vec<(u16, Value)>) -> (ForgeClient, Requests) {
    let (requests, answers) = (Requests::default(), Arc::new(Mutex::new(answers.into_iter())));
    let seen = requests.clone();
    let answer = move |method: Method, uri: http::Uri, headers: HeaderMap, body: String| async move {
        assert!(headers["authorization"] == "Bearer token" && headers.contains_key("user-agent"));
        seen.lock().unwrap().push(format!("{method} {uri} {body}").trim_end().to_owned());
        let (status, answer) = answers.lock().unwrap().next().unwrap();
        (StatusCode::from_u16(status).unwrap(), answer.to_string()).into_response()
    };
    (client_of(kind, axum::Router::new().fallback(answer)).await, requests)
}

pub(super) async fn client_of(kind: ForgeKind, server: axum::Router) -> ForgeClient {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let api = format!("http://{}/repo", listener.local_addr().unwrap());
    pontoon_kit::spawn(axum::serve(listener, server).into_future());
    let downloads = Downloads::new(&["127.0.0.0/8".parse().unwrap()]);
    ForgeClient::new(&downloads, Forge { kind, api }, "token".into()).unwrap()
}

fn failure() -> Status<'static> {
    Status {
        commit: SHA,
        context: "pontoon/shop",
        verdict: Verdict::Failure,
        description: "Failed",
        url: Some("http://shop/"),
    }
}

/// `pulls` are one of the repository, one of a fork, and one of a deleted fork.
async fn requests(kind: ForgeKind, pulls: [Value; 3], hooks: Value) -> String {
    let made = || (201, json!({ "id": 9 }));
    let mut answers = vec![(200, json!(pulls)), (404, json!({})), made(), made()];
    answers.extend((kind != ForgeKind::GitLab).then(made).into_iter().chain([
        (200, hooks),
        (204, Value::Null),
        made(),
    ]));
    let (mut forge, requests) = forge(kind, answers).await;
    let pull = |branch: Option<&str>| Pull {
        number: 7,
        head: Commit::new(SHA, "tea", "Title").unwrap(),
        branch: branch.map(str::to_owned),
    };
    assert_eq!(forge.open_pulls("a&b").await.unwrap(), [Some("topic"), None, None].map(pull));
    assert_eq!(forge.open_pull(8, "a&b").await.unwrap(), None);
    forge.set_status(&failure()).await.unwrap();
    let id = forge.comment(7, None, "one").await.unwrap();
    forge.comment(7, Some(id), "two").await.unwrap();
    forge.add_webhook("https://ours", "secret", true).await.unwrap();
    requests.lock().unwrap().join("\n")
}

#[tokio::test]
async fn requests_to_github() {
    let pull = |repo: Value| {
        json!({ "id": 1, "number": 7, "state": "open", "title": "Title", "user": { "login": "tea" },
            "head": { "ref": "topic", "sha": SHA, "repo": repo }, "base": { "ref": "a&b", "repo": { "id": 3 } } })
    };
    let hooks =
        json!([{ "id": 4, "config": { "url": "https://other" } }, { "id": 5, "config": { "url": "https://ours" } }]);
    expect![[r#"
        GET /repo/pulls?state=open&sort=updated&direction=desc&base=a%26b&per_page=50&limit=50
        GET /repo/pulls/8
        POST /repo/statuses/6dcb09b5b57875f334f61aebed695e2e4193db5e {"context":"pontoon/shop","description":"Failed","state":"failure","target_url":"http://shop/"}
        POST /repo/issues/7/comments {"body":"one"}
        PATCH /repo/issues/comments/9 {"body":"two"}
        GET /repo/hooks?per_page=50&limit=50
        DELETE /repo/hooks/5
        POST /repo/hooks {"active":true,"config":{"content_type":"json","insecure_ssl":"0","secret":"secret","url":"https://ours"},"events":["push","pull_request"],"name":"web"}"#]].assert_eq(
        &requests(ForgeKind::GitHub, [json!({ "id": 3 }), json!({ "id": 2 }), Value::Null].map(pull), hooks).await,
    );
}

#[tokio::test]
async fn requests_to_gitlab() {
    let pull = |project: Value| {
        json!({ "id": 1, "iid": 7, "state": "opened", "title": "Title", "author": { "username": "tea" }, "sha": SHA,
            "source_branch": "topic", "source_project_id": project, "target_branch": "a&b", "target_project_id": 3 })
    };
    let hooks = json!([{ "id": 4, "url": "https://other" }, { "id": 5, "url": "https://ours" }]);
    expect![[r#"
        GET /repo/merge_requests?state=opened&order_by=updated_at&target_branch=a%26b&per_page=50&limit=50
        GET /repo/merge_requests/8
        POST /repo/merge_requests/7/notes {"body":"one"}
        PUT /repo/merge_requests/7/notes/9 {"body":"two"}
        GET /repo/hooks?per_page=50&limit=50
        DELETE /repo/hooks/5
        POST /repo/hooks {"enable_ssl_verification":true,"merge_requests_events":true,"push_events":true,"token":"secret","url":"https://ours"}"#]].assert_eq(&requests(ForgeKind::GitLab, [json!(3), json!(2), Value::Null].map(pull), hooks).await);
}

#[tokio::test]
async fn a_forge_that_fails_closes_no_pull_request_and_one_that_limits_is_left_alone() {
    let limited = json!({ "message": "You have exceeded a secondary rate limit" });
    let (mut forge, requests) =
        forge(ForgeKind::GitHub, vec![(502, json!({})), (200, json!({})), (403, limited)]).await;
    assert!(matches!(forge.open_pull(7, "main").await, Err(ForgeError::Refused { .. })));
    assert!(matches!(forge.open_pull(7, "main").await, Err(ForgeError::Unknown)));
    for _ in 0..3 {
        assert!(matches!(forge.set_status(&failure()).await, Err(ForgeError::RateLimited)));
    }
    assert_eq!(requests.lock().unwrap().len(), 3);
}

#[test]
fn a_rate_limit_lasts_as_long_as_the_forge_says() {
    let pause = |status, headers: &[(&str, &str)]| {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        rate_limit(StatusCode::from_u16(status).unwrap(), &headers, "", 1_000).map(|pause| pause.as_secs())
    };
    assert_eq!(pause(429, &[("retry-after", "7")]), Some(7));
    assert_eq!(pause(429, &[("retry-after", "999999")]), Some(3_600));
    assert_eq!(pause(403, &[("x-ratelimit-remaining", "0"), ("x-ratelimit-reset", "1300")]), Some(300));
    assert_eq!(
        pause(403, &[("x-ratelimit-remaining", "9"), ("x-ratelimit-reset", "1300")]),
        None,
        "a missing permission"
    );
}

#[tokio::test]
async fn the_pull_requests_of_bots_count_as_those_of_outsiders() {
    let pull = |(login, kind, branch): (&str, &str, &str)| {
        json!({ "number": 7, "state": "open", "user": { "login": login, "type": kind },
            "head": { "ref": branch, "sha": SHA, "repo": { "id": 3 } }, "base": { "ref": "main", "repo": { "id": 3 } } })
    };
    let pulls = [
        ("abbot", "User", "topic"),
        ("Copilot", "Bot", "topic"),
        ("dependabot[bot]", "", "topic"),
        ("project_12_bot_4f", "", "topic"),
        ("updates", "User", "renovate/serde"),
    ];
    let (mut forge, _) = forge(ForgeKind::GitHub, vec![(200, json!(pulls.map(pull)))]).await;
    let trusted = Vec::from_iter(forge.open_pulls("main").await.unwrap().iter().map(|pull| pull.branch.is_some()));
    assert_eq!(trusted, [true, false, false, false, false]);
}

#[tokio::test]
async fn the_permission_for_statuses_is_tried_on_no_real_commit() {
    for (status, is_allowed) in [(422, true), (403, false), (404, false)] {
        let (mut forge, requests) = forge(ForgeKind::GitHub, vec![(status, json!({}))]).await;
        assert_eq!(forge.may_set_statuses().await, is_allowed, "{status}");
        assert!(requests.lock().unwrap()[0].starts_with(&format!("POST /repo/statuses/{} ", "0".repeat(40))));
    }
}

#[tokio::test]
async fn the_permission_for_comments_is_tried_on_no_real_pull_request() {
    for (kind, path) in [(ForgeKind::GitHub, "pulls"), (ForgeKind::Gitea, "issues/0/comments")] {
        for (status, is_allowed) in [(422, true), (404, true), (403, false)] {
            let (mut forge, requests) = forge(kind, vec![(status, json!({}))]).await;
            assert_eq!(forge.may_comment().await, is_allowed, "{status}");
            assert_eq!(requests.lock().unwrap()[0], format!("POST /repo/{path} {{}}"));
        }
    }
}
