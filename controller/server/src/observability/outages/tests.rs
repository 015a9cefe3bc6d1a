use pontoon_core::{Command, Entry, KeyedCommand, command, level};
use pontoon_model::IdempotencyKey;

use super::*;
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
    let Outages { mut outages, unchecked } = examine(&state(), &reports, names, Timestamp(1));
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

#[test]
fn a_name_is_judged_only_by_addresses_that_are_known() {
    let names = [("one", &[1][..]), ("both", &[1, 2]), ("other", &[2]), ("cdn", &[1, 9]), ("none", &[])];
    let addresses = |lasts: &[u8]| lasts.iter().map(|last| [192, 0, 2, *last].into()).collect();
    let names = Resolved(names.map(|(name, lasts)| (name.to_owned(), addresses(lasts))).into());
    let (gaps, unchecked) = of_a(voters("a b c"), &["a", "b"], &names);
    assert!(matches!(&gaps[..], [only] if only.starts_with("one leads") && only.contains("balancer b,")), "{gaps:?}");
    assert_eq!(
        unchecked,
        ["cdn leads to 192.0.2.9, which is not known as the address of a balancer", "none could not be resolved"]
    );
}
