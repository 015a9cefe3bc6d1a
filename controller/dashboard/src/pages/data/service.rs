//! A database: its state, its members, and its copies in other sites.

use pontoon_api::data::replication::{ForceFailover, Replication, SetReplicas};
use pontoon_api::data::services::{
    CreateService, EnableExtension, RotatePassword, Service, UpdateService, UpgradeService,
};
use pontoon_api::data::volumes::AppData;
use pontoon_api::states::{MemberRole, Survives};
use pontoon_model::{Capability, MemoryBytes, PostgresVersion, ServiceSettings, VolumeAction};

use super::action;
use crate::pages::app::settings::{check_name, name_field};
use crate::pages::operations;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/data/url", get(url)),
        ("/apps/{app}/data/update", post(update)),
        ("/apps/{app}/data/upgrade", post(upgrade)),
        ("/apps/{app}/data/extension", post(enable_extension)),
        ("/apps/{app}/data/password", post(rotate_password)),
        ("/apps/{app}/data/replicas", post(set_replicas)),
        ("/apps/{app}/data/standby", post(add_standby)),
        ("/apps/{app}/data/promote", post(promote_standby)),
        ("/apps/{app}/data/force", post(force)),
    ]
}

pub(crate) fn kind_name(kind: &str) -> &str {
    match kind {
        ServiceSettings::POSTGRES => "PostgreSQL",
        "mariadb" => "MariaDB",
        "valkey" => "Valkey (Redis)",
        "mongodb" => "MongoDB",
        own => own,
    }
}

pub(super) fn copies(service: &Service, data: Option<&AppData>) -> Markup {
    match (&service.replication, &service.standby, &service.standby_of) {
        _ if service.replaced => badge(Tone::Neutral, "replaced by its standby"),
        (Some(Replication { survives: Survives::Site, .. }), ..) => badge(Tone::Good, "each in its own site"),
        (Some(Replication { survives: Survives::Host, .. }), ..) => badge(Tone::Warning, "some in one site"),
        (Some(Replication { single_copy: true, .. }), ..) => badge(Tone::Warning, "only one copy now"),
        (Some(Replication { strict: true, failover_possible: true, .. }), ..) => badge(Tone::Good, "always two copies"),
        (Some(_), ..) => badge(Tone::Warning, "no failover now"),
        (_, Some(standby), _) => html! { "standby " (super::link(standby)) },
        (.., Some(primary)) => html! { "standby of " (super::link(primary)) },
        _ if data.is_some_and(|data| data.replica.is_some()) => badge(Tone::Neutral, "with a replica"),
        _ => badge(Tone::Neutral, "single server"),
    }
}

/// Only a standby has a `primary`.
pub(super) fn draw(service: &Service, primary: Option<&Service>, data: &AppData) -> Markup {
    let content = html! {
        @if service.replaced {
            (ui::notice(Tone::Good, html! {
                "Its standby has taken over, with all attached apps; see " a href="/data" { "Databases" } ". "
                (service.name) " stays stopped with its old data, until you destroy it under Settings."
            }))
        }
        dl.facts {
            (fact("Kind", kind_name(&service.kind)))
            @if let Some(version) = service.version { (fact("Version", version.to_string())) }
            (fact("State", service.state.badge()))
            (fact("Copies", copies(service, Some(data))))
            @if let Some(host) = &service.host { (fact("Host", ui::host_link(host))) }
            (fact("Last backup", time_or(service.last_backup.map(|at| at.0), "never")))
        }
        @if let Some(replication) = &service.replication { (members(&service.name, replication)) }
    };
    card("Database").action(actions(service, primary, data)).show(content)
}

/// What it promises is sent with it, so a primary that dies while the dialog is open has it refused.
pub(super) fn promote_form(primary: &Service, standby: &AppName) -> Markup {
    let is_lossless = primary.is_running() && primary.kind == ServiceSettings::POSTGRES;
    let loss = if is_lossless { "No write is lost." } else { "Writes that have not arrived there are lost." };
    // This task needs the role that a forced failover does.
    let form = action(Endpoint::ForceFailover, &primary.name, "promote", "Promote").subject(standby);
    form.hidden("lossless", is_lossless).ask(format!("{} stops, and its apps use {standby}. {loss}", primary.name))
}

