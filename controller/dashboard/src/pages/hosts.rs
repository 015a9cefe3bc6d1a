//! The hosts: what they are used for, taking one out for a while, and adding machines.

use axum::extract::{Form, Path};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::call;
use pontoon_api::states::HostState;
use pontoon_api::trust::CreateJoinToken;
use pontoon_model::{HostName, MachineRole};
use serde::Deserialize;

use super::{Once, overview, then};
use crate::api::{Answer, Api, Failure};
use crate::layout;

pub(crate) async fn show(api: Api) -> Answer<Markup> {
    let (hosts, usage) = tokio::join!(api.send(call::list_hosts()), api.send(call::show_usage()));
    let hosts = hosts?;
    Ok(layout::page(
        "Hosts",
        "/hosts",
        html! {
            h1 { "Hosts" }
            (layout::live("host-list", 5, overview::hosts_table(&hosts, &usage.unwrap_or_default())))
            section aria-labelledby="care" {
                h2 #care { "Before you work on a machine" }
                p { "Draining moves its servos to other hosts. No request is lost." }
                (layout::live("actions", 5, html! {
                    ul.cards {
                        @for host in &hosts {
                            li {
                                (host.name) " is " (host.state) " "
                                @if matches!(host.state, HostState::Draining | HostState::Drained) {
                                    (layout::button(&format!("/hosts/{}/undrain", host.name), &format!("Use {} again", host.name)))
                                } @else {
                                    (layout::button(&format!("/hosts/{}/drain", host.name), &format!("Drain {}", host.name)))
                                }
                            }
                        }
                    }
                }))
            }
            section aria-labelledby="join" {
                h2 #join { "Add a machine" }
                form method="post" action="/hosts/join" {
                    (layout::once())
                    label for="role" { "What it does" }
                    select #role name="role" {
                        option value="agent" { "Runs apps (agent)" }
                        option value="balancer" { "Takes requests (balancer)" }
                        option value="controller" { "Keeps the cluster's state (controller)" }
                    }
                    label for="site" { "Site" }
                    input #site name="site" required placeholder="home.attic" autocomplete="off" spellcheck="false";
                    button { "Show the commands" }
                }
            }
        },
    ))
}

#[derive(Deserialize)]
pub(crate) struct Join {
    key: Option<String>,
    role: String,
    site: String,
}

/// The token is shown only once, so this page is an answer and not a redirect.
pub(crate) async fn join(api: Api, Form(form): Form<Join>) -> Answer<Markup> {
    let role = match form.role.as_str() {
        "agent" => MachineRole::Agent,
        "balancer" => MachineRole::Balancer,
        "controller" => MachineRole::Controller,
        _ => return Err(Failure::invalid("A machine is an agent, a balancer or a controller.")),
    };
    let site = form.site.trim().parse().map_err(Failure::of)?;
    let body = CreateJoinToken { role, site: Some(site), ttl_s: None, uses: None };
    let controllers = api.send(call::list_controllers()).await?;
    let address = controllers.iter().find(|row| row.reachable).map(|row| row.grpc.clone()).unwrap_or_default();
    let made = api.send_once(call::create_join_token(&body), form.key.as_deref()).await?;
    let token = made.token.unwrap_or_default();
    let (role, site) = (&form.role, form.site.trim());
    Ok(layout::page(
        "Add a machine",
        "/hosts",
        html! {
            h1 { "Add a machine" }
            p { "Install Pontoon on the machine, then run this there. The token is valid for one machine and one day, and is not shown again." }
            (layout::to_copy(&format!("sudo pontoon {role} join {address} --site {site} --token {token}\nsudo systemctl enable --now pontoon-{role}")))
            p { a href="/hosts" { "Back to the hosts" } }
        },
    ))
}

pub(crate) async fn drain(api: Api, Path(host): Path<HostName>, Form(Once { key }): Form<Once>) -> Answer<Redirect> {
    then(api.send_once(call::drain_host(&host), key.as_deref()).await, "/hosts")
}

pub(crate) async fn undrain(api: Api, Path(host): Path<HostName>, Form(Once { key }): Form<Once>) -> Answer<Redirect> {
    then(api.send_once(call::undrain_host(&host), key.as_deref()).await, "/hosts")
}
