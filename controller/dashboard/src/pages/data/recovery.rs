//! The way back after the host of an app's volumes is lost. Only the copy that loses least is offered here.

use pontoon_api::Host;
use pontoon_api::data::services::Service;
use pontoon_api::data::volumes::AppData;
use pontoon_model::{Place, RecoveryTarget, Timestamp, VolumeAction, VolumeSnapshot};

use super::{action, service, volumes};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/data/recover", post(restore))]
}

/// Whether a snapshot has survived the loss of the volumes' host.
pub(super) fn is_left(data: &AppData, snapshot: &VolumeSnapshot, hosts: &[Host]) -> bool {
    match &snapshot.location.place {
        Place::Host(host) => data.volumes.iter().all(|volume| volume.host != *host) && volumes::may_be_up(hosts, host),
        Place::Storage(_) => true,
    }
}

/// `standby` is that of `own`.
pub(super) fn draw(data: &AppData, own: Option<&Service>, standby: Option<&Service>, hosts: &[Host]) -> Markup {
    let restore = |snapshot: u32, has_wal: bool, at: Timestamp| {
        let form = action(Endpoint::StartVolumeTask, &data.app, "recover", "Restore the newest copy");
        let (at, downgrade) = (text::utc(at.0), super::restore::downgrade(data, snapshot));
        let effect = format!("It starts on another host, without what was written after {at} UTC.{downgrade}");
        (effect.clone(), form.hidden("item", snapshot).hidden("wal", has_wal).ask(effect))
    };
    let snapshots = data.snapshots.iter().filter(|one| !one.is_missing() && is_left(data, one, hosts));
    let ranges = data.restorable.iter().filter(|range| snapshots.clone().any(|one| one.number == range.snapshot));
    let (about, button) = if let Some((own, standby)) = own.zip(standby.filter(|one| one.is_running())) {
        (
            format!("The standby {} is running, and can take over.", standby.name),
            service::promote_form(own, &standby.name),
        )
    } else if let Some(form) = volumes::failover_form(data, hosts) {
        ("It can go on with the replica of its volumes.".to_owned(), form)
    } else if let Some(range) = data.best(ranges.clone().filter(|range| range.is_open)) {
        restore(range.snapshot, true, range.until)
    } else if ranges.count() > 0 {
        (
            "Its archive was interrupted.".to_owned(),
            ui::offer(Endpoint::StartVolumeTask, "#restore-to-a-point-in-time", "Choose a time or a snapshot"),
        )
    } else if let Some(newest) = snapshots.max_by_key(|one| (one.is_intact(), one.number)) {
        restore(newest.number, false, newest.at)
    } else {
        let remove = |name| {
            let form = action(Endpoint::RemoveVolume, &data.app, "remove", "Give up the volume").item(name);
            form.ask("Once all its volumes are given up, it starts on another host without any data. The old files are set aside, in case their host returns.")
        };
        let buttons =
            html! { @for volume in data.volumes.iter().filter(|volume| volume.in_use) { (remove(&volume.name)) } };
        ("No other machine that is up has a copy, so it can only start again empty.".to_owned(), buttons)
    };
    let forbidden = button
        .0
        .is_empty()
        .then_some("Your role does not allow that. Ask someone who may, since other ways lose more.");
    let replica = data.replica.as_ref().filter(|replica| replica.synced_at.is_some());
    let absent = replica.and_then(|replica| replica.host.as_ref()).filter(|host| !volumes::may_be_up(hosts, host));
    let absent = absent.map(|host| {
        format!("Its replica is on {host}, which is down too. Bring that host back if you can, and fail over to it.")
    });
    card("Recover").about("If the host returns with its disk, nothing is lost. If it will not:").show(html! {
        (notices(Tone::Warning, absent))
        p { (about) }
        div.actions { (button) }
        (notices(Tone::Warning, forbidden))
    })
}

async fn restore(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let until = form.is_on("wal").then_some(RecoveryTarget::Latest);
    volumes::start(&form, &app, VolumeAction::Restore { snapshot: form.count("item")?, to: None, until, from: None })
        .await
}