fn actions(service: &Service, primary: Option<&Service>, data: &AppData) -> Markup {
    let name = &service.name;
    let replicas = |count: u32, verb| action(Endpoint::SetReplicas, name, "replicas", verb).hidden("replicas", count);
    let failover = Field::select("failover", "Failover", [("manual", "When I say so"), ("auto", "Automatic")]).wide();
    let is_postgres = service.kind == ServiceSettings::POSTGRES;
    let members = |verb| {
        let now = service.replication.as_ref();
        let count = Field::select("replicas", "Members", [("2", "Two"), ("3", "Three")]);
        let strict = Field::switch(
            "strict",
            "Strict mode: with two, stop writes while one is away",
            now.is_some_and(|now| now.strict),
        );
        let form = action(Endpoint::SetReplicas, name, "replicas", verb).subject(name);
        form.fields([count.value(now.map_or(2, |now| now.replicas)), strict])
            .dialog("Each member is a copy on a host of its own. The database may restart once.")
    };
    html! {
        @if service.is_running() {
            (ui::offer(Endpoint::ShowServiceUrl, format!("/apps/{name}/data/url"), "Show its URL"))
            (super::fork::form(name))
            (action(Endpoint::UpdateService, name, "update", "Update").subject(name).dialog("It gets the newest minor version and restarts, which ends its connections."))
            @if let Some(version) = service.version.filter(|version| *version < PostgresVersion::NEWEST) {
                (upgrade_form(name, version))
            }
            @if is_postgres && service.standby_of.is_none() { (extension_form(name)) }
            @if service.standby_of.is_none() && service.supports.contains(&Capability::PreviousPassword) {
                (action(Endpoint::RotatePassword, name, "password", "Rotate the password").ask("It restarts twice, and its attached apps once, with the new password. Other clients then need that, too."))
            }
        }
        @if service.standby_of.is_some() {
            @if let Some(primary) = primary.filter(|_| service.is_running()) { (promote_form(primary, name)) }
        } @else if service.replication.is_some() || data.replica.is_some() {
            @if is_postgres { (members("Change members")) }
            (replicas(1, "Stop replicating").ask("Its other copies are removed, so it no longer survives the loss of its host. It may restart."))
        } @else if service.standby.is_none() && service.is_running() {
            @if is_postgres { (members("Add replicas")) } @else {
                (replicas(2, "Add replicas").subject(name).fields([failover]).dialog("It gets a copy in another site, and may restart once."))
            }
            @if service.kind == ServiceSettings::VALKEY {
                (replicas(2, "Add a standby").hidden("stream", true)
                    .dialog("A second server in another site takes over by itself, and loses at most a second."))
            }
            @if service.supports_standby {
                (action(Endpoint::CreateService, name, "standby", "Add a standby").dialog("A second database follows this one. Unlike a member, it only takes over when you promote it, and may lack the last commits."))
            }
        }
    }
}

fn upgrade_form(name: &AppName, present: PostgresVersion) -> Markup {
    let later = PostgresVersion::offered().filter(|version| *version > present);
    let version = Field::one_of("version", "Version", later);
    let form = |verb| action(Endpoint::UpgradeService, name, "upgrade", verb).fields([version.clone()]);
    let rehearsal = format!("It has PostgreSQL {present}. A copy is upgraded and discarded, while it keeps running.");
    let effect = format!("It has PostgreSQL {present}. An upgrade pauses it briefly, and keeps the former files.");
    html! {
        (form("Rehearse an upgrade").hidden("check", true).dialog(rehearsal))
        (form("Upgrade").subject(name).dialog(effect))
    }
}

