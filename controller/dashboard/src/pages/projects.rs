//! Projects: compose files that are pasted or uploaded, and their deploys.

use axum::body::Body;
use axum::extract::{Form, Path, Query, Request};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::call;
use pontoon_api::projects::{Project, ProjectDeploy};
use pontoon_api::query::DeployProjectQuery;
use pontoon_api::states::ProjectDeployState;
use pontoon_model::ProjectName;
use serde::Deserialize;

use super::{Once, then};
use crate::api::{Answer, Api, Failure};
use crate::layout::{self, Rated as _};
use crate::text::{message, time};
use crate::upload;

pub(crate) async fn list(api: Api) -> Answer<Markup> {
    let projects = api.send(call::list_projects()).await?;
    let rows = html! {
        @for project in &projects {
            tr {
                th scope="row" { a href={ "/projects/" (project.name) } { (project.name) } }
                td { (project.services.len()) }
                td { @if let Some(host) = &project.host { (host) } }
                td { @if let Some(deploy) = &project.deploy { (deploy.state.badge()) } }
            }
        }
    };
    let content = html! {
        h1 { "Projects" }
        @if !projects.is_empty() { (layout::table("Projects", &["Project", "Services", "Host", "Last deploy"], rows)) }
        h2 { "Deploy a compose file" }
        form method="get" action="/new-project" {
            label for="name" { "Name of the project" }
            input #name name="name" required pattern="[a-z0-9\\-]+" autocomplete="off" spellcheck="false";
            p.hint { "Lower-case letters, digits and hyphens. Each service becomes the app PROJECT-SERVICE." }
            button { "Continue" }
        }
    };
    Ok(layout::page("Projects", "/projects", content))
}

#[derive(Deserialize)]
pub(crate) struct New {
    name: String,
}

pub(crate) async fn new(_: Api, Query(New { name }): Query<New>) -> Answer<Markup> {
    let name: ProjectName = name.trim().parse().map_err(Failure::of)?;
    Ok(layout::page(name.as_str(), "/projects", html! { h1 { (name) } (deploy_forms(&name)) }))
}

fn deploy_forms(name: &ProjectName) -> Markup {
    let action = format!("/projects/{name}/upload");
    html! {
        h2 { "Deploy" }
        form method="post" action={ "/projects/" (name) "/text" } {
            label for="compose" { "A compose file that needs no other files" }
            textarea #compose name="compose" rows="14" cols="80" required spellcheck="false" {}
            button { "Deploy the text" }
        }
        div.choices {
            form method="post" enctype="multipart/form-data" action=(action) {
                label for="folder" { "Or a folder with a compose.yaml" }
                input #folder type="file" name="files" webkitdirectory multiple required;
                p.hint { "What " code { ".gitignore" } " lists is excluded. " code { "pontoon project env" } " can replace " code { ".env" } "." }
                button { "Deploy the folder" }
            }
            form method="post" enctype="multipart/form-data" action=(action) {
                label for="archive" { "Or an archive" }
                input #archive type="file" name="archive" accept=".zip,.tar,.gz,.tgz,.zst" required;
                button { "Deploy the archive" }
            }
        }
    }
}

pub(crate) async fn show(api: Api, Path(name): Path<ProjectName>) -> Answer<Markup> {
    let project = api.send(call::show_project(&name).linearizable()).await?;
    let members = super::people::members(&api, &name).await?;
    let is_running = project.deploy.as_ref().is_some_and(|deploy| deploy.state == ProjectDeployState::Running);
    let content = html! {
        h1 { (name) }
        (layout::live("project", if is_running { 1 } else { 5 }, services(&project)))
        (members)
        @if let Some(template) = &project.template {
            p { "To update it, run " code { "pontoon template deploy " (template.source) "/" (template.name) " --project " (name) } "." }
        } @else if name != ProjectName::of_other_apps() {
            (deploy_forms(&name))
        }
    };
    Ok(layout::page(name.as_str(), "/projects", content))
}

fn services(project: &Project) -> Markup {
    let rows = html! {
        @for service in &project.services {
            tr {
                th scope="row" { a href={ "/apps/" (service.app) } { (service.name) } }
                td { @if service.completed { "completed" } @else { (service.ready) " of " (service.wanted) } }
                td { (service.image.as_deref().unwrap_or_default()) }
                td { @if let Some(url) = &service.url { a href=(url) { (url) } } }
            }
        }
    };
    html! {
        @if let Some(host) = &project.host { p { "It runs on " (host) "." } }
        @if let Some(owner) = project.data_owner.as_ref().filter(|_| project.has_volumes) {
            p { a href={ "/apps/" (owner) "/data" } { "Volumes and snapshots" } }
        }
        (layout::table("Services", &["Service", "Ready", "Image", "Address"], rows))
        @for (service, grant) in &project.grants {
            p { "Granted to " (service) " on " (grant.host) ":" @for privilege in &grant.privileges { " " code { (privilege) } } }
        }
        @if let Some(deploy) = &project.deploy { (steps(&project.name, deploy)) }
    }
}

fn steps(name: &ProjectName, deploy: &ProjectDeploy) -> Markup {
    let rows = html! {
        @for step in &deploy.steps {
            tr {
                th scope="row" { (step.service) }
                td { (step.state.badge()) }
                td {
                    @if let Some(id) = step.build { a href={ "/apps/" (step.app) "/builds/" (id.0) } { "Build " (id) } " " }
                    @if let Some(id) = step.deployment { a href={ "/apps/" (step.app) "/deployments/" (id.0) } { "Deployment " (id) } }
                }
                td { @if let Some(reason) = &step.reason { (message(reason)) } }
            }
        }
    };
    html! {
        h2 { "Last deploy" }
        p #outcome { (deploy.state.badge()) " " (time(deploy.started_at)) }
        (layout::table("Steps", &["Service", "State", "Logs", "Reason"], rows))
        @if deploy.state == ProjectDeployState::Running { (layout::button(&format!("/projects/{name}/cancel"), "Cancel the deploy")) }
    }
}

#[derive(Deserialize)]
pub(crate) struct Text {
    compose: String,
}

pub(crate) async fn deploy_text(api: Api, Path(name): Path<ProjectName>, Form(form): Form<Text>) -> Answer<Markup> {
    deploy(&api, &name, form.compose.into()).await
}

pub(crate) async fn deploy_upload(api: Api, Path(name): Path<ProjectName>, request: Request<Body>) -> Answer<Markup> {
    // Nothing is written to the disk for a cookie that is not valid.
    api.send(call::list_projects()).await?;
    deploy(&api, &name, upload::receive(request).await?).await
}

/// Answers with a page of its own, because the notes are not stored.
async fn deploy(api: &Api, name: &ProjectName, upload: Body) -> Answer<Markup> {
    let plan = api.upload(call::deploy_project(name, &DeployProjectQuery::default()), upload).await?;
    let content = html! {
        h1 { "The deploy of " (name) " has begun" }
        ul {
            @for service in &plan.services {
                li { (service.name) ": " @if service.changes.is_empty() { "unchanged" } @else { (service.changes.join("; ")) } }
            }
        }
        @for note in &plan.notes { p.hint { "Note: " (message(note)) } }
        p { a #follow href={ "/projects/" (name) } { "Follow it" } }
    };
    Ok(layout::page(name.as_str(), "/projects", content))
}

pub(crate) async fn cancel(api: Api, Path(name): Path<ProjectName>, Form(form): Form<Once>) -> Answer<Redirect> {
    then(api.send_once(call::cancel_project_deploy(&name), form.key.as_deref()).await, &format!("/projects/{name}"))
}
