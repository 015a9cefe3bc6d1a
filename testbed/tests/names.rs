//! The balancers as name servers, on two servers and a home, with real resolvers.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::{Home, Internet, Lab, Options, Resolver, Role, Site, images};
use pontoon_testbed::{skip, until};

use crate::drill::drill;

const BASE: &str = Internet::BASE;
const APP: &str = "echo.apps.example.org";
const ALIAS: &str = "www.example.org";
const RESOLVERS: [Resolver; 2] = [Resolver::Unbound, Resolver::Bind];
/// Twice the time that `docs/guarantees.md` expects, for a busy machine.
const FOUND_WITHIN: Duration = Duration::from_secs(90);

fn with_internet(test: impl FnOnce(&Lab, &Internet) -> Result<()>) -> Result<()> {
    if !skip::lab_or_skip("name servers") {
        return Ok(());
    }
    let app = images::in_repository("testbed/tests/nat/app");
    let lab = Lab::start(&Options { sources: vec![app.clone()], homes: vec![Site::C], ..Options::default() })?;
    let testing = || {
        let internet = Internet::start(&lab.machines)?;
        Site::THREE.into_iter().try_for_each(|site| lab.join(site, Role::Balancer))?;
        lab.ok(&["deploy", app.to_str().context("UTF-8")?])?;
        lab.ok(&["scale", "0", "--site=site-a=1", "--site=site-b=1", "--site=site-c=0", "--app", "echo"])?;
        delegate(&lab, &internet)?;
        test(&lab, &internet)
    };
    testing().inspect_err(|_| lab.print_logs())
}

fn until_said(lab: &Lab, command: &[&str], part: &str) -> Result<()> {
    until(part, PATIENCE, || {
        let said = lab.run(command)?.stdout;
        ensure!(said.contains(part), "{said}");
        Ok(())
    })
}

/// As the manual says. One machine has a resolver on loopback, as with systemd-resolved, and the other at first one on all addresses.
fn delegate(lab: &Lab, internet: &Internet) -> Result<()> {
    for (site, ip) in [(Site::A, "127.0.0.53"), (Site::B, "0.0.0.0")] {
        let script = format!(
            "import socket, time; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(('{ip}', 53)); time.sleep(9999)"
        );
        lab.machines.write(site, "/etc/resolver.py", &script)?;
        lab.machines.start_program(site, "resolver", "python3 /etc/resolver.py")?;
    }
    internet.turn_name_servers_on(lab)?;
    until_said(lab, &["domain", "base"], "b answers no queries: another program has port 53")?;
    until_said(lab, &["status"], "the parent zone has no NS records")?;
    lab.machines.stop_program(Site::B, "resolver")?;

    // The home is no name server.
    internet.delegate(lab, 2)?;
    until("HTTPS", 2 * PATIENCE, || RESOLVERS.into_iter().try_for_each(|resolver| internet.visit(resolver, APP)))
}

fn until_answered(internet: &Internet, wanted: &[Ipv4Addr]) -> Result<()> {
    until(&format!("the addresses {wanted:?}"), 2 * FOUND_WITHIN, || {
        RESOLVERS.into_iter().try_for_each(|resolver| {
            let found = internet.resolve(resolver, APP)?;
            ensure!(found == BTreeSet::from_iter(wanted.iter().copied()), "{resolver:?} has {found:?}");
            Ok(())
        })
    })
}

