//! Copies of a database. A fork has two steps, each of which the cluster finishes by itself: an empty database is created, and a backup is
//! restored into it. In between, a label of the new one says what it waits for.

use pontoon_api::ChangeLabels;
use pontoon_api::data::services::{CreateService, Service};
use pontoon_api::data::volumes::AppData;
use pontoon_model::{EndedTask, RecoveryTarget, Timestamp, VolumeAction};

use super::action;
use super::restore::{load, source};
use super::volumes::start;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/data/fork", post(fork)),
        ("/apps/{app}/data/fill", post(fill)),
        ("/apps/{app}/data/keep", post(keep)),
    ]
}

const LABEL: &str = "fork.pending";

/// `at` is in Unix milliseconds.
fn label_value(original: &AppName, at: Option<u64>) -> String {
    at.map_or_else(|| original.to_string(), |at| format!("{original}@{at}"))
}

pub(super) fn form(app: &AppName) -> Markup {
    let form = action(Endpoint::CreateService, app, "fork", "Fork").subject(app).fields([Field::text(
        "name",
        "Name of the copy",
    )
    .required()]);
    html! { @if may(Endpoint::DestroyApp) { (form.dialog("A new database gets the same data, and a password of its own. This one is not stopped.")) } }
}

async fn fork(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let data = form.send(call::show_data(&app)).await?;
    let next = create(&form, &app, None).await?;
    if data.task.is_none() && !data.restorable.iter().any(|range| range.is_open) {
        start(&form, &app, VolumeAction::Snapshot)
            .await
            .leaving("The new database was created; its page says which backup it would get.")?;
    }
    Ok(next)
}

pub(super) async fn create(form: &Submitted, original: &AppName, at: Option<u64>) -> Answer<Done> {
    let copy = CreateService { like: Some(original.clone()), ..CreateService::named(form.get("name")?) };
    form.send(call::create_service(&copy)).await.about("name")?;
    let wanted = label_value(original, at);
    let label = ChangeLabels { set: [(LABEL.into(), wanted.into())].into_iter().collect(), unset: Vec::new() };
    form.send(call::change_labels(&copy.name, &label))
        .await
        .leaving("The new database was created, but is empty; destroy it.")?;
    done(Tab::Data.of(&copy.name), "")
}

/// What fills the copy, and that in words; `None` while the original is being backed up.
async fn restore_of(api: &Api, wanted: &str) -> Answer<Option<(VolumeAction, String)>> {
    let (from, at) = wanted.split_once('@').map_or((wanted, None), |(from, at)| (from, Some(at)));
    let at = at.map(|at| at.parse().map(Timestamp)).transpose().map_err(Failure::invalid)?;
    let (data, original) = load(api, &from.parse().map_err(Failure::invalid)?).await?;
    if data.task.is_some() && at.is_none() && !data.restorable.iter().any(|range| range.is_open) {
        return Ok(None);
    }
    let (snapshot, until, at) = source(&data, &original, at)?;
    Ok(Some((
        VolumeAction::Restore { snapshot, to: None, until, from: Some(original.name) },
        format!("{from} as of {} UTC", text::utc(at)),
    )))
}

/// If the database still waits for its data.
pub(super) async fn second_step(api: &Api, copy: Option<&Service>) -> Answer<Option<Markup>> {
    let Some(copy @ Service { name, .. }) = copy else { return Ok(None) };
    let labels = api.send(call::show_labels(name)).await?;
    let Some((_, wanted)) = labels.iter().find(|label| label.0.as_str() == LABEL) else { return Ok(None) };
    let content = match restore_of(api, wanted).await {
        Ok(Some((_, what))) if copy.is_running() => {
            let effect = html! { p { "This replaces all data in " (name) " with that of " (what) "." } };
            html! { (action(Endpoint::StartVolumeTask, name, "fill", "Copy the data").hidden("item", wanted).content(effect)) }
        }
        Ok(_) => notices(Tone::Busy, ["You can copy it once this database is ready, and the original is backed up."]),
        Err(failure) => notices(Tone::Bad, [failure.message]),
    };
    let heading =
        card("Step 2 of 2: copy the data").action(action(Endpoint::ChangeLabels, name, "keep", "Do not copy"));
    Ok(Some(
        heading
            .show(html! { (notices(Tone::Warning, ["This fork does not have the original's data yet."])) (content) }),
    ))
}

/// The label is gone once the copying has begun, but a task that has failed says what was wanted.
pub(super) fn failed_copy(data: &AppData) -> Markup {
    let is_restore = |action: &VolumeAction| matches!(action, VolumeAction::Restore { .. });
    let is_running = data.task.as_ref().is_some_and(|task| is_restore(&task.action));
    // The tasks of a destroyed database stay with its name.
    let is_own = |task: &&EndedTask| data.volumes.iter().any(|volume| volume.created_at <= task.at);
    let last = data.ended.iter().filter(is_own).rfind(|task| is_restore(&task.action)).filter(|_| !is_running);
    let Some(EndedTask { action: VolumeAction::Restore { from: Some(from), until, .. }, error: Some(why), .. }) = last
    else {
        return html! {};
    };
    let at = if let Some(RecoveryTarget::Time(at)) = until { Some(at.0) } else { None };
    let when = at.map_or_else(|| "its latest backup".to_owned(), |at| format!("{} UTC", text::utc(at)));
    let again =
        action(Endpoint::StartVolumeTask, &data.app, "fill", "Copy again").hidden("item", label_value(from, at));
    card("The data was not copied")
        .action(again.ask(format!("This replaces all data in {} with that of {from} as of {when}.", data.app)))
        .show(notices(Tone::Bad, [format!("{} did not get the data of {from}: {why}", data.app)]))
}

async fn fill(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let found = restore_of(&form.api, form.raw("item")).await?;
    let (restore, _) =
        found.ok_or_else(|| Failure::invalid("The original is being backed up. Try again when that has ended."))?;
    start(&form, &app, restore).await?;
    keep(form, Path(app)).await.leaving("The copying has begun all the same; Tasks shows how it ends.")
}

async fn keep(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::change_labels(&app, &ChangeLabels { unset: vec![LABEL.into()], ..Default::default() })).await?;
    done(Tab::Data.of(&app), "")
}
