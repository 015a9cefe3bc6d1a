//! `fly.toml` of Fly.io.

use std::collections::BTreeMap;

use anyhow::{Context, bail};

use super::draft::{Draft, process_name};
use crate::compose::Node;
use crate::note::Note;
use crate::path::from_top;

pub const FILE: &str = "fly.toml";
/// The process group of an app that names none.
const DEFAULT_GROUP: &str = "app";
/// Fly's default, and the `PORT` of our runtimes.
const DEFAULT_PORT: u16 = 8080;

/// Our process type for each of Fly's process groups.
type Types = BTreeMap<String, String>;

pub(super) fn read(mut top: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    top.take("app");
    let is_image = build(top.take("build"), draft)?;
    draft.variables(top.take("env"))?;
    let web = services(&mut top, is_image, draft)?;
    let types = processes(top.take("processes"), web, draft)?;

    let mut deploy = top.take("deploy");
    draft.set(&["deploy", "release"], deploy.take("release_command").text()?.filter(|line| !line.is_empty()));
    draft.set(
        &["deploy", "release_timeout"],
        seconds(deploy.take("release_command_timeout"))?.map(|secs| format!("{secs}s")),
    );
    draft.unused(deploy);

    let mut experimental = top.take("experimental");
    experimental.take("auto_rollback");
    if ["cmd", "entrypoint", "exec"].iter().any(|key| !experimental.value[key].is_null()) {
        bail!("[experimental] replaces the image's command, which Pontoon cannot follow; move that to [processes]");
    }
    draft.unused(experimental);

    for mut mount in top.take("mounts").items() {
        let size = mount.take("initial_size").text()?.map(|size| bytes(&size, "G"));
        draft.volume(&mount.take("source").required()?, &mount.take("destination").required()?, size);
        // All processes get the volumes.
        if types.len() == 1 {
            mount.take("processes");
        }
        draft.unused(mount);
    }
    for machine in top.take("vm").items() {
        size(machine, &types, draft)?;
    }
    for (_, check) in top.take("checks").entries()? {
        health_check(check, draft)?;
    }
    // Fly's default is SIGINT, at which most servers stop at once. Ours lets their requests end.
    let signal = top.take("kill_signal").text()?.filter(|signal| signal != "SIGTERM");
    types.values().for_each(|name| draft.set(&["stop_signals", name], signal.clone()));
    draft.stop_grace(seconds(top.take("kill_timeout"))?);
    draft.unused(top);
    Ok(())
}

/// Returns whether the app is built from a Dockerfile.
fn build(mut build: Node, draft: &mut Draft<'_>) -> anyhow::Result<bool> {
    if let Some(image) = build.take("image").text()? {
        bail!(
            "it names the image {image} instead of a source; deploy that with `pontoon deploy --image {image}`, after `pontoon import` without that key"
        );
    }
    if let Some(stage) = build.take("build-target").text()? {
        bail!(
            "build.build-target is not supported; make {stage} the last stage of the Dockerfile, and remove that key"
        );
    }
    let dockerfile = build.take("dockerfile").text()?.map(|path| from_top(&path).to_owned());
    let has_builder = build.value["builder"].is_string();
    let is_image = dockerfile.is_some() || draft.source.dockerfile().is_some();
    draft.set(&["build", "dockerfile"], dockerfile);
    if is_image && !has_builder {
        // A Dockerfile's arguments get the variables of their names.
        draft.variables(build.take("args"))?;
    }
    draft.unused(build);
    Ok(is_image)
}

/// Returns the process group that gets HTTP requests.
fn services(top: &mut Node, is_image: bool, draft: &mut Draft<'_>) -> anyhow::Result<Option<String>> {
    let speaks_http =
        |port: &serde_json::Value| port["handlers"].as_array().is_some_and(|all| all.contains(&"http".into()));
    let mut web = None;
    for mut service in top.take("http_service").items().into_iter().chain(top.take("services").items()) {
        let ports = service.take("ports");
        let is_http =
            service.path == "http_service" || ports.value.as_array().is_some_and(|all| all.iter().any(speaks_http));
        let port = service.take("internal_port").parsed()?.unwrap_or(DEFAULT_PORT);
        if !is_http || web.is_some() {
            draft.note(Note::warning, format!("the service on port {port} is not published; see `pontoon port`"));
            continue;
        }
        let groups = service.take("processes").texts()?;
        web = Some(groups.first().map_or(DEFAULT_GROUP, String::as_str).to_owned());
        if let Some(other) = groups.get(1) {
            draft.note(Note::warning, format!("only one process gets requests, and {other} does not"));
        }
        if is_image {
            draft.set(&["container", "port"], Some(i64::from(port)));
        } else if port != DEFAULT_PORT {
            draft.note(Note::warning, format!("the app must listen on $PORT, and not on {port}"));
        }
        for check in service.take("checks").items().into_iter().chain(service.take("http_checks").items()) {
            health_check(check, draft)?;
        }
        // Every servo is checked for that.
        ["protocol", "tcp_checks"].iter().for_each(|key| drop(service.take(key)));
        for mut port in ports.items() {
            ["port", "handlers"].iter().for_each(|key| drop(port.take(key)));
            draft.unused(port);
        }
        draft.unused(service);
    }
    Ok(web)
}

