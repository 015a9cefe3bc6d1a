//! Whether `pontoon deploy` deploys a compose file, and which one.

use anyhow::{Context as _, bail};
use pontoon_api::call;
use pontoon_model::ProjectName;
use pontoon_source::compose::{self, Found};
use tokio::time::timeout;

use crate::args::GlobalArgs;
use crate::client::Client;
use crate::compose::{Disk, find_in, is_compose_file};
use crate::error::Usage;
use crate::session::Session;
use crate::verb::builds::deploy_args::DeployArgs;
use crate::verb::builds::dry_run::HISTORY_TIMEOUT;
use crate::verb::builds::which_app;
use crate::{confirm, output};

/// How a folder has been deployed.
enum Before {
    Never,
    AsApp,
    With(String),
}

/// Whether it deploys a compose file, which is then its `path`.
pub(in crate::verb::builds) fn take(global: &GlobalArgs, args: &mut DeployArgs) -> anyhow::Result<bool> {
    args.file.first().into_iter().for_each(|first| args.path.clone_from(first));
    if !args.file.is_empty() || is_compose_file(&args.path) {
        return Ok(true);
    }
    let (found, has_choices) = (find_in(&args.path), !args.addresses.choices()?.is_empty());
    let is_one_app =
        args.no_compose || args.is_for_one_app() || args.manifest_file().exists() || found.files.is_empty();
    let file = if is_one_app { None } else { choose(global, args, &found, has_choices)? };
    match file {
        Some(file) => args.path.push(file),
        None if has_choices => {
            let why = "--domain, --public and --private are for compose files; an app gets a domain with `pontoon \
                domain create`";
            return Err(Usage(why.into()).into());
        }
        None => return Ok(false),
    }
    Ok(true)
}

fn choose(global: &GlobalArgs, args: &DeployArgs, found: &Found, has_choices: bool) -> anyhow::Result<Option<String>> {
    let before = Session::run(global, async |session| match args.dry_run {
        true => timeout(HISTORY_TIMEOUT, before(&session.client, args, found)).await?,
        false => before(&session.client, args, found).await,
    });
    // A dry run needs no cluster.
    match if args.dry_run { before.unwrap_or(Before::Never) } else { before? } {
        Before::With(file) => return Ok(Some(file)),
        Before::AsApp => return Ok(None),
        Before::Never => {}
    }
    // Scripts get no plan, unless they ask for it.
    if !(found.is_preferred || has_choices) || !(args.shows_plan() || args.dry_run) {
        return Ok(None);
    }
    if found.files.len() > 1 && !args.yes && confirm::can_ask() {
        return ask(&found.files, Some("none: deploy this folder as one app"));
    }
    let best = found.best("name one, as in `pontoon deploy FILE`, or add --no-compose");
    let best = best.map_err(|why| Usage(why.to_string()))?.cloned();
    let others =
        found.files.iter().skip(1).map(|other| format!("`pontoon deploy {}`", args.path.join(other).display()));
    let others = Vec::from_iter(others.chain(["--no-compose".to_owned()])).join(" or ");
    output::note(&format!("this deploys {}; for something else, use {others}", found.files[0]));
    Ok(best)
}

async fn before(client: &Client, args: &DeployArgs, found: &Found) -> anyhow::Result<Before> {
    let app = args.app.app.clone().or_else(|| which_app::name_from_folder(&args.path));
    let name_of = |file: &String| -> Option<ProjectName> {
        let path = std::path::absolute(args.path.join(file)).ok()?;
        let of_file = || compose::name_of(&Disk::default(), &path, super::shell_variables()).ok().map(|(name, _)| name);
        args.app.app.as_ref().map(Into::into).or_else(of_file)
    };
    let named = Vec::from_iter(found.files.iter().filter_map(|file| Some((file, name_of(file)?))));
    let mut asked = Vec::new();
    for (_, name) in &named {
        if asked.contains(&name) {
            continue;
        }
        asked.push(name);
        let Some(project) = super::visible(client.send(call::show_project(name)).await)? else { continue };
        if project.template.is_some() || !project.services.iter().any(|service| service.composed) {
            continue;
        }
        let mut files = named.iter().filter(|(_, own)| own == name).map(|(file, _)| *file);
        let file = project.compose.file.as_ref().or(found.usual()).filter(|kept| files.any(|file| file == *kept));
        let advice = "add --app NAME for a new one, or name the file to deploy to it, as in `pontoon deploy FILE`";
        let unknown = || format!("the project {name} exists, with another compose file; {advice}");
        return Ok(Before::With(file.with_context(unknown)?.clone()));
    }
    let Some(app) = app else { return Ok(Before::Never) };
    Ok(if super::visible(client.send(call::show_app(&app)).await)?.is_some() { Before::AsApp } else { Before::Never })
}

/// `None` if the user chooses `other`.
pub(in crate::verb::builds) fn ask(files: &[String], other: Option<&str>) -> anyhow::Result<Option<String>> {
    output::note("There are several compose files:");
    let all = Vec::from_iter(files.iter().map(String::as_str).chain(other));
    all.iter().enumerate().for_each(|(at, name)| output::note(&format!("  {}  {}", at + 1, output::escaped(name))));
    let answer = confirm::ask("Which one is to be deployed? [1] ")?;
    let number = if answer.is_empty() { Some(1) } else { answer.parse().ok() };
    match number.filter(|number| (1..=all.len()).contains(number)) {
        Some(number) => Ok(files.get(number - 1).cloned()),
        None => bail!("nothing was changed; answer with a number from 1 to {}", all.len()),
    }
}
