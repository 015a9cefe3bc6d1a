//! Cuts links and kills controllers while the membership changes: whether a change succeeds or not, in the end all
//! controllers know the same membership.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_api::endpoint::client::Request;
use pontoon_api::query::RemoveControllerQuery;
use pontoon_api::{Endpoint, call};
use pontoon_testbed::controllers::{Controllers, Kind};
use pontoon_testbed::until;

use super::some;
use super::workload::{PATIENCE, Workload};

/// The controller that joins and leaves.
const LAST: usize = 3;

/// Delay in each direction between two controllers: a write takes two, and a change of the membership takes several
/// writes.
const STEP: Duration = Duration::from_millis(30);

/// Requests a change from the leader and cuts `these` off before it can be done. Continues once the others accept
/// writes, and heals the links.
fn cut_in_the_middle(
    controllers: &mut Controllers,
    workload: &Workload,
    change: &Request,
    these: impl Fn(usize) -> Vec<usize>,
) -> Result<()> {
    let leader = controllers.until_whole()?;
    let cut = these(leader);
    controllers.isolate(&cut)?;
    let asked = controllers.change_and_go_on(leader, change.clone());
    workload.until_more(some())?;
    // The controller to be removed may have ended by now. If it was cut off with the request, it may also lead the
    // others.
    let stays = |one: &usize| !cut.contains(one) && (change.endpoint() != Endpoint::RemoveController || *one != LAST);
    let majority: Vec<usize> = controllers.all().filter(stays).collect();
    until("a leader that is not cut off", PATIENCE, || {
        let leader = controllers.leader_among(&majority)?;
        ensure!(!cut.contains(&leader), "{} leads", controllers.name(leader));
        Ok(())
    })?;
    controllers.heal();
    // The controller that was asked forwards the request to whichever controller leads by then: the change may be done
    // or not.
    let answer = asked.join().ok().context("who asked panicked")?;
    eprintln!("{change} with {cut:?} cut off: {answer:?}");
    Ok(())
}

/// Requests a change from the leader and kills a controller between the steps of the change. Continues once the others
/// accept writes, and restarts it.
fn kill_in_the_middle(
    controllers: &mut Controllers,
    workload: &Workload,
    change: &Request,
    victim: impl Fn(usize) -> usize,
) -> Result<()> {
    let leader = controllers.until_whole()?;
    let victim = victim(leader);
    let asked = controllers.change_and_go_on(leader, change.clone());
    // About as long as a step of the change takes: each is a log entry, like a write.
    workload.until_more(1)?;
    controllers.kill(&[victim])?;
    workload.until_more(some())?;
    controllers.restart(&[victim])?;
    let answer = asked.join().ok().context("who asked panicked")?;
    eprintln!("{change} with {} killed: {answer:?}", controllers.name(victim));
    Ok(())
}

/// Four controllers, the last of which is a learner, and a workload.
fn with_a_learner() -> Result<(Controllers, Workload)> {
    let controllers = Controllers::start(&Kind { proxied: true, last_joins: true, ..Kind::of(4) })?;
    let workload = Workload::start(&controllers)?;
    until("the last controller to be a learner", PATIENCE, || {
        let membership = controllers.until_one_membership()?;
        ensure!(membership.get(controllers.name(LAST)) == Some(&false) && membership.len() == 4, "{membership:?}");
        Ok(())
    })?;
    Ok((controllers, workload))
}

fn voters(of: &BTreeMap<String, bool>) -> usize {
    of.values().filter(|votes| **votes).count()
}

/// Waits until the removed last controller has ended with a reason, and the others are the cluster.
fn until_it_has_left(controllers: &mut Controllers) -> Result<()> {
    let code = until("the removed controller to end by itself", PATIENCE, || {
        controllers.processes[LAST].exit_code()?.context("it still runs")
    })?;
    let said = controllers.processes[LAST].log_tail();
    // Its key is revoked along with its removal: it may hear of either first.
    let why = ["was removed from its cluster", "its certificate is revoked"];
    ensure!(code == 1 && why.iter().any(|why| said.contains(why)), "{code}: {said}");
    controllers.forget_the_last();
    let membership = controllers.until_one_membership()?;
    ensure!(membership.len() == 3 && voters(&membership) == 3, "{membership:?}");
    Ok(())
}

