//! `app.json` of Heroku, with what Dokku adds to it.

use anyhow::bail;
use pontoon_api::manifest::{Encoding, Variable};

use super::draft::{Draft, process_name};
use crate::compose::Node;
use crate::note::Note;

pub(super) const FILE: &str = "app.json";

/// The keys that a platform acts on. Expo and others have an `app.json` without them.
const SETTINGS: [&str; 8] = ["addons", "buildpacks", "cron", "env", "formation", "healthchecks", "scripts", "stack"];
/// What only describes the app.
const DESCRIPTION: [&str; 8] =
    ["name", "description", "keywords", "website", "repository", "logo", "success_url", "image"];
/// Add-on, our kind of service, and the variable without its `_URL`.
const DATABASES: [(&str, &str, &str); 6] = [
    ("heroku-postgresql", "postgres", "DATABASE"),
    ("heroku-redis", "valkey", "REDIS"),
    ("rediscloud", "valkey", "REDISCLOUD"),
    ("jawsdb", "mariadb", "JAWSDB"),
    ("jawsdb-maria", "mariadb", "JAWSDB_MARIA"),
    ("cleardb", "mariadb", "CLEARDB_DATABASE"),
];
/// Heroku's own buildpacks, and the runtimes that do their work.
const BUILDPACKS: [(&str, &str); 7] = [
    ("python", "python"),
    ("nodejs", "node"),
    ("ruby", "ruby"),
    ("php", "php"),
    ("go", "go"),
    ("java", "java"),
    ("gradle", "java"),
];

/// A file that cannot be parsed counts, so that its error is shown.
pub(super) fn is_meant(text: &str) -> bool {
    match serde_json::from_str::<serde_json::Value>(text) {
        Ok(top) => SETTINGS.iter().any(|key| top.get(key).is_some()),
        Err(_) => SETTINGS.iter().any(|key| text.contains(&format!("\"{key}\""))),
    }
}

pub(super) fn read(mut top: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    DESCRIPTION.iter().for_each(|key| drop(top.take(key)));
    addons(top.take("addons"), draft)?;
    env(top.take("env"), draft)?;
    formation(top.take("formation"), draft)?;
    if top.value["stack"] == "container" {
        top.take("stack");
        draft.runtime("dockerfile", None);
    } else {
        buildpacks(top.take("buildpacks"), draft)?;
    }
    scripts(top.take("scripts"), draft)?;
    for (at, mut job) in top.take("cron").items().into_iter().enumerate() {
        let name = format!("job-{}", at + 1);
        draft.set(&["cron", &name, "schedule"], Some(job.take("schedule").required()?));
        draft.set(&["cron", &name, "command"], Some(job.take("command").required()?));
        draft.unused(job);
    }
    let mut checks = top.take("healthchecks");
    for mut check in checks.take("web").items() {
        if draft.get("health", "path").is_none() && check.value["path"].is_string() {
            ["type", "name", "description"].iter().for_each(|key| drop(check.take(key)));
            draft.health_path(check.take("path").text()?);
        }
        draft.unused(check);
    }
    draft.unused(checks);
    draft.unused(top);
    Ok(())
}

fn env(all: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    for (name, mut node) in all.entries()? {
        let value = node.take_or_self("value").text()?;
        let is_required = node.value.is_object() && node.take("required").parsed::<bool>()?.unwrap_or(true);
        let variable = match (node.take("generator").text()?.as_deref(), value) {
            (Some("secret"), _) => Some(Variable::Generate(Encoding::Hex)),
            (Some(other), _) => bail!("{} has the generator {other:?}, but there is only \"secret\"", node.path),
            (None, Some(value)) if !value.is_empty() || !is_required => Some(Variable::Value(value)),
            (None, _) => is_required.then_some(Variable::Required),
        };
        // An add-on sets its own variable.
        variable.filter(|_| draft.get("env", &name).is_none()).into_iter().for_each(|one| draft.variable(&name, one));
        node.take("description");
        if node.value.is_object() {
            draft.unused(node);
        }
    }
    Ok(())
}

