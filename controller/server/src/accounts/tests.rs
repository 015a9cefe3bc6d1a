//! Signing in, through the API.

mod github;
pub(super) mod oidc;

use std::time::Duration;

use http_body_util::BodyExt;
use pontoon_api::accounts::OneTimeCode;
use pontoon_api::accounts::sign_in::{NewSession, device_code};
use pontoon_api::{Call, call};
use pontoon_kit::clock;
use pontoon_model::accounts::{Email, Pending};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::fixture::{Answered, ELECTED, Fixture, HERE, TOKEN, from_json, parsed};

const PASSWORD: &str = "boats float in rows";

fn email(name: &str) -> Email {
    parsed(format!("{name}@example.org"))
}

fn sign_in(credentials: Value) -> Call<NewSession> {
    call::sign_in(&from_json(json!({"credentials": credentials})))
}

fn with_password(name: &str, password: &str) -> Call<NewSession> {
    sign_in(json!({"method": "password", "email": email(name), "password": password}))
}

fn accept(link: &str, password: &str) -> Call<NewSession> {
    sign_in(json!({"method": "invitation", "code": link.split_once("code=").unwrap().1, "password": password}))
}

fn code(text: impl ToString) -> OneTimeCode {
    OneTimeCode { code: text.to_string() }
}

impl Fixture {
    pub(crate) async fn call_as<T>(&self, token: &str, call: Call<T>) -> Answered {
        let request = call.into_request();
        let body = request.body().map(|body| serde_json::from_slice(body).unwrap());
        self.ask(request.method(), request.target(), Some(token), body, HERE).await
    }

    pub(crate) async fn ok<T: DeserializeOwned>(&self, token: &str, call: Call<T>) -> T {
        let answer = self.call_as(token, call).await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        from_json(answer.body)
    }

    pub(crate) async fn refuses<T>(&self, token: &str, call: Call<T>, part: &str) {
        let answer = self.call_as(token, call).await;
        assert!(answer.status >= 400 && answer.message().contains(part), "not {part:?}: {}", answer.body);
    }

    /// Invites somebody, and returns the first session.
    pub(crate) async fn person(&self, name: &str, roles: Value) -> String {
        let invitation =
            self.ok(TOKEN, call::invite_user(&from_json(json!({"email": email(name), "roles": roles})))).await;
        self.ok("", accept(&invitation.link, PASSWORD)).await.token
    }

    pub(crate) async fn sign_in(&self, name: &str) -> NewSession {
        self.ok("", with_password(name, PASSWORD)).await
    }

    /// Returns the code that was used, the next one, and a recovery code.
    pub(crate) async fn enable_totp(&self, session: &str) -> [String; 3] {
        let (key, now) = (self.ok(session, call::show_totp_key()).await, clock::unix_millis() / 1000);
        let [used, next] =
            [now, now + 30].map(|time| totp_rs::Totp::from_url(&key.url).unwrap().generate(time).to_string());
        let mut recovery =
            self.ok(session, call::enable_totp(&from_json(json!({"secret": key.secret, "code": used})))).await;
        [used, next, recovery.remove(0)]
    }

    pub(crate) async fn with_address() -> Self {
        let api = Self::with_apps().await;
        api.refuses(TOKEN, call::set_dashboard(&Default::default()), "has no certificate").await;
        api.ok(TOKEN, call::set_dashboard(&from_json(json!({"behind_proxy": true})))).await;
        api
    }
}

#[tokio::test]
async fn a_link_works_once_and_a_new_password_ends_other_sessions() {
    let api = Fixture::with_apps().await;
    let old = api.person("dev", json!({})).await;
    let link = api.ok(TOKEN, call::reset_user(&email("dev"), &Default::default())).await.link;
    api.refuses(&old, call::show_account(), "was revoked").await;
    api.refuses("", with_password("dev", PASSWORD), "is wrong").await;
    api.refuses("", accept(&link, "short"), "needs 12 to").await;
    let first = api.ok("", accept(&link, PASSWORD)).await.token;
    api.refuses("", accept(&link, PASSWORD), "was already used").await;

    let second = api.sign_in("dev").await.token;
    let change =
        |current: &str| call::change_password(&from_json(json!({"current": current, "new": "ferries cross at dawn"})));
    api.refuses(&second, change("a guess"), "current password is wrong").await;
    api.ok(&second, change(PASSWORD)).await;
    api.refuses(&first, call::show_account(), "was revoked").await;
    assert_eq!(api.ok(&second, call::list_sessions()).await.len(), 1);
}

#[tokio::test]
async fn guesses_get_the_same_answers_with_and_without_an_account() {
    let api = Fixture::with_apps().await;
    api.person("dev", json!({})).await;
    api.person("colleague", json!({})).await;
    for name in ["dev", "nobody"] {
        for _ in 0..5 {
            api.refuses("", with_password(name, "a guess"), "address or the password is wrong").await;
        }
        api.refuses("", with_password(name, PASSWORD), "too many wrong attempts").await;
    }
    api.sign_in("colleague").await;
    api.refuses("", with_password("dev", &"x".repeat(20_000)), "at most 16 KiB").await;
    let records = api.ok(TOKEN, call::show_audit(&Default::default())).await.records;
    assert_eq!(records.iter().filter(|record| record.user == Some(email("dev")) && record.status == 401).count(), 5);
}

