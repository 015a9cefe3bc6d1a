//! A new database.

use pontoon_api::data::services::{AttachTo, CreateService, Kind};
use pontoon_model::ServiceSettings;

use crate::pages::data::links;
use crate::pages::data::service::kind_name;
use crate::pages::operations;
use crate::pages::prelude::*;
use pontoon_model::ProjectName;

pub(super) fn routes() -> Routes {
    vec![("/new/database", get(ask).post(create))]
}

async fn ask(api: Api) -> Answer<Markup> {
    let hosts = api.send(call::list_hosts()).await.if_allowed()?;
    let cost = api.send(call::show_second_copies()).await?.cost_of_new_app(&ProjectName::of_other_apps(), 0);
    let copies = [("1", "One"), ("2", "Two, in different sites"), ("3", "Three, only for PostgreSQL")];
    let copies = Field::select("replicas", "Copies", copies).or_none("Automatic").hint(match cost {
        Some(cost) => format!("Automatic: {cost}. A standby of PostgreSQL also takes its memory again."),
        None => "Automatic: it gets a second copy once there is another site, unless those are turned off.".to_owned(),
    });
    let form = Form::new(Endpoint::CreateService, visit::path(), "Create").hidden("app", visit::query().raw("app"));
    let form =
        form.fields([Field::select("kind", "Kind", Kind::ALL.map(|kind| (kind.name, kind_name(kind.name)))).wide()]);
    let form = form.fields(super::name_fields(&api).await?).fields([copies]);
    let variable =
        Field::text("variable", "Variable for its URL").hint("Empty: DATABASE_URL, REDIS_URL or MONGODB_URI.");
    let app = Some(visit::query().raw("app").to_owned()).filter(|app| !app.is_empty());
    let form = form.content(
        html! { @if let Some(app) = &app { p { "It is attached to " strong { (app) } ", which restarts." } } },
    );
    let form = form.more(app.map(|_| [variable, links::replace_field()]).into_iter().flatten()).more([
        Field::text("memory", "Memory").example("512M"),
        Field::text("version", "PostgreSQL version").hint("15 to 18. Empty: 17."),
        Field::text("extensions", "PostgreSQL extensions").example("postgis"),
    ]);
    let host = hosts.map(|hosts| Field::one_of("host", "Host", hosts.iter().map(|host| &host.name)).or_none("Any"));
    super::form_page(Section::Data, "New database", form.more(host))
}

async fn create(form: Submitted) -> Answer<Done> {
    let kind = Kind::named(form.raw("kind")).map_err(|why| Failure::of_field("kind", why))?;
    let variable = form.text("variable").unwrap_or_else(|| kind.variable.to_owned());
    let replicas = form.optional("replicas")?;
    let stream = kind.name == ServiceSettings::VALKEY
        && replicas == Some(2)
        && form.send(call::show_status()).await?.feature_level >= CreateService::LEVEL_OF_STREAM;
    let service = CreateService {
        kind: Some(kind.name.to_owned()),
        attach: form.optional("app")?.map(|app| AttachTo { app, variable, replace: form.is_on("replace") }),
        remove_if_failed: true,
        project: form.optional("project")?,
        version: form.optional("version")?,
        memory: form.optional("memory")?,
        host: form.optional("host")?,
        extensions: form.words("extensions")?,
        replicas,
        stream,
        ..CreateService::named(super::free_name(&form).await?)
    };
    operations::follow(form.send(call::create_service(&service)).await?.operation)
}
