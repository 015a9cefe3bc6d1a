//! The tasks of the fault test's operator without faults, so that each must succeed. The checks look at their effects.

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
    a_password_is_rotated,
    an_image_is_updated,
    a_base_image_is_renewed,
    the_only_server_loses_power
];
pub const WITH_A_HOME: &[Scenario] = scenarios![a_site_is_drilled];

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

fn a_password_is_rotated(world: &World) -> Result<()> {
    world.operate(Task::Rotate)
}

fn an_image_is_updated(world: &World) -> Result<()> {
    world.operate(Task::UpdateImage)
}

fn a_base_image_is_renewed(world: &World) -> Result<()> {
    world.operate(Task::Renew)
}

fn a_site_is_drilled(world: &World) -> Result<()> {
    world.operate(Task::Drill)
}

fn the_only_server_loses_power(world: &World) -> Result<()> {
    world.lab.machines.power_off(&[Site::A])?;
    world.lab.machines.power_on(&[Site::A])
}
