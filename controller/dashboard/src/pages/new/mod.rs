//! New apps: where one comes from, what was detected, and its first deploy. Nothing is created before the review.

pub(crate) mod compose;
mod database;
mod templates;

use axum::extract::Request;
use pontoon_api::CreateApp;
use pontoon_api::git_sync::FindRepositories;
use pontoon_api::query::{DeployProjectQuery, InspectQuery};
use pontoon_model::ProjectName;
use pontoon_model::accounts::Role;

use super::app::setup::{self, Setup};
use super::app::{deploy, git, stored_settings, variables};
use crate::pages::prelude::*;
use crate::upload::{self, Archive};

const FROM_REPOSITORY: &str = "New app from a repository";

pub(super) fn routes() -> Routes {
    let own = vec![
        ("/new", get(choose)),
        ("/new/repository", get(ask_repository).post(of_repository)),
        ("/new/repository/choose", post(choose_repository)),
        ("/new/folder", get(ask_folder).post(of_folder)),
        ("/new/image", get(ask_image).post(of_image)),
        ("/new/empty", get(ask_name).post(empty)),
    ];
    [own, compose::routes(), database::routes(), templates::routes()].concat()
}

async fn choose() -> Answer<Markup> {
    visit::require(Endpoint::CreateApp)?;
    let ways = [
        ("/new/repository", Icon::Branch, "Git repository", "GitHub, GitLab, Gitea or any other. Each push deploys."),
        ("/templates", Icon::Grid, "Template", "A ready-made app from a catalogue."),
        ("/new/compose", Icon::Layers, "Compose file", "Several services that run together."),
        ("/new/image", Icon::App, "Docker image", "From a registry."),
        ("/new/folder", Icon::Folder, "Folder or archive", "Source from your computer. Its language is detected."),
        ("/new/database", Icon::Database, "Database", "PostgreSQL, MariaDB, Valkey or MongoDB."),
    ];
    let project = visit::query().optional::<ProjectName>("project")?;
    // A template is a project of its own.
    let link = |path: &str| match project.as_ref().filter(|_| path.starts_with("/new/")) {
        Some(project) => format!("{path}?project={project}"),
        None => path.to_owned(),
    };
    Ok(Page::new(Section::Apps, "New app").about("What would you like to run?").without_updates().show(html! {
        ul.gallery { @for (path, icon, name, about) in ways { (ui::tile(&link(path), icon, name, about)) } }
        p.hint { "Or " a href=(link("/new/empty")) { "create an empty app" } ", and deploy to it later." }
    }))
}

/// The name, and the projects in which the visitor may create apps.
async fn name_fields(api: &Api) -> Answer<Vec<Field>> {
    name_fields_in(api, visit::query().raw("project")).await
}

async fn name_fields_in(api: &Api, project: &str) -> Answer<Vec<Field>> {
    visit::require(Endpoint::CreateApp)?;
    let (projects, account) = try_join!(api.send(call::list_projects()), api.send(call::show_account()))?;
    let is_own = |name: &ProjectName| {
        account.admin || account.user.as_ref().is_some_and(|user| user.roles.of(name) == Some(Role::Admin))
    };
    let others = projects.into_iter().map(|project| project.name).filter(|name| *name != ProjectName::of_other_apps());
    let own = [ProjectName::of_other_apps()].into_iter().chain(others).filter(is_own);
    Ok(vec![
        Field::text("name", "Name").hint("Lower-case letters, digits and hyphens.").required(),
        Field::one_of("project", "Project", own).value(project),
    ])
}

fn form_page(section: Section, title: &str, form: Form) -> Answer<Markup> {
    Ok(Page::new(section, title).without_updates().show(html! { div.card.narrow { (form) } }))
}

async fn new_app(api: &Api) -> Answer<Form> {
    Ok(new_app_at(&visit::path(), name_fields(api).await?))
}

fn new_app_at(action: &str, names: Vec<Field>) -> Form {
    let form = Form::new(Endpoint::CreateApp, action, "Create and deploy").reviewed();
    form.fields(names)
        .more([variables::field("Variables", 3)])
        .more(stored_settings::fields(&Default::default(), &Default::default()))
        .more([setup::no_database()])
}

fn commands(form: &Submitted) -> InspectQuery {
    InspectQuery { start: form.text("start"), build: form.text("build"), app: None }
}

async fn ask_repository(api: Api) -> Answer<Markup> {
    let list = Form::new(Endpoint::FindRepositories, "/new/repository/choose", "List them")
        .hidden("project", visit::query().raw("project"));
    let list = list.fields([
        Field::text("forge", "Start page of the forge").value("https://github.com").required().wide(),
        Field::secret("token", "Access token").required().wide(),
    ]);
    let list = list.dialog_behind("Choose from your repositories", "At GitHub, GitLab, Gitea or Forgejo.");
    let form = git::with_fields(new_app(&api).await?, None).more([compose::one_app_field()]);
    Ok(Page::new(Section::Apps, FROM_REPOSITORY)
        .action(list)
        .without_updates()
        .show(html! { div.card.narrow { (form) } }))
}

