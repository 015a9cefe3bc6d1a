//! The actions of refusals and of finished operations, and who is offered any.

use pontoon_api::operations::Operation;
use pontoon_api::query::AppQuery;
use pontoon_api::{ErrorBody, Status, call};
use pontoon_core::command::*;
use pontoon_model::*;
use pontoon_proto::HostUsage;
use pontoon_proto::observed::{Observed, Symptom};

use super::scene::{Scene, db, shop};
use super::{apps, volumes};
use crate::fixture::{HERE, TOKEN, from_json, parsed};

#[tokio::test]
async fn each_obstacle_to_a_removal_is_lifted_by_its_action_before_a_name_is_typed() {
    let mut scene = Scene::start().await;
    scene.create_database();
    scene.apply(ProtectApp { app: db(), is_protected: true });
    scene.apply(AdoptSealingKey { follows: None, id: SealingKeyId(1) });
    let mut titles = Vec::new();
    for _ in 0..2 {
        let page = scene.page(TOKEN, "/apps/db/settings").await;
        let (status, body) = scene.api.run(call::destroy_app(&db())).await;
        scene.forget_proposed();
        let offer = from_json::<ErrorBody>(body).error.actions.remove(0);
        assert!(status == 409 && page.contains(&offer.title), "{page}");
        assert!(!page.contains("typed_name") && !page.contains("<code>pontoon "), "{page}");
        scene.take(&offer).await;
        titles.push(offer.title);
    }
    titles.sort();
    assert_eq!(titles, ["Detach it from shop", "Unlock db"]);
    assert!(scene.page(TOKEN, "/apps/db/settings").await.contains("typed_name"));
    assert_eq!(scene.api.run(call::destroy_app(&db())).await.0, 200);
}

#[tokio::test]
async fn the_lock_of_a_project_is_lifted_by_the_action_of_its_refusal() {
    let (mut scene, team) = (Scene::start().await, parsed::<ProjectName>("team"));
    scene.apply(CreateProject { project: team.clone(), copy: None });
    scene.publish();
    scene.api.run(call::lock_project(&team, &pontoon_api::apps::Lock { locked: true })).await;
    scene.carry_out();
    scene.publish();
    let destroy = || call::destroy_project(&team, &Default::default());
    let refusal = from_json::<ErrorBody>(scene.api.run(destroy()).await.1).error;
    scene.forget_proposed();
    scene.take(&refusal.actions[0]).await;
    scene.publish();
    assert_eq!(scene.api.run(destroy()).await.0, 200);
}

#[tokio::test]
async fn no_undo_is_offered_while_the_replaced_data_is_on_a_lost_host() {
    let mut scene = Scene::start().await;
    volumes::only_a_snapshot_is_left(&mut scene);
    let snapshot = scene.sim.state.copies_of(&shop()).unwrap().snapshots.last().unwrap().number;
    scene.run_task(&shop(), VolumeAction::restore(snapshot, None));
    scene.publish();
    let operations: Vec<Operation> = from_json(scene.api.run(call::list_operations(&AppQuery::ALL)).await.1);
    let restore = operations.iter().find(|one| !one.undo.is_empty()).unwrap();
    assert!(restore.actions.is_empty() && restore.undo[0].contains("only if that returns"), "{restore:?}");
}

#[tokio::test]
async fn the_dashboard_asks_before_written_files_are_dismissed() {
    let mut scene = Scene::start().await;
    apps::files_block_a_renewal(&mut scene);
    let page = scene.page(TOKEN, "/apps/shop").await;
    assert!(page.contains("Each deploy and restart then deletes these files"), "{page}");
}

#[tokio::test]
async fn a_token_for_one_app_gets_the_severe_findings_of_that_app_alone() {
    let mut scene = Scene::start().await;
    scene.deploy();
    scene.apply(CreateApp { name: parsed("blog") });
    let symptoms = [Symptom::PageFails { path: "/".into(), status: 500 }].into();
    let observed = [(scene.servos()[0].id, Observed { symptoms, ..Observed::default() })].into();
    scene.api.api.usage.record(&parsed("a"), HostUsage { observed, ..HostUsage::default() });
    for (app, is_shown) in [("shop", true), ("blog", false)] {
        scene.add_token(app, &format!("deploy:{app}"));
        assert_eq!(scene.page(app, "/").await.contains("it has severe findings"), is_shown, "{app}");
    }
}

