//! `render.yaml`, a Blueprint of Render. Its main service becomes the app, and the workers and cron jobs with the same build become
//! processes and jobs of that.

use anyhow::bail;
use pontoon_api::manifest::{Encoding, Variable};
use pontoon_model::VolumeSettings;
use serde_json::Value;

use super::draft::{Draft, process_name};
use crate::compose::Node;
use crate::note::{Note, listed};
use crate::path::from_top;

/// Services that agree in these have the same build.
const BUILD: [&str; 6] = ["runtime", "env", "rootDir", "buildCommand", "dockerfilePath", "dockerContext"];
/// Where Render runs an app without a Dockerfile. Here that is `/app`.
const SOURCE_FOLDER: &str = "/opt/render/project/src/";
const KEY_VALUE: [&str; 2] = ["redis", "keyvalue"];

pub(super) fn read(mut top: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let groups = top.take("envVarGroups").items();
    let (stores, mut services): (Vec<_>, Vec<_>) =
        top.take("services").items().into_iter().partition(|service| KEY_VALUE.contains(&text(service, "type")));
    let is_here = |service: &Node| from_top(text(service, "rootDir")).is_empty();
    let first = |kind: &str| services.iter().position(|service| is_here(service) && text(service, "type") == kind);
    let Some(at) = ["web", "worker", "cron"].into_iter().find_map(first) else {
        let folders: Vec<_> =
            services.iter().map(|service| text(service, "rootDir")).filter(|one| !one.is_empty()).collect();
        if folders.is_empty() {
            bail!("it has no web service, worker or cron job under `services`");
        }
        bail!("its services are in the folders {}; deploy each of these as an app", listed(&folders));
    };
    let main = services.remove(at);
    let build_of = |service: &Node| BUILD.map(|key| service.value[key].clone());
    let shared = build_of(&main);
    let has_web = text(&main, "type") == "web";
    build(main.clone(), draft)?;
    service(main, &groups, draft)?;
    for other in services {
        match ["worker", "cron"].contains(&text(&other, "type")) && build_of(&other) == shared {
            true => service(other, &groups, draft)?,
            false => draft.note(
                Note::warning,
                format!("the service {} is not deployed, because it has its own build or address; make it an app of its own", text(&other, "name")),
            ),
        }
    }
    draft.set(&["scale", "web", "count"], (!has_web).then_some(0));
    // Only attached apps reach a service, and the variables say which are needed.
    for mut store in stores.into_iter().chain(top.take("databases").items()) {
        ["type", "name", "ipAllowList"].iter().for_each(|key| drop(store.take(key)));
        draft.unused(store);
    }
    draft.unused(top);
    Ok(())
}

fn text<'a>(node: &'a Node, key: &str) -> &'a str {
    node.value[key].as_str().unwrap_or_default()
}

fn build(mut service: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    // `env` is the former name.
    let runtime = service.take("runtime").text()?.or(service.take("env").text()?).unwrap_or_default();
    match runtime.as_str() {
        "docker" if !from_top(text(&service, "dockerContext")).is_empty() => {
            bail!(
                "dockerContext is {0}; deploy that folder instead: `pontoon deploy {0}`",
                text(&service, "dockerContext")
            )
        }
        "docker" => {
            draft.runtime("dockerfile", None);
            draft.set(&["build", "dockerfile"], service.take("dockerfilePath").text()?.as_deref().map(from_top));
            return Ok(());
        }
        "static" => {
            let root = service.take("staticPublishPath").text()?;
            draft.set(&["static", "root"], Some(root.as_deref().map_or("public", from_top)));
        }
        "python" | "node" | "ruby" | "go" | "rust" => {
            let variable = format!("{}_VERSION", runtime.to_ascii_uppercase());
            let mut variables = service.take("envVars").items().into_iter();
            let version = variables.find(|one| text(one, "key") == variable).map(|mut one| one.take("value").text());
            draft.runtime(&runtime, version.transpose()?.flatten().as_deref());
        }
        "" => {}
        "image" => bail!("its service runs an image; deploy that with `pontoon deploy --image NAME`"),
        other => bail!("Pontoon has no runtime {other}; add a Dockerfile, and write `runtime: docker`"),
    }
    draft.set(&["build", "command"], service.take("buildCommand").text()?.filter(|line| !line.trim().is_empty()));
    Ok(())
}