fn processes(all: Node, web: Option<String>, draft: &mut Draft<'_>) -> anyhow::Result<Types> {
    let all = all.entries()?;
    if all.is_empty() {
        if web.is_none() {
            draft.note(
                Note::private,
                "the app has no HTTP service on Fly, but here it gets requests; see `pontoon http auth`",
            );
        }
        return Ok([(web.unwrap_or_else(|| DEFAULT_GROUP.to_owned()), "web".to_owned())].into());
    }
    // A service that names no group is for all of them.
    let web = web.map(|web| match &all[..] {
        [(only, _)] => only.clone(),
        _ if web == DEFAULT_GROUP && all.iter().all(|(group, _)| *group != web) => "web".to_owned(),
        _ => web,
    });
    if web.as_ref().is_some_and(|web| all.iter().all(|(group, _)| group != web)) {
        bail!("its HTTP service is for none of the groups in [processes]; name one with processes = [\"NAME\"]");
    }
    draft.set(&["scale", "web", "count"], web.is_none().then_some(0));
    let mut types = Types::new();
    for (group, command) in all {
        let name = match process_name(&group)? {
            _ if web.as_ref() == Some(&group) => "web".to_owned(),
            // These names mean something here.
            name if ["web", "release", "tcp"].contains(&name.as_str()) => format!("fly-{name}"),
            name => name,
        };
        match command.text()?.filter(|line| !line.trim().is_empty()) {
            Some(line) => draft.set(&["processes", &name], Some(line)),
            None => draft.set(&["build", "process"], Some(name.as_str()).filter(|name| *name != "web")),
        }
        draft.set(&["scale", &name, "count"], Some(1));
        types.insert(group, name);
    }
    Ok(types)
}

/// The first check with a path is ours. How often and how long it asks is not set here.
fn health_check(mut check: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    if draft.get("health", "path").is_none() && check.value["path"].is_string() {
        draft.health_path(check.take("path").text()?);
        let usual = ["type", "method", "protocol", "port", "interval", "timeout", "grace_period", "restart_limit"];
        usual.iter().for_each(|key| drop(check.take(key)));
        // These are sent to the app, and protect nothing.
        let headers = check.take("headers");
        draft.unused(Node { path: format!("{}.request-headers", check.path), ..headers });
    }
    draft.unused(check);
    Ok(())
}

fn size(mut machine: Node, types: &Types, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let memory = machine.take("memory").text()?.or(machine.take("memory_mb").text()?).map(|size| bytes(&size, "M"));
    let (cpus, groups) = (machine.take("cpus").parsed::<u32>()?, machine.take("processes").texts()?);
    for (_, name) in types.iter().filter(|(group, _)| groups.is_empty() || groups.contains(group)) {
        draft.set(&["scale", name, "memory"], memory.clone());
        draft.set(&["scale", name, "cpu"], cpus);
    }
    machine.take("cpu_kind");
    draft.unused(machine);
    Ok(())
}

/// From `512mb`, or a number in `unit`.
fn bytes(size: &str, unit: &str) -> String {
    let size = size.replace(' ', "").to_ascii_uppercase();
    if size.ends_with(|c: char| c.is_ascii_digit()) {
        size + unit
    } else {
        size.trim_end_matches(['I', 'B']).to_owned()
    }
}

/// From a number of seconds, or a time such as `1m30s`.
fn seconds(node: Node) -> anyhow::Result<Option<u64>> {
    match node.value.is_number() {
        true => node.value.as_u64().with_context(|| format!("{} must be a number of seconds", node.path)).map(Some),
        false => Ok(node.duration()?.map(|time| time.as_secs())),
    }
}
