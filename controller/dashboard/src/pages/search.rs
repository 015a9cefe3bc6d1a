//! Finds apps, their pages, projects, domains, machines and settings.

use pontoon_api::query::AppQuery;

use crate::pages::prelude::*;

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
    apps.iter().for_each(|app| offer(Icon::App, app.name.to_string(), "", "App", Tab::Overview.of(&app.name)));
    projects
        .iter()
        .for_each(|one| offer(Icon::Folder, one.name.to_string(), "", "Project", format!("/projects/{}", one.name)));
    hosts.iter().for_each(|host| {
        offer(Icon::Machine, host.name.to_string(), host.site.as_str(), "Machine", format!("/hosts/{}", host.name))
    });
    domains.iter().for_each(|one| offer(Icon::Globe, one.domain.clone(), "", "Domain", Tab::Domains.of(&one.app)));
    // Whether a tab is open depends on the app, so one with secrets is only offered to those who may change some app.
    let tabs = Vec::from_iter(Tab::ALL[1..].iter().filter(|tab| **tab != Tab::Variables || changes_apps()));
    for (app, tab) in apps.iter().flat_map(|app| tabs.iter().map(move |tab| (&app.name, tab))) {
        let place = tab.place();
        offer(place.icon, format!("{app}: {}", place.name), place.keywords, "Page", tab.of(app));
    }
    found.sort_by_key(|one| !one.name.eq_ignore_ascii_case(search));
    Ok(found)
}

fn changes_apps() -> bool {
    let roles = visit::current().and_then(|visit| Some(visit.account.user.clone()?.roles));
    may(Endpoint::ChangeManyLabels)
        && roles.is_none_or(|roles| {
            roles.admin || roles.projects.values().any(|role| *role > pontoon_model::accounts::Role::Viewer)
        })
}

async fn show(api: Api) -> Answer<Markup> {
    let search = format!("{:.100}", visit::query().raw("q").trim());
    let found = find(&api, &search.to_lowercase()).await?;
    Ok(Page::new(None, "Search").without_updates().show(html! {
        div.card.narrow {
            form.filter role="search" { (Field::text("q", "App, machine or page").value(search)) button.primary { "Search" } }
            div #results {
                ul.results { @for one in found.iter().take(SHOWN) { li { a href=(one.path) { (one.icon) (one.name) " " span.hint { (one.kind) } } } } }
                @if found.is_empty() { (ui::empty(Icon::Search, "Nothing matches this search.")) }
            }
        }
    }))
}
