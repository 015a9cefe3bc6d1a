//! Compose files that are pasted or uploaded, for a new project or an existing one.

use std::collections::BTreeMap;

use axum::extract::Request;
use pontoon_api::projects::{ChangeProject, ProjectPlan};
use pontoon_api::query::DeployProjectQuery;
use pontoon_model::ProjectName;

use crate::pages::app::{deploy, variables};
use crate::pages::prelude::*;
use crate::upload;

pub(super) fn routes() -> Routes {
    vec![("/new/compose", get(ask).post(deploy))]
}

async fn ask() -> Answer<Markup> {
    visit::require(Endpoint::DeployProject)?;
    let name = Field::text("name", "Project")
        .value(visit::query().raw("project"))
        .hint("Each service becomes the app PROJECT-SERVICE.")
        .required();
    let text =
        Field::area("compose", "Compose file", 12).hint("Paste it, or choose its folder if it needs other files.");
    let values = variables::field("Variables", 3)
        .hint("The values of `${NAME}`, as in `.env`. The project stores them; with a folder or an archive, already at Review.");
    let form = Form::new(Endpoint::DeployProject, visit::path(), "Deploy")
        .reviewed()
        .fields([name, text])
        .fields(deploy::upload_fields());
    super::form_page(Section::Projects, "Deploy a compose file", form.fields([values, pull_field()]))
}

pub(super) fn pull_field() -> Field {
    Field::switch("pull", "Pull the newest images, also for unchanged services", false)
}

async fn deploy(mut form: Submitted, request: Request) -> Answer<Done> {
    visit::require(Endpoint::DeployProject)?;
    let archive = upload::project(&mut form, request).await?;
    let (project, dry_run) = (form.get::<ProjectName>("name")?, !form.is_confirmed());
    if archive.is_some() == form.text("compose").is_some() {
        return Err(Failure::of_field("compose", "Either paste a compose file, or choose a folder or an archive."));
    }
    let set = new_values(&form, &project).await?;
    let (stores, text) = (!set.is_empty() && (!dry_run || archive.is_some()), form.raw("compose"));
    let notes = archive.as_ref().map(upload::Archive::notes).unwrap_or_default();
    let body = match archive {
        Some(archive) => archive.body()?,
        None if dry_run && !set.is_empty() => {
            upload::Archive::of(&[("compose.yaml", text), (".env", form.raw("env"))])?.body()?
        }
        None => text.to_owned().into(),
    };
    if stores {
        form.send(call::change_project(&project, &ChangeProject { set, ..Default::default() })).await.about("env")?;
        form.send(call::show_project(&project).linearizable()).await?;
    }
    let query = DeployProjectQuery { file: None, dry_run, pull: form.is_on("pull") };
    let plan = form.api.upload(call::deploy_project(&project, &query), body).await.about("compose");
    let plan = if stores {
        plan.leaving(format!("The project {project} exists now, and keeps the variables."))
    } else {
        plan
    }?;
    form.confirm(html! { (review(&plan)) (notices(Tone::Warning, &notes)) })?;
    done(format!("/projects/{project}"), "")
}

/// The form's variables that the project lacks.
async fn new_values(form: &Submitted, project: &ProjectName) -> Answer<BTreeMap<String, String>> {
    let (mut set, known) =
        (form.variables("env")?, form.send(call::show_project_env(project)).await.if_allowed()?.unwrap_or_default());
    set.retain(|name, value| known.get(name) != Some(value));
    // Its apps would restart without a review of that.
    if !set.is_empty()
        && form.send(call::show_project(project)).await.if_allowed()?.is_some_and(|row| !row.services.is_empty())
    {
        return Err(Failure::of_field(
            "env",
            format!("{project} has apps already, so change its variables on its own page."),
        ));
    }
    Ok(set)
}

pub(super) fn review(plan: &ProjectPlan) -> Markup {
    let rows = html! {
        @for service in &plan.services {
            tr {
                th scope="row" { (service.name) }
                td.prose { @if service.changes.is_empty() { "unchanged" } @else { (service.changes.join("; ")) } }
                td { (or_dash(service.url.as_ref())) }
            }
        }
    };
    html! {
        (notices(Tone::Warning, plan.is_update.then(|| format!("{} exists. Its services that change are restarted.", plan.project))))
        (ui::table("planned services", &["Service", "Change", "Address"], rows))
        (notices(Tone::Neutral, &plan.notes))
        (notices(Tone::Bad, plan.missing_grants.iter().map(|command| format!("It needs access to its host, which an admin grants first: `{command}`"))))
    }
}
