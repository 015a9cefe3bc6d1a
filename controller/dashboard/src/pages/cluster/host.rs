//! One host: its load over time, its servos, and taking it out of service.

use pontoon_api::Host;
use pontoon_api::states::HostState;
use pontoon_model::{HostName, MachineRole};

use crate::pages::app::overview::servo_list;
use crate::pages::app::settings::{check_name, label_card, label_changes, name_field};
use crate::pages::home::problems;
use crate::pages::prelude::*;
use crate::ui::chart::{self, Charts, Unit};

pub(super) fn routes() -> Routes {
    vec![
        ("/hosts/{host}", get(show)),
        ("/hosts/{host}/drain", post(drain)),
        ("/hosts/{host}/undrain", post(undrain)),
        ("/hosts/{host}/labels", post(change_labels)),
        ("/hosts/{host}/revoke", post(revoke)),
    ]
}

async fn show(api: Api, Path(name): Path<HostName>) -> Answer<Markup> {
    let hosts = api.send(call::list_hosts()).await?;
    let is_last = hosts.iter().all(|other| other.name == name || other.state != HostState::Up);
    let host = hosts.into_iter().find(|host| host.name == name);
    let host = host.ok_or_else(|| Failure::not_found(format!("There is no host {name}. Machines lists them.")))?;
    let (range, query) = chart::chosen_range();
    let (usage, history, servos, status, volumes, outages) = try_join!(
        api.send(call::show_usage()),
        api.send(call::host_history(&name, &query)),
        api.send(call::list_all_servos()),
        api.send(call::show_status()),
        api.send(call::list_volumes()),
        api.outages(),
    )?;
    let outage = super::outages::find(outages.as_deref(), &host.site, Some(&name));
    let with_data = std::collections::BTreeSet::from_iter(
        volumes.iter().filter(|volume| volume.host == name).map(|volume| &volume.app),
    );
    let charts = Charts {
        range,
        step_seconds: history.step_seconds,
        points: &history.points,
        time: |point| point.at,
        markers: Vec::new(),
    };
    Ok(Page::new(Section::Machines, &name).action(actions(&host, &joined(with_data), is_last)).show(html! {
        (problems::draw(status.problem_details.iter().filter(|problem| problem.app.is_none() && problem.subject == name.as_str())))
        div.card #summary {
            dl.facts {
                (fact("State", host.state.badge()))
                (fact("Site", host.site.as_str()))
                (fact("Runtime", format!("{} on {}", host.runtime, or_dash(host.architecture.as_ref()))))
                (fact("Reserved memory", format!("{} of {}", host.memory_used, host.memory)))
                @for (name, meter) in super::machines::meters(&host, &usage) { (fact(name, meter)) }
            }
        }
        (card("Load").about("Times are in UTC.").action(chart::range_picker()).show(html! {
            div.gallery {
                (charts.draw("CPU", Unit::Number, &[("cores", |point| Some(text::cores(point.cpu)))]))
                (charts.draw("Memory", Unit::Bytes, &[("used", |point| Some(point.memory.0 as f64))]))
                (charts.draw("Disk", Unit::Bytes, &[("free", |point| Some(point.disk_free.0 as f64))]))
            }
        }))
        (card("Servos").show(servo_list(servos.iter().filter(|servo| servo.host == name), &usage, None)))
        @if let Some(outage) = outage { (super::outages::draw(outage)) }
        (label_card(Form::new(Endpoint::LabelHost, format!("/hosts/{name}/labels"), "Change labels"), &host.labels))
    }))
}

/// `with_data` names the apps that have volumes here.
fn actions(host: &Host, with_data: &str, is_last: bool) -> Markup {
    let form = |endpoint, action, verb| {
        Form::new(endpoint, format!("/hosts/{}/{action}", host.name), verb).subject(&host.name)
    };
    let if_data = |text: &str| if with_data.is_empty() { String::new() } else { format!(" {text}: {with_data}.") };
    html! {
        @if matches!(host.state, HostState::Draining | HostState::Drained) {
            (form(Endpoint::UndrainHost, "undrain", "Undrain"))
        } @else if host.state != HostState::Lost {
            (form(Endpoint::DrainHost, "drain", "Drain").content(notices(Tone::Warning, is_last.then_some("No other host takes servos, so nothing can move, and nothing can be deployed."))).ask(format!(
                "This moves {} to other hosts, and it gets no new ones. A database's standby stops if it has \
                 nowhere to go.{}",
                counted(host.servos, "servo"),
                if_data("These pause while their volumes move")
            )))
        }
        @if matches!(host.state, HostState::Drained | HostState::Lost) {
            (form(Endpoint::RevokeMachine, "revoke", "Remove").fields([name_field(host.name.as_str())]).ask(format!(
                "Its agent is refused from now on; a controller or balancer on the machine stays. Files that were set \
                 aside on it, or are in no volume, are given up.{}",
                if_data("These lose access to their volumes on it")
            )))
        }
    }
}

async fn drain(form: Submitted, Path(host): Path<HostName>) -> Answer<Done> {
    let obstacles = form.send(call::check_drain(&host)).await?.obstacles;
    if let [first, others @ ..] = &obstacles[..] {
        let more = if others.is_empty() {
            String::new()
        } else {
            format!(" (and {})", counted(others.len(), "other obstacle"))
        };
        return Err(Failure::invalid(format!("The drain could not end: {first}{more}. Undrain or add a host first.")));
    }
    form.send(call::drain_host(&host)).await?;
    done(format!("/hosts/{host}"), "The host is draining")
}

async fn undrain(form: Submitted, Path(host): Path<HostName>) -> Answer<Done> {
    form.send(call::undrain_host(&host)).await?;
    done(format!("/hosts/{host}"), "The host may get servos again")
}

async fn change_labels(form: Submitted, Path(host): Path<HostName>) -> Answer<Done> {
    form.send(call::label_host(&host, &label_changes(&form)?)).await?;
    done(format!("/hosts/{host}"), "Saved the labels")
}

async fn revoke(form: Submitted, Path(host): Path<HostName>) -> Answer<Done> {
    check_name(&form, host.as_str())?;
    form.send(call::revoke_machine(MachineRole::Agent, host.as_str())).await?;
    done("/hosts", format!("Revoked the agent of {host}"))
}
