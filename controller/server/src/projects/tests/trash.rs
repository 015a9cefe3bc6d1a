//! Who may see, restore and purge what a project has deleted.

use pontoon_api::call;
use serde_json::json;

use crate::fixture::{Fixture, TOKEN, from_json, parsed};

/// Returns the session of the project's admin.
async fn project_with_admin(api: &Fixture, project: &str) -> String {
    api.ok(TOKEN, call::create_project(&from_json(json!({"project": project})))).await;
    api.person(project, json!({"projects": {project: "admin"}})).await
}

#[tokio::test]
async fn only_its_project_gets_an_app_back_and_no_token_purges_it() {
    let api = super::cluster().await;
    let (ours, theirs) = (project_with_admin(&api, "ours").await, project_with_admin(&api, "theirs").await);
    api.ok(&ours, call::create_app(&from_json(json!({"name": "site", "project": "ours"})))).await;
    api.ok(&ours, call::destroy_app(&parsed("site"))).await;
    let id = api.ok(&ours, call::list_trash()).await[0].id;
    assert!(api.ok(&theirs, call::list_trash()).await.is_empty());
    api.refuses(&theirs, call::undelete(id), "is not in the trash").await;

    let purge = |code: &str| call::purge(id, &from_json(json!({"code": code})));
    assert!(api.call_as(TOKEN, purge("123456")).await.status >= 400);
    // As whoever has an admin token can.
    let admin = api.person("new", json!({"admin": true})).await;
    let [_, next, _] = api.enable_totp(&admin).await;
    api.refuses(&admin, purge(&next), "48 hours old").await;

    api.ok(&ours, call::undelete(id)).await;
    assert_eq!(api.state().app(&parsed("site")).unwrap().project, Some(parsed("ours")));
}

#[tokio::test]
async fn a_project_comes_back_with_its_members() {
    let api = super::cluster().await;
    let ours = project_with_admin(&api, "ours").await;
    let create = || call::create_app(&from_json(json!({"name": "site", "project": "ours"})));
    api.ok(TOKEN, call::destroy_project(&parsed("ours"), &from_json(json!({})))).await;
    assert!(api.call_as(&ours, create()).await.status >= 400);
    let id = api.ok(TOKEN, call::list_trash()).await[0].id;
    api.ok(TOKEN, call::undelete(id)).await;
    api.ok(&ours, create()).await;
}

#[tokio::test]
async fn a_project_gives_no_role_to_a_later_account_of_a_member_who_was_removed() {
    let api = super::cluster().await;
    let ours = project_with_admin(&api, "ours").await;
    let email = api.ok(&ours, call::show_own_token()).await.user.unwrap();
    api.ok(TOKEN, call::destroy_project(&parsed("ours"), &from_json(json!({})))).await;
    api.ok(TOKEN, call::remove_user(&email, &Default::default())).await;
    let later = api.person("ours", json!({})).await;
    let id = api.ok(TOKEN, call::list_trash()).await[0].id;
    api.ok(TOKEN, call::undelete(id)).await;
    let create = call::create_app(&from_json(json!({"name": "site", "project": "ours"})));
    assert_eq!(api.call_as(&later, create).await.status, 403);
}

#[tokio::test]
async fn a_project_that_has_come_back_sees_no_events_of_its_namesake() {
    let api = super::cluster().await;
    let remove = || call::destroy_project(&parsed("ours"), &from_json(json!({})));
    let create = |app: &str| call::create_app(&from_json(json!({"name": app, "project": "ours"})));
    let ours = project_with_admin(&api, "ours").await;
    api.ok(TOKEN, remove()).await;
    let id = api.ok(TOKEN, call::list_trash()).await[0].id;
    api.ok(TOKEN, call::create_project(&from_json(json!({"project": "ours"})))).await;
    api.ok(TOKEN, create("theirs")).await;
    api.ok(TOKEN, call::destroy_app(&parsed("theirs"))).await;
    api.ok(TOKEN, remove()).await;

    api.ok(TOKEN, call::undelete(id)).await;
    api.ok(&ours, create("site")).await;
    api.ok(&ours, call::change_labels(&parsed("site"), &from_json(json!({"set": {"last": "one"}})))).await;
    assert!(!json!(api.events(&ours).await).to_string().contains("theirs"));
    assert!(api.ok(&ours, call::list_trash()).await.is_empty());
}

#[tokio::test]
async fn status_names_an_old_password_and_the_trash_replaces_it_also_before_an_upgrade_is_finalized() {
    let upgraded = Fixture::upgraded_from(7).await;
    upgraded.add_host("nas", "attic").await;
    for api in [upgraded, super::cluster().await] {
        let site = parsed("site");
        let set = |app: &str, name: &str, value: &str| {
            call::change_env(&parsed(app), &from_json(json!({"set": {name: value}})))
        };
        let is_named = async || api.run(call::show_status()).await.1.to_string().contains("old_password");
        api.ok(TOKEN, call::create_app(&from_json(json!({"name": "site"})))).await;
        api.ok(TOKEN, call::create_service(&from_json(json!({"name": "db", "kind": "postgres"})))).await;
        let attach = json!({"set": {"db": {"app": "db", "variable": "URL"}}});
        api.ok(TOKEN, call::change_links(&site, &from_json(attach))).await;
        let url = api.ok(TOKEN, call::show_env(&site)).await["URL"].clone();
        api.ok(TOKEN, set("site", "QUEUE", &format!("{url}_queue"))).await;
        assert!(!is_named().await);
        api.ok(TOKEN, set("db", "SERVICE_PASSWORD", "second")).await;
        assert!(is_named().await);

        api.ok(TOKEN, call::destroy_app(&site)).await;
        let id = api.ok(TOKEN, call::list_trash()).await[0].id;
        api.ok(TOKEN, call::undelete(id)).await;
        let env = api.ok(TOKEN, call::show_env(&site)).await;
        assert!(env["URL"].contains(":second@") && env["QUEUE"] == format!("{}_queue", env["URL"]), "{env:?}");
        assert!(!is_named().await);
    }
}
