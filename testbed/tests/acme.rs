//! Certificates from an ACME directory, with pebble as the authority: both kinds of validation at both balancers,
//! readable errors, renewal, rate limits, slow orders, and a leader that dies in the middle of an order.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use pontoon_api::call;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::http::{self, get_tls};
use pontoon_testbed::pebble::{Options, Pebble};
use pontoon_testbed::skip::acme_or_skip;
use pontoon_testbed::{Cluster, api, app, until};
use serde_json::Value;

const APP: &str = "procfile-hello";
const DOMAIN: &str = "hello.example.test";
/// The lowest port, where nobody listens.
const CLOSED: u16 = 1;
const HOUR: Duration = Duration::from_secs(3600);
/// Two thirds of this lifetime pass within the test, and the rest is enough for a new order.
const SHORT: Duration = Duration::from_secs(21);

fn until_shown_by_each(cluster: &Cluster, name: &str, pebble: &Pebble) -> Result<()> {
    let root = pebble.root()?;
    let shown = until(&format!("a certificate for {name} at each balancer"), PATIENCE, || {
        for address in &cluster.listen_tls {
            let (status, body) = get_tls(*address, name, &root)
                .with_context(|| format!("{address}; {}", cluster.json(&["acme", "show"]).unwrap_or_default()))?;
            ensure!(status == 200, "{address}: {status} {body:.300}");
        }
        Ok(())
    });
    shown.inspect_err(|_| eprintln!("--- pebble\n{}", pebble.log()))
}

/// The row for a name in `acme show`.
fn shown(cluster: &Cluster, name: &str) -> Result<Value> {
    let acme = cluster.json(&["acme", "show"])?;
    let row = acme["names"].as_array().into_iter().flatten().find(|row| row["host"] == name);
    row.cloned().with_context(|| format!("{name} is not in {acme}"))
}

fn ordered(cluster: &Cluster) -> Result<Vec<Value>> {
    let all = cluster.json(&["cert", "list"])?;
    Ok(all.as_array().into_iter().flatten().filter(|row| row["origin"] == "ordered").cloned().collect())
}

/// Gives the dashboard an address with an ordered certificate, whose root is then in `folder/root.pem`. Also returns its URL.
pub(super) fn dashboard_on(cluster: &Cluster, folder: &std::path::Path) -> Result<(Pebble, String)> {
    let (pebble, url) = (
        Pebble::start(folder, options(cluster))?,
        format!("https://pontoon.localhost:{}", cluster.listen_tls[0].port()),
    );
    set(cluster, &pebble, &[])?;
    std::fs::write(folder.join("root.pem"), pebble.root()?)?;
    cluster.run(&["dashboard", "on", &url])?.ok()?;
    Ok((pebble, url))
}

fn set(cluster: &Cluster, pebble: &Pebble, more: &[&str]) -> Result<String> {
    let (directory, ca) = (pebble.directory(), pebble.ca_file.to_str().context("UTF-8")?);
    let args = ["acme", "set", "--email", "you@example.org", "--directory", &directory, "--ca-file", ca, "--agree-tos"];
    cluster.run(&[&args, more].concat())?.ok()
}

fn options(cluster: &Cluster) -> Options {
    // Each kind of validation goes to a different balancer.
    let (http, tls) = (cluster.listen[0].port(), cluster.listen_tls[1].port());
    Options { http, tls, life: HOUR, external: false, slow: None }
}

fn serving() -> Result<Cluster> {
    let cluster = Cluster::start(pontoon_testbed::Options::process())?;
    cluster.run(&["deploy", app::example(APP).to_str().expect("UTF-8")])?.ok()?;
    cluster.until_serves(&format!("{APP}.localhost"), "")?;
    Ok(cluster)
}

fn millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}

