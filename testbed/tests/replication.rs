//! Replicated PostgreSQL on the three-site lab, under the set workload.

mod major_upgrade;
mod valkey;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::Leader::{Elsewhere, InThatSite};
use pontoon_testbed::lab::Target::{Primary, Standby};
use pontoon_testbed::lab::ledger::{Job, Url};
use pontoon_testbed::lab::{Database, Fault, Lab, Options, Outcome, Role, Site};
use pontoon_testbed::world::{Scenario, World};
use pontoon_testbed::{scenarios, skip, until};

pub const IN_THREE_SITES: &[Scenario] = scenarios![
    a_wiped_member_does_not_count_until_it_has_caught_up,
    no_commit_is_lost_in_a_site_loss_a_cut_and_a_switchover,
    a_primary_that_crashes_without_controllers_starts_again,
    a_leader_that_can_dial_but_not_be_dialled_does_not_stop_the_database,
    apps_open_connections_while_all_agents_and_controllers_are_stopped,
    a_rotation_keeps_replication_and_fails_if_the_roles_cannot_be_updated,
    sites_fail_with_and_without_the_raft_leader,
    one_way_cuts_lose_nothing,
    agents_and_servers_are_paused_and_killed,
    the_database_serves_without_controllers,
    a_lagging_standby_is_not_promoted,
    a_second_site_fails_during_promotion_and_rewind,
    full_disks_lose_nothing,
    the_service_waits_for_a_second_member_and_returns_after_a_blackout,
    a_stale_standby_is_not_promoted_and_the_members_change_under_load
];
pub const WITH_A_HOME: &[Scenario] = scenarios![two_members_lose_no_commit_when_either_site_fails];

/// Well below a failover, and loose enough for a busy machine. `benches` measures the real pauses.
const SHORT_PAUSE: Duration = Duration::from_secs(7);

fn in_lab(options: Options, replicas: u8, test: impl FnOnce(&Database) -> Result<()>) -> Result<()> {
    if skip::lab_or_skip("replicated PostgreSQL") { Database::run(options, replicas, test) } else { Ok(()) }
}

fn replicated(test: impl FnOnce(&Database) -> Result<()>) -> Result<()> {
    in_lab(Options::default(), 3, test)
}

/// Runs the faults one after the other, and checks the rows after each.
fn survive(database: &Database, faults: &[Fault]) -> Result<Vec<Outcome>> {
    let run = |(choice, fault): (usize, &Fault)| {
        let outcome = fault.run(database, choice)?;
        database.check().map_err(|error| error.context(format!("after {fault:?}")))?;
        Ok(outcome)
    };
    faults.iter().enumerate().map(run).collect()
}

fn fail_over(database: &Database, faults: &[Fault]) -> Result<()> {
    let outcomes = survive(database, faults)?;
    ensure!(outcomes.iter().all(|outcome| outcome.has_new_primary), "{faults:?}: {outcomes:?}");
    Ok(())
}

fn switch_over(database: &Database, fault: Fault) -> Result<()> {
    let outcome = survive(database, &[fault])?[0];
    ensure!(outcome.has_new_primary && outcome.pause < SHORT_PAUSE, "{fault:?}: {outcome:?}");
    Ok(())
}

fn keep_serving(database: &Database, faults: &[Fault]) -> Result<()> {
    let outcomes = survive(database, faults)?;
    let went_on =
        |outcome: &Outcome| !outcome.has_new_primary && outcome.pause.max(outcome.pause_in_recovery) < SHORT_PAUSE;
    ensure!(outcomes.iter().all(went_on), "{faults:?}: {outcomes:?}");
    Ok(())
}

fn no_commit_is_lost_in_a_site_loss_a_cut_and_a_switchover(world: &World) -> Result<()> {
    let database = &world.database;
    fail_over(database, &[Fault::PowerOff(Primary, InThatSite), Fault::CutOff(Primary, Elsewhere)])?;
    switch_over(database, Fault::Restart)
}

fn sites_fail_with_and_without_the_raft_leader(world: &World) -> Result<()> {
    let database = &world.database;
    fail_over(database, &[Fault::PowerOff(Primary, Elsewhere), Fault::CutOff(Primary, InThatSite)])?;
    keep_serving(database, &[Fault::PowerOff(Standby, InThatSite), Fault::CutOff(Standby, Elsewhere)])
}

