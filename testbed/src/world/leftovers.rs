//! Checks that the machines have nothing that the cluster no longer knows of.

use anyhow::{Result, ensure};
use pontoon_api::apps::servos::Servo;
use pontoon_api::call;

use super::World;
use crate::cluster::PATIENCE;
use crate::until;

/// Prints the servo of each container, and a line for each paused one, unfinished copy and rule of a drill. A copy
/// counts after ten minutes, since the leader repeats a deletion that has failed after five.
const SURVEY: &str = r#"
    docker ps --all --filter label=pontoon.servo --format '{{.Label "pontoon.servo"}}'
    docker ps --filter status=paused --format '{{.Names}} is paused'
    find /var/lib/pontoon/agent/data -maxdepth 3 -path '*/volumes/*.new' -mmin +10
    iptables -t mangle -S | sed -n /DRILL/p"#;

pub(super) fn check(world: &World) -> Result<()> {
    world.lab.machines.sites().iter().try_for_each(|site| {
        until(&format!("{site} to be tidy"), PATIENCE, || {
            let mut servos: Vec<Servo> = world.api.send(call::list_all_servos().linearizable())?;
            servos.retain(|servo| servo.host.as_str() == site.to_string());
            let found = world.lab.machines.on(*site, SURVEY)?;
            let left =
                Vec::from_iter(found.lines().filter(|line| servos.iter().all(|servo| line.parse() != Ok(servo.id.0))));
            ensure!(left.is_empty(), "it has these containers, folders or rules: {left:?}");
            Ok(())
        })
    })
}
