//! The lab itself: its faults must be real, or the tests that use them prove nothing.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use pontoon_testbed::lab::ledger::Url;
use pontoon_testbed::lab::{Database, Options, Site};
use pontoon_testbed::skip;

#[test]
fn cuts_delays_and_power_loss_are_real_and_deleted_rows_are_noticed() -> Result<()> {
    if !skip::lab_or_skip("the lab") {
        return Ok(());
    }
    Database::run(Options::default(), 1, |database| {
        let (machines, network) = (&database.lab.machines, database.lab.machines.network());
        let server = database.single_server()?;

        network.drop_connections(Site::A, Site::B)?;
        ensure!(machines.round_trip(Site::A, Site::B).is_err() && machines.round_trip(Site::B, Site::A).is_ok());
        network.heal()?;
        network.drop_packets(Site::A, Site::B)?;
        ensure!(machines.round_trip(Site::B, Site::A).is_err() && machines.round_trip(Site::B, Site::C).is_ok());
        network.heal()?;
        let delay = Duration::from_millis(30);
        network.delay(delay)?;
        let round_trip = machines.round_trip(Site::A, Site::C)?;
        ensure!((delay..delay * 2).contains(&round_trip), "a round trip takes {round_trip:?}");

        // As during a snapshot.
        machines.on(server, "docker ps --quiet --filter label=pontoon.app=ledger | xargs docker pause")?;
        let begun = Instant::now();
        machines.power_off(&[server])?;
        database.ensure_no_commits()?;
        let down = begun.elapsed();
        machines.power_on(&[server])?;
        database.until_served_everywhere()?;
        let pause = database.ledger.history().longest_pause(begun..Instant::now());
        ensure!(pause > down * 9 / 10, "writes paused for {pause:?} of {down:?}");
        ensure!(database.ledger.loss()?.is_empty());

        database.ledger.session(server, Url::Primary)?.query("DELETE FROM ledger WHERE number <= 3")?;
        let loss = database.ledger.loss()?;
        ensure!(!loss.acknowledged.is_empty() && loss.acknowledged.iter().all(|number| *number <= 3), "{loss:?}");
        Ok(())
    })
}
