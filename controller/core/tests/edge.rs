//! The edge table: domains, settings, certificates, keys and peers.

use pontoon_core::command::*;
use pontoon_core::traffic::edge::*;
use pontoon_core::{RejectedKind, Reply};
use pontoon_model::*;

use crate::common::{World, edge_table, refused};

fn add(app: &str, domain: &str) -> AddDomain {
    AddDomain::new(app.parse().unwrap(), domain.parse().unwrap())
}

fn certificate(n: u8) -> PutCertificate {
    let certificate = Certificate {
        fingerprint: Digest([n; 32]),
        names: vec!["a.example".into()],
        chain: "chain".into(),
        key: Secret("key".into()),
        begins: Timestamp(0),
        ends: Timestamp(1),
        origin: CertificateOrigin::Uploaded,
    };
    PutCertificate { certificate }
}

#[test]
fn a_domain_belongs_to_one_app_and_is_never_the_default_host_name_of_another() {
    let mut world = World::with_apps();
    world.apply(add("shop", "a.example")).unwrap();
    let version = world.state.edge().version();
    world.apply(add("shop", "a.example")).unwrap();
    assert_eq!(world.state.edge().version(), version, "nothing has changed");
    refused(world.apply(add("blog", "a.example")), RejectedKind::Conflict, "belongs to app shop");
    refused(world.apply(add("blog", "shop.localhost")), RejectedKind::Conflict, "a host name of app shop");
    refused(world.apply(add("blog", "shop.localhost/x")), RejectedKind::Conflict, "a host name of app shop");
    refused(world.apply(add("nope", "b.example")), RejectedKind::NotFound, "nope");
    world.apply(add("blog", "a.example/blog")).unwrap();
    world.apply(add("blog", "news.localhost/x")).unwrap();
    refused(world.apply(CreateApp { name: "news".parse().unwrap() }), RejectedKind::Conflict, "host name of news");
    world.apply(add("shop", "blog.b.example")).unwrap();
    let base = ChangeSettings { base_domain: "b.example".into() };
    refused(world.apply(base), RejectedKind::Conflict, "would be a host name of app blog");

    let remove = |app: &str| RemoveDomain { app: app.parse().unwrap(), domain: "a.example".parse().unwrap() };
    refused(world.apply(remove("blog")), RejectedKind::NotFound, "blog has no domain a.example");
    world.apply(remove("shop")).unwrap();
    world.apply(add("blog", "a.example")).unwrap();
}

#[test]
fn the_number_of_domains_and_the_size_of_certificates_are_limited() {
    let mut world = World::with_apps();
    for n in 0..MAX_DOMAINS_OF_APP {
        world.apply_unchecked(add("shop", &format!("d{n}.example"))).unwrap();
    }
    refused(world.apply(add("shop", "more.example")), RejectedKind::Conflict, "has 1000 domains");
    world.apply(add("blog", "more.example")).unwrap();
    let mut long = certificate(1);
    long.certificate.chain = "x".repeat(MAX_CERTIFICATE_BYTES);
    refused(world.apply(long), RejectedKind::Invalid, "65539 bytes");
}

#[test]
fn traffic_settings_are_validated_and_concurrent_changes_are_refused() {
    let mut world = World::with_apps();
    let app: AppName = "shop".parse().unwrap();
    let set = |hold_ms, after| SetTraffic {
        app: "shop".parse().unwrap(),
        traffic: Traffic { hold_ms, ..Traffic::default() },
        after,
    };
    refused(world.apply(set(60_001, None)), RejectedKind::Invalid, "hold_ms is 60001");
    world.apply(set(5, Some(0))).unwrap();
    let (traffic, version) = world.state.edge().traffic_of(&app);
    assert_eq!((traffic.hold_ms, version), (5, world.state.index()));
    refused(world.apply(set(6, Some(0))), RejectedKind::Conflict, "changed by someone else");
    world.apply(set(6, Some(version))).unwrap();
    world.apply(set(7, None)).unwrap();
    world.apply(set(Traffic::default().hold_ms, None)).unwrap();
    assert_eq!(world.state.edge().traffic_of(&app), (Traffic::default(), 0));
    assert!(edge_table(&world.state).entries.is_empty(), "the defaults need no entry");
}

