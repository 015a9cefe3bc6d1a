use std::path::Path;
use std::sync::{Arc, Mutex};

use pontoon_api::problems::ProblemKind;
use pontoon_core::command::{RegisterBalancer, RegisterPeer, SetCloudflare, SetSources};
use pontoon_model::{BalancerName, ControllerId, MachineRole, Timestamp};
use pontoon_proto::network::{NetworkReply, Presence, PresentMachine, Way};
use pontoon_proto::{BalancerAck, BusyServos, RelayBatch};

use super::*;
use crate::fixture::{ELECTED, Fixture, parsed};
use crate::traffic::problems;

fn config(hook: &Path) -> DnsFailover {
    DnsFailover { hook: hook.to_owned(), balancers: Vec::new(), networks: Vec::new() }
}

#[test]
fn only_addresses_that_users_can_reach_are_selected() {
    let sources = ["172.17.0.1", "192.168.1.5", "::ffff:203.0.113.5", "203.0.113.6", "2001:db8::5", "fd00::5"];
    let cases: [(&str, &[&str], &[&str]); 6] = [
        ("0.0.0.0", &[], &["203.0.113.5", "203.0.113.6"]),
        ("::", &[], &["203.0.113.5", "203.0.113.6", "2001:db8::5"]),
        ("203.0.113.6", &[], &["203.0.113.6"]),
        ("192.168.1.5", &[], &["203.0.113.5", "203.0.113.6"]),
        ("fd00::5", &[], &["2001:db8::5"]),
        ("::", &["192.168.0.0/16"], &["192.168.1.5"]),
    ];
    for (listen, networks, expected) in cases {
        let config = DnsFailover { networks: networks.iter().map(parsed).collect(), ..config(Path::new("hook")) };
        let selected = select(&config, parsed(listen), sources.iter().map(parsed));
        assert_eq!(selected, expected.iter().map(parsed).collect(), "{listen} {networks:?}");
    }
}

#[test]
fn a_flapping_balancer_stays_out_unless_it_is_the_only_one() {
    let (mut health, names) = (Health::new(TIMING), ["a", "b"].map(parsed::<BalancerName>));
    // The time, and the last heartbeats of a and b, in seconds.
    let steps = [
        (100, [100, 90], "a b"),
        (105, [105, 90], "a"),
        (110, [110, 110], "a"),
        (150, [150, 130], "a"),
        (160, [160, 160], "a"),
        (219, [219, 219], "a"),
        (220, [220, 220], "a b"),
        (240, [220, 220], ""),
        (242, [220, 242], "b"),
        (244, [244, 244], "b"),
        (260, [260, 244], "a"),
    ];
    for (now, heard, expected) in steps {
        let heard = names.iter().zip(heard.map(|at| Some(Timestamp(at * 1000))));
        let healthy = health.update(heard, Timestamp(now * 1000));
        assert_eq!(healthy, expected.split_whitespace().map(parsed).collect(), "at {now} s");
    }
}

/// A leader with the balancers `a` and `b`, and `home`, which dials out. Its hook fails while the file `broken` exists.
struct Scene {
    api: Fixture,
    /// The balancers that send heartbeats.
    up: Arc<Mutex<&'static str>>,
    memory: LeaderMemory,
}

impl Scene {
    async fn start() -> Self {
        let api = Fixture::start().await;
        api.until_newest_level().await;
        for (name, address) in [("a", "203.0.113.1"), ("b", "203.0.113.2"), ("home", "203.0.113.3")] {
            let commands: [Command; 3] = [
                RegisterBalancer { name: parsed(name), site: parsed(name), listen: parsed("0.0.0.0:80") }.into(),
                SetSources { balancer: parsed(name), addresses: [parsed(address)].into(), complete: true }.into(),
                RegisterPeer { name: parsed(name), reach: (name == "home").then_some(Reach::DialsOut) }.into(),
            ];
            for command in commands {
                api.api.cluster.proposer.propose(command).await.unwrap();
            }
        }
        let script =
            "#!/bin/sh\ncd \"${0%/*}\"\n[ ! -e broken ] || { echo 'no such zone' >&2; exit 1; }\necho \"$@\" >>calls\n";
        // Written by another process: a file that this process has open for writing while it forks cannot be run.
        let mut write = std::process::Command::new("sh");
        write.args(["-c", "printf %s \"$0\" >hook && chmod +x hook", script]).current_dir(api.folder.path());
        assert!(write.status().unwrap().success());
        let scene = Self { api, up: Arc::new(Mutex::new("a b home")), memory: LeaderMemory::default() };
        let (up, memory, feed) = (Arc::clone(&scene.up), scene.memory.clone(), scene.api.api.cluster.feed.clone());
        pontoon_kit::spawn(async move {
            loop {
                let balancers =
                    up.lock().unwrap().split_whitespace().map(|name| (parsed(name), BalancerAck::default()));
                let batch = RelayBatch { from: ControllerId(1), hosts: Vec::new(), balancers: balancers.collect() };
                memory.record(&batch, &BusyServos::default(), &feed.snapshot(), feed.now());
                sleep(Duration::from_millis(10)).await;
            }
        });
        scene
    }

