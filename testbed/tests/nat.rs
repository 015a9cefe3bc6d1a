//! Homes behind routers, on the lab: masquerading, equal addresses, changing public addresses and expiring mappings.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_api::machines::network::Network;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::Site::{self, A, B, C};
use pontoon_testbed::lab::{Home, Lab, Options, Role, images};
use pontoon_testbed::{http, skip, until};

const SECRET: &str = "a-secret-in-every-request";
const PACE: Duration = Duration::from_millis(100);

/// Runs `test` on a lab with the app `echo`, and balancers in some sites.
fn run(homes: &[Site], balancers: &[Site], test: impl FnOnce(&Lab) -> Result<()>) -> Result<()> {
    run_with(Options { homes: homes.to_vec(), ..Options::default() }, balancers, test)
}

fn run_with(options: Options, balancers: &[Site], test: impl FnOnce(&Lab) -> Result<()>) -> Result<()> {
    if !skip::lab_or_skip("networks between sites") {
        return Ok(());
    }
    let app = images::in_repository("testbed/tests/nat/app");
    let lab = Lab::start(&Options { sources: vec![app.clone()], ..options })?;
    let testing = || {
        balancers.iter().try_for_each(|site| lab.join(*site, Role::Balancer))?;
        lab.ok(&["deploy", app.to_str().context("UTF-8")?])?;
        test(&lab)
    };
    testing().inspect_err(|_| lab.print_logs())
}

/// A request that a balancer must not repeat, so that every lost one is seen.
fn post(lab: &Lab, at: Site) -> Result<()> {
    let url = format!("http://{}/", lab.machines.network().address(at));
    let (status, body) = http::send(|client| client.post(url).header("Host", "echo.lab.test").body(SECRET))?;
    ensure!(status == 200 && body == SECRET, "balancer {at} answers {status}: {body:.300}");
    Ok(())
}

fn until_served(lab: &Lab, balancers: &[Site]) -> Result<()> {
    until("all balancers to serve", PATIENCE, || balancers.iter().try_for_each(|site| post(lab, *site)))
}

/// Whether the router between the sites can read requests to these balancers.
fn is_readable(lab: &Lab, balancers: &[Site]) -> Result<bool> {
    let requests = || (0..5).try_for_each(|_| balancers.iter().try_for_each(|site| post(lab, *site)));
    Ok(lab.machines.network().capture(requests)?.contains(SECRET))
}

/// Waits until the app has one servo in each of `sites`, and no other.
fn place(lab: &Lab, sites: &[Site]) -> Result<()> {
    let counts: Vec<_> =
        Site::THREE.iter().map(|site| format!("--site={}={}", site.name(), u8::from(sites.contains(site)))).collect();
    lab.ok(&[vec!["scale", "0", "--app", "echo"], counts.iter().map(String::as_str).collect()].concat())?;
    until("the servos to be routed", PATIENCE, || {
        let routes = lab.json(&["http", "routes"])?;
        let mut routed: Vec<_> =
            routes[0]["servos"].as_array().into_iter().flatten().map(|servo| servo["site"].as_str()).collect();
        routed.sort_unstable();
        ensure!(routed.into_iter().flatten().eq(sites.iter().map(|site| site.name())), "{routes}");
        Ok(())
    })
}

/// Waits until `pontoon machine network` has these paths, each as `ROLE FROM ROLE TO WAY`.
fn until_paths(lab: &Lab, wanted: &[&str]) -> Result<()> {
    until("the paths", PATIENCE, || {
        let network: Network = serde_json::from_value(lab.json(&["machine", "network"])?)?;
        let paths = network.paths.iter().map(|path| {
            format!(
                "{} {} {} {} {}",
                path.from.role.label(),
                path.from.name,
                path.to.role.label(),
                path.to.name,
                path.way
            )
        });
        let paths: Vec<_> = paths.collect();
        ensure!(wanted.iter().all(|one| paths.iter().any(|path| path == one)), "{paths:#?}");
        Ok(())
    })
}

/// Waits until these are the problems of the network and the machines, each as `KIND SUBJECT`.
fn until_problems(lab: &Lab, wanted: &[&str]) -> Result<()> {
    until("the problems", PATIENCE, || {
        let status = lab.json(&["status"])?;
        let all = status["problem_details"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|problem| problem["app"].is_null() && problem["kind"] != "not_protected");
        let all: Vec<_> = all.map(|one| format!("{} {}", one["kind"], one["subject"]).replace('"', "")).collect();
        ensure!(all == wanted, "{:#}", status["problems"]);
        Ok(())
    })
}

/// Sends ten requests a second to each of `balancers` during `action`. Returns when those began that failed.
fn failures_during(lab: &Lab, balancers: &[Site], action: impl FnOnce() -> Result<()>) -> Result<Vec<Instant>> {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let sending = scope.spawn(|| {
            let mut requests = Vec::new();
            while !is_done.load(Ordering::Relaxed) {
                requests.extend(balancers.iter().map(|&site| (Instant::now(), scope.spawn(move || post(lab, site)))));
                thread::sleep(PACE);
            }
            let failed = requests
                .into_iter()
                .filter_map(|(began, request)| Some((began, request.join().expect("no panic").err()?)));
            failed.map(|(began, error)| (eprintln!("{error:.200}"), began).1).collect()
        });
        let done = action();
        is_done.store(true, Ordering::Relaxed);
        let failures = sending.join().expect("no panic");
        done.map(|()| failures)
    })
}