fn one_way_cuts_lose_nothing(world: &World) -> Result<()> {
    let database = &world.database;
    fail_over(database, &[Fault::DropPacketsFromPrimary, Fault::DropPacketsToPrimary])?;
    survive(database, &[Fault::DropPacketsToStandby, Fault::DropConnectionsToPrimary(Elsewhere)]).map(drop)
}

fn agents_and_servers_are_paused_and_killed(world: &World) -> Result<()> {
    let database = &world.database;
    fail_over(database, &[Fault::PauseAgent(Primary)])?;
    keep_serving(database, &[Fault::PauseAgent(Standby), Fault::KillServer(Standby)])?;
    survive(database, &[Fault::KillAgent(Primary), Fault::KillServer(Primary)]).map(drop)
}

fn the_database_serves_without_controllers(world: &World) -> Result<()> {
    let database = &world.database;
    keep_serving(database, &[Fault::StopControllers])?;
    survive(database, &[Fault::CutFromControllers, Fault::PauseLeaderAndPowerOff]).map(drop)
}

fn a_primary_that_crashes_without_controllers_starts_again(world: &World) -> Result<()> {
    let database = &world.database;
    let outcome = survive(database, &[Fault::KillServerWithoutControllers])?[0];
    ensure!(!outcome.has_new_primary, "{outcome:?}");
    fail_over(database, &[Fault::KillServer(Primary)])
}

fn a_leader_that_can_dial_but_not_be_dialled_does_not_stop_the_database(world: &World) -> Result<()> {
    let database = &world.database;
    survive(database, &[Fault::DropConnectionsToPrimary(InThatSite)]).map(drop)
}

#[test]
fn connections_outlive_the_restart_of_agents_and_still_follow_the_next_one() -> Result<()> {
    /// Longer than the next agent takes to settle, after which the former one closes what it no longer allows.
    const SETTLING: Duration = Duration::from_secs(20);
    replicated(|database| {
        let (lab, before) = (&database.lab, database.until_healthy()?);
        let open = |site| [Url::Primary, Url::Standby].map(|url| database.ledger.session(site, url));
        let mut sessions = Site::THREE.into_iter().flat_map(open).collect::<Result<Vec<_>>>()?;
        let mut all_work = || sessions.iter_mut().try_for_each(|session| session.query("SELECT 1").map(drop));
        all_work()?;
        let begun = Instant::now();
        for site in Site::THREE {
            lab.upgrade(site, Role::Agent)?;
            std::thread::sleep(SETTLING / 4);
        }
        std::thread::sleep(SETTLING);
        all_work()?;
        let pause = database.ledger.history().longest_pause(begun..Instant::now());
        eprintln!("writes paused for {pause:.1?}");
        ensure!(
            pause < SHORT_PAUSE && database.until_healthy()?.epoch == before.epoch,
            "writes paused for {pause:.1?}"
        );

        // The members go on running, so only the former agents can end these.
        database.ledger.stop_clients();
        before.primary()?.others().into_iter().try_for_each(|site| lab.cut_off(site))?;
        until("the former agents to end", PATIENCE, || {
            let count = |site| lab.machines.on(site, "pgrep --count --full '^[^ ]*pontoon agent'");
            let counts = Site::THREE.into_iter().map(count).collect::<Result<String>>()?;
            ensure!(counts == "2\n2\n2\n", "these many processes run: {counts:?}");
            Ok(())
        })
    })
}

fn apps_open_connections_while_all_agents_and_controllers_are_stopped(world: &World) -> Result<()> {
    let database = &world.database;
    let (lab, roles) = (&database.lab, [Role::Controller, Role::Agent]);
    let all = || roles.into_iter().flat_map(|role| Site::THREE.map(|site| (site, role)));
    database.until_healthy()?;
    all().try_for_each(|(site, role)| lab.stop_role_gently(site, role))?;
    database.until_served(&Site::THREE)?;
    all().try_for_each(|(site, role)| lab.start_role(site, role))?;
    database.until_healthy()?;
    database.check()
}

