//! Projects, with their apps and their last deploy.

pub(crate) mod members;
pub(crate) mod settings;

use pontoon_api::escaped::Escaped;
use pontoon_api::git_sync::GitStatus;
use pontoon_api::problems::ProblemKind;
use pontoon_api::projects::{NamedProject, Project, ProjectDeploy};
use pontoon_api::states::ProjectDeployState;
use pontoon_model::{MemoryBytes, ProjectName};

use crate::pages::app::git;
use crate::pages::home::problems;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    let own = vec![
        ("/projects", get(list).post(create)),
        ("/projects/{project}", get(show)),
        ("/projects/{project}/cancel", post(cancel)),
    ];
    [own, members::routes(), settings::routes()].concat()
}

fn page_of(project: &ProjectName) -> String {
    format!("/projects/{project}")
}

fn action(endpoint: Endpoint, project: &ProjectName, name: &str, verb: &str) -> Form {
    Form::new(endpoint, format!("/projects/{project}/{name}"), verb)
}

async fn list(api: Api) -> Answer<Markup> {
    let projects = api.send(call::list_projects()).await?;
    let list = List::new("projects", &projects, |project| project.name.to_string())
        .or(Icon::Folder, "There are no projects yet.");
    let list = list.table(&["Project", "Apps", "Servos", "Memory", "Last compose deploy"], |project| {
        html! {
            th scope="row" {
                a href=(page_of(&project.name)) { (project.name) }
                @if project.locked { " " (badge(Tone::Neutral, "locked")) }
            }
            td { (project.used.apps) }
            td { (project.used.servos) }
            td { (MemoryBytes(project.used.memory)) }
            td { @if let Some(deploy) = &project.deploy { (deploy.state.badge()) } @else { "–" } }
        }
    });
    let new = Form::new(Endpoint::CreateProject, "/projects", "Create a project")
        .fields([Field::text("name", "Name").required()]);
    let page = Page::of(Section::Projects).about("Apps that share members, variables and a quota.");
    Ok(page.action(new.dialog("It starts without apps and members.")).show(html! { div.card { (list) } }))
}

async fn create(form: Submitted) -> Answer<Done> {
    let body = NamedProject { project: form.get("name")? };
    form.send(call::create_project(&body)).await?;
    done(page_of(&body.project), "Created the project")
}

async fn show(api: Api, Path(name): Path<ProjectName>) -> Answer<Markup> {
    let project = api.send(call::show_project(&name)).await?;
    let (members, settings) = try_join!(members::draw(&api, &name), settings::draw(&api, &project))?;
    let git = git_status(&api, &project).await;
    let problems = api.send(call::show_status()).await?.problem_details;
    let own = problems.iter().filter(|problem| {
        let is_of_project = matches!(problem.kind, ProblemKind::ProjectDiskFull | ProblemKind::ProjectNetworkOpen);
        is_of_project && problem.subject == name.as_str()
    });
    let is_running = project.deploy.as_ref().is_some_and(|deploy| deploy.state == ProjectDeployState::Running);
    let deploy = match &project.template {
        Some(one) => ui::offer(
            Endpoint::DeployTemplate,
            format!("/templates/{}/{}?project={name}", Escaped(&one.source), Escaped(&one.name)),
            "Update from its template",
        ),
        None if name == ProjectName::of_other_apps() => html! {},
        // Only its admins may add services.
        None if project.deploy.is_none() && !may(Endpoint::SetMember) => html! {},
        None => ui::offer(Endpoint::DeployProject, format!("/new/compose?project={name}"), "Deploy a compose file"),
    };
    // Offered to the admins of this project, not of another.
    let new = html! {
        @if may(Endpoint::SetMember) {
            (ui::offer(Endpoint::CreateApp, format!("/new?project={name}"), "New app"))
            (ui::offer(Endpoint::CreateService, format!("/new/database?project={name}"), "New database"))
        }
    };
    Ok(Page::new(Section::Projects, &name)
        .action(new)
        .action(deploy)
        .busy(is_running || git.as_ref().is_some_and(|(_, status)| git::is_busy(status)))
        .show(html! {
            (problems::draw(own))
            @if let Some(deploy) = &project.deploy { (steps(&name, deploy)) }
            (apps(&project))
            @if let Some((name, status)) = &git { (git::cards(name, status)) }
            (members) (settings)
        }))
}

/// `None` for a project whose apps have their own repositories, or that cannot be connected.
async fn git_status(api: &Api, project: &Project) -> Option<(AppName, GitStatus)> {
    let is_compose = project.deploy.is_some() || project.services.is_empty();
    let name = project.name.as_str().parse().ok().filter(|_| is_compose)?;
    let status = api.send(call::show_git(&name)).await.ok().filter(|status| status.compose)?;
    Some((name, status))
}

fn apps(project: &Project) -> Markup {
    let list = List::new("apps", &project.services, |one| one.app.to_string()).or(Icon::App, "It has no apps yet.");
    let list = list.table(&["App", "State", "Image", "Address"], |one| {
        html! {
            th scope="row" { (ui::app_link(&one.app)) }
            td {
                @if one.completed { (badge(Tone::Good, "completed")) }
                @else if one.live.is_none() { (badge(Tone::Neutral, "not deployed")) }
                @else { (badge(Tone::good_if(one.ready >= one.wanted), super::app::ready_text(one.ready, one.wanted))) }
            }
            td { (or_dash(one.image.as_ref())) }
            td { @if let Some(url) = &one.url { (ui::web_link(url)) } }
        }
    });
    let volumes = html! {
        @if let Some(owner) = project.data_owner.as_ref().filter(|_| project.has_volumes) { a.button href=(Tab::Data.of(owner)) { "Volumes and snapshots" } }
    };
    card("Apps").about(&project.host.as_ref().map(|host| format!("Its services run on {host}.")).unwrap_or_default()).action(volumes).show(html! {
        (list)
        @for (service, grant) in &project.grants { p { "Granted to " (service) " on " (grant.host) ":" @for privilege in &grant.privileges { " " code { (privilege) } } } }
    })
}

fn steps(name: &ProjectName, deploy: &ProjectDeploy) -> Markup {
    let list = List::new("steps", &deploy.steps, |step| step.service.clone()).table(&["Service", "State", ""], |step| {
        let page = step.build.map(|id| format!("builds/{}", id.0)).or(step.deployment.map(|id| format!("deployments/{}", id.0)));
        html! {
            th scope="row" { (step.service) }
            td.prose { (step.state.badge()) @if let Some(reason) = &step.reason { " " (message(reason)) } }
            td { @if let Some(page) = page { div.actions { a.button href={ "/apps/" (step.app) "/" (page) } { "Details" } } } }
        }
    });
    let state = html! {
        span.hint { (time(deploy.started_at)) }
        span #outcome role="status" { (deploy.state.badge()) }
        @if deploy.state == ProjectDeployState::Running {
            (action(Endpoint::CancelProjectDeploy, name, "cancel", "Cancel the deploy").ask("Services that have gone live stay so. The others stay as they were."))
        }
    };
    card("Last deploy").action(state).show(list)
}

async fn cancel(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Done> {
    form.send(call::cancel_project_deploy(&project)).await?;
    done(page_of(&project), "Cancelled the deploy")
}