#[test]
fn entries_of_an_app_are_removed_with_it_and_others_stay() {
    let mut world = World::with_apps();
    world.apply(add("shop", "b.example")).unwrap();
    world.apply(add("blog", "a.example")).unwrap();
    let rate =
        SetTraffic { app: "shop".parse().unwrap(), traffic: Traffic { rate: 1, ..Traffic::default() }, after: None };
    world.apply(rate).unwrap();
    world.apply(certificate(1)).unwrap();
    world.apply(RotateEdgeKeys { follows: None, key: Secret("k".into()) }).unwrap();
    let keys = |world: &World| {
        let table = edge_table(&world.state);
        assert_eq!(table.version, world.state.edge().version());
        table.entries.iter().map(|entry| entry.key()).collect::<Vec<_>>()
    };
    let (a, b) = (EdgeKey::Domain("a.example".parse().unwrap()), EdgeKey::Domain("b.example".parse().unwrap()));
    let (shop, first) = (EdgeKey::App("shop".parse().unwrap()), EdgeKey::Certificate(Digest([1; 32])));
    assert_eq!(keys(&world), [a.clone(), b, shop, first.clone(), EdgeKey::Keys]);
    world.apply(DestroyApp { name: "shop".parse().unwrap() }).unwrap();
    assert_eq!(keys(&world), [a, first.clone(), EdgeKey::Keys]);

    let before = world.state.edge().version();
    world.apply(ChangeSettings { base_domain: "c.example".into() }).unwrap();
    assert!(world.state.edge().version() > before, "domains lead elsewhere");
    let entry = edge_table(&world.state).entries[0].clone();
    assert!(matches!(&*entry, EdgeEntry::Domain { route, .. } if route == "blog.c.example"), "{entry:?}");

    assert_eq!(world.apply(certificate(1)), Ok(Reply::Done));
    world.apply(RemoveCertificate { fingerprint: Digest([1; 32]) }).unwrap();
    let again = RemoveCertificate { fingerprint: Digest([1; 32]) };
    refused(world.apply(again), RejectedKind::NotFound, "no certificate 010101010101");
}

#[test]
fn a_new_key_must_follow_the_newest_and_eight_keys_are_kept() {
    let mut world = World::with_apps();
    let mut follows = None;
    for n in 0..MOST_KEYS + 2 {
        let key = format!("key {n}");
        let lost = RotateEdgeKeys { follows: Some(Digest([0; 32])), key: Secret("x".into()) };
        refused(world.apply(lost), RejectedKind::Conflict, "there is a newer key");
        world.apply(RotateEdgeKeys { follows, key: Secret(key.clone()) }).unwrap();
        follows = Some(Digest::of(key.as_bytes()));
    }
    let keys = world.state.edge().keys().unwrap();
    let texts: Vec<&str> = keys.keys.iter().map(|key| key.0.as_str()).collect();
    assert_eq!((texts.len(), texts[0], texts[MOST_KEYS - 1]), (MOST_KEYS, "key 9", "key 2"));
    assert_eq!(keys.made_at, world.now);
}

#[test]
fn a_restored_cluster_has_an_edge_version_that_balancers_accept() {
    let mut world = World::with_apps();
    world.apply(add("shop", "a.example")).unwrap();
    let anew = world.state.clone().into_next_epoch(None, world.now);
    assert_eq!(anew.edge().version(), anew.route_version());
}