fn a_lagging_standby_is_not_promoted(world: &World) -> Result<()> {
    let database = &world.database;
    fail_over(database, &[Fault::LaggingStandby; 2])
}

fn a_second_site_fails_during_promotion_and_rewind(world: &World) -> Result<()> {
    let database = &world.database;
    let faults =
        [Fault::PowerOffDuringPromotion, Fault::PowerOffDuringRewind(Standby), Fault::PowerOffDuringRewind(Primary)];
    survive(database, &faults).map(drop)
}

fn full_disks_lose_nothing(world: &World) -> Result<()> {
    let database = &world.database;
    keep_serving(database, &[Fault::FullDisk(Standby)])?;
    fail_over(database, &[Fault::FullDisk(Primary)])
}

fn a_wiped_member_does_not_count_until_it_has_caught_up(world: &World) -> Result<()> {
    let database = &world.database;
    keep_serving(database, &[Fault::Wipe(Standby)])?;
    fail_over(database, &[Fault::Wipe(Primary)])?;
    survive(database, &[Fault::WipeWhileOtherLags]).map(drop)
}

fn the_service_waits_for_a_second_member_and_returns_after_a_blackout(world: &World) -> Result<()> {
    let database = &world.database;
    survive(database, &[Fault::OneMemberLeft, Fault::PowerOffEverything]).map(drop)
}

#[test]
fn a_memory_change_and_a_drain_are_switchovers() -> Result<()> {
    in_lab(Options { spare_host: true, ..Options::default() }, 3, |database| {
        let lab = &database.lab;
        let before = database.until_healthy()?.primary()?;
        let begun = Instant::now();
        lab.ok(&["scale", "--memory", "300M", "--app", Database::NAME])?;
        let drained = database.until_healthy()?.primary()?;
        ensure!(drained != before, "the primary is still in {before}");

        // The ledger's servo there is bound to its site, so it could not move.
        let sites = drained.others().into_iter().map(|site| format!("--site={}=1", site.name())).collect::<Vec<_>>();
        lab.ok(&["scale", "0", &sites[0], &sites[1], "--app", "ledger"])?;
        lab.ok(&["host", "drain", &drained.to_string()])?;
        let members = database.replication()?.members;
        ensure!(members.iter().all(|member| member.host != drained), "{members:?}");
        database.until_served(&drained.others())?;
        let pause = database.ledger.history().longest_pause(begun..Instant::now());
        eprintln!("writes paused for {pause:.1?}");
        ensure!(pause < SHORT_PAUSE, "writes paused for {pause:.1?}");

        lab.ok(&["host", "undrain", &drained.to_string()])?;
        lab.ok(&["scale", "0", &sites[0], &sites[1], &format!("--site={}=1", drained.name()), "--app", "ledger"])?;
        database.until_healthy()?;
        database.check()
    })
}

fn a_rotation_keeps_replication_and_fails_if_the_roles_cannot_be_updated(world: &World) -> Result<()> {
    let database = &world.database;
    let (lab, rotate) = (&database.lab, ["db", "rotate-password", Database::NAME]);
    let sql = |statement| lab.ok(&["db", "connect", Database::NAME, "--", "-d", "postgres", "-c", statement]);
    // Only the script for the roles uses this function.
    sql("ALTER FUNCTION to_regrole(text) RENAME TO hidden")?;
    let said = lab.run(&rotate)?.failed(1)?;
    ensure!(said.contains("cannot update its roles") && said.contains("old password may still work"), "{said}");
    sql("ALTER FUNCTION hidden(text) RENAME TO to_regrole")?;
    lab.ok(&rotate)?;
    database.until_healthy()?;
    database.check()
}

#[test]
fn a_single_server_survives_a_power_loss_and_gets_standbys() -> Result<()> {
    in_lab(Options::default(), 1, |database| {
        a_single_server_starts_after_a_power_loss_right_after_its_creation(database)?;
        a_single_server_is_converted_under_load_and_back(database)?;
        protect_gives_a_single_server_a_standby_that_takes_over(database)
    })
}

/// Within half a minute, the kernel has not written by itself what the scripts have changed in the configuration.
fn a_single_server_starts_after_a_power_loss_right_after_its_creation(database: &Database) -> Result<()> {
    let lab = &database.lab;
    let server = database.single_server()?;
    lab.machines.power_off(&[server])?;
    lab.machines.power_on(&[server])?;
    database.until_served_everywhere()?;
    ensure!(database.ledger.loss()?.is_empty());
    Ok(())
}

