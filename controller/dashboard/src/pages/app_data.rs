//! The data of one app: its volumes, snapshots and links, and its service if it is one.

use std::collections::BTreeMap;

use axum::extract::Path;
use maud::{Markup, html};
use pontoon_api::call;
use pontoon_api::states::HostState;
use pontoon_api::volumes::AppData;
use pontoon_model::{AppName, Link, MemoryBytes};

use super::data::{link, page_of};
use super::data_actions::{FORCED, offer};
use super::{deployments, services};
use crate::api::{Answer, Api};
use crate::layout::{self, State, state};
use crate::text::time;

pub(crate) async fn show(api: Api, Path(name): Path<AppName>) -> Answer<Markup> {
    let data = api.send(call::show_data(&name)).await?;
    // A destroyed app has no links, and a token for single apps may not read the hosts.
    let links = api.send(call::list_links(&name)).await.unwrap_or_default();
    let mut hosts = api.send(call::list_hosts()).await.unwrap_or_default();
    hosts.retain(|host| {
        host.state == HostState::Up && data.volumes.first().is_some_and(|volume| volume.host != host.name)
    });
    let service = services::section(&api, &name).await?;
    let latest = deployments::latest(&api, &name).await;
    let content = html! {
        div role="status" { (layout::live("task", 3, html! { (task(&data)) (latest) })) }
        (service)
        @if !links.is_empty() {
            section aria-labelledby="links" { h2 #links { "Links" } (links_table(&name, &links)) }
        }
        section aria-labelledby="volumes" {
            h2 #volumes { "Volumes" }
            (layout::live("volume-list", 5, volumes(&data)))
            @if !hosts.is_empty() {
                form action={ (page_of(&name)) "/move" } {
                    label for="host" { "Move to another host" }
                    select #host name="item" { @for host in &hosts { option { (host.name) } } }
                    button { "Move" }
                }
            }
        }
        (layout::live("copies", 5, html! { (snapshots(&data)) (leftovers(&data)) }))
    };
    Ok(layout::app_page(&name, "/data", content))
}

fn task(data: &AppData) -> Markup {
    html! {
        @if let Some(task) = &data.task {
            p { (state(State::Busy, &task.action)) @if task.halted { "; the app is stopped meanwhile" } ". " (offer(&data.app, "cancel", "", "Cancel")) }
        } @else if let Some(ended) = data.ended.last() {
            @match &ended.error {
                Some(error) => p.problem { (state(State::Bad, format!("{} failed", ended.action))) ": " (error) },
                None => p { (state(State::Good, format!("finished {}", ended.action))) },
            }
        }
    }
}

fn links_table(app: &AppName, links: &BTreeMap<String, Link>) -> Markup {
    let rows = html! {
        @for (name, to) in links {
            tr {
                th scope="row" { (name) (Link::SUFFIX) }
                td { (link(&format!("link-{name}"), &to.app)) }
                td { (to.variable.as_deref().unwrap_or("–")) }
                td { @if !to.standby { (offer(app, "detach", name, "Detach")) } }
            }
        }
    };
    layout::table("List of links", &["Name", "Target", "Variable", "Action"], rows)
}

fn volumes(data: &AppData) -> Markup {
    if data.volumes.is_empty() {
        return html! {
            p { "There are no volumes. Add one under " code { "[volumes]" } " in pontoon.toml, or " a #create-service href="/data" { "attach a service" } "." }
        };
    }
    let rows = html! {
        @for volume in &data.volumes {
            tr {
                th scope="row" { (volume.name) }
                td { (volume.host) }
                td { (volume.usage()) }
                td { @if volume.in_use { "in use" } @else { "not in use. " (offer(&data.app, "remove", &volume.name, "Remove")) } }
            }
        }
    };
    html! {
        (layout::table("List of volumes", &["Volume", "Host", "Used", "State"], rows))
        @if let Some(replica) = &data.replica {
            p {
                "Replica, with " (replica.failover) " failover: "
                @match (&replica.host, replica.synced_at) {
                    (None, _) => "none yet.",
                    (Some(host), None) => { "making its first copy on " (host) "." },
                    (Some(host), Some(at)) => { "on " (host) ", updated " (time(at.0)) "." },
                }
                @if let Some(why) = &replica.error { " " (state(State::Bad, format!("It is not being updated: {why}"))) }
                @if replica.synced_at.is_some() && data.task.is_none() {
                    " " (offer(&data.app, "replica", if replica.source_up { "" } else { FORCED }, "Fail over"))
                }
            }
        }
    }
}

fn snapshots(data: &AppData) -> Markup {
    let rows = html! {
        @for snapshot in data.snapshots.iter().rev() {
            tr {
                th scope="row" { (snapshot.number) }
                td { (time(snapshot.at.0)) }
                td { (MemoryBytes(snapshot.size)) }
                td { (snapshot.location.place) }
                td {
                    @match snapshot.unverified {
                        Some(_) => { (state(State::Bad, "may not restore")) pre { (snapshot.describe()) } },
                        None => (state(State::Good, snapshot.describe())),
                    }
                }
                td { (offer(&data.app, "restore", &snapshot.number.to_string(), "Restore")) }
            }
        }
    };
    html! {
        section aria-labelledby="snapshots" {
            div.title {
                h2 #snapshots { "Snapshots" }
                @if !data.volumes.is_empty() {
                    form.inline method="post" action={ (page_of(&data.app)) "/snapshot" } { (layout::once()) button #snapshot { "Take a snapshot" } }
                }
            }
            @if data.snapshots.is_empty() { p { "There are no snapshots yet." } } @else {
                (layout::table("List of snapshots", &["Number", "Taken", "Size", "Where", "Content", "Action"], rows))
            }
        }
    }
}

fn leftovers(data: &AppData) -> Markup {
    let rows = html! {
        @for leftover in &data.leftovers {
            tr {
                th scope="row" { (leftover.location.path) }
                td { (leftover.location.place) }
                td { (leftover.why) }
                td { @match leftover.delete_at { Some(at) => (time(at.0)), None => "only on request" } }
            }
        }
    };
    html! {
        @if !data.leftovers.is_empty() {
            section aria-labelledby="aside" {
                div.title { h2 #aside { "Set aside" } (offer(&data.app, "prune", "", "Delete these files")) }
                (layout::table("Files that were set aside", &["Folder", "Where", "Why", "Deleted"], rows))
            }
        }
    }
}