/// Repeats the request, as a person would, until the change is done.
fn until_done(controllers: &Controllers, change: &Request) -> Result<()> {
    until(&format!("{change} to be done"), PATIENCE, || {
        let (status, said) = controllers.change(0, change.clone())?;
        // The controller may have been removed by an earlier attempt.
        let gone = status == 404 && change.endpoint() == Endpoint::RemoveController;
        ensure!((status == 200 && said.contains("\"done\":true")) || gone, "{status} {said}");
        Ok(())
    })
}

#[test]
fn a_partition_while_a_learner_is_promoted_and_while_a_voter_is_removed_leaves_one_membership() -> Result<()> {
    let (mut controllers, workload) = with_a_learner()?;
    let name = controllers.name(LAST);
    let promote = &call::promote_controller(&name.parse()?).into_request();
    // In neither case can it become a voter while the leader is cut off: a majority of the voters is on the other side.
    // The second time it may be one already.
    cut_in_the_middle(&mut controllers, &workload, promote, |leader| vec![leader, LAST])?;
    cut_in_the_middle(&mut controllers, &workload, promote, |leader| vec![leader])?;
    controllers.until_whole()?;
    let membership = controllers.until_one_membership()?;
    ensure!(membership.len() == 4 && voters(&membership) >= 3, "{membership:?}");
    // With only a follower cut off, it can.
    cut_in_the_middle(&mut controllers, &workload, promote, |leader| vec![(leader + 1) % LAST])?;
    until_done(&controllers, promote)?;
    controllers.until_whole()?;
    let membership = controllers.until_one_membership()?;
    ensure!(membership.len() == 4 && voters(&membership) == 4, "{membership:?}");

    let remove = &call::remove_controller(&name.parse()?, &RemoveControllerQuery::default()).into_request();
    // First the leader is cut off alone, which is no majority; then the controller to be removed, which hears nothing
    // of its removal.
    cut_in_the_middle(&mut controllers, &workload, remove, |leader| vec![if leader == LAST { 0 } else { leader }])?;
    workload.until_more(some())?;
    if controllers.processes[LAST].is_running()? {
        controllers.isolate(&[LAST])?;
        until_done(&controllers, remove)?;
        workload.until_more(some())?;
        controllers.heal();
    }
    until_done(&controllers, remove)?;
    until_it_has_left(&mut controllers)?;
    workload.finish(&mut controllers).map(drop)
}

#[test]
fn a_kill_while_a_learner_is_promoted_and_while_a_voter_is_removed_leaves_one_membership() -> Result<()> {
    let (mut controllers, workload) = with_a_learner()?;
    let name = controllers.name(LAST);
    // So that there is time between two steps.
    controllers.delay(STEP);
    let promote = &call::promote_controller(&name.parse()?).into_request();
    // The leader, the controller to be promoted, and one whose vote the change needs.
    kill_in_the_middle(&mut controllers, &workload, promote, |leader| leader)?;
    kill_in_the_middle(&mut controllers, &workload, promote, |_| LAST)?;
    kill_in_the_middle(&mut controllers, &workload, promote, |leader| (leader + 1) % LAST)?;
    until_done(&controllers, promote)?;
    controllers.until_whole()?;
    let membership = controllers.until_one_membership()?;
    ensure!(membership.len() == 4 && voters(&membership) == 4, "{membership:?}");

    let remove = &call::remove_controller(&name.parse()?, &RemoveControllerQuery::default()).into_request();
    kill_in_the_middle(&mut controllers, &workload, remove, |leader| leader)?;
    until_done(&controllers, remove)?;
    controllers.heal();
    until_it_has_left(&mut controllers)?;
    workload.finish(&mut controllers).map(drop)
}