#[tokio::test]
async fn the_failover_of_second_copies_is_stale_until_the_leader_has_recorded_the_sites() {
    let mut scene = Scene::start().await;
    for (failover, is_stale) in [(None, true), (Some(Failover::Manual), false)] {
        scene.apply(NoteSites { sites: Sites { failover, ..Sites::default() } });
        scene.publish();
        assert_eq!(scene.api.run(call::show_second_copies()).await.1["is_failover_stale"], is_stale);
    }
}

#[tokio::test]
async fn a_setting_that_the_file_overrides_is_not_offered() {
    let mut scene = Scene::start().await;
    scene.deploy_with(|settings| {
        settings.effective =
            [(SettingKey::Port, Setting { value: "80".into(), origin: SettingOrigin::Manifest })].into();
    });
    let is_offered = |key| scene.sim.state.would_accept(&Action::SetSetting { app: shop(), key, value: None });
    assert_eq!([SettingKey::Port, SettingKey::Health].map(is_offered), [false, true]);
}

#[tokio::test]
async fn the_undo_of_a_restore_names_its_time_and_brings_back_every_write() {
    let mut scene = Scene::start().await;
    scene.deploy_with_volume();
    scene.run_task(&shop(), VolumeAction::Snapshot);
    let snapshot = scene.sim.state.copies_of(&shop()).unwrap().snapshots.last().unwrap().number;
    let live = |scene: &Scene| scene.sim.disks.live(&scene.sim.state, &shop());
    let before = live(&scene);
    scene.run_task(&shop(), VolumeAction::restore(snapshot, None));
    assert!(!before.is_subset(live(&scene)));

    let page = scene.page(TOKEN, "/apps/shop/data").await;
    let operations: Vec<Operation> = from_json(scene.api.run(call::list_operations(&AppQuery::ALL)).await.1);
    let undo = operations.iter().find_map(|one| one.actions.first()).unwrap();
    assert!(undo.title.starts_with("Undo: go back to 2") && page.contains(&undo.title), "{undo:?}");
    scene.take(undo).await;
    assert!(before.is_subset(live(&scene)));
}

#[tokio::test]
async fn who_may_not_take_an_action_learns_whom_to_ask() {
    let mut scene = Scene::start().await;
    volumes::a_snapshot_fails(&mut scene);
    scene.apply(ProtectApp { app: shop(), is_protected: true });
    for (scope, is_offered) in [("deploy:shop", true), ("deploy-only:shop", false), ("read", false)] {
        let token = format!("a token with the scope {}", scope.replace(':', " ")).replace(' ', "-");
        scene.add_token(&token, scope);
        let page = scene.page(&token, "/").await;
        let status: Status = from_json(scene.api.ask("GET", "/v1/status", Some(&token), None, HERE).await.body);
        let problem = status.problem_details.iter().find(|one| one.message.contains("snapshot failed")).unwrap();
        let asks = problem.to_string().ends_with("”, ask a developer of the project default");
        assert_eq!([!problem.actions.is_empty(), !asks, page.contains("/action?")], [is_offered; 3], "{scope}");
        assert!(status.problems.contains(&problem.to_string()) && !page.contains("<code>pontoon volume"), "{page}");
    }
    let token = Some("a-token-with-the-scope-deploy-shop");
    let refused = scene.api.ask("DELETE", "/v1/apps/shop/volumes/data", token, None, HERE).await;
    assert!(refused.message().ends_with("ask an admin of the project default"), "{}", refused.body);
    assert_eq!(refused.body["error"].get("actions"), None);
}

#[tokio::test]
async fn a_failover_of_an_old_page_is_refused_once_the_host_is_back() {
    let mut scene = Scene::start().await;
    volumes::a_replica_is_left(&mut scene);
    let page = scene.page(TOKEN, "/").await;
    let review = page.split('"').find(|part| part.contains("fail_over")).unwrap().replace("&amp;", "&");
    scene.page(TOKEN, &review).await;
    scene.sim.start_machines();
    scene.sim.settle();
    scene.publish();
    let cookie = format!("pontoon_session={TOKEN}");
    assert_eq!(scene.api.answer(http::Method::GET, &review, &[("cookie", &cookie)]).await.status(), 409);
}