    fn config(&self) -> DnsFailover {
        config(&self.api.folder.path().join("hook"))
    }

    fn lead(&self, config: Option<DnsFailover>) {
        self.lead_with(config, String::new());
    }

    fn lead_with(&self, config: Option<DnsFailover>, cloudflare_url: String) {
        let quick = Duration::from_millis(20);
        let timing =
            Timing { check_every: quick, down_after: Duration::from_secs(1), steady_after: quick, retry_first: quick };
        self.api.lead(DnsUpdater {
            timing,
            cloudflare_url,
            ..DnsUpdater::new(&self.api.api, config, self.memory.clone())
        });
    }

    /// Waits until these are all the calls that have succeeded, and the problem contains this text or is absent.
    async fn until(&self, calls: &[&str], problem: Option<&str>) {
        let deadline = Instant::now() + ELECTED;
        loop {
            let made = std::fs::read_to_string(self.api.folder.path().join("calls")).unwrap_or_default();
            let all = problems::all(&self.api.state(), Timestamp(0), false);
            let shown = all.iter().find(|problem| problem.kind == ProblemKind::DnsFailoverFailing);
            let is_shown = shown.map(|shown| problem.is_some_and(|text| shown.message.contains(text)));
            if made.lines().eq(calls.iter().copied()) && is_shown.unwrap_or(problem.is_none()) {
                return;
            }
            assert!(Instant::now() < deadline, "calls: {made:?}, problem: {shown:?}");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test]
async fn the_hook_gets_each_change_but_no_empty_list_and_is_retried() {
    let scene = Scene::start().await;
    let calls = ["set 203.0.113.1 203.0.113.2", "set 203.0.113.1", "set 203.0.113.2"];
    scene.lead(Some(scene.config()));
    scene.until(&calls[..1], None).await;

    let broken = scene.api.folder.path().join("broken");
    std::fs::write(&broken, "").unwrap();
    *scene.up.lock().unwrap() = "a home";
    scene.until(&calls[..1], Some("no such zone")).await;
    std::fs::remove_file(broken).unwrap();
    scene.until(&calls[..2], None).await;

    *scene.up.lock().unwrap() = "home";
    scene.until(&calls[..2], Some("left as they are")).await;
    *scene.up.lock().unwrap() = "b home";
    scene.until(&calls, None).await;
}

#[tokio::test]
async fn listed_balancers_are_published_even_if_they_dial_out() {
    let scene = Scene::start().await;
    scene.lead(Some(DnsFailover { balancers: vec![parsed("a"), parsed("home")], ..scene.config() }));
    scene.until(&["set 203.0.113.1 203.0.113.3"], None).await;
}

#[tokio::test]
async fn the_problem_goes_with_the_hook() {
    let scene = Scene::start().await;
    scene
        .api
        .api
        .cluster
        .proposer
        .propose(NoteDnsFailover { trouble: Some(DnsTrouble::NoAddress) }.into())
        .await
        .unwrap();
    scene.until(&[], Some("left as they are")).await;
    scene.lead(None);
    scene.until(&[], None).await;
}

#[tokio::test]
async fn a_balancer_that_listens_for_peers_is_left_out_if_none_can_dial_it() {
    let scene = Scene::start().await;
    let path = |name: &str, way| pontoon_proto::network::Path {
        role: MachineRole::Balancer,
        name: name.into(),
        way,
        round_trip: None,
    };
    let peer = |name: &str, paths| PresentMachine {
        role: MachineRole::Balancer,
        name: name.into(),
        round_trip: None,
        presence: Presence { paths, ..Presence::default() },
    };
    let machines = vec![
        peer("x", vec![path("a", Some(Way::Direct)), path("b", Some(Way::Reverse))]),
        peer("y", vec![path("a", Some(Way::Reverse)), path("b", None)]),
    ];
    let dialable = Graph::new([NetworkReply { machines, ..NetworkReply::default() }]).dialable_balancers();
    let (updater, config) = (DnsUpdater::new(&scene.api.api, None, scene.memory.clone()), scene.config());
    let deadline = Instant::now() + ELECTED;
    let wanted = loop {
        let wanted = updater.wanted(&config, &dialable, &mut Health::new(TIMING));
        if !wanted.is_empty() || Instant::now() > deadline {
            break wanted;
        }
        sleep(Duration::from_millis(5)).await;
    };
    assert_eq!(wanted, [parsed("203.0.113.1")].into());
}

#[tokio::test]
async fn cloudflare_changes_only_the_addresses_of_the_name_and_says_what_it_refuses() {
    let records = [
        "TXT example.org a",
        "MX example.org b",
        "A example.org 192.0.2.9",
        "A other.example.org 192.0.2.8",
        "CNAME www.example.org c",
    ];
    let (url, zone) = fake_cloudflare::start(&records).await;
    let addresses = ["203.0.113.1", "2001:db8::1"].map(parsed).into();
    let set = async |token: &str, name| Cloudflare::new(&url, token.into()).unwrap().set(name, &addresses).await;
    let token = fake_cloudflare::TOKEN;
    assert_eq!(set(token, "example.org").await, Ok(vec![parsed("192.0.2.9")]));
    assert_eq!(set(token, "example.org").await, Ok(vec![]));
    for (token, name, why) in [
        ("wrong", "example.org", "403 Forbidden: Authentication error"),
        (token, "example.com", "the token has no zone"),
        (token, "www.example.org", "A CNAME record with that host already exists"),
    ] {
        assert!(set(token, name).await.unwrap_err().contains(why), "{why}");
    }
    assert_eq!(zone.lock().unwrap().listed(), "TXT a, MX b, A 192.0.2.8, CNAME c, A 203.0.113.1, AAAA 2001:db8::1");
}

#[tokio::test]
async fn the_records_at_cloudflare_follow_the_balancers_also_after_a_rate_limit() {
    let (scene, (url, zone)) = (Scene::start().await, fake_cloudflare::start(&[]).await);
    let (cluster, name) = (&scene.api.api.cluster, "example.org".to_owned());
    let (state, place) = (scene.api.state(), SecretPlace::Cloudflare { name: name.clone() });
    let token = Some(cluster.sealing.seal(state.trust(), &place, fake_cloudflare::TOKEN).unwrap());
    cluster.proposer.propose(SetCloudflare { name, token }.into()).await.unwrap();
    zone.lock().unwrap().is_rate_limited = true;
    scene.lead_with(None, url);
    scene.until(&[], Some("429 Too Many Requests")).await;
    zone.lock().unwrap().is_rate_limited = false;
    scene.until(&[], None).await;
    assert_eq!(zone.lock().unwrap().listed(), "A 203.0.113.1, A 203.0.113.2");

    zone.lock().unwrap().is_rate_limited = true;
    *scene.up.lock().unwrap() = "b home";
    scene.until(&[], Some("429")).await;
    zone.lock().unwrap().is_rate_limited = false;
    scene.until(&[], None).await;
    assert_eq!(zone.lock().unwrap().listed(), "A 203.0.113.2");
}

#[tokio::test]
async fn a_name_at_cloudflare_keeps_an_address_while_all_of_them_change() {
    let (url, zone) = fake_cloudflare::start(&["A example.org 192.0.2.8", "A example.org 192.0.2.9"]).await;
    let cloudflare = Cloudflare::new(&url, fake_cloudflare::TOKEN.into()).unwrap();
    cloudflare.set("example.org", &[parsed("203.0.113.1")].into()).await.unwrap();
    let zone = zone.lock().unwrap();
    assert_eq!((zone.listed().as_str(), zone.was_empty), ("A 203.0.113.1", false));
}
