//! Tests the rules themselves, and their effect on connections, in a separate network namespace.

use std::net::{IpAddr, TcpListener};
use std::process::{Child, Command, Stdio};

use expect_test::expect;

use super::*;
use crate::config::PortRange;

const HOST: &str = "192.0.2.1";
const CLIENT: &str = "192.0.2.2";
const PORTS: std::ops::RangeInclusive<u16> = 20_000..=20_009;
/// Set in the child process that runs in the namespace.
const INSIDE: &str = "PONTOON_TEST_NAMESPACE";

fn config(folder: &std::path::Path, listen_ip: &str) -> Config {
    let text = format!(
        "name = \"h1\"\nsite = \"east\"\ndata_dir = {folder:?}\ntls_dir = \"tls\"\ncontrollers = [\"127.0.0.1:1\"]\nlisten_ip = \
         {listen_ip:?}\nallow_from = [\"198.51.100.0/24\"]"
    );
    Config { ports: PortRange(PORTS), ..toml::from_str(&text).unwrap() }
}

fn sources(addresses: &[&str]) -> BalancerSources {
    BalancerSources {
        addresses: addresses.iter().map(|address| address.parse().unwrap()).collect(),
        ..Default::default()
    }
}

#[test]
fn rules_are_for_the_ports_of_servos_and_of_one_family() {
    let chain = Chain::new(&config(std::path::Path::new("/tmp"), HOST));
    let from = ["10.0.0.1", "2001:db8::1", "::ffff:10.0.0.2"].map(|ip| Network::from(ip.parse::<IpAddr>().unwrap()));
    let rules = chain.rules(from.into_iter(), false);
    expect![[r#"
        *mangle
        :PONTOON-65c821b2eae1 - [0:0]
        -F PONTOON-65c821b2eae1
        -A PONTOON-65c821b2eae1 ! -d 192.0.2.1/32 -j RETURN
        -A PONTOON-65c821b2eae1 -p tcp ! --dport 20000:20009 -j RETURN
        -A PONTOON-65c821b2eae1 -i lo -j RETURN
        -A PONTOON-65c821b2eae1 -s 10.0.0.1/32 -j RETURN
        -A PONTOON-65c821b2eae1 -s 10.0.0.2/32 -j RETURN
        -A PONTOON-65c821b2eae1 -j DROP
        -I PREROUTING -p tcp --syn -j PONTOON-65c821b2eae1
        COMMIT
    "#]]
    .assert_eq(&rules);
}

/// Kills a child process when dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn ip(arguments: &str) {
    let done = Command::new("ip").args(arguments.split(' ')).status();
    assert!(done.as_ref().is_ok_and(|status| status.success()), "ip {arguments}: {done:?}");
}

/// Another machine: a second namespace, connected to this one with a virtual cable.
fn client() -> KillOnDrop {
    let client = Command::new("unshare").args(["--net", "sleep", "60"]).stdin(Stdio::null()).spawn().unwrap();
    let (client, own) = (KillOnDrop(client), std::fs::read_link("/proc/self/ns/net").unwrap());
    let id = client.0.id();
    let since = std::time::Instant::now();
    while std::fs::read_link(format!("/proc/{id}/ns/net")).is_ok_and(|other| other == own) {
        assert!(since.elapsed() < Duration::from_secs(10), "unshare makes no namespace");
        std::thread::yield_now();
    }
    ip("link set lo up");
    ip(&format!("link add host type veth peer name client netns {id}"));
    ip(&format!("address add {HOST}/24 dev host"));
    ip("link set host up");
    for arguments in [format!("address add {CLIENT}/24 dev client"), "link set client up".into()] {
        let mut enter = Command::new("nsenter");
        enter.args(["--net", "--target", &id.to_string(), "ip"]).args(arguments.split(' '));
        assert!(enter.status().unwrap().success(), "{arguments}");
    }
    client
}

/// Whether the other machine can connect to the port. A connection takes milliseconds, so a short timeout is enough.
fn connects(client: &KillOnDrop, port: u16) -> bool {
    let connect = format!("exec 3<>/dev/tcp/{HOST}/{port}");
    let id = client.0.id().to_string();
    let mut enter = Command::new("nsenter");
    enter.args(["--net", "--target", &id, "timeout", "0.8", "bash", "-c", &connect]).stderr(Stdio::null());
    enter.status().unwrap().success()
}

/// Runs this test again in a new namespace; returns false if it runs in one already.
fn ran_in_namespace(test: &str) -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return false;
    }
    let usable = Command::new("unshare").args(["--net", "iptables", "--wait", "5", "-t", "mangle", "-S"]).output();
    if !usable.as_ref().is_ok_and(|output| output.status.success()) {
        println!("SKIPPED: no rules can be made in a network namespace: {usable:?}");
        return true;
    }
    let test = format!("firewall::tests::{test}");
    let mut inside = Command::new("unshare");
    inside.arg("--net").arg(std::env::current_exe().unwrap()).args(["--exact", &test, "--nocapture"]).env(INSIDE, "1");
    assert!(inside.status().unwrap().success(), "it failed in its namespace");
    true
}

