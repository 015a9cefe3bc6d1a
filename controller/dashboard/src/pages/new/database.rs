//! A new database.

use pontoon_api::data::services::{CreateService, Kind};

use crate::pages::data::service::{kind_name, replicas_of};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/new/database", get(ask).post(create))]
}

async fn ask(api: Api) -> Answer<Markup> {
    let hosts = api.send(call::list_hosts()).await.if_allowed()?;
    let copies =
        "PostgreSQL gets three members and loses no commit. The others get a replica, which is up to a minute behind.";
    let form = Form::new(Endpoint::CreateService, visit::path(), "Create").hidden("app", visit::query().raw("app"));
    let form =
        form.fields([Field::select("kind", "Kind", Kind::ALL.map(|kind| (kind.name, kind_name(kind.name)))).wide()]);
    let form = form.fields(super::name_fields(&api).await?).fields([Field::switch(
        "replicas",
        "Keep copies in other sites",
        false,
    )
    .hint(copies)]);
    let form = form.more([
        Field::text("memory", "Memory").example("512M"),
        Field::text("extensions", "PostgreSQL extensions").example("postgis"),
    ]);
    let host = hosts.map(|hosts| Field::one_of("host", "Host", hosts.iter().map(|host| &host.name)).or_none("Any"));
    super::form_page(Section::Data, "New database", form.more(host))
}

async fn create(form: Submitted) -> Answer<Done> {
    let service = CreateService {
        kind: Some(form.get("kind")?),
        project: form.optional("project")?,
        memory: form.optional("memory")?,
        host: form.optional("host")?,
        extensions: form.words("extensions")?,
        replicas: form.is_on("replicas").then(|| replicas_of(form.raw("kind"))),
        ..CreateService::named(super::free_name(&form).await?)
    };
    form.send(call::create_service(&service)).await?;
    let app = form.text("app").map(|app| format!("?app={}", text::in_query(&app))).unwrap_or_default();
    done(Tab::Data.of(&service.name) + &app, "")
}
