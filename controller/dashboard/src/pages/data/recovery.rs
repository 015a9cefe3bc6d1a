//! The way back after the host of an app's volumes is lost. Only the copy that loses least is offered here.

use pontoon_api::Host;
use pontoon_api::services::Service;
use pontoon_api::volumes::AppData;
use pontoon_model::{Place, RecoveryTarget, Timestamp, VolumeAction};

use super::{action, service, volumes};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/data/recover", post(restore))]
}

/// `standby` is that of `own`.
pub(super) fn draw(data: &AppData, own: Option<&Service>, standby: Option<&Service>, hosts: &[Host]) -> Markup {
    let restore = |snapshot: u32, has_wal: bool, at: Timestamp| {
        let form = action(Endpoint::StartVolumeTask, &data.app, "recover", "Restore the latest backup");
        let effect = format!("It starts on another host, without what was written after {} UTC.", text::utc(at.0));
        (effect.clone(), form.hidden("item", snapshot).hidden("wal", has_wal).ask(effect))
    };
    let snapshots = data.snapshots.iter().filter(|one| match &one.location.place {
        Place::Host(host) => data.volumes.iter().all(|volume| volume.host != *host) && volumes::may_be_up(hosts, host),
        Place::Storage(_) => true,
    });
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
        ("Its archive was interrupted. Choose a point in time or a snapshot below.".to_owned(), html! {})
    } else if let Some(newest) = snapshots.max_by_key(|one| (one.unverified.is_none(), one.number)) {
        restore(newest.number, false, newest.at)
    } else {
        ("No other machine that is up has a copy.".to_owned(), html! {})
    };
    card("Recover")
        .about("If the host returns with its disk, nothing is lost. If it will not:")
        .show(html! { p { (about) } div.actions { (button) } })
}

async fn restore(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let until = form.is_on("wal").then_some(RecoveryTarget::Latest);
    volumes::start(&form, &app, VolumeAction::Restore { snapshot: form.count("item")?, to: None, until, from: None })
        .await
}
