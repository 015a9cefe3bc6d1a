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
