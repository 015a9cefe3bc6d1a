//! A project's variables and quota; locking, cloning and destroying it.

use std::collections::BTreeSet;

use pontoon_api::apps::Lock;
use pontoon_api::apps::staged::StagedEnv;
use pontoon_api::projects::{ChangeProject, CloneProject, Project, ProjectChanged, ProjectNetwork};
use pontoon_api::query::DestroyProjectQuery;
use pontoon_model::Destination;
use pontoon_model::{AddressChoices, MemoryBytes, ProjectName, Quota};

use super::{action, page_of};
use crate::pages::app::settings::{check_name, name_field};
use crate::pages::app::variables;
use crate::pages::operations;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/projects/{project}/variables", post(change_variables)),
        ("/projects/{project}/quota", post(set_quota)),
        ("/projects/{project}/network", post(set_network)),
        ("/projects/{project}/addresses", post(choose_addresses)),
        ("/projects/{project}/lock", post(lock)),
        ("/projects/{project}/clone", post(clone)),
        ("/projects/{project}/destroy", post(destroy)),
    ]
}

pub(super) async fn draw(
    api: &Api,
    Project { name, quota, used, services, network, locked, compose, template, .. }: &Project,
) -> Answer<Markup> {
    if *name == ProjectName::of_other_apps() {
        return Ok(html! {});
    }
    let values = api.send(call::show_project_env(name)).await.if_allowed()?;
    let editor = variables::editor(action(Endpoint::ChangeProject, name, "variables", "Apply the changes"))
        .dialog_behind("Change variables", "Nothing changes until you have reviewed it.");
    let limits = action(Endpoint::SetQuota, name, "quota", "Change the quota").fields([
        Field::number("apps", "App limit").maybe(quota.apps),
        Field::number("servos", "Servo limit").maybe(quota.servos),
        Field::text("memory", "Memory limit").example("8G").maybe(quota.memory.map(text::exact_size)),
        Field::text("disk", "Disk limit").example("50G").maybe(quota.disk.map(text::exact_size)),
    ]);
    let usage = html! {
        dl.facts {
            (fact("Apps", html! { (used.apps) @if let Some(most) = quota.apps { " of " (most) } @else { " (no limit)" } }))
            (fact("Servos", html! { (used.servos) @if let Some(most) = quota.servos { " of " (most) } @else { " (no limit)" } }))
            (fact("Memory", html! { (MemoryBytes(used.memory)) @if let Some(most) = quota.memory { " of " (most) } @else { " (no limit)" } }))
            @if let Some(most) = quota.disk { (fact("Disk space", html! { (or_dash(used.disk.map(MemoryBytes))) " of " (most) })) }
        }
    };
    let lock = action(Endpoint::LockProject, name, "lock", "Save the lock").fields([Field::switch(
        "locked",
        "Refuse to delete it, its apps and their data",
        *locked,
    )]);
    let copy = action(Endpoint::CloneProject, name, "clone", "Clone").subject(name);
    let copy = copy.fields([
        Field::text("name", "Name of the copy").required(),
        Field::switch("with_data", "With the data of its databases", false),
    ]);
    let destroy = action(Endpoint::DestroyProject, name, "destroy", "Destroy").subject(name);
    let destroy =
        destroy.fields([name_field(name.as_str()), Field::switch("set_aside", "Also set its volumes aside", false)]);
    // The services of a compose file go with it; other apps do not.
    let others = services.iter().filter(|one| one.image.is_none() && one.name == one.app.as_str()).count();
    let destroy = match others {
        _ if *locked => {
            let then = (others > 0).then(|| format!(", and destroy or move its {}", counted(others, "app")));
            let hint = format!("To destroy it, first remove its lock{}.", then.unwrap_or_default());
            html! { @if may(Endpoint::DestroyProject) { span.hint { (hint) } } }
        }
        0 => destroy.ask(format!(
            "This stops and deletes {}, and removes its members. Snapshots are kept.",
            counted(used.apps, "app")
        )),
        _ => {
            html! { @if may(Endpoint::DestroyProject) { span.hint { "To destroy it, first destroy or move its " (counted(others, "app")) "." } } }
        }
    };
    Ok(html! {
        div.columns {
            @if let Some(values) = &values {
                (card("Variables").about("For its apps and its compose file.").action(editor)
                    .show(variables::list(values, &StagedEnv::default())))
            }
            (card("Quota").action(limits.dialog("Empty: no limit. It does not stop what already runs, but apps without a memory limit restart with one.")).show(usage))
        }
        @if template.is_none() && services.iter().any(|one| one.composed) { (addresses_card(name, &compose.addresses)) }
        (network_card(name, network.as_ref()))
        (card("Lock").show(html! {
            (notices(Tone::Neutral, locked.then_some("It is locked against deletion.")))
            (lock)
        }))
        (card("Clone or destroy").action(copy.dialog("Copies its members, variables, apps and databases, as for staging.")).action(destroy).show(""))
    })
}

