//! Compose files that are pasted or uploaded, for a new project or an existing one.

use std::collections::BTreeMap;

use axum::extract::Request;
use pontoon_api::projects::{ChangeProject, InspectGitProject, NamedProject, PlannedService, ProjectPlan};
use pontoon_api::query::DeployProjectQuery;
use pontoon_model::{AddressChoices, ProjectName, PublicService};

use crate::pages::app::{deploy, git, variables};
use crate::pages::prelude::*;
use crate::upload;

pub(super) fn routes() -> Routes {
    vec![("/new/compose", get(ask).post(deploy))]
}

async fn ask() -> Answer<Markup> {
    visit::require(Endpoint::DeployProject)?;
    let name = Field::text("name", "Project")
        .value(visit::query().raw("project"))
        .hint("Each service becomes the app PROJECT-SERVICE.")
        .required();
    let text =
        Field::area("compose", "Compose file", 12).hint("Paste it, or choose its folder if it needs other files.");
    let values = variables::field("Variables", 3)
        .hint("The values of `${NAME}`, as in `.env`. The project stores them; with a folder or an archive, already at Review.");
    let form = Form::new(Endpoint::DeployProject, visit::path(), "Deploy")
        .reviewed()
        .fields([name, text])
        .fields(deploy::upload_fields());
    let file = Field::text("file", "Name of the compose file")
        .hint("If the folder has several. Empty: that of the last deploy, or the one for a server.");
    super::form_page(Section::Projects, "Deploy a compose file", form.fields([values, pull_field()]).more([file]))
}

pub(super) fn pull_field() -> Field {
    Field::switch("pull", "Pull the newest images, also for unchanged services", false)
}

async fn deploy(mut form: Submitted, request: Request) -> Answer<Done> {
    visit::require(Endpoint::DeployProject)?;
    let archive = upload::project(&mut form, request).await?;
    if archive.is_some() == form.text("compose").is_some() {
        return Err(Failure::of_field("compose", "Either paste a compose file, or choose a folder or an archive."));
    }
    let query = DeployProjectQuery { file: form.text("file"), pull: form.is_on("pull"), ..Default::default() };
    deploy_files(&form, &form.get("name")?, archive.as_ref(), query).await
}

/// Without an archive, the file is in the form.
pub(super) async fn deploy_files(
    form: &Submitted,
    project: &ProjectName,
    archive: Option<&upload::Archive>,
    query: DeployProjectQuery,
) -> Answer<Done> {
    let (dry_run, mut set) = (!form.is_confirmed(), new_values(form, project).await?);
    set.extend(typed_values(form));
    let (stores, text) = (!set.is_empty() && (!dry_run || archive.is_some()), form.raw("compose"));
    let notes = archive.map(upload::Archive::notes).unwrap_or_default();
    let body = match archive {
        Some(archive) => archive.body()?,
        None if dry_run && !set.is_empty() => {
            upload::Archive::of(&[("compose.yaml", text), (".env", form.raw("env"))])?.body()?
        }
        None => text.to_owned().into(),
    };
    if stores {
        form.send(call::change_project(project, &ChangeProject { set, ..Default::default() })).await.about("env")?;
        form.send(call::show_project(project).linearizable()).await?;
    }
    let file = form.text("_file").filter(|_| !dry_run).or(query.file);
    let query = DeployProjectQuery { file, dry_run, propose: true, ..query }.with_choices(&choices(form));
    let plan = form.api.upload(call::deploy_project(project, &query), body).await.about("compose");
    let plan = if stores {
        plan.leaving(format!("The project {project} exists now, and keeps the variables."))
    } else {
        plan
    }?;
    form.confirm(html! { (review(&plan)) (questions(&plan)) (notices(Tone::Warning, &notes)) })?;
    done(format!("/projects/{project}"), "")
}

/// Makes a project of a repository. `None` if that is meant to be one app.
pub(super) async fn of_repository(form: &Submitted, app: &AppName) -> Answer<Option<Markup>> {
    let (project, mut set) = (ProjectName::from(app), form.variables("env")?);
    set.extend(typed_values(form));
    let request = InspectGitProject { repository: git::wanted(form)?, set, addresses: choices(form) };
    let names_manifest = form.text("manifest").is_some_and(|file| !file.ends_with(".yml") && !file.ends_with(".yaml"));
    if form.is_on(ONE_APP) || names_manifest {
        return Ok(None);
    }
    let Some(plan) = form.send(call::inspect_git_project(&project, &request)).await.if_allowed()? else {
        return Ok(None);
    };
    check_new(form, &project).await?;
    let advice = "To deploy another one, name it under More settings.";
    let others = (!plan.other_files.is_empty()).then(|| format!("It also has {}. {advice}", joined(&plan.other_files)));
    form.confirm(html! { (review(&plan)) (notices(Tone::Neutral, others)) (questions(&plan)) })?;
    if let Some(value) = plan.values.iter().find(|value| value.is_missing()) {
        return Err(Failure::of_field("env", format!("{} needs a value: {}.", value.name, value.detail)));
    }
    if form.send(call::show_project(&project)).await.if_allowed()?.is_none() {
        form.api.send(call::create_project(&NamedProject { project: project.clone() })).await?;
    }
    let connecting = async {
        let change = ChangeProject { set: request.set, addresses: plan.addresses, ..Default::default() };
        form.api.send(call::change_project(&project, &change)).await?;
        form.api.send(call::show_project(&project).linearizable()).await?;
        let folder = form.text("folder").unwrap_or_default();
        let file = plan.file.map(|file| format!("{}/{file}", folder.trim_matches('/')).trim_start_matches('/').into());
        git::connect_project(form, app, file).await
    };
    connecting
        .await
        .leaving(format!("The project {project} was created; connect the repository at its page."))
        .map(Some)
}