#[tokio::test]
async fn a_required_second_factor_comes_first_and_each_code_works_once() {
    let api = Fixture::with_apps().await;
    let session = api.person("root", json!({"admin": true})).await;
    let token = api.ok(&session, call::create_token(&from_json(json!({"scopes": ["admin"]})))).await.token;
    api.ok(TOKEN, call::change_sign_in(&from_json(json!({"require_totp": true})))).await;
    for either in [&session, &token] {
        api.refuses(either, call::list_apps(), "has no second factor").await;
    }
    api.refuses(&token, call::show_totp_key(), "a token cannot do this").await;
    let [used, next, recovery] = api.enable_totp(&session).await;
    api.ok(&token, call::list_apps()).await;

    let half = api.sign_in("root").await;
    assert_eq!(half.pending, Some(Pending::Code));
    api.refuses(&half.token, call::enter_code(&code(used)), "already used").await;
    let whole = api.ok(&half.token, call::enter_code(&code(&next))).await.token;
    api.ok(&whole, call::list_users()).await;
    api.refuses(&half.token, call::show_account(), "was revoked").await;

    let half = api.sign_in("root").await.token;
    api.refuses(&half, call::enter_code(&code(next)), "already used").await;
    for n in 0..6 {
        api.refuses(&half, call::enter_code(&code("12345")), if n < 5 { "code is wrong" } else { "too many" }).await;
    }
    api.ok(&half, call::enter_code(&code(recovery.to_uppercase()))).await;
    api.refuses(&api.sign_in("root").await.token, call::enter_code(&code(recovery)), "too many").await;
}

#[tokio::test]
async fn losing_a_role_or_the_account_ends_streams_and_tokens() {
    let api = Fixture::with_apps().await;
    let removals =
        [call::remove_member(&parsed("default"), &email("one")), call::remove_user(&email("two"), &Default::default())];
    for ((name, part), removal) in [("one", "there is no app"), ("two", "was revoked")].into_iter().zip(removals) {
        let session = api.person(name, json!({"projects": {"default": "developer"}})).await;
        let token = api.ok(&session, call::create_token(&from_json(json!({"scopes": ["deploy:shop"]})))).await.token;
        api.ok(&token, call::show_env(&parsed("shop"))).await;
        api.refuses(&token, call::show_env(&parsed("blog")), "this needs deploy:blog").await;
        let stream = api.open("GET", "/v1/events", Some(&session), None, HERE).await;
        assert_eq!(stream.status(), 200);
        api.ok(TOKEN, removal).await;
        tokio::time::timeout(ELECTED, stream.into_body().collect()).await.expect("it ends").unwrap();
        api.refuses(&token, call::show_env(&parsed("shop")), part).await;
    }
}

#[tokio::test]
async fn a_terminal_gets_one_session_for_its_code_and_an_onlooker_none() {
    let api = Fixture::with_apps().await;
    let (session, shown) = (api.person("dev", json!({})).await, device_code("secret"));
    let poll = |secret: &str| sign_in(json!({"method": "device", "secret": secret}));
    api.refuses("", poll("secret"), "nobody has approved").await;
    let terminal = async {
        api.api.cluster.until(Duration::from_secs(5), |state| state.user(&email("dev"))?.device).await.unwrap();
        api.refuses("", poll(&shown), "nobody has approved").await;
        api.ok("", poll("secret")).await
    };
    let (_, new) = tokio::join!(api.ok(&session, call::approve_device(&code(shown.to_lowercase()))), terminal);
    assert_eq!((new.user, new.pending), (email("dev"), None));
    api.refuses("", poll("secret"), "nobody has approved").await;
}

#[tokio::test]
async fn tickets_go_only_to_the_balancers_of_ones_own_apps() {
    let api = Fixture::with_address().await;
    let rotate = |state: &pontoon_core::State| {
        let key = api.api.cluster.sealing.seal(state.trust(), &pontoon_model::SecretPlace::EdgeKeys, "key")?;
        Ok(pontoon_core::command::RotateEdgeKeys { follows: None, key })
    };
    api.api.cluster.propose_sealed(crate::rest::extract::Key::none(), rotate).await.unwrap();
    api.ok(TOKEN, call::change_access(&parsed("shop"), &from_json(json!({"members": true})))).await;
    let member = api.person("dev", json!({"projects": {"default": "viewer"}})).await;
    let enter = |url: &str| call::enter_app(&from_json(json!({"url": url, "challenge": "0".repeat(64)})));
    let url = api.ok(&member, enter("https://shop.localhost/a?b")).await;
    assert!(url.starts_with("https://shop.localhost/.pontoon/sign-in/") && url.ends_with("/a?b"), "{url}");
    for url in [
        "https://example.org/",
        "https://shop.localhost@example.org/",
        "http://shop.localhost:20001/",
        "javascript://shop.localhost/",
        "https://blog.localhost/",
    ] {
        api.refuses(&member, enter(url), "belongs to no app").await;
    }
    api.refuses(&api.person("outsider", json!({})).await, enter("https://shop.localhost/"), "belongs to no app").await;
}

#[tokio::test]
async fn an_invitation_names_its_roles_and_removes_none_unasked() {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    let invite = |admin: bool, replace: bool| {
        call::invite_user(&from_json(json!({"email": email("ana"), "roles": {"admin": admin}, "replace": replace})))
    };
    assert!(api.ok(TOKEN, invite(true, false)).await.roles.unwrap().admin);
    api.refuses(TOKEN, invite(false, false), "would remove (cluster admin)").await;
    assert!(api.ok(TOKEN, invite(false, true)).await.roles.unwrap().is_empty());
}
