//! Checks that the second project neither sees nor reaches the first.

use anyhow::{Context, Result, ensure};
use pontoon_api::apps::servos::Servo;
use pontoon_api::call;
use serde_json::Value;

use super::{World, notes};
use crate::api::parsed;
use crate::lab::{Database, Site};

pub(super) fn check(world: &World) -> Result<()> {
    check_api(world)?;
    check_network(world)
}

fn check_api(world: &World) -> Result<()> {
    let created = world.lab.json(&["token", "create", &format!("--scope=project:{}:deploy", notes::PROJECT)])?;
    let api = world.lab.api_with(created["token"].as_str().context("no token")?)?;
    let apps: Vec<Value> = api.send(call::list_apps().linearizable())?;
    let mut names = Vec::from_iter(apps.iter().filter_map(|app| app["name"].as_str()));
    names.retain(|name| *name != notes::DATABASE);
    ensure!(names == [notes::APP], "its token lists {names:?}");
    let url = api.send::<Value>(call::show_service_url(&parsed(Database::NAME)));
    ensure!(url.is_err(), "its token reads the password of {}", Database::NAME);
    Ok(())
}

fn check_network(world: &World) -> Result<()> {
    let servos: Vec<Servo> = world.api.send(call::list_all_servos().linearizable())?;
    let others = servos.into_iter().filter(|servo| ![notes::APP, notes::DATABASE].contains(&servo.app.as_str()));
    let others = Vec::from_iter(others.filter_map(|servo| servo.address)).join("/");
    let [balancer, controller] =
        [80, 7710].map(|port| format!("{}:{port}", world.lab.machines.network().address(Site::A)));
    let reached = notes::get(world, &format!("/reach/{balancer}/{controller}/{others}"))?;
    ensure!(reached == balancer, "its app reaches [{reached}], and not just the balancer {balancer}");
    Ok(())
}