/// A form for something new must not deploy over what runs.
pub(super) async fn check_new(form: &Submitted, project: &ProjectName) -> Answer<()> {
    match form.send(call::show_project(project)).await.if_allowed()?.filter(|known| !known.services.is_empty()) {
        Some(_) => Err(Failure::of_field("name", format!("The project {project} exists. Choose another name."))),
        None => Ok(()),
    }
}

pub(super) const ONE_APP: &str = "one_app";

pub(super) fn one_app_field() -> Field {
    Field::switch(ONE_APP, "Deploy it as one app, although it has a compose file", false)
}

/// What a review asks. The names of these fields begin with `_`, so that answering them needs no second review.
fn questions(plan: &ProjectPlan) -> Markup {
    let is_open = |service: &&PlannedService| service.url.is_some() || service.may_be_public;
    html! {
        input type="hidden" name="_file" value=[&plan.file];
        @for service in plan.services.iter().filter(is_open).filter(|_| !plan.is_update) {
            input type="hidden" name={ "_was." (service.name) } value=(service.url.is_some());
            @let label = format!("{} is public", service.name);
            (Field::switch(&format!("_public.{}", service.name), &label, service.url.is_some()))
        }
        @for value in plan.values.iter().filter(|value| value.is_missing()) {
            @let field = Field::secret(&format!("_value.{}", value.name), &value.name);
            @if value.may_be_empty() {
                (field.hint("Leave it empty if the app can do without."))
            } @else {
                (field.required())
            }
        }
    }
}

fn typed_values(form: &Submitted) -> impl Iterator<Item = (String, String)> {
    form.group("_value.").filter(|_| form.is_confirmed()).map(|(name, value)| (name.to_owned(), value.to_owned()))
}

/// Where the answers differ from the plan.
fn choices(form: &Submitted) -> AddressChoices {
    let mut choices = AddressChoices::default();
    for (service, was) in form.group("_was.").filter(|_| form.is_confirmed()) {
        match (was == "true", form.is_on(&format!("_public.{service}"))) {
            (false, true) => choices.public.push(PublicService::named(service)),
            (true, false) => drop(choices.private.insert(service.to_owned())),
            _ => {}
        }
    }
    choices
}

/// The form's variables that the project lacks.
async fn new_values(form: &Submitted, project: &ProjectName) -> Answer<BTreeMap<String, String>> {
    let (mut set, known) =
        (form.variables("env")?, form.send(call::show_project_env(project)).await.if_allowed()?.unwrap_or_default());
    set.retain(|name, value| known.get(name) != Some(value));
    // Its apps would restart without a review of that.
    if !set.is_empty()
        && form.send(call::show_project(project)).await.if_allowed()?.is_some_and(|row| !row.services.is_empty())
    {
        return Err(Failure::of_field(
            "env",
            format!("{project} has apps already, so change its variables on its own page."),
        ));
    }
    Ok(set)
}

pub(super) fn review(plan: &ProjectPlan) -> Markup {
    let rows = html! {
        @for service in &plan.services {
            tr {
                th scope="row" { (service.name) }
                td.prose { @if service.changes.is_empty() { "unchanged" } @else { (service.changes.join("; ")) } }
                td {
                    (or_dash(service.url.as_ref()))
                    @for url in &service.other_urls { br; (url) }
                    @if let Some(access) = &service.access { br; span.hint { (access) } }
                }
                td.prose { (or_dash(Some(joined(&service.volumes)).filter(|all| !all.is_empty()))) }
            }
        }
    };
    html! {
        (notices(Tone::Warning, plan.is_update.then(|| format!("{} exists. Its services that change are restarted.", plan.project))))
        (ui::table("planned services", &["Service", "Change", "Address", "Volumes"], rows))
        @let values = plan.value_rows();
        @if plan.file.is_some() || !values.is_empty() {
            dl.facts {
                @if let Some(file) = &plan.file { (fact("Compose file", file)) }
                @for (label, text) in values { (fact(&format!("{}{}", label[..1].to_uppercase(), &label[1..]), text)) }
            }
        }
        (notices(Tone::Neutral, &plan.notes))
        (notices(Tone::Bad, plan.missing_grants.iter().map(|command| format!("It needs access to its host, which an admin grants first: `{command}`"))))
    }
}