fn addresses_card(project: &ProjectName, AddressChoices { public, private }: &AddressChoices) -> Markup {
    let form = action(Endpoint::ChangeProject, project, "addresses", "Choose addresses").fields([
        Field::text("public", "Give an address to")
            .example("api, web=shop.example.org, files:9001")
            .hint("Services, each with or without a port and a host name.")
            .wide(),
        Field::text("private", "Give none to").hint("Whatever the compose file says.").wide(),
    ]);
    let list = |all: String| or_dash(Some(all).filter(|all| !all.is_empty()));
    let card = card("Addresses").about("Beyond what its compose file says.");
    card.action(form.dialog("It adds to the choices so far, and takes effect with the next deploy.")).show(html! {
        dl.facts { (fact("Public", list(joined(public)))) (fact("Private", list(joined(private)))) }
    })
}

async fn choose_addresses(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Done> {
    let addresses = AddressChoices { public: form.words("public")?, private: form.words("private")? };
    form.send(call::change_project(&project, &ChangeProject { addresses, ..ChangeProject::default() })).await?;
    done(format!("/projects/{project}"), "Saved for the next deploy")
}

fn network_card(project: &ProjectName, allowed: Option<&BTreeSet<Destination>>) -> Markup {
    let field = Field::text("allowed", "It may also reach")
        .value(joined(allowed.into_iter().flatten()))
        .example("192.168.1.5:5432, host:11434")
        .hint("IPv4 addresses, networks or `host`, each with or without a port.")
        .wide();
    let (verb, effect) = match allowed {
        Some(_) => ("Change the network", "It takes effect within seconds, also for open connections."),
        None => (
            "Close the network",
            "Its apps restart, and then reach only the internet, their links, the balancers and these.",
        ),
    };
    let form = action(Endpoint::SetProjectNetwork, project, "network", verb).fields([field]);
    card("Network").action(form.dialog(effect)).show(html! {
        p {
            @match allowed {
                None => "Its apps and builds reach the ports of their hosts, and private networks.",
                Some(allowed) => {
                    "Its apps and builds reach the internet, their links and the balancers"
                    @for destination in allowed { ", " code { (destination) } } "."
                }
            }
        }
    })
}

/// Leads to the restarts that a change has begun, if there are any.
pub(crate) fn restarts(project: &ProjectName, title: &str, changed: &ProjectChanged, next: &str) -> Answer<Response> {
    let page = Page::new(Section::Projects, project);
    if changed.restarted.is_empty() {
        return page.done_with_notes(title, &changed.changed.notes, next);
    }
    Ok(page
        .result(title, html! { (restart_links(changed)) (notices(Tone::Warning, &changed.changed.notes)) }, next)
        .into_response())
}

fn restart_links(changed: &ProjectChanged) -> Markup {
    html! {
        @for (app, id) in &changed.restarted { p { (app) " is restarting: " a href={ "/apps/" (app) "/deployments/" (id.0) } { "see how that ends" } } }
    }
}

async fn set_network(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Response> {
    let body = ProjectNetwork { allowed: form.words("allowed")? };
    restarts(
        &project,
        "Saved the network",
        &form.send(call::set_project_network(&project, &body)).await?,
        &page_of(&project),
    )
}

async fn change_variables(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Markup> {
    let now = form.send(call::show_project_env(&project)).await?;
    let (set, unset) = variables::reviewed(
        &form,
        form.variables("env")?,
        (&now, &StagedEnv::default()),
        "Its apps restart. A compose file gets them with its next deploy.",
    )?;
    let changed = form
        .send(call::change_project(&project, &ChangeProject { set, unset, ..Default::default() }))
        .await
        .about("env")?;
    let content = html! {
        (restart_links(&changed))
        (notices(Tone::Warning, changed.overridden.iter().map(|(app, names)| format!("{app} keeps its own value of {}.", joined(names)))))
    };
    Ok(Page::new(Section::Projects, &project).result("The variables are saved", content, &page_of(&project)))
}

async fn lock(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Done> {
    form.send(call::lock_project(&project, &Lock { locked: form.is_on("locked") })).await?;
    done(page_of(&project), "Saved the lock")
}

async fn set_quota(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Response> {
    let quota = Quota {
        apps: form.number("apps")?,
        servos: form.number("servos")?,
        memory: form.size("memory")?,
        disk: form.size("disk")?,
    };
    restarts(&project, "Saved the quota", &form.send(call::set_quota(&project, &quota)).await?, &page_of(&project))
}

async fn clone(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Markup> {
    let body = CloneProject { to: form.get("name")?, with_data: form.is_on("with_data"), detach: true };
    let copy = form.send(call::clone_project(&project, &body)).await?;
    let content = html! { p { "Its apps have no release yet. Under Deploy, each can take the build of its original." } (notices(Tone::Warning, &copy.notes)) };
    let next = copy.operation.map_or_else(|| page_of(&body.to), operations::page_of);
    Ok(Page::new(Section::Projects, &body.to).result("The cluster is cloning the project", content, &next))
}

async fn destroy(form: Submitted, Path(project): Path<ProjectName>) -> Answer<Done> {
    check_name(&form, project.as_str())?;
    form.send(call::destroy_project(&project, &DestroyProjectQuery { volumes: form.is_on("set_aside") })).await?;
    done("/projects", format!("Destroyed {project}"))
}