fn a_single_server_is_converted_under_load_and_back(database: &Database) -> Result<()> {
    let begun = Instant::now();
    database.lab.ok(&["db", "replicas", Database::NAME, "3"])?;
    database.until_healthy()?;
    let pause = database.ledger.history().longest_pause(begun..Instant::now());
    eprintln!("the conversion paused writes for {pause:.1?}");
    ensure!(pause < SHORT_PAUSE, "writes paused for {pause:.1?}");
    Fault::PowerOff(Primary, Elsewhere).run(database, 0)?;

    database.lab.ok(&["db", "replicas", Database::NAME, "1"])?;
    database.until_served(&Site::THREE)?;
    let loss = database.ledger.loss()?;
    ensure!(loss.is_empty(), "{loss:?}");
    Ok(())
}

#[test]
fn the_service_survives_its_users_and_says_what_they_did() -> Result<()> {
    replicated(|database| {
        let lab = &database.lab;
        let sql = |statement: &str| lab.ok(&["db", "connect", Database::NAME, "--", "-c", statement]);
        let until_said = |command: &[&str], part: &str| {
            until(part, PATIENCE, || {
                let said = lab.run(command)?.stdout;
                ensure!(said.contains(part), "{said}");
                Ok(())
            })
        };
        let status = lab.run(&["status"])?.stdout;
        ensure!(!status.contains("discarded WAL") && !status.contains("snapshot failed"), "{status}");

        sql("ALTER DATABASE app SET synchronous_commit = off")?;
        until_said(&["status", "--sites"], "loses the commits of its last seconds")?;
        sql("ALTER DATABASE app RESET synchronous_commit")?;

        sql("ALTER SYSTEM SET shared_preload_libraries = not_installed")?;
        let has_setting = "grep -qs not_installed $(find /var/lib/pontoon -name postgresql.auto.conf)";
        for site in Site::THREE {
            until("the setting to spread", PATIENCE, || lab.machines.on(site, has_setting))?;
        }
        Site::THREE.into_iter().try_for_each(|site| lab.kill_servos(site, Database::NAME))?;
        until_said(&["status"], "does not start: shared_preload_libraries (could not access file")?;
        database.until_healthy()?;

        ensure!(sql("SET work_mem = '4GB'; SELECT count(*) FROM generate_series(1, 100000000)").is_err());
        until_said(&["status"], "because it ran out of memory")?;
        database.until_healthy()?;
        database.check()
    })
}

fn until_other_primary(database: &Database, old: Site) -> Result<Site> {
    until("a failover", PATIENCE, || {
        let replication = database.replication()?;
        ensure!(replication.serving && replication.primary()? != old, "{replication:?}");
        replication.primary()
    })
}

/// A folder is in the way of the record's second file, so the server crashes there, as it does on a full disk.
#[test]
fn a_former_primary_follows_although_its_wal_ends_within_a_record() -> Result<()> {
    let script = r#"sql() { /usr/lib/postgresql/17/bin/psql -XqAt -h /tmp -U postgres -c "$1"; }
        sql "SELECT pg_switch_wal()"
        sql "CREATE TABLE replicated_this_far ()"
        next=/data/postgres/pg_wal/$(sql "SELECT pg_walfile_name(pg_current_wal_lsn() + 16777216)")
        rm -f $next; mkdir $next
        sql "SELECT pg_logical_emit_message(true, chr(97), repeat(chr(97), 17000000))" && exit 1
        rmdir $next"#;
    replicated(|database| {
        let (lab, before) = (&database.lab, database.until_healthy()?);
        let old = before.primary()?;
        // The standbys go on streaming, and nothing restarts the server.
        lab.stop_role_gently(old, Role::Agent)?;
        lab.machines.on(old, &format!("docker exec $(docker ps --quiet --filter name=db.server) sh -ec '{script}'"))?;
        until_other_primary(database, old)?;
        lab.start_role(old, Role::Agent)?;
        let after = database.until_healthy()?;
        let is_same = after.members.iter().map(|one| one.id).eq(before.members.iter().map(|one| one.id));
        ensure!(is_same, "a member was copied again: {after:?}");
        database.check()
    })
}

