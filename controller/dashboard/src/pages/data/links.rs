//! Which apps use which databases, and reach which other apps.

use pontoon_api::data::services::{ChangeLinks, Service};
use pontoon_model::Link;

use super::{action, link};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/data/attach", post(attach)),
        ("/apps/{app}/data/link", post(add_link)),
        ("/apps/{app}/data/detach", post(detach)),
    ]
}

const RESTARTS: &str = "The app gets the database's URL in a variable, and restarts.";

pub(crate) fn replace_field() -> Field {
    Field::switch("replace", "Overwrite the variable if the app has it", false)
}

fn attach_form(here: &AppName, verb: &str, other: Field) -> Form {
    action(Endpoint::ChangeLinks, here, "attach", verb).fields([
        other,
        Field::text("variable", "Variable").hint("Empty: the usual one, such as `DATABASE_URL`."),
        replace_field(),
    ])
}

fn detach_form(app: &AppName, name: &str) -> Markup {
    action(Endpoint::ChangeLinks, app, "detach", "Detach")
        .item(name)
        .ask(format!("{app} loses its connections to it, and restarts without the variable. No data is deleted."))
}

pub(super) async fn draw(api: &Api, app: &AppName, services: &[Service]) -> Answer<Markup> {
    if let Some(service) = services.iter().find(|service| service.name == *app) {
        return if service.replaced { Ok(html! {}) } else { of_service(api, service, services).await };
    }
    // A destroyed app and a compose project have data, but no links.
    let Some(row) = api.send(call::show_app(app)).await.if_allowed()? else { return Ok(html! {}) };
    let links = api.send(call::list_links(app)).await?;
    let list = List::new("links", &links, |(name, _)| name.to_string()).or(Icon::Database, "No database is attached.");
    let list = list.table(&["Target", "Internal name", "Variable", ""], |(name, to)| {
        html! { th scope="row" { (link(&to.app)) } td { code { (name) (Link::SUFFIX) } } td { (or_dash(to.variable.as_ref())) } td { div.actions { (detach_form(app, name)) } } }
    });
    let attach = attach_form(
        app,
        "Attach a database",
        super::Projects::of(api).await?.picker("database", "Database", app, services.iter().map(|one| &one.name)),
    );
    let other =
        action(Endpoint::ChangeLinks, app, "link", "Link an app").fields([Field::text("target", "App").required()]);
    let actions = html! {
        (ui::offer(Endpoint::CreateService, format!("/new/database?app={app}&project={}", crate::pages::app::project_of(&row)), "New database"))
        @if !services.is_empty() { (attach.dialog(RESTARTS)) }
        (other.dialog("This app restarts, and then reaches the other one at `NAME.internal`."))
    };
    Ok(card("Databases and links").action(actions).show(list))
}

async fn of_service(api: &Api, service: &Service, all: &[Service]) -> Answer<Markup> {
    let mut apps = api.send(call::list_apps()).await?;
    apps.retain(|app| {
        all.iter().all(|other| other.name != app.name) && service.attached.iter().all(|to| to.app != app.name)
    });
    let field = super::Projects::of(api).await?.picker("user", "App", &service.name, apps.iter().map(|app| &app.name));
    let attach = html! { @if !apps.is_empty() && service.is_running() { (attach_form(&service.name, "Attach to an app", field).dialog(RESTARTS)) } };
    let advice =
        if service.is_running() { "No app uses it yet." } else { "Once it is ready, you can attach it to an app." };
    let list =
        List::new("attached apps", &service.attached, |to| format!("{} {}", to.app, to.variable)).or(Icon::App, advice);
    let list = list.table(&["App", "Variable", ""], |to| {
        html! { th scope="row" { (link(&to.app)) } td { code { (to.variable) } } td { div.actions { (detach_form(&to.app, &to.link)) } } }
    });
    Ok(card("Attached apps").action(attach).show(list))
}

/// From the page of the app, or from that of the database.
async fn attach(form: Submitted, Path(here): Path<AppName>) -> Answer<Done> {
    let [app, name] =
        [form.optional("user")?, form.optional("database")?].map(|chosen| chosen.unwrap_or_else(|| here.clone()));
    let variable = form.text("variable").unwrap_or(super::find(&form.api, &name).await?.variable);
    let body = ChangeLinks { replace: form.is_on("replace"), ..ChangeLinks::attach(&name, variable) };
    watch(
        form.send(call::change_links(&app, &body)).await.about("variable")?,
        &app,
        Tab::Data.of(&here),
        format!("Attached {name} to {app}"),
    )
}

async fn add_link(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let target: AppName = form.get("target")?;
    form.confirm_replacing(target.as_str(), form.send(call::list_links(&app)).await?.keys())?;
    let body = ChangeLinks { set: [(target.to_string(), Link::to(target))].into(), ..ChangeLinks::default() };
    watch(form.send(call::change_links(&app, &body)).await?, &app, Tab::Data.of(&app), "Added the link")
}

async fn detach(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let body = ChangeLinks { unset: vec![form.get("item")?], ..ChangeLinks::default() };
    watch(form.send(call::change_links(&app, &body)).await?, &app, Tab::Data.of(&app), "Detached it")
}
