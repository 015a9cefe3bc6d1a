//! What the cluster does in several steps. Closing these pages stops nothing.

use pontoon_api::operations::{Operation, OperationStep};
use pontoon_api::query::AppQuery;
use pontoon_api::states::{OperationKind, OperationState};
use pontoon_model::{Action, OperationId};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/operations", get(list)),
        ("/operations/{operation}", get(show)),
        ("/operations/{operation}/cancel", post(cancel)),
    ]
}

pub(super) fn page_of(id: OperationId) -> String {
    format!("/operations/{id}")
}

/// The answer to a form that has started one.
pub(super) fn follow(id: Option<OperationId>) -> Answer<Done> {
    done(id.map_or_else(|| "/operations".to_owned(), page_of), "")
}

fn parse_id(id: &str) -> Answer<OperationId> {
    id.parse().map_err(Failure::invalid)
}

fn is_running(operation: &Operation) -> bool {
    operation.state == OperationState::Running
}

async fn list(api: Api) -> Answer<Markup> {
    let all = api.send(call::list_operations(&AppQuery::default())).await?;
    let list = List::new("operations", &all, |one| format!("{} {} {}", one.id, one.title, one.author()))
        .or(Icon::Clock, "There are no operations yet.");
    let list = list.table(&["Operation", "What", "State", "Started", "By"], |one| {
        html! {
            th scope="row" { a href=(page_of(one.id)) { (one.id) } }
            td.prose { (one.title) }
            td { (one.state.badge()) }
            td { (time(one.started_at)) }
            td { (one.author()) }
        }
    });
    let page = Page::of(Section::Operations)
        .about("Changes of several steps, which the cluster finishes or undoes by itself.");
    Ok(page.busy(all.iter().any(is_running)).show(html! { div.card { (list) } }))
}

async fn show(api: Api, Path(id): Path<String>) -> Answer<Markup> {
    let one = api.send(call::show_operation(parse_id(&id)?)).await?;
    let cancel = Form::new(Endpoint::CancelOperation, format!("{}/cancel", page_of(one.id)), "Cancel the operation");
    let is_failed_import = one.error.is_some() && one.kind == OperationKind::ImportService;
    let reworded = |text: &str| if is_failed_import { with_field_of_import(text) } else { text.to_owned() };
    let buttons = html! {
        @if is_running(&one) { (cancel.ask("It stops, and what it has created is removed unless that is ready or in use.")) }
        (actions::buttons(&one.actions))
        @if one.state == OperationState::Done { a.button.primary href=(subject_of(&one)) { "Continue" } }
        @else if let Some(app) = one.app.as_ref().filter(|_| is_failed_import) {
            a.button href=(Tab::Data.of(app)) { "Back to Import" }
        }
    };
    let content = html! {
        @if one.state == OperationState::Done { (notices(Tone::Good, [one.verdict().unwrap_or_else(|| format!("Finished {}.", one.title))])) }
        (notices(Tone::Bad, one.error.as_deref().map(reworded)))
        (ui::log::last_lines(&Vec::from_iter(one.last_lines.iter().map(|line| reworded(line)))))
        (notices(Tone::Warning, one.warnings.iter().chain(&one.left)))
        @for undo in &one.undo { (ui::notice(Tone::Neutral, advice(undo, &one.actions))) }
        @if let Some(found) = one.rehearsal { p { "The upgrade works: " (found) "." } }
        dl.facts {
            (fact("State", one.state.badge()))
            (fact("Started", time(one.started_at)))
            (fact("By", one.author()))
        }
        (steps(&one))
    };
    let page = Page::new(Section::Operations, one.id).state(one.state.as_str()).busy(is_running(&one));
    Ok(page.show(html! {
        (card(&one.title).action(buttons).show(content))
        @if let Some(report) = &one.drill { (super::cluster::drill::report(report)) }
    }))
}

/// The script of a database names the flag.
fn with_field_of_import(error: &str) -> String {
    ui::controls::with_labels(error, |name| (name == "replace").then_some((ui::controls::REPLACE_DATA, true)))
}

/// After an attachment that is the app.
fn subject_of(operation: &Operation) -> String {
    match operation.app.as_ref().and(operation.steps.last().and_then(|step| step.app.as_ref())) {
        _ if operation.kind == OperationKind::Drill => "/".to_owned(),
        Some(app) if operation.kind == OperationKind::CreateService => Tab::Data.of(app),
        _ => operation.app.as_ref().map_or_else(|| format!("/projects/{}", operation.project), |app| Tab::Data.of(app)),
    }
}

fn steps(operation: &Operation) -> Markup {
    let rows = html! {
        @for step in &operation.steps {
            tr {
                th.prose scope="row" { (step.title) }
                td { (step.state.badge()) }
                td.prose {
                    @if step.state == OperationState::Running {
                        @if let Some(progress) = &operation.progress { (message(progress)) " " }
                        (build_link(step))
                    }
                }
            }
        }
    };
    ui::table("steps", &["Step", "State", "Progress"], rows)
}

fn build_link(step: &OperationStep) -> Markup {
    html! { @if let Some((app, build)) = step.app.as_ref().zip(step.build) { a href={ "/apps/" (app) "/builds/" (build.0) } { "Build log" } } }
}

/// For the page of an app's data, which shows its volume task itself.
pub(super) fn running(all: &[Operation]) -> Option<Markup> {
    let all = Vec::from_iter(all.iter().filter(|one| is_running(one) && one.kind != OperationKind::VolumeTask));
    let notice = |one: &Operation| {
        ui::notice(Tone::Busy, html! { "The cluster is " (one.title) ". " a href=(page_of(one.id)) { "Follow it" } })
    };
    (!all.is_empty()).then(|| html! { @for one in &all { (notice(one)) } })
}

/// The latest operation of an app that has replaced its data, while that can be undone.
pub(super) fn undo_card(all: &[Operation]) -> Markup {
    let Some(one) = all.iter().find(|one| !one.actions.is_empty()) else { return html! {} };
    let undo = one.actions.iter().filter(|offer| matches!(offer.action, Action::Restore { .. }));
    card("Last change of its data").action(actions::buttons(undo)).show(html! {
        p {
            a href=(page_of(one.id)) { (one.title) }
            ", " (time(one.ended_at.unwrap_or(one.started_at))) "."
        }
    })
}

async fn cancel(form: Submitted, Path(id): Path<String>) -> Answer<Done> {
    follow(Some(form.send(call::cancel_operation(parse_id(&id)?)).await?.id))
}