#[test]
fn a_domain_gets_a_certificate_by_either_proof_keeps_one_and_says_what_is_in_the_way() -> Result<()> {
    if !acme_or_skip("a_domain_gets_a_certificate_by_either_proof_keeps_one_and_says_what_is_in_the_way") {
        return Ok(());
    }
    let cluster = serving()?;
    let folders = [(); 3].map(|()| tempfile::tempdir());
    let [closed, external, short] = folders;
    let (closed, external, short) = (closed?, external?, short?);
    cluster.run(&["domain", "add", DOMAIN, "--app", APP])?.ok()?;
    cluster.run(&["domain", "add", "*.example.test", "--app", APP])?.ok()?;
    // Validation requests are answered in spite of this redirect.
    cluster.run(&["http", "set", APP, "https_only=on"])?.ok()?;

    // Neither port is reachable.
    let nowhere = Options { http: CLOSED, tls: CLOSED, ..options(&cluster) };
    let pebble = Pebble::start(closed.path(), nowhere)?;
    let refused = cluster.run(&["acme", "set", "--email", "you@example.org", "--directory", &pebble.directory()])?;
    ensure!(refused.failed(2)?.contains("terms of service"), "terms are agreed to by a person");
    set(&cluster, &pebble, &[])?;
    until("the reason why there is no certificate", PATIENCE, || {
        let row = shown(&cluster, DOMAIN)?;
        let error = row["error"].as_str().unwrap_or_default();
        let parts = ["cannot reach", DOMAIN, "pontoon domain check", "on port 80: ", "on port 443: "];
        ensure!(row["certificate"] == "waits" && parts.iter().all(|part| error.contains(part)), "{row}");
        let wait = row["next"].as_u64().unwrap_or_default().saturating_sub(millis());
        ensure!((500_000..=600_000).contains(&wait), "tried again in {wait} ms");
        Ok(())
    })
    .inspect_err(|_| eprintln!("--- pebble\n{}", pebble.log()))?;
    let listed = cluster.run(&["domain", "list"])?.ok()?;
    ensure!(listed.contains("cannot reach") && listed.contains("none: upload one"), "{listed}");
    let certs = cluster.run(&["cert", "list"])?;
    ensure!(
        certs.stderr.contains(&format!("{DOMAIN}: none yet")) && certs.stderr.contains("*.example.test"),
        "{certs:?}"
    );
    drop(pebble);

    // The authority requires external account binding, and only the TLS port is reachable.
    let pebble = Pebble::start(external.path(), Options { http: CLOSED, external: true, ..options(&cluster) })?;
    set(&cluster, &pebble, &[])?;
    until("the error about the missing account", PATIENCE, || {
        let acme = cluster.json(&["acme", "show"])?;
        ensure!(acme["error"].as_str().is_some_and(|error| error.contains("--eab-kid")), "{acme}");
        Ok(())
    })?;
    set(&cluster, &pebble, &["--eab-kid", Pebble::KID, "--eab-hmac", Pebble::HMAC])?;
    until_shown_by_each(&cluster, DOMAIN, &pebble)?;
    let acme = cluster.json(&["acme", "show"])?;
    ensure!(
        acme["account"].as_str().is_some_and(|url| url.starts_with("https://")) && acme["error"].is_null(),
        "{acme}"
    );
    ensure!(!acme.to_string().contains(Pebble::HMAC), "{acme}");
    drop(pebble);

    // Nothing special except certificates that expire soon. An existing certificate would first be used until it
    // expires, so the domain is removed and added again.
    let pebble = Pebble::start(short.path(), Options { life: SHORT, ..options(&cluster) })?;
    set(&cluster, &pebble, &[])?;
    cluster.run(&["domain", "remove", DOMAIN, "--app", APP])?.ok()?;
    until("the ordered certificate to be removed with the domain", PATIENCE, || {
        let left = ordered(&cluster)?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    cluster.run(&["domain", "add", DOMAIN, "--app", APP])?.ok()?;
    until_shown_by_each(&cluster, DOMAIN, &pebble)?;
    let first = ordered(&cluster)?;
    let (fingerprint, ends) = (first[0]["fingerprint"].clone(), first[0]["ends"].as_u64().unwrap_or_default());
    ensure!(first.len() == 1 && ends <= millis() + SHORT.as_millis() as u64, "{first:?}");
    until("a new certificate in its place, and the first to expire", PATIENCE, || {
        let now = ordered(&cluster)?;
        ensure!(now.len() == 1 && now[0]["fingerprint"] != fingerprint, "{now:?}");
        ensure!(millis() > ends, "the first is still good");
        Ok(())
    })
    .inspect_err(|_| eprintln!("--- pebble\n{}", pebble.log()))?;
    until_shown_by_each(&cluster, DOMAIN, &pebble)?;
    ensure!(shown(&cluster, DOMAIN)?["certificate"] == "ordered", "it goes on");

    cluster.run(&["acme", "off"])?.ok()?;
    ensure!(cluster.json(&["acme", "show"])?["on"] == false, "none any more");
    ensure!(ordered(&cluster)?.len() == 1, "what there is goes on until its end");
    drop(pebble);
    cluster.run(&["domain", "remove", DOMAIN, "--app", APP])?.ok()?;
    a_rate_limit_holds_back_one_name_and_a_slow_order_is_continued(&cluster)
}

fn a_rate_limit_holds_back_one_name_and_a_slow_order_is_continued(cluster: &Cluster) -> Result<()> {
    let (limited, slow) = ("limited.other.test", "slow.example.test");
    let folder = tempfile::tempdir()?;
    let mut pebble = Pebble::start(folder.path(), options(cluster))?;
    pebble.add_faults()?;
    set(cluster, &pebble, &[])?;
    let until_error = |name: &str, why: &str| {
        until(&format!("the error of {name}"), PATIENCE, || {
            let row = shown(cluster, name)?;
            ensure!(row["error"].as_str().is_some_and(|error| error.contains(why)), "{row}");
            Ok(row)
        })
    };
    cluster.run(&["domain", "add", limited, "--app", APP])?.ok()?;
    let row = until_error(limited, "too many certificates")?;
    ensure!(row["next"].as_u64() > Some(millis() + 23 * HOUR.as_millis() as u64), "it obeys Retry-After: {row}");

    cluster.run(&["domain", "add", slow, "--app", APP])?.ok()?;
    // Once in the validation, and once after the certificate request.
    for _ in 0..2 {
        until_error(slow, "the authority is slow")?;
        cluster.run(&["acme", "retry", slow])?.ok()?;
    }
    until_shown_by_each(cluster, slow, &pebble)?;
    ensure!(pebble.orders() == 1, "the first order was completed: {}", pebble.log());
    Ok(())
}

#[test]
fn a_name_redirects_once_it_has_a_certificate_which_is_renewed_when_the_authority_says_so() -> Result<()> {
    if !acme_or_skip("a_name_redirects_once_it_has_a_certificate_which_is_renewed_when_the_authority_says_so") {
        return Ok(());
    }
    let (cluster, folder) = (serving()?, tempfile::tempdir()?);
    let asked = cluster.run(&["domain", "create", DOMAIN, "--app", APP])?;
    ensure!(asked.stderr.contains("has no HTTPS") && asked.stderr.contains("--agree-tos"), "{asked:?}");
    cluster.until_serves(DOMAIN, "")?;
    // Without the authority's word, it would be renewed after the test's patience.
    let mut pebble = Pebble::start(folder.path(), Options { life: PATIENCE * 2, ..options(&cluster) })?;
    pebble.add_faults()?;
    let (directory, ca) = (pebble.directory(), pebble.ca_file.to_str().context("UTF-8")?);
    cluster.run(&["acme", "set", "--directory", &directory, "--ca-file", ca, "--agree-tos"])?.ok()?;
    until_shown_by_each(&cluster, DOMAIN, &pebble)?;
    let default = format!("{APP}.localhost");
    ensure!((http::status(cluster.listen[0], DOMAIN)?, http::status(cluster.listen[0], &default)?) == (308, 307));
    let restarted = cluster.run(&["restart", "--app", APP])?.ok()?;
    ensure!(restarted.contains(&format!("is live: https://{DOMAIN}:")), "{restarted}");
    until("the early renewal", PATIENCE, || {
        ensure!(pebble.has_replaced()?, "{}", shown(&cluster, DOMAIN)?);
        Ok(())
    })?;
    cluster.run(&["http", "set", APP, "allow_http=on"])?.ok()?;
    cluster.until_serves(DOMAIN, "").map(drop)
}

#[test]
fn the_next_leader_orders_what_the_one_before_it_had_begun() -> Result<()> {
    if !acme_or_skip("the_next_leader_orders_what_the_one_before_it_had_begun") {
        return Ok(());
    }
    let mut cluster = serving()?;
    let folder = tempfile::tempdir()?;
    let pebble = Pebble::start(folder.path(), Options { slow: Some(5), ..options(&cluster) })?;
    set(&cluster, &pebble, &[])?;
    until("the cluster's account", PATIENCE, || {
        let acme = cluster.json(&["acme", "show"])?;
        ensure!(acme["account"].is_string(), "{acme}");
        Ok(())
    })?;
    cluster.run(&["domain", "add", DOMAIN, "--app", APP])?.ok()?;
    until("an order at the authority", PATIENCE, || {
        ensure!(pebble.orders() > 0, "{}", pebble.log());
        Ok(())
    })?;
    // The order cannot be completed now.
    pebble.pause()?;
    let leader = cluster.leader()?;
    ensure!(ordered(&cluster)?.is_empty(), "the order was to be in its middle");
    cluster.controllers[leader].kill()?;
    pebble.resume()?;
    until_shown_by_each(&cluster, DOMAIN, &pebble)?;
    let next = cluster.leader()?;
    ensure!(next != leader, "another leads");
    ensure!(pebble.accounts() == 1, "the same account: {}", pebble.log());
    ensure!(pebble.orders() <= 3, "nothing is ordered without need: {}", pebble.log());
    let left = ordered(&cluster)?;
    ensure!(left.len() == 1, "one certificate: {left:?}");
    // The killed controller has the same certificate once it has caught up.
    cluster.controllers[leader].restart()?;
    until("the certificate at every controller", PATIENCE, || {
        for controller in 0..3 {
            let (status, body) = api::send(cluster.rest(controller), cluster.token(), call::list_certificates())?;
            let rows: Value = serde_json::from_str(&body)?;
            ensure!(status == 200 && rows == Value::Array(left.clone()), "{controller}: {status} {rows}");
        }
        Ok(())
    })
}

#[test]
fn wildcards_and_names_whose_ports_are_closed_get_certificates_by_records_in_the_dns() -> Result<()> {
    if !acme_or_skip("wildcards_and_names_whose_ports_are_closed_get_certificates_by_records_in_the_dns") {
        return Ok(());
    }
    let mut cluster = serving()?;
    let folder = tempfile::tempdir()?;
    let pebble = Pebble::start(folder.path(), Options { http: CLOSED, tls: CLOSED, ..options(&cluster) })?;
    cluster.configure_controllers(&format!("acme_dns_hook = {:?}", pebble.dns_hook()?.display().to_string()))?;
    for domain in ["*.example.test", DOMAIN, "shop.refused.test"] {
        cluster.run(&["domain", "add", domain, "--app", APP])?.ok()?;
    }
    set(&cluster, &pebble, &[])?;
    until_shown_by_each(&cluster, DOMAIN, &pebble)?;
    until_shown_by_each(&cluster, "any.example.test", &pebble)?;
    ensure!(shown(&cluster, "*.example.test")?["certificate"] == "ordered", "its own");
    until("the reason why a name in another's zone has no certificate", PATIENCE, || {
        let row = shown(&cluster, "shop.refused.test")?;
        let error = row["error"].as_str().unwrap_or_default();
        ensure!(error.contains("cannot reach shop.refused.test") && error.contains("no such zone"), "{row}");
        Ok(())
    })?;
    until("the records to be gone", PATIENCE, || {
        let calls = std::fs::read_to_string(folder.path().join("calls"))?;
        for name in ["_acme-challenge.example.test", &format!("_acme-challenge.{DOMAIN}")] {
            let count = |action: &str| calls.lines().filter(|call| *call == format!("{action} {name}")).count();
            ensure!(count("add") > 0 && count("add") == count("remove"), "{name}: {calls}");
        }
        Ok(())
    })
}
