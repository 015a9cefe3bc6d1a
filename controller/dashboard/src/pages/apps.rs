//! Creating and deploying apps from a folder or an archive.

use axum::body::Body;
use axum::extract::{Form, Path, Query, Request};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::query::UploadQuery;
use pontoon_api::side_release::SetSideRelease;
use pontoon_api::{App, CreateApp, StartBuild, call};
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, ProjectName};
use serde::Deserialize;

use crate::api::{Answer, Api, Failure};
use crate::{layout, upload};

/// Offers the projects in which the visitor may create apps.
pub(super) async fn project_field(api: &Api) -> Answer<Markup> {
    let (mut projects, account) = tokio::try_join!(api.send(call::list_projects()), api.send(call::show_account()))?;
    let is_own = |name| account.user.as_ref().is_some_and(|user| user.roles.of(&name) == Some(Role::Admin));
    projects.retain(|project| {
        project.name != ProjectName::of_other_apps() && (account.admin || is_own(project.name.clone()))
    });
    Ok(html! {
        @if !projects.is_empty() {
            label for="project" { "Project" }
            select #project name="project" {
                @if account.admin { option { (ProjectName::of_other_apps()) } }
                @for project in &projects { option { (project.name) } }
            }
        }
    })
}

pub(crate) async fn new(api: Api) -> Answer<Markup> {
    Ok(layout::page(
        "New app",
        "/apps",
        html! {
            h1 { "New app" }
            form method="post" action="/apps" {
                (layout::once())
                label for="name" { "Name" }
                input #name name="name" required pattern="[a-z0-9\\-]+" autocomplete="off" spellcheck="false" autofocus;
                p.hint { "Lower-case letters, digits and hyphens. It becomes part of the app's address." }
                (project_field(&api).await?)
                button { "Create" }
            }
        },
    ))
}

#[derive(Deserialize)]
pub(crate) struct New {
    key: Option<String>,
    name: String,
    project: Option<ProjectName>,
}

pub(crate) async fn create(api: Api, Form(form): Form<New>) -> Answer<Redirect> {
    let name: AppName = form.name.trim().parse().map_err(Failure::of)?;
    let body = CreateApp { name: name.clone(), project: form.project };
    api.send_once(call::create_app(&body), form.key.as_deref()).await?;
    Ok(Redirect::to(&format!("/apps/{name}")))
}

/// Browsers send a folder as its files, each with its path; so this works without script.
pub(crate) fn deploy_form(app: &App) -> Markup {
    let action = format!("/apps/{}/deploy", app.name);
    let preview = |what: &str| {
        html! { @if app.live.is_some() { button formaction={ (action) "?preview=true" } { "Preview the " (what) } } }
    };
    html! {
        section aria-labelledby="deploy" {
            h2 #deploy { "Deploy" }
            div.choices {
                form method="post" enctype="multipart/form-data" action=(action) {
                    label for="folder" { "A folder with the app's source" }
                    input #folder type="file" name="files" webkitdirectory multiple required;
                    p.hint { "Drop it here or choose it. What " code { ".gitignore" } " lists is excluded." }
                    button { "Deploy the folder" } " " (preview("folder"))
                }
                form method="post" enctype="multipart/form-data" action=(action) {
                    label for="archive" { "Or an archive" }
                    input #archive type="file" name="archive" accept=".zip,.tar,.gz,.tgz,.zst" required;
                    p.hint { "zip, tar, tar.gz or tar.zst" }
                    button { "Deploy the archive" } " " (preview("archive"))
                }
            }
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct Target {
    /// Beside the live release, under a host name of its own.
    #[serde(default)]
    preview: bool,
}

pub(crate) async fn deploy(
    api: Api,
    Path(name): Path<AppName>,
    Query(Target { preview }): Query<Target>,
    request: Request<Body>,
) -> Answer<Redirect> {
    // Nothing is written to the disk for a cookie that is not valid.
    api.send(call::show_app(&name)).await?;
    let archive = upload::receive(request).await?;
    let source = api.upload(call::upload_source(&name, &UploadQuery::default()), archive).await?;
    let beside = preview.then(SetSideRelease::default);
    let body = StartBuild { beside, ..StartBuild::of(source.digest) };
    let build = api.send(call::start_build(&name, &body)).await?;
    Ok(Redirect::to(&format!("/apps/{name}/builds/{}", build.id.0)))
}