#[test]
fn visitors_find_the_app_after_a_site_is_lost_with_and_without_a_quorum() -> Result<()> {
    with_internet(|lab, internet| {
        let apex = lab.json(&["domain", "create", "shop.co.example", "--app", "echo"])?;
        ensure!(apex["records"][0]["type"] == "A", "an apex cannot be an alias: {apex}");
        lab.ok(&["domain", "remove", "shop.co.example", "--app", "echo"])?;
        let added = lab.json(&["domain", "create", ALIAS, "--app", "echo"])?;
        ensure!(added["records"][0]["type"] == "CNAME" && added["records"][0]["value"] == APP, "{added}");
        internet.add_record(ALIAS, "CNAME", APP)?;
        let all = |name| RESOLVERS.into_iter().try_for_each(|resolver| internet.visit(resolver, name));
        until("HTTPS for the alias", 2 * PATIENCE, || {
            // The first order may have come before the record. If not, this is refused.
            lab.run(&["acme", "retry"])?;
            all(ALIAS)
        })?;
        let servers = [Site::A, Site::B].map(|site| lab.machines.network().address(site));
        until_answered(internet, &servers)?;
        let gaps = lab.ok(&["status", "--sites"])?;
        ensure!(!gaps.contains("example.org"), "{gaps}");

        for (site, has_quorum) in [(Site::A, true), (Site::B, false)] {
            until_answered(internet, &servers)?;
            if !has_quorum {
                Site::THREE.into_iter().try_for_each(|site| lab.stop_role(site, Role::Controller))?;
            }
            let lost = Instant::now();
            internet.power_off(&lab.machines, site)?;
            until("visitors to find the other site", FOUND_WITHIN, || all(APP).and_then(|()| all(ALIAS)))?;
            eprintln!(
                "{:.0?} after the loss of {site}, all answers lead to the app; quorum: {has_quorum}",
                lost.elapsed()
            );
            internet.power_on(&lab.machines, site)?;
        }
        Ok(())
    })
}

#[test]
fn a_drill_silences_the_name_server_of_its_site_and_fails_if_visitors_are_still_sent_there() -> Result<()> {
    with_internet(|lab, internet| {
        let [a, b] = [Site::A, Site::B].map(|site| lab.machines.network().address(site));
        until_answered(internet, &[a, b])?;
        let output = drill(lab, Site::B, || {
            let answer = internet.run(&format!("dig +short +tries=1 +time=2 @{b} {APP}"));
            ensure!(answer.is_err(), "the isolated name server answers {answer:?}");
            until_answered(internet, &[a])
        })?;
        let (said, visits) = (output.ok()?, format!("visits to {APP}"));
        ensure!(said.contains("has survived") && said.lines().any(|line| line.starts_with(&visits)), "{said}");

        until_answered(internet, &[a, b])?;
        let let_queries_in = "for way in IN OUT; do iptables -t mangle -I PONTOON-DRILL-$way -p udp -j RETURN; done";
        let said = drill(lab, Site::B, || lab.machines.on(Site::B, let_queries_in).map(drop))?.failed(1)?;
        ensure!(said.contains(&format!("{visits} paused for more than")), "{said}");
        Ok(())
    })
}

#[test]
fn the_zone_passes_zonemaster_and_follows_a_home_that_moves() -> Result<()> {
    with_internet(|lab, internet| {
        let report = internet
            .run(&format!("zonemaster-cli --hints hints --no-ipv6 --no-progress --raw --level WARNING {BASE}"))?;
        eprintln!("{report}");
        // The lab has private addresses.
        let is_error = |line: &&str| (line.contains("ERROR") || line.contains("CRITICAL")) && !line.contains("PRIVATE");
        ensure!(report.contains("PRIVATE") && !report.lines().any(|line| is_error(&line)), "{report}");

        let [a, b] = [Site::A, Site::B].map(|site| lab.machines.network().address(site));
        let home = Home::of(&lab.machines, Site::C);
        for last in [1, 2] {
            until_answered(internet, &[a, b, home.move_to([203, 0, 113, last].into(), &[80, 443])?])?;
        }
        home.move_to([203, 0, 113, 2].into(), &[])?;
        until_answered(internet, &[a, b])?;

        lab.cut_off(Site::B)?;
        until("a balancer that is cut off to answer with itself", PATIENCE, || {
            let answer = internet.run(&format!("dig +short +tcp @{b} {APP}"))?;
            ensure!(answer.trim() == b.to_string(), "{answer}");
            Ok(())
        })
    })
}
