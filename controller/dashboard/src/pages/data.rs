//! The services and volumes of all apps.

use maud::{Markup, html};
use pontoon_api::call;
use pontoon_api::services::{Kind, Service};
use pontoon_api::volumes::Volume;
use pontoon_model::{AppName, Timestamp};

use crate::api::{Answer, Api};
use crate::layout::{self, Rated as _};
use crate::text::time;

pub(crate) async fn show(api: Api) -> Answer<Markup> {
    let (services, all) = tokio::join!(api.send(call::list_services()), api.send(call::list_data()));
    let services = services?;
    let content = html! {
        h1 { "Data" }
        section aria-labelledby="services" {
            h2 #services { "Services" }
            (layout::live("service-list", 5, services_table(&services)))
        }
        // A token for single apps may not read these.
        @if let Ok(all) = all {
            section aria-labelledby="volumes" {
                h2 #volumes { "Volumes" }
                (layout::live("volume-list", 10, volumes_table(&all.iter().flat_map(|data| data.volumes.clone()).collect::<Vec<_>>())))
                @for data in all.iter().filter(|data| data.volumes.is_empty()) {
                    p { (link("copies", &data.app)) " has no volumes, but copies of earlier ones." }
                }
            }
        }
        section aria-labelledby="new" {
            h2 #new { "New service" }
            form method="post" {
                label for="kind" { "Kind" }
                select #kind name="kind" { @for kind in Kind::ALL { option { (kind.name) } } }
                label for="name" { "Name" }
                input #name name="name" required placeholder="shop-db" autocomplete="off" spellcheck="false";
                (super::apps::project_field(&api).await?)
                button { "Create" }
            }
        }
    };
    Ok(layout::page("Data", "/data", content))
}

pub(super) fn page_of(app: &AppName) -> String {
    format!("/apps/{app}/data")
}

/// With an id, it keeps the focus when its part of the page is fetched again.
pub(super) fn link(id: &str, app: &AppName) -> Markup {
    html! { a id={ (id) "-" (app) } href=(page_of(app)) { (app) } }
}

pub(super) fn time_or_never(at: Option<Timestamp>) -> Markup {
    at.map_or_else(|| html! { "never" }, |at| time(at.0))
}

fn services_table(services: &[Service]) -> Markup {
    if services.is_empty() {
        return html! { p { "There are no services yet." } };
    }
    let rows = html! {
        @for service in services {
            tr {
                th scope="row" { (link("service", &service.name)) }
                td { (service.kind) @if let Some(primary) = &service.standby_of { ", standby of " (primary) } }
                td { (service.state.badge()) }
                td { (time_or_never(service.last_backup)) }
                td { (service.attached.iter().map(|attachment| attachment.app.as_str()).collect::<Vec<_>>().join(", ")) }
            }
        }
    };
    layout::table("List of services", &["Service", "Kind", "State", "Last backup", "Attached to"], rows)
}

fn volumes_table(volumes: &[Volume]) -> Markup {
    if volumes.is_empty() {
        return html! { p { "There are no volumes yet." } };
    }
    let rows = html! {
        @for volume in volumes {
            tr {
                th scope="row" { (link(&format!("volume-{}", volume.name), &volume.app)) }
                td { (volume.name) }
                td { (volume.host) }
                td { (volume.usage()) }
                td { (time_or_never(volume.last_snapshot)) }
            }
        }
    };
    layout::table("List of volumes", &["App", "Volume", "Host", "Used", "Last snapshot"], rows)
}
