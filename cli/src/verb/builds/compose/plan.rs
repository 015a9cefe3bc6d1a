//! The first deploy of a compose file: shows the cluster's plan, asks for the values that it lacks, and asks once.

use anyhow::{Context as _, bail, ensure};
use pontoon_api::call;
use pontoon_api::git_sync::ConnectGit;
use pontoon_api::projects::{ChangeProject, InspectGitProject, NamedProject, ProjectPlan};
use pontoon_model::{AddressChoices, ProjectName};
use pontoon_source::compose::Values;

use super::{follow, which_file};
use crate::client::Client;
use crate::error::Usage;
use crate::verb::builds::{launch, which_app};
use crate::{confirm, output, silent};

/// Addresses, volumes and values. Of a project that runs, only its new secrets.
pub(crate) fn show(plan: &ProjectPlan) {
    let mut rows = if plan.is_update { plan.value_rows() } else { plan.outline() };
    rows.retain(|(label, _)| !plan.is_update || ["generated", "missing"].contains(label));
    for service in plan.services.iter().filter(|service| service.may_be_public && !plan.is_update) {
        let at = rows.iter().take_while(|(label, _)| ["public", "private"].contains(label)).count();
        let row = ("private", format!("{0}; if visitors need it, add --public {0}", service.name));
        rows.splice(at..at, plan.file.is_some().then_some(row));
    }
    launch::show(&Vec::from_iter(rows.into_iter().map(|(label, text)| (label.to_owned(), text))));
}

/// Returns the values that the user has typed.
pub(super) fn agree(plan: &ProjectPlan, yes: bool) -> anyhow::Result<Values> {
    let state = if plan.is_update { "exists" } else { "new" };
    output::note(&format!("the project {} ({state})", plan.project));
    follow::print_changes(plan);
    let grants = plan.missing_grants.join("\n  ");
    ensure!(grants.is_empty(), "it needs access to its host. If you trust it, an admin can grant that:\n  {grants}");
    if yes {
        let advice = ProjectPlan::how_to_store(&plan.project, &plan.values);
        return advice.map_or(Ok(Values::new()), |advice| bail!("some values are missing. {advice}"));
    }
    let mut typed = Values::new();
    for value in plan.values.iter().filter(|value| value.is_missing()) {
        let or_empty = if value.may_be_empty() { ", or only Enter if the app can do without" } else { "" };
        let answer = silent::ask_silently(&format!("{}{or_empty}", value.name)).context("cannot read the value")?;
        ensure!(value.may_be_empty() || !answer.is_empty(), "nothing was changed; {} needs a value", value.name);
        typed.insert(value.name.clone(), answer);
    }
    if !which_app::confirm("Set this up and deploy?", true)? {
        bail!("nothing was changed; --app NAME, --domain, --public and --private change the plan");
    }
    Ok(typed)
}

pub(super) async fn store(client: &Client, project: &ProjectName, change: ChangeProject) -> anyhow::Result<()> {
    if change != ChangeProject::default() {
        client.send(call::change_project(project, &change)).await?;
        client.send(call::show_project(project).linearizable()).await?;
    }
    Ok(())
}

/// Before a repository is connected. If it is to be a new project, this creates that as planned, and names the compose
/// file in `repository`. Scripts get no plan, unless they ask for it.
pub(in crate::verb::builds) async fn for_repository(
    client: &Client,
    name: &ProjectName,
    repository: &mut ConnectGit,
    (addresses, yes): (AddressChoices, bool),
) -> anyhow::Result<()> {
    let project = super::visible(client.send(call::show_project(name)).await)?;
    let is_deployed = project.as_ref().is_some_and(|project| project.services.iter().any(|service| service.composed));
    let is_app = !is_deployed && super::visible(client.send(call::show_app(&name.as_str().parse()?)).await)?.is_some();
    let no_project = || Usage("--domain, --public and --private are for a project with a compose file".into());
    if is_app {
        return if addresses.is_empty() { Ok(()) } else { Err(no_project().into()) };
    }
    if is_deployed || !(yes || confirm::can_ask()) {
        return store(client, name, ChangeProject { addresses, ..ChangeProject::default() }).await;
    }
    let mut request = InspectGitProject { repository: repository.clone(), set: Values::new(), addresses };
    let mut plan = match client.send(call::inspect_git_project(name, &request)).await {
        Err(error) if error.is_not_found() && request.addresses.is_empty() => return Ok(()),
        plan => plan?,
    };
    let files = Vec::from_iter(plan.file.iter().chain(&plan.other_files).cloned());
    if yes && plan.is_ambiguous {
        return Err(
            Usage(format!("it has several compose files: {}; name one with --manifest", files.join(", "))).into()
        );
    }
    let file = if files.len() > 1 && !yes { which_file::ask(&files, None)? } else { plan.file.clone() };
    let folder = repository.source.dir.as_deref().unwrap_or_default().trim_matches('/');
    repository.source.manifest =
        file.as_ref().map(|file| format!("{folder}/{file}").trim_start_matches('/').to_owned());
    if file != plan.file {
        request.repository = repository.clone();
        plan = client.send(call::inspect_git_project(name, &request)).await?;
    }
    let set = agree(&plan, yes)?;
    if project.is_none() {
        client.send(call::create_project(&NamedProject { project: name.clone() })).await?;
        client.send(call::show_project(name).linearizable()).await?;
        output::note(&format!("created the project {name}"));
    }
    store(client, name, ChangeProject { set, addresses: plan.addresses, ..ChangeProject::default() }).await
}
