use expect_test::expect;
use pontoon_core::{Command, Entry, KeyedCommand, command, level};
use pontoon_model::{AppName, HostFacts, IdempotencyKey, Incarnation, Link, RuntimeKind, Traffic};

use super::*;
use crate::apps::testing::{apply, cluster};
use crate::fixture::parsed;
use crate::machines::problems::controllers::tests::row;

/// A balancer in each of the sites `a` and `b`, with the addresses 192.0.2.1 and 192.0.2.2.
fn state() -> State {
    let levels = (2..=level::NEWEST).map(|to| Command::from(command::RaiseFeatureLevel { to }));
    let balancers = [("a", 1), ("b", 2)].map(|(name, last)| {
        let listen = parsed(format!("192.0.2.{last}:80"));
        command::RegisterBalancer { name: parsed(name), site: parsed(name), listen }.into()
    });
    let mut state = State::default();
    for (index, command) in (1..).zip(levels.chain(balancers)) {
        let commands = vec![KeyedCommand { key: IdempotencyKey::of_client(index.into()), command }];
        state.apply(index, &Entry { time: Timestamp(1), commands }).remove(0).unwrap();
    }
    state
}

/// The gaps of the site `a`, and what was not checked.
fn of_a(controllers: Vec<Controller>, connected: &[&str], names: &Resolved) -> (Vec<String>, Vec<String>) {
    let balancers = connected.iter().map(ToString::to_string).collect();
    let reports = MachineReports { controllers, balancers, ..MachineReports::default() };
    let Outages { mut outages, unchecked, .. } = examine(&state(), &reports, names, Timestamp(1));
    let text = |gap: Gap| format!("{}; {}", gap.message, gap.next_step.unwrap());
    (outages.remove(0).gaps.into_iter().map(text).collect(), unchecked)
}

fn voters(sites: &str) -> Vec<Controller> {
    sites.split(' ').enumerate().map(|(at, site)| row(&format!("{site}{at}"), site, "voter")).collect()
}

#[test]
fn a_lost_quorum_says_how_many_controllers_to_add() {
    let gaps = |rows| of_a(rows, &["a", "b"], &Resolved::default()).0.concat();
    for (sites, part) in [
        ("a", "add 2 controllers, each in another site"),
        ("a b", "add a controller in another site: `pontoon machine add root@HOST --site NAME --roles controller`"),
        ("a a b", "1 of 3 controllers are left"),
        ("a a a", "add 4 controllers"),
    ] {
        assert!(gaps(voters(sites)).contains(part), "{sites}: {}", gaps(voters(sites)));
    }
    assert_eq!([gaps(voters("a b c")), gaps(voters("a a b b c"))], ["", ""]);
    let mut one_is_down = voters("a b c");
    one_is_down[2].reachable = false;
    one_is_down.push(row("d", "d", "learner"));
    assert!(gaps(one_is_down).ends_with("start c2 again"));
    let mut one_is_full = voters("a b c");
    one_is_full[1].disk_full = true;
    assert!(gaps(one_is_full).ends_with("free some space on b1"));
    let mut one_waits = voters("a");
    one_waits.push(Controller { wants_vote: true, ..row("b", "b", "learner") });
    assert!(gaps(one_waits).contains("add a controller in another site"));
}

#[test]
fn a_single_server_is_told_to_set_up_backups() {
    let reports = MachineReports { controllers: voters("a"), ..MachineReports::default() };
    let outages = examine(&State::default(), &reports, &Resolved::default(), Timestamp(1)).outages;
    let steps = Vec::from_iter(outages[0].gaps.iter().filter_map(|gap| gap.next_step.as_deref()));
    assert!(matches!(steps[..], [only] if only.starts_with("set up backups")), "{steps:?}");
}

#[test]
fn a_site_is_down_once_none_of_its_roles_answers() {
    let down = |controller_answers, connected: &[&str]| {
        let mut controllers = voters("a b c");
        controllers[0].reachable = controller_answers;
        let balancers = connected.iter().map(ToString::to_string).collect();
        let reports = MachineReports { controllers, balancers, ..MachineReports::default() };
        let all = examine(&state(), &reports, &Resolved::default(), Timestamp(1)).outages;
        all.iter().filter(|one| one.is_down).map(|one| one.site.to_string()).collect::<String>()
    };
    assert_eq!([down(false, &["b"]), down(true, &["b"]), down(false, &["a"])], ["a", "", ""]);
}