fn addons(all: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    for mut addon in all.items() {
        let plan = addon.take_or_self("plan").required()?;
        let name = plan.split(':').next().unwrap_or_default();
        match DATABASES.iter().find(|(known, ..)| *known == name) {
            Some((_, kind, usual)) => {
                let prefix = addon.take("as").text()?.unwrap_or_else(|| (*usual).to_owned());
                draft.variable(&format!("{prefix}_URL"), Variable::Service((*kind).to_owned()));
                if addon.value.is_object() {
                    draft.unused(addon);
                }
            }
            None if name == "scheduler" => draft.note(
                Note::warning,
                "the jobs of the add-on scheduler are stored at Heroku; write them under [cron] in pontoon.toml",
            ),
            None => draft.note(
                Note::warning,
                format!("there is no add-on {name}; if the app needs it, set its variables with `pontoon env set`"),
            ),
        }
    }
    Ok(())
}

fn formation(all: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    // Earlier versions of the format had a list.
    let processes = match all.value.is_array() {
        true => all.items().into_iter().map(|mut one| Ok((one.take("process").required()?, one))).collect(),
        false => all.entries(),
    };
    for (name, mut process) in processes? {
        let name = process_name(&name)?;
        draft.set(&["scale", &name, "count"], process.take("quantity").parsed::<u32>()?);
        let memory = match process.value["size"].as_str().unwrap_or_default().to_ascii_lowercase().as_str() {
            "free" | "hobby" | "eco" | "basic" | "standard-1x" => Some("512M"),
            "standard-2x" => Some("1G"),
            "performance-m" => Some("2.5G"),
            "performance-l" => Some("14G"),
            _ => None,
        };
        draft.set(&["scale", &name, "memory"], memory.inspect(|_| drop(process.take("size"))));
        draft.unused(process);
    }
    Ok(())
}

fn buildpacks(all: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let mut languages = Vec::new();
    for mut buildpack in all.items() {
        let url = buildpack.take_or_self("url").required()?;
        let short = url.split('#').next().unwrap_or_default().trim_end_matches('/').trim_end_matches(".git");
        let short = short.replace("https://github.com/heroku/heroku-buildpack-", "heroku/");
        match BUILDPACKS.iter().find(|(name, _)| short.strip_prefix("heroku/") == Some(name)) {
            Some((_, language)) => languages.push(*language),
            // Every runtime reads an Aptfile.
            None if ["heroku/apt", "heroku-community/apt"].contains(&short.as_str()) => {}
            None if draft.source.has_file(".buildpacks") => {}
            None => draft.note(
                Note::warning,
                format!("the buildpack {url} does not run; if the app needs it, list all its buildpacks in a file .buildpacks"),
            ),
        }
    }
    // Beside another language, Node builds the files for browsers.
    let main = languages.iter().rfind(|language| **language != "node").or(languages.first()).copied();
    if let Some(main) = main.filter(|_| !draft.source.has_file(".buildpacks")) {
        draft.runtime(main, None);
        if let Some(other) = languages.iter().find(|other| ![main, "node"].contains(other)) {
            draft.note(
                Note::warning,
                format!("the app is built as a {main} app, without {other}; for both, write a Dockerfile"),
            );
        }
    }
    Ok(())
}

fn scripts(mut all: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    if let Some(command) = all.take("postdeploy").take_or_self("command").text()? {
        let quoted = shlex::try_quote(&command)?;
        draft.note(
            Note::startup,
            format!(
                "scripts.postdeploy does not run by itself; after the first deploy, run `pontoon run -- sh -c {quoted}`"
            ),
        );
    }
    for (name, _) in all.take("dokku").entries()? {
        draft.note(
            Note::startup,
            format!("scripts.dokku.{name} does not run; see release under [deploy] in pontoon.toml"),
        );
    }
    draft.unused(all);
    Ok(())
}