#[tokio::test]
async fn only_listed_balancers_can_connect_to_servos_and_other_ports_stay_open() {
    if ran_in_namespace("only_listed_balancers_can_connect_to_servos_and_other_ports_stay_open") {
        return;
    }
    let client = client();
    let listen = |port: u16| TcpListener::bind((HOST, port)).unwrap();
    let _listeners = [listen(20_000), listen(20_010)];
    let reached = || (connects(&client, 20_000), connects(&client, 20_010));
    let folder = tempfile::tempdir().unwrap();
    let config = config(folder.path(), HOST);
    let start = |known: Sources| {
        let (sources, reports, end) = (watch::Sender::new(known), watch::Sender::new(None), CancellationToken::new());
        let reported = reports.subscribe();
        let running = pontoon_kit::spawn(Firewall::new(&config).maintain(sources.subscribe(), reports, end.clone()));
        (sources, reported, end, running)
    };
    let closed = Some(AgentMessage::OpenPorts { why: None });

    assert_eq!(Firewall::new(&config).remembered(), None);
    let (_list, reported, end, running) = start(None);
    end.cancel();
    running.await.unwrap();
    assert_eq!((reached(), reported.borrow().clone()), ((true, true), None), "without a list nobody is blocked");
    let (list, mut reported, end, running) = start(Some(sources(&["192.0.2.9"])));
    reported.wait_for(|report| *report == closed).await.unwrap();
    assert_eq!(reached(), (false, true));
    std::net::TcpStream::connect((HOST, 20_000)).expect("this machine itself connects");
    list.send_replace(Some(sources(&["192.0.2.9", CLIENT])));
    // The list is saved once it is in force.
    let since = std::time::Instant::now();
    while Firewall::new(&config).remembered() != Some(sources(&["192.0.2.9", CLIENT])) {
        assert!(since.elapsed() < Duration::from_secs(20), "the longer list does not come into force");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(reached(), (true, true));
    end.cancel();
    running.await.unwrap();

    // As after a reboot: the rules are gone, and no controller has sent a list yet.
    let flush = ["-t mangle -F", "-t mangle -X"];
    for arguments in flush {
        assert!(Command::new("iptables").args(arguments.split(' ')).status().unwrap().success());
    }
    std::fs::write(folder.path().join("balancers"), wire::encode(&sources(&["192.0.2.9"])).unwrap()).unwrap();
    let (_list, mut reported, end, running) = start(Firewall::new(&config).remembered());
    reported.wait_for(|report| *report == closed).await.unwrap();
    assert_eq!(reached(), (false, true));
    end.cancel();
    running.await.unwrap();
    assert_eq!(reached(), (false, true), "after the agent has stopped, its servos are still protected");
    Firewall::new(&config).remove().await;
    assert_eq!(reached(), (true, true));
    let left = Command::new("iptables").args(["-t", "mangle", "-S"]).output().unwrap().stdout;
    assert!(!String::from_utf8_lossy(&left).contains("PONTOON"), "all rules are removed");
}

#[tokio::test]
async fn containers_do_not_reach_the_metadata_service() {
    if ran_in_namespace("containers_do_not_reach_the_metadata_service") {
        return;
    }
    // The other machine stands in for a container, and an address of this one for the service.
    let client = client();
    let _listeners = [80, 81].map(|port| TcpListener::bind((HOST, port)).unwrap());
    let reached = || (connects(&client, 80), connects(&client, 81));
    let metadata = BridgeRule::BlockHttp(HOST.parse().unwrap());
    assert_eq!(reached(), (true, true));
    for _ in 0..2 {
        metadata.ensure("host").await.unwrap();
    }
    assert_eq!(reached(), (false, true));
    std::net::TcpStream::connect((HOST, 80)).expect("this machine itself connects");
    metadata.remove("host").await;
    assert_eq!(reached(), (true, true), "there was one rule only");
}

#[tokio::test]
async fn on_loopback_nothing_is_changed() {
    let folder = tempfile::tempdir().unwrap();
    let firewall = Firewall::new(&config(folder.path(), "127.0.0.1"));
    assert!(firewall.chain.is_none() && !firewall.blocks_metadata);
}

#[tokio::test]
async fn iptables_takes_the_rules_for_links_and_gives_their_pairs_back() {
    if ran_in_namespace("iptables_takes_the_rules_for_links_and_gives_their_pairs_back") {
        return;
    }
    use redirect::{BridgePort, Forwarding, Redirect, Route};
    let port = |last: u8| BridgePort { ip: [192, 0, 2, last].into(), interface: format!("veth{last}") };
    let address = [198, 18, 0, 1].into();
    let route = Route { client: port(2), address, servers: vec![port(3), port(4), port(5)], except: vec![5433] };
    let forwarding = Forwarding { pairs: route.pairs().collect(), routes: vec![route], known: Some(vec![port(2).ip]) };
    let listener = format!("{HOST}:4000").parse().unwrap();
    let redirect = Redirect { bridge: "lo".into(), block: "198.18.0.0/26".into(), listener, group_bridges: None };
    redirect.hook().await.unwrap();
    redirect.apply(&forwarding).await.unwrap();
    // It must recognize its own jumps, or it would replace them and lose the rules.
    redirect.hook().await.unwrap();
    assert_eq!(redirect.pairs().await, forwarding.pairs);
    let nat = Command::new("iptables").args(["-t", "nat", "-S"]).output().unwrap().stdout;
    let nat = String::from_utf8(nat).unwrap();
    let shares: Vec<_> = nat.split("--probability ").skip(1).map(|rest| &rest[..4]).collect();
    assert_eq!(shares, ["0.33", "0.50"], "each of three servers gets a third: {nat}");
    redirect.apply(&Forwarding::default()).await.unwrap();
    assert!(redirect.pairs().await.is_empty());
}

fn run(line: &str) {
    assert!(Command::new("sh").args(["-c", line]).status().unwrap().success(), "{line}");
}

#[tokio::test]
async fn the_chain_returns_within_seconds_of_a_flush() {
    if ran_in_namespace("the_chain_returns_within_seconds_of_a_flush") {
        return;
    }
    if !crate::host::iptables::iptables("--version").await.unwrap().contains("nf_tables") {
        return println!("SKIPPED: this iptables does not use nftables");
    }
    let folder = tempfile::tempdir().unwrap();
    let config = config(folder.path(), HOST);
    let (list, (reports, mut reported)) = (watch::Sender::new(Some(sources(&[CLIENT]))), watch::channel(None));
    pontoon_kit::spawn(Firewall::new(&config).maintain(list.subscribe(), reports, CancellationToken::new()));
    reported.wait_for(Option::is_some).await.unwrap();
    run("printf '*mangle\\nCOMMIT\\n' | iptables-restore && ! iptables -t mangle -S | grep PONTOON");
    let since = std::time::Instant::now();
    while !Chain::new(&config).is_in_place().await.unwrap() {
        assert!(since.elapsed() < CHECK_INTERVAL / 3, "only the regular check would restore it");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn dockers_rules_are_missing_only_if_this_start_of_docker_has_had_them() {
    if ran_in_namespace("dockers_rules_are_missing_only_if_this_start_of_docker_has_had_them") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let pid_file = folder.path().join("docker.pid");
    let start_docker = |day: u32| run(&format!("touch -d 2026-01-{day:02} {}", pid_file.display()));
    // Each time as a new run of the agent.
    let are_missing = async |bridge| {
        let mut rules = DockerRules::new(folder.path());
        rules.pid_file.clone_from(&pid_file);
        rules.are_missing(bridge).await.unwrap()
    };
    start_docker(1);
    assert!(!are_missing("lo").await, "this Docker may not use iptables");
    for table in ["nat", "filter"] {
        run("iptables -t nat -A POSTROUTING ! -o lo -j MASQUERADE && iptables -A FORWARD -o lo -j ACCEPT");
        assert!(!are_missing("lo").await);
        run(&format!("iptables -t {table} -F"));
        assert!(are_missing("lo").await, "{table}");
    }
    assert!(!are_missing("br-pruned").await, "there is no such network");
    start_docker(2);
    assert!(!are_missing("lo").await, "its configuration may have changed");
}

#[tokio::test]
async fn the_mtu_is_that_of_the_default_route() {
    if ran_in_namespace("the_mtu_is_that_of_the_default_route") {
        return;
    }
    let _router = client();
    assert_eq!(mtu::reduced(), None, "there is no route");
    ip(&format!("route add default via {CLIENT}"));
    for (mtu, reduced) in [(1500, None), (9000, None), (1492, Some(1492))] {
        ip(&format!("link set host mtu {mtu}"));
        assert_eq!(mtu::reduced(), reduced);
    }
    // As wg-quick does it.
    ip(&format!("route add default via {CLIENT} table 7 mtu 1420"));
    ip("rule add table 7");
    assert_eq!(mtu::reduced(), Some(1420));
    BridgeRule::ClampMss.ensure("br-0").await.expect("iptables takes the rule");
}