#[test]
fn a_peer_is_in_the_edge_table_until_it_is_removed_or_unregisters() {
    let mut world = World::with_apps();
    let peer = |name: &str, reach| RegisterPeer { name: name.parse().unwrap(), reach };
    let at = Some(Reach::At("10.0.0.1:7720".parse().unwrap()));
    refused(world.apply(peer("lb", at)), RejectedKind::Conflict, "lb is not registered");
    for name in ["lb", "pi"] {
        world.balancer(name, "east");
    }
    world.apply(peer("lb", at)).unwrap();
    world.apply(peer("pi", Some(Reach::DialsOut))).unwrap();
    let told = |world: &World| {
        let of = |entry: &EdgeEntry| match entry {
            EdgeEntry::Peer(row) => format!("{} {} {}", row.name, row.site, row.reach),
            other => panic!("{other:?}"),
        };
        let table = edge_table(&world.state);
        assert_eq!(table.version, world.state.edge().version());
        table.entries.iter().map(|entry| of(entry)).collect::<Vec<_>>()
    };
    assert_eq!(told(&world), ["lb east 10.0.0.1:7720", "pi east dials-out"]);
    let version = world.state.edge().version();
    world.apply(peer("lb", at)).unwrap();
    world.balancer("lb", "east");
    assert_eq!(world.state.edge().version(), version, "nothing has changed");
    world.balancer("lb", "west");
    assert_eq!(told(&world), ["lb west 10.0.0.1:7720", "pi east dials-out"], "it has moved");
    world.apply(peer("pi", None)).unwrap();
    assert_eq!(told(&world), ["lb west 10.0.0.1:7720"]);
    world.apply(peer("pi", None)).unwrap();
    let row = world.state.balancer(&"lb".parse().unwrap()).unwrap();
    let forget = pontoon_core::planner::op::Op::ForgetBalancer { name: row.name.clone(), version: row.version };
    world.apply(ApplyPlan { ops: vec![forget] }).unwrap();
    assert!(told(&world).is_empty(), "it is gone");
}

#[test]
fn a_domain_moves_with_its_certificate_once_the_new_app_is_ready() {
    let mut world = World::with_apps();
    world.host("a", "a", MemoryBytes::mib(4096));
    let (shop, blog): (AppName, AppName) = ("shop".parse().unwrap(), "blog".parse().unwrap());
    let domain: Domain = "a.example".parse().unwrap();
    world.apply(add("shop", "a.example")).unwrap();
    let mut ordered = certificate(1);
    ordered.certificate.origin = CertificateOrigin::Ordered;
    world.apply(ordered).unwrap();
    world.build(&shop).unwrap();
    world.converge();
    let take = MoveDomain { domain: domain.clone(), from: shop, to: blog.clone() };
    refused(world.apply(take.clone()), RejectedKind::Conflict, "stays with shop");

    world.apply(AwaitDomain { app: blog.clone(), domain: domain.clone() }).unwrap();
    world.build(&blog).unwrap();
    world.settle();
    refused(world.apply(take.clone()), RejectedKind::Conflict, "stays with shop");
    let servos = crate::common::assignment(&world.state, &"a".parse().unwrap()).servos;
    let starting = servos.iter().find(|spec| spec.app == blog).unwrap();
    assert_eq!(starting.env[ServoSpec::DOMAIN], "a.example");

    world.converge();
    world.apply(take.clone()).unwrap();
    assert_eq!(world.state.edge().domain(&domain).unwrap().app, blog);
    assert_eq!((world.state.edge().certificates().count(), &world.state.app(&blog).unwrap().awaited_host), (1, &None));
    refused(world.apply(take), RejectedKind::NotFound, "shop has no domain");
}

#[test]
fn the_domains_around_one_are_those_above_and_below_it() {
    use pontoon_core::rules::domains::{is_within, zone};

    let mut world = World::with_apps();
    let all = ["a.org", "a.org/x", "*.a.org", "b.a.org", "*.b.a.org", "c.b.a.org", "ba.org", "a-b.org", "a.org.net"];
    for domain in all {
        world.apply(add("shop", domain)).unwrap();
    }
    let edge = world.state.edge();
    for own in edge.domains().map(|row| &row.domain) {
        let mut around = Vec::from_iter(edge.domains_around(own).map(|row| &row.domain));
        around.sort();
        let is_near = |other: &&Domain| is_within(zone(own), zone(other)) || is_within(zone(other), zone(own));
        assert_eq!(around, Vec::from_iter(edge.domains().map(|row| &row.domain).filter(is_near)), "{own}");
    }
}