#[test]
fn a_balancer_that_is_not_connected_does_not_count() {
    let (gaps, _) = of_a(voters("a b c"), &["a"], &Resolved::default());
    assert!(matches!(&gaps[..], [only] if only.starts_with("no balancer is left")), "{gaps:?}");
}

/// The app `shop` has this domain, and one servo in the site `x`. Its second host is in `a`.
fn with_shop(domain: &str) -> (State, Timestamp) {
    let (mut state, now) = cluster("@daily");
    for to in level::OLDEST + 1..=level::NEWEST {
        apply(&mut state, now, command::RaiseFeatureLevel { to });
    }
    for (name, last) in [("a", 1), ("b", 2)] {
        let listen = parsed(format!("192.0.2.{last}:80"));
        apply(&mut state, now, command::RegisterBalancer { name: parsed(name), site: parsed(name), listen });
    }
    let (capacity, incarnation) = (state.hosts().next().unwrap().capacity, Incarnation(1));
    let (name, site, runtime) = (parsed("spare"), parsed("a"), RuntimeKind::Docker);
    apply(&mut state, now, command::RegisterHost { name, site, incarnation, capacity, runtime });
    apply(&mut state, now, command::AddDomain { app: parsed("shop"), domain: parsed(domain), near: [].into() });
    (state, now)
}

fn all_well() -> MachineReports {
    let balancers = ["a".to_owned(), "b".to_owned()].into();
    MachineReports { controllers: voters("a b c"), balancers, ..MachineReports::default() }
}

/// To the addresses 192.0.2.N.
fn leading(name: &str, lasts: &[u8]) -> Resolved {
    Resolved([(name.to_owned(), lasts.iter().map(|last| [192, 0, 2, *last].into()).collect())].into())
}

/// The verdicts, and then the problems.
fn said(state: &State, reports: &MachineReports, names: &Resolved, now: Timestamp) -> String {
    let verdicts = verdict::all(state, &examine(state, reports, names, now).outages, names);
    let verdicts = verdicts.iter().map(|one| format!("{}: {one}\n", one.survival));
    let problems = problems::find(state, reports, names, now).unwrap();
    verdicts.chain(problems.iter().map(|one| format!("{}: {one}\n", one.kind))).collect()
}

