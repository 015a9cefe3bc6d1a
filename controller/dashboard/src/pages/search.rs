//! Finds apps, their pages, projects, domains, machines and settings.

use pontoon_api::query::{AppQuery, OperationsQuery};

use crate::pages::prelude::*;
use crate::visit::Subject;

pub(super) fn routes() -> Routes {
    vec![("/search", get(show))]
}

const SHOWN: usize = 12;

struct Found {
    icon: Icon,
    name: String,
    kind: &'static str,
    path: String,
}

async fn find(api: &Api, search: &str) -> Answer<Vec<Found>> {
    let (apps, projects, domains) = try_join!(
        api.send(call::list_apps()),
        api.send(call::list_projects()),
        api.send(call::list_domains(&AppQuery::ALL))
    )?;
    let hosts = api.send(call::list_hosts()).await.if_allowed()?.unwrap_or_default();
    let services = api.send(call::list_services()).await?;
    let subject =
        |app: &AppName| if services.iter().any(|one| one.name == *app) { Subject::Database } else { Subject::App };
    let mut found = Vec::new();
    let mut offer = |icon, name: String, keywords: &str, kind, path: String| {
        let text = format!("{name} {keywords}").to_lowercase();
        if search.split_whitespace().all(|word| text.contains(word)) {
            found.push(Found { icon, name, kind, path });
        }
    };
    if may(Endpoint::CreateApp) {
        offer(Icon::App, "New app".into(), "create deploy", "Action", "/new".into());
        offer(Icon::Database, "New database".into(), "create", "Action", "/new/database".into());
    }
    for place in Section::ALL.iter().map(|section| section.place()).filter(|place| place.is_open()) {
        offer(place.icon, place.name.into(), place.keywords, "Page", place.path.into());
    }
    for app in &apps {
        let project = app.project.as_ref().map_or("", |project| project.as_str());
        match subject(&app.name) {
            Subject::App => offer(Icon::App, app.name.to_string(), project, "App", Tab::Overview.of(&app.name)),
            _ => offer(Icon::Database, app.name.to_string(), project, "Database", Tab::Data.of(&app.name)),
        }
    }
    projects
        .iter()
        .for_each(|one| offer(Icon::Folder, one.name.to_string(), "", "Project", format!("/projects/{}", one.name)));
    hosts.iter().for_each(|host| {
        offer(Icon::Machine, host.name.to_string(), host.site.as_str(), "Machine", format!("/hosts/{}", host.name))
    });
    for one in api.send(call::list_balancers()).await.if_allowed()?.unwrap_or_default() {
        offer(Icon::Globe, one.name.to_string(), one.site.as_str(), "Balancer", "/hosts#balancers".into());
    }
    for one in api.send(call::list_users()).await.if_allowed()?.unwrap_or_default() {
        offer(Icon::Person, one.email.to_string(), "", "Person", Section::People.place().path.into());
    }
    domains.iter().for_each(|one| offer(Icon::Globe, one.domain.clone(), "", "Domain", Tab::Domains.of(&one.app)));
    for (app, subject) in apps.iter().map(|app| (&app.name, subject(&app.name))) {
        for (tab, place) in Tab::ALL[1..].iter().filter(|tab| tab.fits(subject)).map(|tab| (tab, tab.place())) {
            offer(place.icon, format!("{app}: {}", place.name), place.keywords, "Page", tab.of(app));
        }
    }
    found.sort_by_key(|one| !one.name.eq_ignore_ascii_case(search));
    found.truncate(SHOWN);
    // The only tab that needs more than seeing the app.
    for app in &apps {
        let Some(at) = found.iter().position(|one| one.path == Tab::Variables.of(&app.name)) else { continue };
        let own =
            api.send(call::show_operations(&OperationsQuery { app: Some(app.name.clone()), project: None })).await?;
        if !own.allowed.contains(Endpoint::ShowEnv.name()) {
            found.remove(at);
        }
    }
    Ok(found)
}

async fn show(api: Api) -> Answer<Markup> {
    let search = format!("{:.100}", visit::query().raw("q").trim());
    let found = find(&api, &search.to_lowercase()).await?;
    Ok(Page::new(None, "Search").without_updates().show(html! {
        div.card.narrow {
            form.filter role="search" { (Field::text("q", "App, machine or page").value(search)) button.primary { "Search" } }
            div #results {
                ul.results { @for one in &found { li { a href=(one.path) { (one.icon) (one.name) " " span.hint { (one.kind) } } } } }
                @if found.is_empty() { (ui::empty(Icon::Search, "Nothing matches this search.")) }
            }
        }
    }))
}