#[test]
fn with_one_site_behind_nat_the_loss_of_any_site_fails_only_requests_in_flight() -> Result<()> {
    /// Until a balancer has noticed that a site is silent, it sends requests there. They count as in flight.
    const DETECTION: Duration = Duration::from_millis(1_500);
    run(&[C], &Site::THREE, |lab| {
        until_paths(
            lab,
            &["controller a controller c reverse", "balancer b balancer c reverse", "balancer c balancer a direct"],
        )?;
        for lost in Site::THREE {
            until_problems(lab, &[])?;
            // The remaining balancer without a servo must change sites, and the leader is lost too.
            let left = lost.others();
            let mut sites = [lost, left[1]];
            sites.sort();
            place(lab, &sites)?;
            lab.move_leader(lost)?;
            until_served(lab, &Site::THREE)?;
            let mut lost_at = Instant::now();
            let failures = failures_during(lab, &left, || {
                lab.cut_off(lost)?;
                lost_at = Instant::now();
                lab.machines.power_off(&[lost])?;
                until("the others to notice", PATIENCE, || {
                    ensure!(lab.ok(&["status"]).is_ok_and(|status| status.contains("is lost")));
                    Ok(())
                })?;
                lab.ok(&["env", "set", "--stage", &format!("LOST={lost}"), "--app", "echo"])?;
                lab.machines.power_on(&[lost])?;
                lab.heal()?;
                lab.until_hosts_up()
            })?;
            let late: Vec<_> = failures.iter().map(|began| began.saturating_duration_since(lost_at)).collect();
            eprintln!("site {lost}: requests failed that began {late:.1?} after its loss");
            ensure!(late.iter().all(|after| *after < DETECTION), "site {lost}: {late:?}");
            place(lab, &[lost])?;
            (0..10)
                .try_for_each(|_| left.iter().try_for_each(|site| post(lab, *site)))
                .context("after the site's return")?;
        }
        Ok(())
    })
}

#[test]
fn two_homes_with_the_same_address_are_relayed_and_no_request_can_be_read() -> Result<()> {
    run(&[B, C], &[A, B], |lab| {
        let network = lab.machines.network();
        let plain = format!("echo {SECRET} >/dev/tcp/{}/7710", network.address(A));
        ensure!(
            network
                .capture(|| lab.machines.on(B, &format!("bash -c '{plain}'; sleep 0.2")).map(drop))?
                .contains(SECRET)
        );

        // Site c has no balancer, and its servo has the address of one that b could have.
        place(lab, &[C])?;
        until_paths(
            lab,
            &["controller b controller c relayed", "balancer a agent c relayed", "balancer b agent c relayed"],
        )?;
        ensure!(!is_readable(lab, &[A, B])?, "through tunnels");
        until_problems(lab, &["site_relays_quorum site-a"])?;
        let outages = lab.ok(&["status", "--sites"])?;
        ensure!(outages.contains("the controllers b, c do not reach each other"), "{outages}");

        lab.join(C, Role::Balancer)?;
        until_paths(lab, &["balancer a balancer c reverse", "balancer b balancer c relayed"])?;
        ensure!(!is_readable(lab, &[A, B])?, "through the balancer of c");
        // The time is what is tested.
        thread::sleep(Home::MAPPING_LIFE * 2);
        (0..10)
            .try_for_each(|_| post(lab, A).and(post(lab, B)))
            .context("after the router has forgotten idle connections")?;

        lab.move_leader(C)?;
        let changed_at = Instant::now();
        Home::of(&lab.machines, C).set_public_address(100, &[])?;
        until_served(lab, &[A, B])?;
        eprintln!("served again {:.1?} after the public address changed", changed_at.elapsed());
        until_paths(lab, &["balancer a balancer c reverse", "balancer b balancer c relayed"])?;
        until_problems(lab, &["site_relays_quorum site-a"])?;

        lab.stop_role(C, Role::Balancer)?;
        until_served(lab, &[A, B])?;
        ensure!(!is_readable(lab, &[A, B])?, "while the balancer of c is down");
        lab.stop_role(C, Role::Agent)?;
        lab.start_role(C, Role::Agent)?;
        until_served(lab, &[A, B])
    })
}

#[test]
fn a_home_with_forwarded_ports_is_followed_by_its_name() -> Result<()> {
    run(&[B, C], &Site::THREE, |lab| {
        let move_to = |last_byte| {
            let public = Home::of(&lab.machines, B).set_public_address(last_byte, &[7710, 7720])?;
            let record = format!(
                "grep -v b.dyndns.test /etc/hosts >/run/hosts; echo {public} b.dyndns.test | cat /run/hosts - >/etc/hosts"
            );
            lab.machines
                .running()
                .into_iter()
                .try_for_each(|site| lab.machines.on(site, &record).map(drop))
                .map(|()| public)
        };
        move_to(100)?;
        for role in [Role::Controller, Role::Balancer] {
            lab.machines
                .on(B, &format!("sed -i '1i advertise = \"b.dyndns.test\"' /var/lib/pontoon/{role}/config.toml"))?;
            lab.stop_role(B, role)?;
            lab.start_role(B, role)?;
        }
        place(lab, &[B])?;
        until_paths(lab, &["controller c controller b direct", "balancer c balancer b direct"])?;
        until_problems(lab, &[])?;

        // Now only the name can tell c where b is.
        lab.machines.power_off(&[A])?;
        let (public, changed_at) = (move_to(101)?, Instant::now());
        until("the new address to be committed", PATIENCE * 2, || {
            let (controllers, balancers) = (lab.ok(&["controller", "list"])?, lab.ok(&["balancer", "list"])?);
            ensure!(
                controllers.contains(&format!("{public}:7710")) && balancers.contains(&format!("{public}:7720")),
                "{controllers}{balancers}"
            );
            Ok(())
        })?;
        until_served(lab, &[B, C])?;
        eprintln!("served again {:.1?} after the name changed", changed_at.elapsed());
        Ok(())
    })
}