/// Cuts the primary off, does something on the site of the next one, and waits until the former is a member again.
fn rejoin_within(limit: Duration, meanwhile: impl FnOnce(&Lab, Site) -> Result<()>) -> Result<()> {
    replicated(|database| {
        let (lab, old) = (&database.lab, database.until_healthy()?.primary()?);
        lab.move_leader(old.others()[0])?;
        lab.cut_off(old)?;
        let new = until_other_primary(database, old)?;
        meanwhile(lab, new)?;
        lab.heal()?;
        until("the former primary to rejoin", limit, || {
            let replication = database.replication()?;
            ensure!(replication.settled, "{replication:?}");
            Ok(())
        })
    })
}

/// As if the primary had been copied after the fork.
#[test]
fn a_former_primary_is_replaced_if_the_next_lacks_the_wal_for_its_rewind() -> Result<()> {
    rejoin_within(3 * PATIENCE, |lab, new| {
        let script = r#"sql() { /usr/lib/postgresql/17/bin/psql -XqAt -h /tmp -U postgres -c "$1"; }
            first=$(sql "SELECT pg_walfile_name(pg_switch_wal())")
            sql "CREATE TABLE replicated_this_far ()"
            sql CHECKPOINT
            rm /data/postgres/pg_wal/$first"#;
        let container = "$(docker ps --quiet --filter name=db.server)";
        lab.machines.on(new, &format!("docker exec {container} sh -ec '{script}'")).map(drop)
    })
}

#[test]
fn a_former_primary_rejoins_although_the_app_holds_all_connections() -> Result<()> {
    rejoin_within(2 * PATIENCE, |lab, new| {
        // Sessions that wait for their input take little memory. Each one that is refused tries again.
        let session = "until /usr/lib/postgresql/17/bin/psql -h /tmp -U app app <>/tmp/silent; do sleep 10; done";
        let container = "$(docker ps --quiet --filter name=db.server)";
        let hold = format!("mkfifo /tmp/silent; for n in $(seq 100); do ({session}) & done; wait");
        lab.machines.on(new, &format!("docker exec --detach {container} sh -c '{hold}'"))?;
        let as_role = "/usr/lib/postgresql/17/bin/psql -h /tmp -U app app -c ''";
        until("a full pool", PATIENCE, || {
            ensure!(
                lab.machines.on(new, &format!("docker exec {container} {as_role}")).is_err(),
                "the app still connects"
            );
            Ok(())
        })
    })
}

/// A control: the check must notice this loss.
#[test]
fn asynchronous_commits_are_lost_with_the_primary() -> Result<()> {
    replicated(|database| {
        database.ledger.start_clients(&[Job::WriteAsynchronously]);
        Fault::CutOff(Primary, Elsewhere).run(database, 0)?;
        let loss = database.ledger.loss()?;
        eprintln!("{} acknowledged and {} read rows are lost", loss.acknowledged.len(), loss.read.len());
        ensure!(!loss.acknowledged.is_empty() && !loss.read.is_empty() && database.check().is_err(), "{loss:?}");
        Ok(())
    })
}

/// A control: the check must notice this loss.
#[test]
fn forcing_a_lagging_standby_loses_commits() -> Result<()> {
    replicated(|database| {
        let lab = &database.lab;
        let primary = database.until_healthy()?.primary()?;
        let (lagging, current) = (primary.others()[0], primary.others()[1]);
        lab.move_leader(current)?;
        let lag_begins = Instant::now();
        database.let_lag(lagging)?;
        database.take_down_member(primary)?;
        database.take_down_member(current)?;
        lab.heal()?;
        database.ensure_no_commits()?;
        ensure!(lab.run(&["db", "failover", Database::NAME, "--yes"])?.code != 0, "promoted without --force");

        let forced = lab.run(&["db", "failover", Database::NAME, "--force", "--yes"])?;
        eprintln!("{}{}", forced.stdout, forced.stderr);
        forced.ok()?;
        database.ledger.until_commit(PATIENCE)?;
        [primary, current].into_iter().try_for_each(|site| lab.start_role(site, Role::Agent))?;
        database.until_healthy()?;

        let (loss, history) = (database.ledger.loss()?, database.ledger.history());
        eprintln!("{} acknowledged and {} read rows are lost", loss.acknowledged.len(), loss.read.len());
        ensure!(!loss.acknowledged.is_empty() && database.check().is_err(), "{loss:?}");
        // The standby may have been a moment behind before it was cut off.
        let mut older = history.commits.iter().filter(|commit| commit.at + SHORT_PAUSE < lag_begins);
        ensure!(older.all(|commit| !loss.acknowledged.contains(&commit.number)), "older commits are lost: {loss:?}");
        Ok(())
    })
}

