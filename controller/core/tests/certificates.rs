//! Certificates ordered by ACME: for which host names and when, and what is removed together.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::traffic::certificates::{self, Ordering, UPLOADED_ENDS_SOON, renewed_at};
use pontoon_core::{RejectedKind, view};
use pontoon_model::*;

use crate::common::{World, edge_table, refused};

const DAY: Duration = Duration::from_secs(24 * 3600);

fn settings() -> AcmeSettings {
    AcmeSettings {
        directory: AcmeSettings::LETS_ENCRYPT.into(),
        email: "you@example.org".into(),
        authority: None,
        external: None,
        except: BTreeSet::new(),
    }
}

fn set(settings: AcmeSettings) -> SetAcme {
    SetAcme { settings: Some(settings) }
}

fn domain(world: &mut World, app: &str, domain: &str) {
    world.apply(AddDomain::new(app.parse().unwrap(), domain.parse().unwrap())).unwrap();
}

fn put(n: u8, names: &[&str], begins: Timestamp, life: Duration, origin: CertificateOrigin) -> PutCertificate {
    let certificate = Certificate {
        fingerprint: Digest([n; 32]),
        names: names.iter().map(|&name| name.to_owned()).collect(),
        chain: "chain".into(),
        key: Secret("key".into()),
        begins,
        ends: begins.plus(life),
        origin,
    };
    PutCertificate { certificate }
}

fn order(host: &str, next_try: Timestamp) -> NoteOrder {
    let trouble = Some(Trouble { failures: 1, error: "why".into(), at: Timestamp(1) });
    let row = OrderRow { host: host.into(), trouble, begun_at: Timestamp(1), next_try, suggested: None };
    NoteOrder { host: host.into(), order: Some(row) }
}

fn challenge(host: &str, token: &str) -> SetChallenge {
    let challenge = Challenge {
        host: host.into(),
        kind: ChallengeKind::Http01,
        token: token.into(),
        key_authorization: format!("{token}.print"),
    };
    SetChallenge { host: host.into(), challenge: Some(challenge) }
}

fn ordering(world: &World, host: &str) -> Ordering {
    let hosts = certificates::hosts(&world.state, world.now, false);
    hosts.iter().find(|one| one.host == host).unwrap().ordering
}

fn due(world: &World) -> Vec<String> {
    certificates::due(&world.state, world.now, false).hosts
}

#[test]
fn a_certificate_is_ordered_for_every_host_name_without_one_once_a_directory_is_set() {
    let mut world = World::with_apps();
    for (app, name) in
        [("shop", "a.example"), ("blog", "a.example/blog"), ("shop", "*.b.example"), ("blog", "x.c.example")]
    {
        domain(&mut world, app, name);
    }
    domain(&mut world, "blog", "kept.out.example");
    world.apply(put(1, &["*.c.example"], world.now, 30 * DAY, CertificateOrigin::Uploaded)).unwrap();
    assert!(due(&world).is_empty() && ordering(&world, "a.example") == Ordering::Off);

    refused(world.apply(order("a.example", Timestamp(0))), RejectedKind::Conflict, "is turned off");
    let bad = AcmeSettings { email: "nobody".into(), ..settings() };
    refused(world.apply(set(bad)), RejectedKind::Invalid, "is not an e-mail address");
    world.apply(set(AcmeSettings { except: ["kept.out.example".into()].into(), ..settings() })).unwrap();
    assert_eq!(due(&world), ["a.example"], "once, whatever its paths");
    assert_eq!(ordering(&world, "*.b.example"), Ordering::Wildcard);
    let by_dns = certificates::due(&world.state, world.now, true).hosts;
    assert_eq!(by_dns, ["*.b.example", "a.example"], "with records in the DNS wildcards, too");
    assert_eq!(ordering(&world, "x.c.example"), Ordering::Covered);
    assert_eq!(ordering(&world, "kept.out.example"), Ordering::Excepted);
    // Nobody renews the uploaded certificate.
    let next = certificates::due(&world.state, world.now, false).next;
    let soon = world.now.plus(30 * DAY - UPLOADED_ENDS_SOON);
    assert_eq!(next, Some(soon));
    world.now = soon;
    assert_eq!(due(&world), ["a.example", "x.c.example"]);
    world.apply(SetAcme { settings: None }).unwrap();
    assert!(due(&world).is_empty());
}

