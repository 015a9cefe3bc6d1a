//! Tests of the whole agent with a scripted controller.

mod agent;
mod docker;
mod docker_image;
mod docker_redeploy;
mod docker_renewal;
mod docker_walls;
mod full_disk;
mod neighbours;
mod process;
mod support;
