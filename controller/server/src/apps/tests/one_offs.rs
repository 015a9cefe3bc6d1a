//! Tests the start of one-offs.

use pontoon_api::call;
use pontoon_core::command::{ApplyPlan, DescribeHost, StartVolumeTask};
use pontoon_core::{Op, level};
use pontoon_model::{Adoption, AppName, HostFacts, Incarnation, VolumeAction};
use serde_json::{Value, json};

use crate::apps::testing::{apply, cluster};
use crate::fixture::{Fixture, code, from_json, parsed};

#[tokio::test]
async fn a_one_off_is_told_to_ask_again_while_an_adoption_runs() {
    let (shop, (state, now)): (AppName, _) = (parsed("shop"), cluster("0 0 29 2 *"));
    let mut state = state.at_level(level::NEWEST);
    let deployment = state.app(&shop).unwrap().deployment.unwrap();
    let version = state.deployment(deployment).unwrap().version;
    apply(&mut state, now, ApplyPlan { ops: vec![Op::FinishDeployment { deployment, version }] });
    let facts = HostFacts { privileged: true, level: level::NEWEST, ..HostFacts::default() };
    apply(&mut state, now, DescribeHost { host: parsed("a"), incarnation: Incarnation(1), facts });
    // No leader task runs, so it never ends.
    apply(&mut state, now, StartVolumeTask::new(shop.clone(), VolumeAction::Adopt(Adoption::automatic(shop.clone()))));
    let api = Fixture::start_with(Some(state)).await;

    let run = async |body: Value| api.run(call::run_one_off(&shop, &from_json(body))).await;
    let (live, in_release, job) = tokio::join!(
        run(json!({"command": "ls"})),
        run(json!({"command": "ls", "release": 1})),
        api.run(call::run_job(&shop, &parsed("tidy")))
    );
    for answer in [live, in_release, job] {
        assert_eq!((code(&answer), &answer.1["error"]["adopting"]), ((409, "conflict"), &json!([])), "{answer:?}");
    }
}

#[tokio::test]
async fn a_one_off_is_not_told_to_ask_again_after_another_conflict() {
    let api = Fixture::with_apps().await;
    let answer = api.run(call::run_one_off(&parsed("shop"), &from_json(json!({"command": "ls"})))).await;
    assert_eq!((code(&answer), answer.1["error"].get("adopting")), ((409, "conflict"), None), "{answer:?}");
}
