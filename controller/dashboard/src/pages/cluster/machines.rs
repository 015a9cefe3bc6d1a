//! Hosts, controllers and balancers, and adding a machine.

use pontoon_api::machines::trust::CreateJoinToken;
use pontoon_api::observability::usage::{HostUsage, Usage};
use pontoon_api::states::HostState;
use pontoon_api::{Balancer, Controller, Host};
use pontoon_model::{MachineRole, SiteName};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/hosts", get(show).post(join)), ("/join-tokens/revoke", post(revoke_token))]
}

async fn show(api: Api) -> Answer<Markup> {
    let (hosts, usage, controllers, balancers) = try_join!(
        api.send(call::list_hosts()),
        api.send(call::show_usage()),
        api.send(call::list_controllers()),
        api.send(call::list_balancers())
    )?;
    let list = List::new("hosts", &hosts, |host| format!("{} {}", host.name, host.site))
        .or(Icon::Machine, "There is no host yet, so no app can run.");
    let list = list.table(&["Host", "Site", "State", "Servos", "CPU", "Memory", "Disk"], |host| {
        html! {
            th scope="row" { (ui::host_link(&host.name)) }
            td { a href={ "/sites/" (host.site) } { (host.site) } }
            td { (host.state.badge()) }
            td { (host.servos) }
            @for (_, meter) in meters(host, &usage) { td { (meter) } }
        }
    });
    let adding = adding(&api).await?;
    Ok(Page::of(Section::Machines).show(html! {
        (card("Hosts").about("They run the apps.").action(ui::offer(Endpoint::ShowNetwork, "/network", "Network")).show(list))
        div.columns {
            (card("Controllers").about("They keep the cluster's state; most of them must be up.").show(controller_list(&controllers)))
            (card("Balancers").about("They take the requests.").show(balancer_list(&balancers)))
        }
        (adding)
    }))
}

/// The last report of a silent host says nothing about the present.
pub(super) fn meters(host: &Host, usage: &Usage) -> [(&'static str, Markup); 3] {
    let used = usage
        .hosts
        .iter()
        .find(|used| used.host == host.name && !matches!(host.state, HostState::Lost | HostState::Suspect));
    let meter = |name, read: fn(&HostUsage) -> (u64, u64)| {
        (
            name,
            html! { @if let Some((part, whole)) = used.map(read) { (ui::meter(part, whole, &format!("{name} of {}", host.name))) } @else { "–" } },
        )
    };
    [
        meter("CPU", |used| (used.cpu.0.into(), u64::from(used.cores) * 1000)),
        meter("Memory", |used| (used.memory.0, used.memory_total.0)),
        meter("Disk", |used| (used.disk_total.saturating_sub(used.disk_free).0, used.disk_total.0)),
    ]
}

fn controller_list(all: &[Controller]) -> Markup {
    let list = List::new("controllers", all, |one| one.name.clone()).table(
        &["Controller", "Site", "State", "Lag", "Version"],
        |one| {
            html! {
                th scope="row" { (one.name) }
                td { (one.site) }
                td { (badge(Tone::good_if(one.reachable), if one.reachable { one.role.as_str() } else { "down" })) }
                td { (or_dash(one.lag)) }
                td { (or_dash(one.version.as_ref())) }
            }
        },
    );
    html! { (list) (notices(Tone::Warning, all.iter().flat_map(|one| &one.warnings))) }
}

fn balancer_list(all: &[Balancer]) -> Markup {
    let list = List::new("balancers", all, |one| one.name.to_string())
        .or(Icon::Globe, "There is no balancer yet, so no app can be reached.");
    list.table(&["Balancer", "Site", "State", "Listens at"], |one| {
        let is_up = one.connected != Some(false);
        html! { th scope="row" { (one.name) } td { (one.site) } td { (badge(Tone::good_if(is_up), if is_up { "up" } else { "down" })) } td { (one.listen) } }
    })
}

async fn adding(api: &Api) -> Answer<Markup> {
    let Some(tokens) = api.send(call::list_join_tokens()).await.if_allowed()? else { return Ok(html! {}) };
    let roles = [
        ("agent", "Runs apps (host)"),
        ("balancer", "Takes requests (balancer)"),
        ("controller", "Keeps the state (controller)"),
    ];
    let form = Form::new(Endpoint::CreateJoinToken, "/hosts", "Create a join token")
        .fields([Field::select("role", "What it does", roles), Field::text("site", "Site").example("fra").required()]);
    let list = List::new("join tokens", tokens.iter().filter(|token| token.uses_left > 0), |token| token.id.clone()).table(&["Join token", "For", "Uses left", "Expires", ""], |token| {
        let revoke = Form::new(Endpoint::RevokeJoinToken, "/join-tokens/revoke", "Revoke").item(&token.id).ask("No further machine can join with it.");
        html! { th scope="row" { code { (token.id) } } td { (token.role) } td { (token.uses_left) } td { (time(token.expires_at)) } td { div.actions { (revoke) } } }
    });
    let heading =
        card("Add a machine").about("Run this on your computer. It installs Pontoon over SSH, and joins the machine.");
    Ok(heading
        .action(form.dialog("For a machine on which you install Pontoon yourself."))
        .show(html! { (ui::to_copy("pontoon machine add root@ADDRESS --site SITE")) (list) }))
}

async fn join(form: Submitted) -> Answer<Markup> {
    let (role, site): (MachineRole, SiteName) = (form.choice("role")?, form.get("site")?);
    let controllers = form.send(call::list_controllers()).await?;
    let address = controllers.iter().find(|row| row.reachable).map(|row| row.grpc.clone()).unwrap_or_default();
    let made = form
        .send(call::create_join_token(&CreateJoinToken { role, site: Some(site.clone()), ttl_s: None, uses: None }))
        .await?;
    let commands = format!(
        "sudo pontoon {role} join {address} --site {site} --token {}\nsudo systemctl enable --now pontoon-{role}",
        made.token.unwrap_or_default()
    );
    let about = "Install Pontoon on the machine, then run this there. The token is valid for one machine and one day, and is not shown again.";
    Ok(Page::of(Section::Machines).secret("Join the machine", about, &commands))
}

async fn revoke_token(form: Submitted) -> Answer<Done> {
    form.send(call::revoke_join_token(&form.get::<String>("item")?)).await?;
    done("/hosts", "Revoked the join token")
}
