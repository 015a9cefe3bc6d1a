//! How fast servos are placed on empty hosts: by the planner alone, and through three controllers.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use pontoon_core::plan::plan;
use pontoon_core::planner::PlanInput;
use pontoon_model::Timestamp;
use pontoon_testbed::until;

use crate::http::Connection;
use crate::settled::{self, Extent};
use crate::{figure, million};

pub(crate) fn run() -> Result<()> {
    for (name, hosts, apps, servos) in [("place_100_hosts", 100, 10, 100), ("place_10000_hosts", 10_000, 100, 100)] {
        let state = settled::state(Extent { apps, hosts, servos_per_app: 1 })?;
        let state = settled::scaled(&state, apps, servos)?;
        let now = Timestamp(state.time().0 + 1);
        let (observed, input) = (settled::observed(&state, now), PlanInput { now, leader_since: Timestamp(0) });
        let begun = Instant::now();
        let planned = plan(&state, &observed, &input);
        let seconds = begun.elapsed().as_secs_f64();
        ensure!(planned.ops.len() == apps * (servos - 1), "{} servos were placed", planned.ops.len());
        figure::print(&format!("{name}_pass"), seconds * 1e3, "ms");
        figure::print(name, planned.ops.len() as f64 / seconds, "servos/s");
    }
    Ok(())
}

/// From the first `scale` of ten apps on 100 hosts until 1,000 servos have a place.
pub(crate) fn through_controllers() -> Result<()> {
    const APPS: usize = 10;
    const SERVOS: usize = 100;
    let mut times = Vec::new();
    for _ in 0..figure::RUNS {
        let state = settled::state(Extent { apps: APPS, hosts: 100, servos_per_app: 1 })?;
        let (cluster, _heartbeats) = million::with_state(&state)?;
        let leader = cluster.leader()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let begun = Instant::now();
        runtime.block_on(async {
            let mut connection = Connection::open(cluster.rest()[leader], cluster.token()).await?;
            for app in 0..APPS {
                let path = format!("/v1/apps/{}/scale", settled::app_name(app));
                connection.ok("PUT", &path, &format!("{{\"count\": {SERVOS}}}")).await?;
            }
            anyhow::Ok(())
        })?;
        until("all servos to be placed", Duration::from_secs(60), || {
            let placed = cluster.get(leader, "/v1/status")?["servos"].as_u64();
            ensure!(placed == Some((APPS * SERVOS) as u64), "{placed:?} have");
            Ok(())
        })?;
        times.push(begun.elapsed());
    }
    figure::print("place_1000_through_controllers", figure::median_seconds(&times), "s");
    Ok(())
}
