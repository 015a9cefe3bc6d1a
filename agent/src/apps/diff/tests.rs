use pontoon_model::Digest;

use super::*;
use crate::testing::{assignment, spec};

const NOW: Timestamp = Timestamp(100_000);
const LATER: Timestamp = Timestamp(100_001);

fn container(id: u64, state: State) -> Container {
    Container { servo: ServoId(id), origin: Some(Origin::of(&spec(id))), state }
}

fn drain() -> Desired {
    Desired::Drain { since_version: 1, since: NOW }
}

fn stop(id: u64) -> Action {
    Action::Stop { servo: ServoId(id), grace: spec(id).grace }
}

#[test]
fn each_desired_state_and_actual_state_give_the_right_action() {
    let states = [
        None,
        Some(State::Busy),
        Some(State::Running),
        Some(State::Ended { retry_at: NOW }),
        Some(State::Ended { retry_at: LATER }),
        Some(State::Failed { retry_at: NOW }),
        Some(State::Failed { retry_at: LATER }),
        Some(State::Spent),
    ];
    let (start, restart, gone) =
        (Some(Action::Start(ServoId(1))), Some(Action::Restart(ServoId(1))), Some(Action::Gone(ServoId(1))));
    let halt = Some(stop(1));
    let n = None;
    #[rustfmt::skip]
    let table = [
        // desired, one-off: absent, busy, running, ended, ended lately, failed, failed lately, spent
        (Desired::Run, false, [&start, &n, &n, &restart, &n, &start, &n, &n]),
        (Desired::Run, true, [&start, &n, &n, &n, &n, &n, &n, &n]),
        (drain(), false, [&gone, &n, &n, &n, &n, &n, &n, &n]),
        (Desired::Stop, false, [&gone, &n, &halt, &halt, &halt, &halt, &halt, &halt]),
        (Desired::Stop, true, [&gone, &n, &halt, &halt, &halt, &halt, &halt, &halt]),
    ];
    for (desired, one_off, expected) in table {
        let mut wanted = spec(1);
        wanted.desired = desired;
        wanted.one_off = one_off;
        let want = assignment(vec![wanted]);
        for (state, action) in states.iter().zip(expected) {
            let have: Vec<Container> = state.iter().map(|state| container(1, *state)).collect();
            let actions = diff(&want, &have, NOW);
            assert_eq!(actions, action.clone().into_iter().collect::<Vec<_>>(), "{desired:?} {one_off} {state:?}");
        }
    }
}

#[test]
fn a_servo_that_is_not_assigned_is_stopped() {
    let have =
        [container(1, State::Running), container(2, State::Ended { retry_at: LATER }), container(3, State::Busy)];
    let halt = |id| Action::Stop { servo: ServoId(id), grace: GRACE_UNKNOWN };
    assert_eq!(diff(&assignment(Vec::new()), &have, NOW), [halt(1), halt(2)]);
}

#[test]
fn a_container_with_the_same_id_but_another_origin_is_replaced() {
    let mut other = container(1, State::Running);
    other.origin.as_mut().unwrap().bundle = Digest::of(b"other");
    let want = assignment(vec![spec(1)]);
    assert_eq!(diff(&want, &[other], NOW), [stop(1)]);
    assert_eq!(diff(&want, &[], NOW), [Action::Start(ServoId(1))]);
}

#[test]
fn a_container_without_readable_origin_is_kept() {
    let mut unknown = container(1, State::Running);
    unknown.origin = None;
    assert_eq!(diff(&assignment(vec![spec(1)]), &[unknown], NOW), []);
}

#[test]
fn the_backoff_doubles_up_to_a_minute() {
    let waits: Vec<u64> = (1..=8).map(|crashes| restart_wait(crashes).as_secs()).collect();
    assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
    assert_eq!(restart_wait(u32::MAX), RESTART_MOST);
}

