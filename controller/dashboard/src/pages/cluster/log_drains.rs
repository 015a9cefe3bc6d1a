//! Servers that get a copy of what apps print.

use pontoon_api::observability::log_drains::PutLogDrain;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/log-drains", get(show).post(add)), ("/log-drains/remove", post(remove))]
}

async fn show(api: Api) -> Answer<Markup> {
    let drains = api.send(call::list_log_drains()).await?;
    let list = List::new("log drains", &drains, |one| one.name.clone())
        .or(Icon::Lines, "There are no log drains. Hosts keep output for 14 days.");
    let list = list.table(&["Name", "Sent to", "What", "Has all up to", "Dropped", ""], |one| {
        html! {
            th scope="row" { (one.name) }
            td.prose { (one.url) @if let Some(error) = &one.error { p.error { (message(error)) } } }
            td { (one.app.as_ref().map_or("all apps", AppName::as_str)) @if one.requests { ", with requests" } }
            td { (time(one.upto)) }
            td { (one.dropped) }
            td { div.actions { (Form::new(Endpoint::RemoveLogDrain, "/log-drains/remove", "Remove").item(&one.name).ask("It gets no more lines, nor those that still wait.")) } }
        }
    });
    let form = Form::new(Endpoint::PutLogDrain, "/log-drains", "Add the drain").fields([
        Field::text("name", "Name").required(),
        Field::text("app", "Only this app"),
        Field::text("url", "URL").hint("`syslog+tls://HOST:PORT`, `syslog://HOST:PORT` or an HTTPS URL.").main(),
        Field::switch("requests", "Also send the requests that balancers answer", false),
    ]);
    let form = form.more([
        Field::secret("token", "Bearer token, for HTTPS"),
        Field::secret("secret_data", "Structured data, for syslog"),
    ]);
    Ok(Page::of(Section::LogDrains)
        .about("Send what apps print to a log service.")
        .show(html! { div.card { (list) } (card("New log drain").show(form)) }))
}

async fn add(form: Submitted) -> Answer<Done> {
    let name: String = form.get("name")?;
    let body = PutLogDrain {
        url: form.get("url")?,
        bearer_token: form.text("token"),
        structured_data: form.text("secret_data"),
        app: form.optional("app")?,
        requests: form.is_on("requests"),
    };
    form.confirm_replacing(&name, form.send(call::list_log_drains()).await?.iter().map(|one| &one.name))?;
    form.send(call::put_log_drain(&name, &body)).await?;
    done("/log-drains", "Saved; this page shows if the drain fails")
}

async fn remove(form: Submitted) -> Answer<Done> {
    form.send(call::remove_log_drain(&form.get::<String>("item")?)).await?;
    done("/log-drains", "Removed the drain")
}
