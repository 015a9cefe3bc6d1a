//! The part of an app's data page that only services have, and the forms that create and attach them.

use axum::extract::{Form, Path};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::call;
use pontoon_api::services::{ChangeLinks, CreateService, Service};
use pontoon_model::{AppName, ProjectName};
use serde::Deserialize;

use super::data::{link, page_of, time_or_never};
use super::data_actions::offer;
use super::{then, then_watch};
use crate::api::{Answer, Api, Failure};
use crate::layout::{self, Rated as _};

/// Empty if the app is not a service.
pub(super) async fn section(api: &Api, name: &AppName) -> Answer<Markup> {
    let services = api.send(call::list_services()).await?;
    let Some(service) = services.iter().find(|service| service.name == *name) else { return Ok(html! {}) };
    let mut apps = api.send(call::list_apps()).await?;
    apps.retain(|app| {
        services.iter().all(|other| other.name != app.name) && service.attached.iter().all(|to| to.app != app.name)
    });
    Ok(html! {
        section aria-labelledby="service" {
            div.title { h2 #service { "Service" } (offer(name, "destroy", "", "Destroy")) }
            (layout::live("service-state", 3, facts(service)))
            @for to in &service.attached {
                p { "Attached to " (link(&to.variable, &to.app)) " as " code { (to.variable) } ". " (offer(&to.app, "detach", &to.link, "Detach")) }
            }
            @if !apps.is_empty() {
                form method="post" action={ "/apps/" (name) "/attach" } {
                    (layout::once())
                    label for="app" { "Attach to an app" }
                    select #app name="app" { @for app in &apps { option { (app.name) } } }
                    label for="variable" { "Variable" }
                    input #variable name="variable" required value=(service.variable) autocomplete="off" spellcheck="false";
                    label.check { input type="checkbox" name="replace" value="true"; " Overwrite the variable if the app has it" }
                    button { "Attach" }
                }
            }
        }
    })
}

fn facts(service: &Service) -> Markup {
    html! {
        dl.facts {
            div { dt { "Kind" } dd { (service.kind) } }
            div { dt { "State" } dd { (service.state.badge()) } }
            div { dt { "Last backup" } dd { (time_or_never(service.last_backup)) } }
            @if let Some(replication) = &service.replication {
                div { dt { "Failover" } dd { (if replication.failover_possible { "possible now" } else { "not possible now" }) } }
                @for member in &replication.members {
                    div { dt { "Member on " (member.host) } dd { (member.role) ", " (member.state) } }
                }
            } @else if let Some(primary) = &service.standby_of {
                div { dt { "Standby of" } dd { (link("primary", primary)) ". " (offer(primary, "failover", "", "Promote")) } }
            } @else if let Some(standby) = &service.standby {
                div { dt { "Standby" } dd { (link("standby", standby)) } }
            } @else if service.supports_standby {
                div { dt { "Standby" } dd { form.inline method="post" action={ "/apps/" (service.name) "/standby" } { button #add-standby { "Add a standby" } } } }
            }
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct New {
    kind: String,
    name: String,
    project: Option<ProjectName>,
}

pub(crate) async fn create(api: Api, Form(New { kind, name, project }): Form<New>) -> Answer<Redirect> {
    send(
        &api,
        CreateService { kind: Some(kind), project, ..CreateService::named(name.trim().parse().map_err(Failure::of)?) },
    )
    .await
}

pub(crate) async fn add_standby(api: Api, Path(primary): Path<AppName>) -> Answer<Redirect> {
    let name = format!("{primary}-standby").parse().map_err(Failure::of)?;
    send(&api, CreateService { standby_of: Some(primary), ..CreateService::named(name) }).await
}

async fn send(api: &Api, service: CreateService) -> Answer<Redirect> {
    then(api.send(call::create_service(&service)).await, &page_of(&service.name))
}

#[derive(Deserialize)]
pub(crate) struct Attach {
    key: Option<String>,
    app: AppName,
    variable: String,
    #[serde(default)]
    replace: bool,
}

pub(crate) async fn attach(api: Api, Path(service): Path<AppName>, Form(form): Form<Attach>) -> Answer<Redirect> {
    let body = ChangeLinks { replace: form.replace, ..ChangeLinks::attach(&service, form.variable.trim().to_owned()) };
    let changed = api.send_once(call::change_links(&form.app, &body), form.key.as_deref()).await;
    then_watch(changed, &form.app, &page_of(&service))
}