/// `PONTOON_FAULT_ROUNDS` repeats its faults.
fn two_members_lose_no_commit_when_either_site_fails(world: &World) -> Result<()> {
    let database = &world.database;
    let rounds = std::env::var("PONTOON_FAULT_ROUNDS").map_or(Ok(1), |text| text.parse())?;
    for round in 0..rounds {
        let [one, other] = if round % 2 == 0 { [InThatSite, Elsewhere] } else { [Elsewhere, InThatSite] };
        fail_over(database, &[Fault::PowerOff(Primary, one), Fault::CutOff(Primary, other)])?;
        let outcomes = survive(database, &[Fault::PowerOff(Standby, other), Fault::CutOff(Standby, one)])?;
        ensure!(outcomes.iter().all(|outcome| !outcome.has_new_primary), "{outcomes:?}");
    }
    switch_over(database, Fault::Restart)
}

fn a_stale_standby_is_not_promoted_and_the_members_change_under_load(world: &World) -> Result<()> {
    let database = &world.database;
    let lab = &database.lab;
    let set = |more: &[&str]| lab.ok(&[&["db", "replicas", Database::NAME], more].concat());
    let members = || {
        let replication = database.until_healthy()?;
        let primary = replication.primary()?;
        anyhow::Ok((
            primary,
            replication.members.iter().map(|one| one.host).find(|site| *site != primary).context("no standby")?,
        ))
    };
    set(&["2"])?;
    let (primary, standby) = members()?;
    database.take_down_member(standby)?;
    until("the warning", PATIENCE, || {
        let status = lab.run(&["status"])?.stdout;
        ensure!(status.contains("only one copy"), "{status}");
        Ok(())
    })?;
    database.ledger.until_commit(PATIENCE)?;
    database.take_down_member(primary)?;
    lab.start_role(standby, Role::Agent)?;
    database.ensure_no_commits()?;
    lab.start_role(primary, Role::Agent)?;
    members()?;

    set(&["2", "--strict"])?;
    let (_, standby) = members()?;
    database.take_down_member(standby)?;
    database.ensure_no_commits()?;
    until("the way out", PATIENCE, || {
        let status = lab.run(&["status"])?.stdout;
        ensure!(status.contains("in strict mode, commits wait"), "{status}");
        Ok(())
    })?;
    ensure!(set(&["2"])?.contains("one copy"));
    database.ledger.until_commit(PATIENCE)?;
    lab.start_role(standby, Role::Agent)?;
    members()?;
    set(&["3"])?;
    ensure!(database.until_healthy()?.members.len() == 3);
    database.check()
}

fn protect_gives_a_single_server_a_standby_that_takes_over(database: &Database) -> Result<()> {
    let report = database.lab.run(&["protect", "ledger", "--yes", "-o", "json"])?;
    let report: serde_json::Value = serde_json::from_str(&report.stdout).with_context(|| format!("{report:?}"))?;
    let gaps = report["gaps"].as_array().context("no gaps")?;
    let mut of_data = gaps.iter().filter(|gap| gap["subject"] == Database::NAME).peekable();
    ensure!(
        of_data.peek().is_some() && of_data.all(|gap| gap["severity"] == "warning" && gap["site"].is_string()),
        "{report}"
    );
    ensure!(database.replication()?.is_healthy(), "it returned before the standby was ready");
    let (outcome, loss) = (Fault::PowerOff(Primary, Elsewhere).run(database, 0)?, database.ledger.loss()?);
    ensure!(outcome.has_new_primary && loss.is_empty(), "{outcome:?} {loss:?}");
    Ok(())
}
