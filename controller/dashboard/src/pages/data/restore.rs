//! Snapshots, and restoring to a point in time.

use pontoon_api::data::services::{ForkedData, Service};
use pontoon_api::data::volumes::AppData;
use pontoon_kit::clock::unix_millis;
use pontoon_model::{MemoryBytes, RecoveryTarget, RestorableRange, Timestamp, VolumeAction};

use super::volumes::start;
use super::{action, find};
use crate::pages::prelude::*;
use crate::typed::required;
use crate::ui::chart::{place, time_axis};

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/data/snapshot", post(snapshot)),
        ("/apps/{app}/data/restore", post(to_snapshot)),
        ("/apps/{app}/data/rewind", post(to_time)),
    ]
}

fn effect(service: Option<&Service>) -> String {
    let standby = service.and_then(|service| service.standby.as_ref());
    let standby = standby.map(|name| {
        format!(" Its standby {name} cannot follow the restored data; destroy it afterwards, and add another.")
    });
    format!(
        "It stops, and restarts without what was written since. Its current files are set aside.{}",
        standby.unwrap_or_default()
    )
}

/// A sentence with a space before it, or nothing.
pub(super) fn downgrade(data: &AppData, number: u32) -> String {
    data.downgrade(data, number).map(|downgrade| format!(" This {downgrade}.")).unwrap_or_default()
}

pub(super) fn draw(
    data: &AppData,
    service: Option<&Service>,
    hosts: &[pontoon_api::Host],
    is_lost: bool,
    is_deleted: bool,
) -> Markup {
    let (app, effect) = (&data.app, effect(service));
    let list =
        List::new("snapshots", data.snapshots.iter().rev(), |one| format!("{} {}", one.number, text::utc(one.at.0)));
    let list = list.or(Icon::Archive, "There are no snapshots yet.").table(&["Number", "Taken", "Size", "Location", "Content", ""], |one| {
        let restore = action(Endpoint::StartVolumeTask, app, "restore", "Restore").hidden("item", one.number).subject(format!("snapshot {}", one.number));
        html! {
            th scope="row" { (one.number) }
            td { (time(one.at.0)) }
            td { (MemoryBytes(one.size)) }
            td { (one.location.place) }
            td.prose { @if !one.is_intact() && !one.is_missing() { (badge(Tone::Bad, "may not restore")) " " } (data.describe(one)) }
            td {
                @if is_lost && !super::recovery::is_left(data, one, hosts) {
                    (badge(Tone::Bad, "its host is down"))
                } @else if one.is_missing() {
                    (badge(Tone::Bad, "not restorable"))
                } @else {
                    div.actions {
                        @if one.added.is_some() { (ui::offer(Endpoint::ListSnapshotFiles, format!("/apps/{app}/data/files?snapshot={}", one.number), "Files")) }
                        @if !is_deleted {
                            (restore.ask(format!(
                                "{app} goes back to {} UTC. {effect}{}",
                                text::utc(one.at.0),
                                downgrade(data, one.number),
                            )))
                        }
                    }
                }
            }
        }
    });
    let can_take =
        !data.volumes.is_empty() && !is_lost && !is_deleted && service.is_none_or(|service| !service.replaced);
    let take = html! { @if can_take { (action(Endpoint::StartVolumeTask, app, "snapshot", "Take a snapshot")) } };
    html! {
        @if let Some(service) = service.filter(|_| !data.restorable.is_empty()) { (timeline(data, service)) }
        @if !data.volumes.is_empty() || !data.snapshots.is_empty() { (card("Snapshots").about("Its backups. A restore keeps the replaced files on the host until you delete them.").action(take).show(list)) }
    }
}

/// The archive of a running server reaches up to now.
fn end_of(range: &RestorableRange, service: &Service) -> u64 {
    if range.is_open && service.is_running() { unix_millis() } else { range.until.0 }
}

/// The times that can be restored, in whole seconds and without overlaps.
fn spans(data: &AppData, service: &Service) -> Vec<(u64, u64)> {
    let mut all = Vec::from_iter(
        data.restorable.iter().map(|range| (range.from.0.next_multiple_of(1_000), end_of(range, service))),
    );
    all.retain(|(from, until)| from <= until);
    all.sort_unstable();
    all.dedup_by(|next, kept| {
        let overlaps = next.0 <= kept.1;
        kept.1 = if overlaps { kept.1.max(next.1) } else { kept.1 };
        overlaps
    });
    all
}

fn in_words(spans: &[(u64, u64)]) -> String {
    joined(spans.iter().map(|(from, until)| format!("from {} to {}", text::utc(*from), text::utc(*until))))
}

fn timeline(data: &AppData, service: &Service) -> Markup {
    let spans = spans(data, service);
    let whole = spans.first().map_or(0, |span| span.0)..unix_millis();
    let into = Field::text("name", "Into a new database");
    let into = into
        .value(format!("{:.31}-restored", data.app.as_str()))
        .hint("Clear this name to replace the data of this database instead.");
    let form = action(Endpoint::StartVolumeTask, &data.app, "rewind", "Restore").reviewed();
    let form = form
        .fields([Field::moment("at", "Time (UTC)").required()])
        .fields(may(Endpoint::CreateService).then_some(into));
    card("Restore to a point in time").about(&format!("Any second {} (UTC). Dots are snapshots, from which the later changes are replayed.", in_words(&spans))).show(html! {
        (notices(Tone::Bad, &data.archive_error))
        svg.timeline aria-hidden="true" data-from=[may(Endpoint::StartVolumeTask).then_some(whole.start)] data-until=(whole.end) {
            @for (from, until) in spans.iter().map(|span| (place(&whole, span.0), place(&whole, span.1))) {
                rect x={ (from) "%" } width=(format!("{:.2}%", (until - from).max(0.0))) height="100%" {}
            }
            @for range in &data.restorable { circle cx={ (place(&whole, range.from.0)) "%" } cy="50%" r="6" {} }
            (time_axis(&whole))
        }
        (form)
    })
}

/// The number of the backup that brings back `time`.
fn backup_for(data: &AppData, service: &Service, time: Timestamp) -> Answer<u32> {
    let covering = data.restorable.iter().filter(|range| (range.from.0..=end_of(range, service)).contains(&time.0));
    data.best(covering).map(|range| range.snapshot).ok_or_else(|| {
        Failure::of_field("at", format!("No backup has this time. Choose one {}.", in_words(&spans(data, service))))
    })
}

async fn snapshot(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    start(&form, &app, VolumeAction::Snapshot).await
}

async fn to_snapshot(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    start(&form, &app, VolumeAction::restore(form.count("item")?, None)).await
}

async fn to_time(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let (data, service) = try_join!(form.send(call::show_data(&app)), find(&form.api, &app))?;
    let at = required("at", form.moment("at")?)?;
    let snapshot = backup_for(&data, &service, at)?;
    let until = Some(RecoveryTarget::Time(at));
    let when = format!("{} UTC, which was {}", text::utc(at.0), text::since(unix_millis(), at.0));
    if let Some(copy) = form.optional::<AppName>("name")? {
        form.confirm(html! { p { (copy) " gets the data of " (when) ". " (app) " stays as it is." } })?;
        return super::fork::create(&form, ForkedData { from: app, snapshot: Some(snapshot), until }).await;
    }
    let effect = format!("{app} goes back to {when}. {}{}", effect(Some(&service)), downgrade(&data, snapshot));
    form.confirm(notices(Tone::Warning, [effect]))?;
    start(&form, &app, VolumeAction::Restore { snapshot, to: None, until, from: None }).await
}
