//! New images: of an app in the registry, and of the base image on the machines.

use anyhow::{Context, Result};
use pontoon_api::call;
use pontoon_model::Runtime;
use serde_json::Value;

use super::World;
use super::operator::run;
use crate::api::parsed;

/// Runs an image from the registry, and serves its `/version`.
pub(super) const GADGET: &str = "gadget";

pub(super) fn update_gadget(world: &World, version: usize) -> Result<()> {
    let tag = format!("{}/{GADGET}:latest", world.internet.registry());
    let app = world.api.send::<Value>(call::show_app(&parsed(GADGET)).linearizable());
    if app.unwrap_or_default()["live"].is_null() {
        push(world, &tag, 0)?;
        run(world, &format!("deploy --image {tag} --app {GADGET} --yes"))?;
    }
    push(world, &tag, version)?;
    run(world, &format!("image update --app {GADGET}"))
}

fn push(world: &World, tag: &str, version: usize) -> Result<()> {
    let site = *world.lab.machines.running().first().context("no machine runs")?;
    let command = r#"CMD ["/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]"#;
    let script = format!(
        "cd $(mktemp -d); mkdir www; printf {version} >www/version; cp /usr/bin/busybox .
        tar -c busybox www | docker import --change '{command}' --change 'EXPOSE 8080' - {tag}
        docker push {tag}; docker image rm {tag}"
    );
    world.lab.machines.on(site, &script).map(drop)
}

/// Puts another image under the name of that of `web`, as a renewal does. Machines reach no mirror for a real one.
pub(super) fn renew_base_image(world: &World, week: usize) -> Result<()> {
    let image = Runtime::new("procfile-13", &["python3-psycopg2".into()]).run_image();
    let script =
        format!("one=$(docker create {image} true); docker commit -c 'ENV WEEK={week}' $one {image}; docker rm $one");
    world.timeline.note(format_args!("operator: renews {image}"));
    world.lab.machines.sites().iter().try_for_each(|site| world.lab.machines.on(*site, &script).map(drop))
}
