//! Tasks and faults of the fault test, one at a time, so that each task must succeed. Only the checks judge them.

use std::fs;

use anyhow::Result;
use pontoon_testbed::lab::Site;
use pontoon_testbed::scenarios;
use pontoon_testbed::world::{Scenario, Task, World};

pub const ON_ONE_SERVER: &[Scenario] = scenarios![
    an_app_and_its_database_return_from_the_trash,
    a_volume_is_restored,
    a_database_is_restored_to_a_time,
    a_release_is_rolled_back,
    a_release_is_rolled_back_with_its_data,
    the_first_release_is_brought_back,
    a_volume_is_renamed,
    a_password_is_rotated,
    an_image_is_updated,
    a_base_image_is_renewed,
    a_base_image_of_the_host_wins_over_that_of_a_registry,
    the_only_server_loses_power_after_a_restore
];
pub const WITH_A_HOME: &[Scenario] = scenarios![
    a_site_is_drilled,
    the_site_of_the_volume_returns_with_an_older_disk,
    the_site_of_the_volume_is_lost_with_a_fast_clock
];

fn an_app_and_its_database_return_from_the_trash(world: &World) -> Result<()> {
    world.operate(Task::Trash)
}

fn a_volume_is_restored(world: &World) -> Result<()> {
    world.operate(Task::RestoreVolume)
}

fn a_database_is_restored_to_a_time(world: &World) -> Result<()> {
    world.operate(Task::RestoreDatabase)
}

fn a_release_is_rolled_back(world: &World) -> Result<()> {
    world.operate(Task::RollBack)
}

fn a_release_is_rolled_back_with_its_data(world: &World) -> Result<()> {
    world.operate(Task::RollBackWithData)
}

fn the_first_release_is_brought_back(world: &World) -> Result<()> {
    world.operate(Task::RollBackToFirst)
}

fn a_volume_is_renamed(world: &World) -> Result<()> {
    world.operate(Task::RenameVolume)
}

fn a_password_is_rotated(world: &World) -> Result<()> {
    world.operate(Task::Rotate)
}

fn an_image_is_updated(world: &World) -> Result<()> {
    world.operate(Task::UpdateImage)
}

fn a_base_image_is_renewed(world: &World) -> Result<()> {
    world.operate(Task::Renew)
}

fn a_base_image_of_the_host_wins_over_that_of_a_registry(world: &World) -> Result<()> {
    let (lab, source) = (&world.lab, tempfile::tempdir()?);
    let tag = format!("{}/base:1", world.internet.registry());
    let import = |origin: &str| format!("echo {origin} >origin; tar -c busybox origin | docker import - {tag}");
    let (pushed, local) = (import("registry"), import("host"));
    lab.machines
        .on(Site::A, &format!("cd $(mktemp -d); cp /usr/bin/busybox .; {pushed}; docker push {tag}; {local}"))?;
    let steps = r#"RUN ["/busybox", "grep", "host", "/origin"]
        EXPOSE 8080
        CMD ["/busybox", "httpd", "-f", "-p", "8080"]"#;
    fs::write(source.path().join("Dockerfile"), format!("FROM {tag}\n{steps}"))?;
    lab.ok(&["deploy", &source.path().to_string_lossy(), "--app", "on-a-base", "--yes"])?;
    lab.ok(&["app", "remove", "on-a-base", "--yes"]).map(drop)
}

fn a_site_is_drilled(world: &World) -> Result<()> {
    world.operate(Task::Drill)
}

fn the_only_server_loses_power_after_a_restore(world: &World) -> Result<()> {
    world.operate(Task::RestoreDatabase)?;
    world.lab.machines.power_off(&[Site::A])?;
    world.lab.machines.power_on(&[Site::A])
}

fn the_site_of_the_volume_returns_with_an_older_disk(world: &World) -> Result<()> {
    let (site, _) = world.journal.sites()?;
    world.power_off_with_older_disk(site)?;
    world.lab.machines.power_on(&[site])
}

fn the_site_of_the_volume_is_lost_with_a_fast_clock(world: &World) -> Result<()> {
    let (journal, machines) = (&world.journal, &world.lab.machines);
    let (site, replica) = journal.sites()?;
    world.lab.move_leader(replica)?;
    world.set_clock(site, 40)?;
    journal.until_updated()?;
    machines.power_off(&[site])?;
    journal.until_left(site)?;
    machines.power_on(&[site])?;
    world.set_clock(site, 0)
}