#[test]
fn ordered_certificates_are_renewed_after_two_thirds_of_their_life_and_replaced() {
    let mut world = World::with_apps();
    domain(&mut world, "shop", "a.example");
    world.apply(set(settings())).unwrap();
    let begun = world.now;
    let first = put(1, &["a.example"], begun, 90 * DAY, CertificateOrigin::Ordered);
    world.apply(challenge("a.example", "t")).unwrap();
    world.apply(order("a.example", begun)).unwrap();
    world.apply(first.clone()).unwrap();
    assert!(world.state.acme().order("a.example").is_none() && world.state.edge().challenge("a.example").is_none());
    assert_eq!(renewed_at(&first.certificate, None), begun.plus(60 * DAY));
    assert_eq!(ordering(&world, "a.example"), Ordering::At(begun.plus(60 * DAY)));
    assert_eq!(certificates::due(&world.state, world.now, false).next, Some(begun.plus(60 * DAY)));
    world.now = begun.plus(60 * DAY);
    assert_eq!(due(&world), ["a.example"]);
    // A failed order waits, and the old certificate stays in use.
    world.apply(order("a.example", world.now.plus(DAY))).unwrap();
    assert!(due(&world).is_empty());
    assert_eq!(certificates::due(&world.state, world.now, false).next, Some(world.now.plus(DAY)));
    world.now = begun.plus(100 * DAY);
    assert_eq!(certificates::due(&world.state, world.now, false).ended, [], "a renewal would take its place");
    world.apply(put(2, &["a.example"], world.now, 90 * DAY, CertificateOrigin::Ordered)).unwrap();
    let left: Vec<Digest> = world.state.edge().certificates().map(|row| row.fingerprint).collect();
    assert_eq!(left, [Digest([2; 32])]);
    // An uploaded certificate replaces nothing. The ordered one stays until it expires.
    world.apply(put(3, &["a.example"], world.now, 400 * DAY, CertificateOrigin::Uploaded)).unwrap();
    assert_eq!(world.state.edge().certificates().count(), 2);
    assert_eq!(ordering(&world, "a.example"), Ordering::Covered);
    assert_eq!(certificates::due(&world.state, world.now, false).next, Some(world.now.plus(90 * DAY)));
    world.now = world.now.plus(90 * DAY);
    assert_eq!(certificates::due(&world.state, world.now, false).ended, [Digest([2; 32])]);
}

#[test]
fn certificates_and_orders_of_a_host_name_are_removed_with_its_last_domain() {
    let mut world = World::with_apps();
    domain(&mut world, "shop", "a.example");
    domain(&mut world, "blog", "a.example/blog");
    world.apply(set(settings())).unwrap();
    let ordered = put(1, &["a.example"], world.now, 90 * DAY, CertificateOrigin::Ordered);
    let nobody = put(2, &["b.example"], world.now, 90 * DAY, CertificateOrigin::Ordered);
    refused(world.apply(nobody), RejectedKind::Conflict, "no app has the domain b.example");
    refused(world.apply(challenge("b.example", "t")), RejectedKind::Conflict, "no app has the domain b.example");
    world.apply(ordered.clone()).unwrap();
    world.apply(challenge("a.example", "t")).unwrap();
    world.apply(order("a.example", world.now)).unwrap();
    let remove = RemoveDomain { app: "shop".parse().unwrap(), domain: "a.example".parse().unwrap() };
    world.apply(remove).unwrap();
    assert_eq!(world.state.edge().certificates().count(), 1, "blog is reached there");
    world.apply(DestroyApp { name: "blog".parse().unwrap() }).unwrap();
    assert!(world.state.acme().orders().next().is_none() && edge_table(&world.state).entries.is_empty());
    refused(world.apply(ordered), RejectedKind::Conflict, "no app has the domain a.example");
}

#[test]
fn balancers_get_one_challenge_per_host_name() {
    let mut world = World::with_apps();
    domain(&mut world, "shop", "a.example");
    world.apply(set(settings())).unwrap();
    world.apply(challenge("a.example", "one")).unwrap();
    let version = world.state.edge().version();
    world.apply(challenge("a.example", "one")).unwrap();
    assert_eq!(world.state.edge().version(), version, "nothing has changed");
    world.apply(challenge("a.example", "two")).unwrap();
    let table = edge_table(&world.state);
    let told = table.entries.iter().find(|entry| entry.key() == EdgeKey::Challenge("a.example".into())).unwrap();
    assert!(matches!(&**told, EdgeEntry::Challenge(told) if told.token == "two"), "{told:?}");
    refused(
        world.apply(challenge("a.example", &"x".repeat(600))),
        RejectedKind::Invalid,
        "names another host or is too long",
    );
    let version = world.state.edge().version();
    world.apply(order("a.example", world.now)).unwrap();
    assert_eq!(world.state.edge().version(), version, "balancers need not know of orders");
    let none = SetChallenge { host: "a.example".into(), challenge: None };
    world.apply(none.clone()).unwrap();
    world.apply(none).unwrap();
    assert_eq!(edge_table(&world.state).entries.len(), 1);
}