#[test]
fn a_servo_that_replaces_another_is_prepared_first_and_starts_when_that_one_has_ended() {
    let mut new = spec(2);
    new.replaces = Some(ServoId(1));
    let with_old = |desired| assignment(vec![ServoSpec { desired, ..spec(1) }, new.clone()]);
    let (prepared, running) = (container(2, State::Prepared), container(1, State::Running));
    let (prepare, start) = (Action::Prepare(ServoId(2)), Action::Start(ServoId(2)));

    assert_eq!(diff(&with_old(Desired::Run), std::slice::from_ref(&running), NOW), std::slice::from_ref(&prepare));
    assert_eq!(diff(&with_old(Desired::Run), &[running.clone(), prepared.clone()], NOW), []);
    assert_eq!(diff(&with_old(drain()), &[running.clone(), prepared.clone()], NOW), []);
    assert_eq!(diff(&with_old(Desired::Stop), &[running, prepared.clone()], NOW), [stop(1)]);
    assert_eq!(diff(&with_old(Desired::Stop), &[container(1, State::Busy), prepared.clone()], NOW), []);
    assert_eq!(
        diff(&with_old(Desired::Stop), std::slice::from_ref(&prepared), NOW),
        [Action::Gone(ServoId(1)), start.clone()]
    );
    assert_eq!(diff(&assignment(vec![new.clone()]), &[prepared], NOW), std::slice::from_ref(&start));
    // After a restart of the agent, it is not known to be prepared any more.
    assert_eq!(diff(&assignment(vec![new.clone()]), &[], NOW), [start]);
    let failed = container(2, State::Failed { retry_at: NOW });
    assert_eq!(diff(&with_old(Desired::Run), &[container(1, State::Running), failed], NOW), [prepare]);
}

#[test]
fn only_a_servo_that_can_overlap_starts_before_the_old_container_is_removed() {
    let have = [container(1, State::Exited), container(2, State::Prepared)];
    let actions = |container_suffix| {
        let new = ServoSpec { replaces: Some(ServoId(1)), container_suffix, ..spec(2) };
        diff(&assignment(vec![ServoSpec { desired: Desired::Stop, ..spec(1) }, new]), &have, NOW)
    };
    assert_eq!(actions(Some("shop.web".into())), [Action::Start(ServoId(2))]);
    assert_eq!(actions(None), []);
}

#[test]
fn a_servo_with_volumes_starts_only_after_its_predecessor_has_ended() {
    let mut new = spec(2);
    new.volumes =
        [("/data".into(), pontoon_model::VolumeMount { folder: "shop/data.1".into(), must_exist: false })].into();
    let starts = |old: Option<Desired>, have: &[Container]| {
        // A deploy may rename the process type.
        let old = old.map(|desired| ServoSpec { desired, process: "former".parse().unwrap(), ..spec(1) });
        diff(&assignment(old.into_iter().chain([new.clone()]).collect()), have, NOW).contains(&Action::Start(new.id))
    };
    for old in [Some(drain()), Some(Desired::Stop), None] {
        assert!(!starts(old, &[container(1, State::Running)]) && !starts(old, &[container(1, State::Busy)]), "{old:?}");
        assert!(starts(old, &[]), "{old:?}");
    }
    assert!(starts(Some(Desired::Run), &[container(1, State::Running)]), "the app was scaled to two");
}

#[test]
fn a_service_starts_on_a_volume_only_after_another_service_that_is_being_stopped_has_left_it() {
    let group = pontoon_model::GroupSpec { name: "wiki".parse().unwrap(), aliases: [].into(), local_names: [].into() };
    let mount = pontoon_model::VolumeMount { folder: "wiki/data.1".into(), must_exist: true };
    let service = |id, app: &str| ServoSpec {
        app: app.parse().unwrap(),
        group: Some(group.clone()),
        volumes: [("/data".into(), mount.clone())].into(),
        ..spec(id)
    };
    let (old, new) = (service(1, "wiki-db"), service(2, "wiki-postgres"));
    let have = [Container { origin: Some(Origin::of(&old)), ..container(1, State::Running) }];
    let starts = |desired: Option<Desired>| {
        let old = desired.map(|desired| ServoSpec { desired, ..old.clone() });
        diff(&assignment(old.into_iter().chain([new.clone()]).collect()), &have, NOW).contains(&Action::Start(new.id))
    };
    assert_eq!([None, Some(Desired::Stop), Some(Desired::Run)].map(starts), [false, false, true]);
}