async fn choose_repository(form: Submitted) -> Answer<Markup> {
    let wanted = FindRepositories { forge_url: form.get("forge")?, token: form.get("token")? };
    let urls = form.send(call::find_repositories(&wanted)).await?.urls;
    if urls.is_empty() {
        return Err(Failure::of_field("token", "This token sees no repository. Give it access to some."));
    }
    let names = name_fields_in(&form.api, form.raw("project")).await?;
    let new = git::with_fields(new_app_at("/new/repository", names), None)
        .more([compose::one_app_field()])
        .returning_to("/new/repository")
        .replacing(Field::one_of("url", "Repository", urls).wide())
        .replacing(Field::secret("token", "Access token").value(wanted.token))
        .replacing(Field::text("forge", "Start page of the forge").value(wanted.forge_url).wide());
    form_page(Section::Apps, FROM_REPOSITORY, new)
}

async fn ask_folder(api: Api) -> Answer<Markup> {
    let name = Field::text("name", "Name")
        .hint("Lower-case letters, digits and hyphens. Empty: the name in its pontoon.toml.");
    form_page(
        Section::Apps,
        "New app from a folder",
        new_app(&api).await?.replacing(name).fields(deploy::upload_fields()).more([compose::one_app_field()]),
    )
}

async fn ask_image(api: Api) -> Answer<Markup> {
    form_page(
        Section::Apps,
        "New app from an image",
        new_app(&api).await?.fields([deploy::image_field()]).more([deploy::manifest_field()]),
    )
}

async fn ask_name(api: Api) -> Answer<Markup> {
    form_page(
        Section::Apps,
        "New empty app",
        Form::new(Endpoint::CreateApp, visit::path(), "Create").fields(name_fields(&api).await?),
    )
}

async fn free_name(form: &Submitted) -> Answer<AppName> {
    check_free(form, form.get("name")?).await
}

async fn check_free(form: &Submitted, name: AppName) -> Answer<AppName> {
    match form.send(call::show_app(&name)).await.if_allowed()? {
        Some(_) => Err(Failure::of_field(
            "name",
            format!("{name} exists already. Choose another name, or open it under Apps."),
        )),
        None => Ok(name),
    }
}

async fn create<T>(form: &Submitted, mut setup: Setup, start: impl Future<Output = Answer<T>>) -> Answer<T> {
    (setup.0.create, setup.0.project) = (true, form.optional("project")?);
    setup.send(form).await?;
    start.await.leaving(format!("The app {} was created as planned; deploy it at its page.", setup.0.app))
}

async fn of_repository(form: Submitted) -> Answer<Markup> {
    let app = free_name(&form).await?;
    if let Some(connected) = compose::of_repository(&form, &app).await? {
        return Ok(connected);
    }
    let setup =
        Setup::agreed(&form, &app, &form.send(call::inspect_git(&commands(&form), &git::wanted(&form)?)).await?)
            .await?;
    create(&form, setup, git::connect(&form, &app)).await
}

async fn of_archive(form: &Submitted, archive: &Archive) -> Answer<Done> {
    let (given, source) =
        (form.optional("name")?, form.api.upload(call::inspect_source(&commands(form)), archive.body()?).await?);
    let source = archive.annotate(source);
    let unnamed = || Failure::of_field("name", "Enter a name. The source has no pontoon.toml with one.");
    let app = check_free(form, given.or(source.name.clone()).ok_or_else(unnamed)?).await?;
    let setup = Setup::agreed(form, &app, &source).await?;
    create(form, setup, async { deploy::build(form, &app, &deploy::store(form, &app, archive, false).await?).await })
        .await
}

async fn of_folder(mut form: Submitted, request: Request) -> Answer<Done> {
    visit::require(Endpoint::CreateApp)?;
    let missing = || Failure::of_field("files", "Choose a folder that has files, or an archive.");
    let (archive, whole) = upload::source_and_project(&mut form, request).await?.ok_or_else(missing)?;
    let files = whole.as_ref().or(archive.as_ref().ok().filter(|archive| matches!(archive, Archive::File(_))));
    let name: Option<ProjectName> = form.optional("name")?;
    let project = name.clone().unwrap_or_else(|| "unnamed".parse().expect("it is a name"));
    if let Some(files) = files.filter(|_| !form.is_on(compose::ONE_APP) && (name.is_some() || whole.is_some()))
        && has_compose_file(&form, &project, files).await?
    {
        name.ok_or_else(|| Failure::of_field("name", "Enter a name. A compose file needs one for its project."))?;
        compose::check_new(&form, &project).await?;
        return compose::deploy_files(&form, &project, Some(files), DeployProjectQuery::default()).await;
    }
    of_archive(&form, &archive?).await
}

/// One that the source is meant to be deployed with. What is wrong with it is reported by its deploy.
async fn has_compose_file(form: &Submitted, project: &ProjectName, files: &Archive) -> Answer<bool> {
    let query = DeployProjectQuery { dry_run: true, propose: true, if_preferred: true, ..Default::default() };
    let plan = form.api.upload(call::deploy_project(project, &query), files.body()?).await;
    Ok(!matches!(plan.if_allowed(), Ok(None)))
}

async fn of_image(form: Submitted) -> Answer<Done> {
    of_archive(&form, &deploy::image(&form)?).await
}

async fn empty(form: Submitted) -> Answer<Done> {
    let app = form
        .send(call::create_app(&CreateApp { name: form.get("name")?, project: form.optional("project")? }))
        .await
        .about("name")?;
    done(Tab::Deploy.of(&app.name), format!("Created {}", app.name))
}