fn extension_form(name: &AppName) -> Markup {
    let form = action(Endpoint::EnableExtension, name, "extension", "Enable an extension");
    form.fields([Field::text("extension", "Extension").example("pg_cron").required()])
        .dialog("The database restarts if it must install or preload the extension.")
}

fn members(name: &AppName, replication: &Replication) -> Markup {
    let rows = html! {
        @for member in &replication.members {
            tr {
                th scope="row" { (ui::host_link(&member.host)) }
                td { (or_dash(member.site.as_ref())) }
                td { @if member.role == MemberRole::Primary { span.badge.busy { (Icon::Star) (member.role) } } @else { (badge(Tone::Neutral, &member.role)) } }
                td.prose { (member.state.badge()) @if let Some(why) = &member.reason { p.hint { (message(why)) } } }
                td { (or_dash(member.lag_bytes.map(MemoryBytes))) }
            }
        }
    };
    html! {
        (ui::table("members", &["Member", "Site", "Role", "State", "Lag"], rows))
        @if let Some(why) = &replication.reason { p.hint { "Last change of the primary, " (time(replication.since.0)) ": " (message(why)) } }
        @if let Some(left) = replication.members.iter().find(|member| Some(member.id) == replication.survivor) {
            div.actions {
                (action(Endpoint::ForceFailover, name, "force", "Force a failover").hidden("member", left.id.0).fields([name_field(name.as_str())]).ask(format!(
                    "It goes on with the data on {} alone. Commits that had reached only the others are lost. If those are only cut off, switch them off first.", left.host
                )))
            }
        }
    }
}

async fn url(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let found = api.send(call::show_service_url(&app)).await?;
    let content = html! {
        p { "It has the password, and works in attached apps. From your computer, use " code { "pontoon db connect " (app) } "." }
        (ui::to_copy(&found.url))
        @if let Some(url) = &found.read_only_url { p { "This account can only read:" } (ui::to_copy(url)) }
        @if let Some(url) = &found.read_url { p { "This one reads from the nearest standby:" } (ui::to_copy(url)) }
    };
    Ok(Page::of_app(&app, Tab::Data).result("Connection URL", content, &Tab::Data.of(&app)))
}

async fn update(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let how = UpdateService { refresh: true, with_standby: true, ..Default::default() };
    operations::follow(form.send(call::update_service(&app, &how)).await?.operation)
}

async fn upgrade(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let version = form.raw("version").parse().map_err(|why: String| Failure::of_field("version", why))?;
    let wanted = UpgradeService { version, check: form.is_on("check") };
    operations::follow(form.send(call::upgrade_service(&app, &wanted)).await?.operation)
}

async fn enable_extension(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let wanted = EnableExtension { name: form.raw("extension").trim().to_owned(), preload: false };
    operations::follow(form.send(call::enable_extension(&app, &wanted)).await?.operation)
}

async fn rotate_password(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    operations::follow(form.send(call::rotate_password(&app, &RotatePassword::default())).await?.operation)
}

async fn set_replicas(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::set_replicas(
        &app,
        &SetReplicas {
            replicas: form.count("replicas")?,
            strict: form.is_on("strict"),
            failover: form.choice("failover")?,
            stream: form.is_on("stream"),
        },
    ))
    .await?;
    done(Tab::Data.of(&app), "The change has begun")
}

async fn add_standby(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let name: AppName = format!("{app}-standby").parse().map_err(Failure::invalid)?;
    let standby = CreateService { standby_of: Some(app), remove_if_failed: true, ..CreateService::named(name) };
    operations::follow(form.send(call::create_service(&standby)).await?.operation)
}

async fn promote_standby(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    super::volumes::start(&form, &app, VolumeAction::Failover { lossless: form.is_on("lossless") }).await
}

async fn force(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    check_name(&form, app.as_str())?;
    form.send(call::force_failover(&app, &ForceFailover { member: pontoon_model::MemberId(form.count("member")?) }))
        .await?;
    done(Tab::Data.of(&app), "The failover has begun")
}
