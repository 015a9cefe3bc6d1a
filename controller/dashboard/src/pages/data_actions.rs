//! Actions on the data of an app. Each has a page that says what it does and asks first.

use axum::extract::{Form, Path, Query};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::call;
use pontoon_api::client::Escaped;
use pontoon_api::services::ChangeLinks;
use pontoon_api::volumes::Prune;
use pontoon_model::{AppName, Takeover, VolumeAction};
use serde::Deserialize;

use super::data::page_of;
use super::then_watch;
use crate::api::{Answer, Api, Failure};
use crate::layout;

/// The item of a failover to a replica whose volumes' host is down.
pub(super) const FORCED: &str = "forced";

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    Snapshot,
    Restore,
    Move,
    Cancel,
    Remove,
    Prune,
    Detach,
    Failover,
    Replica,
    Destroy,
}

#[derive(Deserialize)]
pub(crate) struct Subject {
    key: Option<String>,
    /// The snapshot, host, volume or link that the action is about.
    #[serde(default)]
    item: String,
}

/// A link to the page that asks.
pub(super) fn offer(app: &AppName, action: &str, item: &str, text: &str) -> Markup {
    html! {
        a id={ (action) "-" (app) "-" (item) } href={ (page_of(app)) "/" (action) "?item=" (Escaped(&item)) } {
            (text) @if !item.is_empty() { span.hidden { " " (item) } }
        }
    }
}

pub(crate) async fn ask(
    _: Api,
    Path((app, action)): Path<(AppName, Action)>,
    Query(Subject { item, .. }): Query<Subject>,
) -> Markup {
    let (title, effect) = match action {
        Action::Snapshot => ("Take a snapshot".into(), "The app keeps running."),
        Action::Restore => (
            format!("Restore snapshot {item}"),
            "The app restarts without what was written since. Its current files are set aside.",
        ),
        Action::Move => (
            format!("Move to {item}"),
            "The volumes are copied while the app runs. It is stopped for the last changes.",
        ),
        Action::Cancel => ("Cancel the task".into(), "The volumes stay as they were."),
        Action::Remove => {
            (format!("Remove the volume {item}"), "Its files are set aside, and the next volume of this name is empty.")
        }
        Action::Prune => ("Delete the files that were set aside".into(), "This cannot be undone. Snapshots are kept."),
        Action::Detach => (format!("Detach {item}"), "The app loses its connections to it, and the variable."),
        Action::Failover => (
            "Promote the standby".into(),
            "This service stops, and its apps use the standby. A running PostgreSQL primary hands over every write first; otherwise writes that the standby has not received are lost.",
        ),
        Action::Replica if item == FORCED => (
            "Fail over to the replica".into(),
            "The app loses what it wrote since the replica was updated. Make sure that the host of the volumes is off, or both may write.",
        ),
        Action::Replica => ("Fail over to the replica".into(), "The app restarts there, and loses no write."),
        Action::Destroy => {
            (format!("Destroy {app}"), "A final backup is made first. Its files and snapshots are kept.")
        }
    };
    let content = html! {
        h2 { (title) "?" }
        p { (effect) }
        form method="post" { (layout::once()) input type="hidden" name="item" value=(item); button { (title) } }
        p { a href=(page_of(&app)) { "Go back" } }
    };
    layout::app_page(&app, "/data", content)
}

pub(crate) async fn act(
    api: Api,
    Path((app, action)): Path<(AppName, Action)>,
    Form(Subject { key, item }): Form<Subject>,
) -> Answer<Redirect> {
    let task = |action: VolumeAction| call::start_volume_task(&app, &action);
    let change = match action {
        Action::Snapshot => task(VolumeAction::Snapshot),
        Action::Restore => task(VolumeAction::restore(item.parse().map_err(Failure::of)?, None)),
        Action::Move => task(VolumeAction::Move { to: Some(item.parse().map_err(Failure::of)?) }),
        Action::Failover => task(VolumeAction::Failover { lossless: false }),
        Action::Replica => {
            let how = if item == FORCED { Takeover::Forced } else { Takeover::Planned };
            task(VolumeAction::UseReplica { how, synced_at: None })
        }
        Action::Destroy => task(VolumeAction::Destroy),
        Action::Cancel => call::cancel_volume_task(&app),
        Action::Remove => call::remove_volume(&app, &item),
        Action::Prune => call::prune_volumes(&app, &Prune::default()),
        Action::Detach => call::change_links(&app, &ChangeLinks { unset: vec![item], ..ChangeLinks::default() }),
    };
    then_watch(api.send_once(change, key.as_deref()).await, &app, &page_of(&app))
}
