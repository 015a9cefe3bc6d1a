//! Databases and volumes: the list of all, and the tab of one app.

mod fork;
pub(crate) mod links;
mod recovery;
mod restore;
pub(crate) mod service;
pub(crate) mod transfer;
mod trash;
mod volumes;

use pontoon_api::data::services::Service;
use pontoon_api::problems::ProblemKind;
use pontoon_api::query::AppQuery;
use pontoon_model::VolumeAction;

use super::app::{deleted, progress, staged};
use super::home::problems;
use super::operations;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    let own = vec![("/data", get(list)), ("/apps/{app}/data", get(show))];
    [
        own,
        fork::routes(),
        links::routes(),
        recovery::routes(),
        restore::routes(),
        service::routes(),
        transfer::routes(),
        trash::routes(),
        volumes::routes(),
    ]
    .concat()
}

async fn list(api: Api) -> Answer<Markup> {
    let services = api.send(call::list_services()).await?;
    let all = api.send(call::list_data()).await.if_allowed()?.unwrap_or_default();
    let projects = Projects::of(&api).await?;
    let databases = List::new("databases", &services, |one| format!("{} {}", projects.label(&one.name), one.kind))
        .or(Icon::Database, "There are no databases yet.");
    let databases =
        databases.table(&["Database", "Project", "Kind", "State", "Copies", "Last backup", "Attached to"], |one| {
            html! {
                th scope="row" { (link(&one.name)) }
                td { (or_dash(projects.0.get(&one.name))) }
                td { (service::kind_name(&one.kind)) }
                td { (one.state.badge()) }
                td { (service::copies(one, all.iter().find(|data| data.app == one.name))) }
                td { (time_or(one.last_backup.map(|at| at.0), "never")) }
                td.prose { (joined(one.attached.iter().map(|to| &to.app))) }
            }
        });
    let others = all.iter().filter(|data| services.iter().all(|one| one.name != data.app));
    let volumes = List::new("volumes", others, |data| projects.label(&data.app)).table(&["App", "Project", "Volumes", "Host", "Last snapshot"], |data| {
        html! {
            th scope="row" { (link(&data.app)) }
            td { (or_dash(projects.0.get(&data.app))) }
            td.prose { (joined(data.volumes.iter().map(|one| format!("{} ({})", one.name, one.usage())))) @if data.volumes.is_empty() { "only copies of earlier ones" } }
            td { (or_dash(data.volumes.first().map(|one| &one.host))) }
            td { (time_or(data.snapshots.last().map(|one| one.at.0), "never")) }
        }
    });
    let page = Page::of(Section::Data).action(ui::offer(Endpoint::CreateService, "/new/database", "New database"));
    Ok(page.show(html! { div.card { (databases) } (card("Volumes of apps").show(volumes)) }))
}

/// The project of each app, and of the volumes of each compose file.
struct Projects(std::collections::BTreeMap<AppName, pontoon_model::ProjectName>);

impl Projects {
    async fn of(api: &Api) -> Answer<Self> {
        let (apps, projects) = try_join!(api.send(call::list_apps()), api.send(call::list_projects()))?;
        let groups = projects.into_iter().filter_map(|project| Some((project.data_owner?, project.name)));
        Ok(Self(apps.iter().map(|app| (app.name.clone(), super::app::project_of(app))).chain(groups).collect()))
    }

    fn label(&self, app: &AppName) -> String {
        self.0.get(app).map_or_else(|| app.to_string(), |project| format!("{app} ({project})"))
    }

    /// Those in the project of `here` come first. If there is none, nothing is chosen in advance.
    fn picker<'a>(&self, name: &str, label: &str, here: &AppName, apps: impl Iterator<Item = &'a AppName>) -> Field {
        let (own, others): (Vec<_>, Vec<_>) = apps.partition(|app| self.0.get(*app) == self.0.get(here));
        let field = Field::select(name, label, own.iter().chain(&others).map(|app| (app, self.label(app))));
        if own.is_empty() { field.or_none("Choose one").required() } else { field }
    }
}

fn link(app: &AppName) -> Markup {
    html! { a href=(Tab::Data.of(app)) { (app) } }
}

fn action(endpoint: Endpoint, app: &AppName, name: &str, verb: &str) -> Form {
    Form::new(endpoint, format!("/apps/{app}/data/{name}"), verb)
}

async fn find(api: &Api, name: &AppName) -> Answer<Service> {
    let found = api.send(call::list_services()).await?.into_iter().find(|service| service.name == *name);
    found.ok_or_else(|| Failure::not_found(format!("{name} is not a database. Databases lists them.")))
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let (data, services, status) =
        try_join!(api.send(call::show_data(&app)), api.send(call::list_services()), api.send(call::show_status()))?;
    let hosts = api.send(call::list_hosts()).await.if_allowed()?.unwrap_or_default();
    let named = |name: Option<&AppName>| services.iter().find(|service| Some(&service.name) == name);
    let own = named(Some(&app));
    let (standby, primary) =
        own.map_or((None, None), |own| (named(own.standby.as_ref()), named(own.standby_of.as_ref())));
    let problems = status
        .problem_details
        .iter()
        .filter(|problem| problem.app.as_ref().is_some_and(|of| [&app, &data.app].contains(&of)));
    let is_lost = problems.clone().any(|problem| problem.kind == ProblemKind::VolumeHostLost);
    let (latest, links) = (progress::latest(&api, &app).await, links::draw(&api, &app, &services).await?);
    let operations = api.send(call::list_operations(&AppQuery { app: Some(app.clone()) })).await?;
    let (running, deleted) = (operations::running(&operations), deleted::notice(&api, &app).await);
    let staged = staged::notice(&api, &app).await?;
    let is_changing = own
        .is_some_and(|own| own.state.tone() == Tone::Busy || own.replication.as_ref().is_some_and(|all| !all.settled));
    Ok(Page::of_app(&app, Tab::Data).busy(data.task.is_some() || is_changing || running.is_some()).show(html! {
        @if let Some(deleted) = &deleted { (deleted) }
        @if is_lost && primary.is_none() && data.task.as_ref().is_none_or(|task| task.action == VolumeAction::Snapshot) {
            (recovery::draw(&data, own, standby, &hosts))
        }
        (problems::draw(problems))
        @if let Some(running) = &running { (running) }
        (volumes::task(&data))
        (operations::undo_card(&operations))
        (latest)
        @if let Some(own) = own { (service::draw(own, primary, &data)) }
        (staged)
        (links)
        (restore::draw(&data, own, &hosts, is_lost, deleted.is_some()))
        @if let Some(own) = own { (transfer::dumps(own)) }
        @if deleted.is_none() || !data.volumes.is_empty() || !data.leftovers.is_empty() {
            (volumes::draw(&data, &hosts, own.is_some() || deleted.is_some(), is_lost))
        }
    }))
}
