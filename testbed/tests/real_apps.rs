//! Real apps under load lose no answered write with either of their sites (`make real-apps`).

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::lab::{Lab, Options, RealApps, Role, Site};
use pontoon_testbed::skip;

/// Of each kind, for each app.
const FAULTS: usize = 10;
/// Empties the chain of each servo's gate.
const REMOVE_GATES: &str = "for pid in $(docker inspect --format '{{.State.Pid}}' $(docker ps --quiet)); do
    nsenter --net --target $pid iptables -t mangle -F PONTOON-GATE; done";

#[derive(Debug, Clone, Copy)]
enum Fault {
    PowerLoss,
    Cut,
}

/// How often each app has lost the site of its volumes, and that of its replica.
type Hits = BTreeMap<String, [usize; 2]>;

#[test]
fn no_answered_write_is_lost_with_either_site_unless_the_gate_is_off() -> Result<()> {
    if !skip::lab_or_skip("real apps") {
        return Ok(());
    }
    let apps = RealApps::prepare()?;
    let lab = Lab::start(&Options { images: vec![apps.image()], ..Options::default() })?;
    let running = || {
        Site::THREE.into_iter().try_for_each(|site| lab.join(site, Role::Balancer))?;
        apps.deploy(&lab)?;
        [Fault::PowerLoss, Fault::Cut].into_iter().try_for_each(|fault| hit_each_app(&lab, &apps, fault))?;
        lose_writes_without_the_gate(&lab, &apps)
    };
    running().inspect_err(|_| {
        lab.print_logs();
        eprintln!("{:?}", lab.run(&["status"]));
    })
}

fn hit_each_app(lab: &Lab, apps: &RealApps, fault: Fault) -> Result<()> {
    let mut hits = Hits::new();
    while hits.is_empty() || hits.values().any(|[own, replica]| own + replica < FAULTS || own.min(replica) == &0) {
        let places = apps.until_in_sync(lab)?;
        let need = |site: &Site| -> usize {
            let of_app = |(name, sites): (&String, &[Site; 2])| {
                let so_far = hits.get(name).copied().unwrap_or_default();
                sites.iter().position(|own| own == site).map_or(0, |copy| FAULTS.saturating_sub(so_far[copy]))
            };
            places.iter().map(of_app).sum()
        };
        let site = Site::THREE.into_iter().max_by_key(need).context("there is no site")?;
        for (name, sites) in &places {
            let so_far = hits.entry(name.clone()).or_default();
            sites.iter().zip(so_far).for_each(|(own, count)| *count += usize::from(*own == site));
        }
        match fault {
            Fault::PowerLoss => lab.machines.power_off(&[site]),
            Fault::Cut => lab.cut_off(site),
        }?;
        let writes = apps.writes(lab, site.others()[0])?;
        eprintln!("{fault:?} of {site}, with {places:?}: {writes}");
        writes.check()?;
        match fault {
            Fault::PowerLoss => lab.machines.power_on(&[site]),
            Fault::Cut => lab.heal(),
        }?;
        lab.until_hosts_up()?;
    }
    apps.until_in_sync(lab)?;
    let writes = apps.writes(lab, Site::A)?;
    eprintln!("{fault:?} of the volumes' site and of the replica's: {hits:?}; {writes}");
    writes.check()
}

fn lose_writes_without_the_gate(lab: &Lab, apps: &RealApps) -> Result<()> {
    let [site, other] = apps.until_in_sync(lab)?["sqlite"];
    lab.machines.on(site, REMOVE_GATES)?;
    lab.cut_off(site)?;
    let writes = apps.writes(lab, other)?;
    eprintln!("a cut of {site} without its gates: {writes}");
    ensure!(writes.check().is_err(), "the check finds no loss");
    Ok(())
}
