//! An app's labels, limits and project, and destroying it.

use pontoon_api::ChangeLabels;
use pontoon_api::projects::MoveApp;
use pontoon_model::labels::Labels;
use pontoon_model::{AppLimits, VolumeAction};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/settings", get(show)),
        ("/apps/{app}/labels", post(change_labels)),
        ("/apps/{app}/limits", post(set_limits)),
        ("/apps/{app}/project", post(set_project)),
        ("/apps/{app}/lock", post(lock)),
        ("/apps/{app}/destroy", post(destroy)),
    ]
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let (row, limits, projects, services) = try_join!(
        api.send(call::show_app(&app)),
        api.send(call::show_limits(&app)),
        api.send(call::list_projects()),
        api.send(call::list_services()),
    )?;
    let limit = Form::new(Endpoint::SetLimits, format!("/apps/{app}/limits"), "Save the limits").fields([
        Field::number("servos", "Servo limit").maybe(limits.servos),
        Field::text("memory", "Memory limit").example("4G").maybe(limits.memory.map(text::exact_size)),
    ]);
    let names = std::collections::BTreeSet::from_iter(
        projects.into_iter().map(|one| one.name).chain([pontoon_model::ProjectName::of_other_apps()]),
    );
    let project = Field::one_of("project", "Project", names).value(super::project_of(&row));
    let keep = Field::switch("keep", "Take the variables and links of its present project along", false);
    let project =
        Form::new(Endpoint::MoveApp, format!("/apps/{app}/project"), "Move").subject(&app).fields([project, keep]);
    let service = services.iter().find(|service| service.name == app);
    let backup = service
        .filter(|service| service.standby_of.is_none())
        .map(|service| Field::switch("backup", "Make a final backup first", service.is_running()));
    let destroy = Form::new(Endpoint::DestroyApp, format!("/apps/{app}/destroy"), "Destroy")
        .subject(&app)
        .fields([name_field(app.as_str())])
        .fields(backup);
    let lock = Form::new(Endpoint::LockApp, format!("/apps/{app}/lock"), "Save the lock").fields([Field::switch(
        "locked",
        "Refuse to delete it, its volumes and its snapshots",
        row.protected,
    )]);
    let other_lock = (row.locked && !row.protected).then_some("A lock in its project already covers it.");
    let own_lock = (row.protected && !may(Endpoint::LockApp)).then_some("It is locked against deletion.");
    let databases =
        joined(services.iter().filter(|one| one.attached.iter().any(|to| to.app == app)).map(|one| &one.name));
    let databases = if databases.is_empty() { databases } else { format!(" Its databases keep running: {databases}.") };
    let effect = format!(
        "This stops {}{}. It stays in the trash for 48 hours. Its volumes and snapshots are kept.{databases}",
        counted(row.ready, "servo"),
        if service.is_none() { format!(", and {} will no longer answer", joined(&row.domains)) } else { String::new() },
    );
    let destroy = match obstacle_to_removal(&api, &app).await? {
        Some(why) => card("Destroy").show(ui::refusal_with(Tone::Neutral, &why.message, &why.actions)),
        None => card("Destroy").about("Deletes the app.").action(destroy.ask(effect)).show(""),
    };
    let staged = super::staged::notice(&api, &app).await?;
    let stored = if service.is_none() {
        super::stored_settings::draw(&api, &row).await?
    } else {
        html! {}
    };
    Ok(Page::of_app(&app, Tab::Settings).show(html! {
        (staged)
        (stored)
        (label_card(Form::new(Endpoint::ChangeLabels, format!("/apps/{app}/labels"), "Change labels"), &row.labels))
        (card("Limits").about("What its developers and its autoscaling may use in all. Empty: no limit.").show(limit))
        (card("Project").about(&format!("It belongs to {}.", super::project_of(&row))).action(project.dialog("The members of its present project lose their access.")).show(""))
        (card("Lock").show(html! { (notices(Tone::Warning, other_lock.or(own_lock))) (lock) }))
        (destroy)
    }))
}

async fn obstacle_to_removal(api: &Api, app: &AppName) -> Answer<Option<Failure>> {
    match api.send(call::check_removal(app)).await.if_allowed() {
        Err(refusal) if refusal.status.is_client_error() => Ok(Some(refusal)),
        checked => checked.map(|_| None),
    }
}

/// For what cannot be undone; [`check_name`] reads it.
pub(crate) fn name_field(name: &str) -> Field {
    Field::text("typed_name", &format!("Type {name} to confirm")).required().wide()
}

pub(crate) fn check_name(form: &Submitted, name: &str) -> Answer<()> {
    match form.raw("typed_name").trim() == name {
        true => Ok(()),
        false => Err(Failure::of_field("typed_name", format!("This is not {name}. Nothing was changed."))),
    }
}

pub(crate) fn label_card(form: Form, labels: &Labels) -> Markup {
    let form = form.fields([
        Field::area("label", "Add or change", 3).example("team = blue"),
        Field::text("remove", "Remove").hint("Names, separated by spaces.").wide(),
    ]);
    let shown = html! { @if labels.is_empty() { p.hint { "It has no labels." } } @else { dl.facts { @for (name, value) in labels.iter() { (fact(name, value.as_str())) } } } };
    card("Labels")
        .action(form.content(shown.clone()).dialog("Labels that you do not name stay as they are."))
        .show(shown)
}

pub(crate) fn label_changes(form: &Submitted) -> Answer<ChangeLabels> {
    Ok(ChangeLabels { set: form.lines("label")?.into_iter().collect(), unset: form.words("remove")? })
}

async fn change_labels(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::change_labels(&app, &label_changes(&form)?)).await?;
    done(Tab::Settings.of(&app), "Saved the labels")
}

async fn set_limits(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::set_limits(&app, &AppLimits { servos: form.number("servos")?, memory: form.size("memory")? }))
        .await?;
    done(Tab::Settings.of(&app), "Saved the limits")
}

async fn set_project(form: Submitted, Path(app): Path<AppName>) -> Answer<Response> {
    let body = MoveApp { project: form.get("project")?, keep: form.is_on("keep") };
    let changed = form.send(call::move_app(&app, &body)).await?;
    crate::pages::projects::settings::restarts(&body.project, "Moved the app", &changed, &Tab::Settings.of(&app))
}

async fn lock(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::lock_app(&app, &pontoon_api::apps::Lock { locked: form.is_on("locked") })).await?;
    done(Tab::Settings.of(&app), "Saved the lock")
}

async fn destroy(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    check_name(&form, app.as_str())?;
    if form.is_on("backup") {
        form.send(call::start_volume_task(&app, &VolumeAction::Destroy)).await?;
        return done(Tab::Data.of(&app), "");
    }
    form.send(call::destroy_app(&app)).await?;
    done("/apps", format!("Destroyed {app}"))
}