#[test]
fn an_account_belongs_to_one_directory_and_new_settings_retry_all_host_names() {
    let mut world = World::with_apps();
    domain(&mut world, "shop", "a.example");
    world.apply(set(settings())).unwrap();
    let of = |world: &World| world.state.acme().row().unwrap().version;
    let account = Some(AcmeAccount { url: "https://a.b/1".into(), credentials: Secret("{}".into()) });
    let made = |world: &World| NoteAcmeAccount { of: of(world), account: account.clone(), trouble: None };
    let late = NoteAcmeAccount { of: of(&world) - 1, account: account.clone(), trouble: None };
    refused(world.apply(late), RejectedKind::Conflict, "have changed");
    let note = made(&world);
    world.apply(note.clone()).unwrap();
    world.apply(note).unwrap();
    let other = Some(AcmeAccount { url: "https://a.b/2".into(), credentials: Secret("{}".into()) });
    let second = NoteAcmeAccount { of: of(&world), account: other, trouble: None };
    refused(world.apply(second), RejectedKind::Conflict, "an ACME account already exists");
    // An update of the same account: its contact address.
    let told = AcmeAccount { url: "https://a.b/1".into(), credentials: Secret(r#"{"contact":"me"}"#.into()) };
    let again = NoteAcmeAccount { of: of(&world), account: Some(told.clone()), trouble: None };
    world.apply(again).unwrap();
    assert_eq!(world.state.acme().row().unwrap().account, Some(told));
    let note = made(&world);
    world.apply(note).unwrap();
    world.apply(order("a.example", world.now.plus(DAY))).unwrap();
    world.apply(set(AcmeSettings { email: "me@example.org".into(), ..settings() })).unwrap();
    let row = world.state.acme().row().unwrap().clone();
    assert_eq!((row.account.as_ref(), row.settings.email.as_str()), (account.as_ref(), "me@example.org"));
    assert_eq!(due(&world), ["a.example"]);
    let external = Some(ExternalAccount { kid: "k".into(), hmac: Secret("h".into()) });
    world.apply(set(AcmeSettings { external, ..settings() })).unwrap();
    assert_eq!(world.state.acme().row().unwrap().account, None, "another account was given");
    let note = made(&world);
    world.apply(note).unwrap();
    world.apply(set(AcmeSettings { directory: AcmeSettings::LETS_ENCRYPT_STAGING.into(), ..settings() })).unwrap();
    assert_eq!(world.state.acme().row().unwrap().account, None, "another authority knows nothing of it");
    // The authority no longer knows the account.
    let note = made(&world);
    world.apply(note).unwrap();
    let none = NoteAcmeAccount { of: of(&world), account: None, trouble: None };
    world.apply(none).unwrap();
    assert_eq!(world.state.acme().row().unwrap().account, None);
}

#[test]
fn names_below_a_delegated_base_domain_share_the_wildcard() {
    const WILDCARD: &str = "*.apps.example";
    let mut world = World::with_apps();
    refused(world.apply(ServeZone { is_on: true }), RejectedKind::Invalid, "nobody can delegate localhost");
    world.apply(ChangeSettings { base_domain: "apps.example".into() }).unwrap();
    world.apply(set(settings())).unwrap();
    world.apply(ServeZone { is_on: true }).unwrap();
    ["store.apps.example", "*.deep.apps.example"].into_iter().for_each(|name| domain(&mut world, "shop", name));
    assert_eq!(due(&world), ["store.apps.example"], "an order by DNS would fail, and then wait");
    world.apply(put(1, &["store.apps.example"], world.now, 90 * DAY, CertificateOrigin::Ordered)).unwrap();

    let zone = Zone { name: "apps.example".into(), delegation: [[192, 0, 2, 1].into()].into(), ..Zone::default() };
    world.apply(NoteZone { zone: zone.clone() }).unwrap();
    let ended = |world: &World| certificates::due(&world.state, world.now, false).ended;
    assert_eq!((due(&world), ended(&world)), (vec![WILDCARD.into(), "*.deep.apps.example".into()], vec![]));
    world.apply(put(2, &[WILDCARD], world.now, 90 * DAY, CertificateOrigin::Ordered)).unwrap();
    assert_eq!(ended(&world), [Digest([1; 32])]);
    assert_eq!(ordering(&world, "store.apps.example"), ordering(&world, WILDCARD));

    world.apply(ChangeSettings { base_domain: "other.example".into() }).unwrap();
    assert!(world.state.edge().certificate(&Digest([2; 32])).is_none());
    assert_eq!(world.state.edge().zone().map(|zone| (&*zone.name, zone.delegation.len())), Some(("other.example", 0)));
    refused(world.apply(NoteZone { zone }), RejectedKind::Conflict, "no longer answer");
}

#[test]
fn a_certificate_is_renewed_when_its_authority_suggests_it_but_neither_at_once_nor_too_late() {
    let mut world = World::with_apps();
    domain(&mut world, "shop", "a.example");
    world.apply(set(settings())).unwrap();
    let begun = world.now;
    world.apply(put(1, &["a.example"], begun, 90 * DAY, CertificateOrigin::Ordered)).unwrap();
    for (suggested, expected) in [(Duration::ZERO, DAY / 12), (89 * DAY, 72 * DAY), (5 * DAY, 5 * DAY)] {
        world.apply(SuggestRenewal { certificate: Digest([1; 32]), at: begun.plus(suggested) }).unwrap();
        assert_eq!(ordering(&world, "a.example"), Ordering::At(begun.plus(expected)));
    }
    world.apply(order("a.example", begun.plus(6 * DAY))).unwrap();
    assert_eq!(ordering(&world, "a.example"), Ordering::At(begun.plus(6 * DAY)), "a failure keeps it due");

    world.apply(put(2, &["a.example"], begun, 90 * DAY, CertificateOrigin::Ordered)).unwrap();
    world.apply(SuggestRenewal { certificate: Digest([1; 32]), at: begun }).unwrap();
    assert_eq!(ordering(&world, "a.example"), Ordering::At(begun.plus(60 * DAY)), "that was for its predecessor");
}

#[test]
fn a_first_order_is_missing_once_it_has_failed_twice() {
    let mut world = World::with_apps();
    domain(&mut world, "shop", "a.example");
    world.apply(set(AcmeSettings { email: String::new(), ..settings() })).unwrap();
    let missing = |world: &World| certificates::missing(&world.state, world.now, false);
    let mut failed = order("a.example", world.now);
    world.apply(failed.clone()).unwrap();
    assert_eq!(missing(&world), []);
    failed.order.iter_mut().flat_map(|order| &mut order.trouble).for_each(|trouble| trouble.failures = 2);
    world.apply(failed).unwrap();
    assert_eq!(missing(&world), [("a.example".to_owned(), "why".to_owned())]);
    world.apply(put(1, &["*.example"], world.now, 90 * DAY, CertificateOrigin::Uploaded)).unwrap();
    assert_eq!(missing(&world), []);
}

fn main_hosts(world: &World) -> Option<Vec<String>> {
    view::edge_table(&world.state).entries.iter().find_map(|entry| match &**entry {
        EdgeEntry::Https { main_hosts } => Some(main_hosts.iter().map(|(from, to)| format!("{from} {to}")).collect()),
        _ => None,
    })
}

#[test]
fn the_default_name_leads_to_the_oldest_whole_domain_with_a_certificate() {
    let mut world = World::with_apps();
    for name in ["none.example", "part.example/shop", "z.example", "www.z.example"] {
        domain(&mut world, "shop", name);
        world.tick(DAY);
    }
    assert_eq!(main_hosts(&world).unwrap(), [""; 0]);
    let names = ["part.example", "z.example", "www.z.example"];
    world.apply(put(1, &names, world.now, 90 * DAY, CertificateOrigin::Uploaded)).unwrap();
    assert_eq!(main_hosts(&world).unwrap(), ["shop.localhost z.example"]);
    let access = Access { www: Some(Www::Add), ..Access::default() };
    world.apply(SetAccess { app: "shop".parse().unwrap(), access, after: None }).unwrap();
    assert_eq!(main_hosts(&world).unwrap(), ["shop.localhost www.z.example"]);

    crate::backups::set_target(&mut world);
    let rehearsal = crate::rescue::circumstances(&world, true);
    world.state = world.state.clone().into_next_epoch(None, world.now).into_rescue(&rehearsal);
    assert_eq!(main_hosts(&world).unwrap(), [""; 0]);
}

#[test]
fn redirects_begin_when_an_upgrade_is_finalized() {
    let mut world = World::new();
    (2..=7).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    let before = world.state.edge().version();
    assert_eq!(main_hosts(&world), None);
    refused(world.apply(set(AcmeSettings { email: String::new(), ..settings() })), RejectedKind::Invalid, "e-mail");
    world.apply(RaiseFeatureLevel { to: 8 }).unwrap();
    assert!(main_hosts(&world).is_some() && world.state.edge().version() > before);
}

#[test]
fn the_last_certificate_of_the_dashboard_is_not_removed() {
    let mut world = World::with_apps();
    world.apply(put(1, &["*.example"], world.now, 90 * DAY, CertificateOrigin::Uploaded)).unwrap();
    world.apply(ChangeSignIn { change: SignInChange::Address(Some("pontoon.example".parse().unwrap())) }).unwrap();
    let remove = RemoveCertificate { fingerprint: Digest([1; 32]) };
    refused(world.apply(remove.clone()), RejectedKind::Conflict, "locked out");
    world.apply(put(2, &["pontoon.example"], world.now, DAY, CertificateOrigin::Uploaded)).unwrap();
    world.apply(remove).unwrap();
}