fn service(mut service: Node, groups: &[Node], draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let is_image = ["runtime", "env"].iter().any(|key| text(&service, key) == "docker");
    BUILD.iter().chain(&["staticPublishPath"]).for_each(|key| drop(service.take(key)));
    let (kind, name) = (service.take("type").required()?, service.take("name").required()?);
    let command = service.take("startCommand").text()?.or(service.take("dockerCommand").text()?);
    variables(service.take("envVars"), groups, draft)?;
    let name = match pontoon_model::slug(&name) {
        _ if kind == "web" => "web".to_owned(),
        // These names mean something here.
        name if ["web", "release"].contains(&name.as_str()) || name.starts_with("tcp") => format!("{kind}-{name}"),
        name => process_name(&name)?,
    };
    if kind == "cron" {
        let Some(command) = command else { bail!("the cron job {name} has no startCommand or dockerCommand") };
        draft.set(&["cron", &name, "schedule"], Some(service.take("schedule").required()?));
        draft.set(&["cron", &name, "command"], Some(command));
        draft.unused(service);
        return Ok(());
    }
    match command {
        Some(command) => draft.set(&["processes", &name], Some(command)),
        None if kind == "web" => {}
        None => bail!("the worker {name} has no startCommand or dockerCommand"),
    }
    let count = service.take("numInstances").parsed::<u32>()?;
    draft.set(&["scale", &name, "count"], count.or((kind != "web").then_some(1)));
    let memory = match text(&service, "plan") {
        "free" | "starter" => Some("512M"),
        "standard" => Some("2G"),
        "pro" => Some("4G"),
        _ => None,
    };
    draft.set(&["scale", &name, "memory"], memory.inspect(|_| drop(service.take("plan"))));
    if draft.get("deploy", "release").is_none() {
        draft.set(&["deploy", "release"], service.take("preDeployCommand").text()?);
    }
    let mut disk = service.take("disk");
    if disk.is_set() {
        let size = disk.take("sizeGB").text()?.map(|size| size + "G");
        let (name, path) = (disk.take("name").required()?, disk.take("mountPath").required()?);
        draft.volume(&name, &path, size);
        // At both paths: an app may find it beside its code, or by the path that it had at Render.
        if let Some(below) = path.trim_end_matches('/').strip_prefix(SOURCE_FOLDER).filter(|_| !is_image) {
            draft.set(
                &["container", "volume_mounts", &format!("/app/{below}"), "volume"],
                Some(VolumeSettings::name_for(&name)),
            );
        }
        draft.unused(disk);
    }
    if kind == "web" {
        web(&mut service, draft)?;
    }
    draft.unused(service);
    Ok(())
}

fn web(service: &mut Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    draft.health_path(service.take("healthCheckPath").text()?);
    draft.stop_grace(service.take("maxShutdownDelaySeconds").parsed()?);
    for domain in service.take("domains").texts()? {
        draft.note(Note::info, format!("to serve the app at {domain}, run `pontoon domain create {domain}`"));
    }
    for mut route in service.take("routes").items() {
        match (text(&route, "type"), text(&route, "source")) {
            ("rewrite", "/*") if draft.get("static", "root").is_some() => {
                draft.set(&["static", "fallback"], Some(route.take("destination").required()?.trim_start_matches('/')));
            }
            _ => draft.unused(Node { value: Value::Bool(true), ..route }),
        }
    }
    Ok(())
}

fn variables(all: Node, groups: &[Node], draft: &mut Draft<'_>) -> anyhow::Result<()> {
    // Those of the service take precedence over its groups.
    let (of_groups, own): (Vec<_>, Vec<_>) = all.items().into_iter().partition(|one| !one.value["fromGroup"].is_null());
    for mut one in own {
        let name = one.take("key").required()?;
        let variable = definition(&mut one)?;
        draft.variable(&name, variable);
    }
    for reference in of_groups {
        let name = text(&reference, "fromGroup");
        let Some(mut group) = groups.iter().find(|group| text(group, "name") == name).cloned() else {
            draft.note(
                Note::warning,
                format!("the variables of the group {name} are stored at Render; set them with `pontoon env import`"),
            );
            continue;
        };
        for mut one in group.take("envVars").items() {
            let name = one.take("key").required()?;
            if draft.get("env", &name).is_none() {
                draft.variable(&name, definition(&mut one)?);
            }
        }
    }
    Ok(())
}

fn definition(variable: &mut Node) -> anyhow::Result<Variable> {
    let (database, service) = (variable.take("fromDatabase"), variable.take("fromService"));
    let is_url = |from: &Node| text(from, "property") == "connectionString";
    Ok(match variable.take("value").text()? {
        Some(value) => Variable::Value(value),
        None if variable.value["generateValue"] == true => Variable::Generate(Encoding::Base64),
        None if is_url(&database) => Variable::Service("postgres".into()),
        None if is_url(&service) && KEY_VALUE.contains(&text(&service, "type")) => Variable::Service("valkey".into()),
        // `sync: false`, or a part of another service.
        None => Variable::Required,
    })
}