#[test]
fn an_app_survives_only_if_its_name_is_known_to_lead_to_two_sites() {
    let (state, now) = with_shop("shop.example");
    let cases = [&[1, 2][..], &[1, 2, 9], &[1], &[1, 9], &[]];
    expect![[r#"
        survives: shop survives the loss of any site
        survives: shop survives the loss of any site
        fails: shop does not survive the loss of a: no visitor reaches shop.example, which leads only to balancers that are down; add `shop.example A 192.0.2.2` to its DNS. If your DNS or a proxy fails over by itself, run `pontoon http set shop own_failover=on` instead
        name_has_one_site: if a fails, no visitor reaches shop.example, which leads only to balancers that are down; add `shop.example A 192.0.2.2` to its DNS. If your DNS or a proxy fails over by itself, run `pontoon http set shop own_failover=on` instead
        uncertain: shop may not survive the loss of a site: shop.example leads to 192.0.2.9, which is not known as the address of a balancer; point that name to the balancers of two sites. If your DNS or a proxy fails over by itself, run `pontoon http set shop own_failover=on` instead
        uncertain: shop may not survive the loss of a site: shop.example could not be resolved; point that name to the balancers of two sites. If your DNS or a proxy fails over by itself, run `pontoon http set shop own_failover=on` instead
    "#]]
        .assert_eq(&cases.map(|lasts| said(&state, &all_well(), &leading("shop.example", lasts), now)).concat());
}

#[test]
fn an_address_whose_balancer_is_down_does_not_count() {
    let (mut state, now) = with_shop("shop.example");
    let listen = parsed("192.0.2.3:80");
    apply(&mut state, now, command::RegisterBalancer { name: parsed("c"), site: parsed("c"), listen });
    let said = said(&state, &all_well(), &leading("shop.example", &[1, 3]), now);
    assert!(said.starts_with("fails: shop does not survive the loss of a:"), "{said}");
}

#[test]
fn a_failover_of_the_users_own_is_taken_on_trust() {
    let (mut state, now) = with_shop("shop.example");
    assert_eq!(domains::all_names(&state), ["shop.example".to_owned()].into());
    let traffic = Traffic { own_failover: true, ..Traffic::default() };
    apply(&mut state, now, command::SetTraffic { app: parsed("shop"), traffic, after: None });
    assert_eq!(domains::all_names(&state), [].into());
    let said = said(&state, &all_well(), &leading("shop.example", &[1]), now);
    assert_eq!(said, "survives: shop survives the loss of any site\n");
}

#[test]
fn a_drill_visits_only_a_name_that_the_verdict_examines() {
    let (mut state, now) = with_shop("shop.example");
    let (app, domain): (AppName, _) = (parsed("shop"), parsed("shop.example"));
    apply(&mut state, now, command::ChangeSettings { base_domain: "apps.example".into() });
    assert_eq!(domains::name_to_visit(&state, &app).as_deref(), Some("shop.example"));
    apply(&mut state, now, command::RemoveDomain { app: app.clone(), domain });
    assert_eq!(domains::name_to_visit(&state, &app).as_deref(), Some("shop.apps.example"));
    let traffic = Traffic { own_failover: true, ..Traffic::default() };
    apply(&mut state, now, command::SetTraffic { app: app.clone(), traffic, after: None });
    assert_eq!(domains::name_to_visit(&state, &app), None);
}

#[test]
fn gaps_are_problems_only_with_three_sites_and_keep_their_state_while_a_controller_is_down() {
    let (state, now) = with_shop("shop.example");
    let count = |controllers| {
        let reports = MachineReports { controllers, ..all_well() };
        problems::find(&state, &reports, &leading("shop.example", &[1]), now).map(|all| all.len())
    };
    let mut one_is_down = voters("a b c");
    one_is_down[2].reachable = false;
    assert_eq!([voters("a b c"), voters("a a b"), one_is_down].map(count), [Some(1), Some(0), None]);
}

#[test]
fn a_verdict_counts_an_app_that_the_caller_may_not_see_without_naming_it() {
    let (mut state, now) = with_shop("shop.example");
    apply(&mut state, now, command::CreateApp { name: parsed("ledger") });
    for host in ["a", "spare"] {
        let facts = HostFacts { privileged: true, ..HostFacts::default() };
        apply(&mut state, now, command::DescribeHost { host: parsed(host), incarnation: Incarnation(1), facts });
    }
    let link =
        Link { app: parsed("ledger"), process: None, variable: None, standby: false, read: false, read_only: false };
    let set = [("books".to_owned(), link)].into();
    apply(
        &mut state,
        now,
        command::ChangeLinks { app: parsed("shop"), set, unset: Vec::new(), env: [].into(), stage: true },
    );
    let names = leading("shop.example", &[1, 2]);
    let mut outages = of_sites(&state, &all_well(), &names, now);
    let sentence = |outages: &[Outage], visible: &dyn Fn(&AppName) -> bool| {
        verdict::Judge::new(&state, outages, &names, visible).verdict(&parsed("shop")).sentence
    };
    let loss =
        |severity| Gap { loses_writes: true, ..gap(GapKind::Data, severity, "ledger", "ledger loses a second".into()) };
    outages[0].gaps.push(loss(Severity::Warning));
    assert_eq!(
        sentence(&outages, &|_| true),
        "shop survives the loss of any site, but if a fails, ledger loses a second"
    );
    outages[0].gaps = vec![loss(Critical)];
    assert_eq!(sentence(&outages, &|_| true), "shop does not survive the loss of a: ledger loses a second");
    assert_eq!(
        sentence(&outages, &|app| app.as_str() == "shop"),
        "shop does not survive the loss of a: it links to an app of another project, which is down, and loses writes"
    );
}
