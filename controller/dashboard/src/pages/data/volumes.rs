//! An app's volumes, their replica, and the tasks that work on them.

use pontoon_api::data::volumes::{AppData, Prune, Replica, StreamState};
use pontoon_api::states::HostState;
use pontoon_api::{Host, Offer};
use pontoon_model::{Action, HostName, Takeover, VolumeAction};

use super::action;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/data/move", post(move_to)),
        ("/apps/{app}/data/failover", post(use_replica)),
        ("/apps/{app}/data/cancel", post(cancel)),
        ("/apps/{app}/data/keep", post(keep)),
        ("/apps/{app}/data/adopt", post(adopt)),
        ("/apps/{app}/data/remove", post(remove)),
        ("/apps/{app}/data/prune", post(prune)),
    ]
}

/// The cluster starts tasks of its own, which must not hide how that of a person has ended.
const RECENT_MS: u64 = 15 * 60_000;

pub(super) fn task(data: &AppData) -> Markup {
    let now = pontoon_kit::clock::unix_millis();
    let ended = data
        .ended
        .iter()
        .rev()
        .enumerate()
        .filter(|(at, one)| one.at.0 + RECENT_MS > now || *at == 0 && one.error.is_some());
    let rows = html! {
        @if let Some(task) = &data.task {
            li data-key=(task.id) {
                (badge(Tone::Busy, "running"))
                div {
                    (task.action)
                    @if task.action == VolumeAction::Destroy { ", after which " (data.app) " is destroyed" }
                    @if task.halted { "; the app is stopped meanwhile" }
                }
                (action(Endpoint::CancelVolumeTask, &data.app, "cancel", "Cancel the task").ask("The volumes stay as they were."))
            }
        }
        @for (_, one) in ended.take(3) {
            li data-key=(one.id) {
                (badge(Tone::good_if(one.error.is_none()), if one.error.is_none() { "finished" } else { "failed" }))
                div {
                    (one.action)
                    @if let Some(error) = &one.error { p.error { (message(error.as_str())) } }
                    @if let Some(downgrade) = data.downgrades.get(&one.id) { p { (downgrade.as_result()) "." } }
                }
                span.hint { (time(one.at.0)) }
            }
        }
    };
    html! { @if !rows.0.is_empty() { (card("Tasks").show(html! { ul.rows { (rows) } })) } }
}

pub(super) fn draw(data: &AppData, hosts: &[Host], is_database: bool, is_lost: bool) -> Markup {
    let app = &data.app;
    let others = hosts
        .iter()
        .filter(|host| host.state == HostState::Up && data.volumes.iter().all(|volume| volume.host != host.name));
    let to =
        Field::select("host", "New host", others.map(|host| (&host.name, format!("{} in {}", host.name, host.site))))
            .or_none("Any other");
    let moving = action(Endpoint::StartVolumeTask, app, "move", "Move").subject("the volumes").fields([to]);
    let list = List::new("volumes", &data.volumes, |volume| volume.name.clone());
    let list = list.or(Icon::Archive, "There are no volumes. Add one on the Settings tab.").table(&["Volume", "Host", "Used", ""], |volume| {
        let remove = action(Endpoint::RemoveVolume, app, "remove", "Remove").item(&volume.name);
        html! {
            th scope="row" { (volume.name) @if !volume.in_use { " " (badge(Tone::Neutral, "not in use")) } }
            td { (ui::host_link(&volume.host)) }
            td { (volume.usage()) }
            td {
                div.actions {
                    @if !volume.in_use { (remove.ask("Its files are set aside, and the next volume of this name is empty.")) }
                    @else if !is_database && !is_lost { (super::transfer::import_form(app, &volume.name)) }
                    @if !volume.adopted.is_empty() { (disown(app, volume)) }
                }
            }
        }
    });
    let moving = html! { @if !data.volumes.is_empty() && !is_lost { (moving.dialog("They are copied while the app runs. It is stopped for the last changes.")) } };
    let adopt = action(Endpoint::AdoptFiles, app, "adopt", "Keep written files")
        .ask("What the app has written outside its volumes moves into volumes. It restarts, and stays on one host.");
    let moving = html! { (moving) @if !is_database && !is_lost && data.apps == [app.clone()] { (adopt) } };
    let can_replicate = !is_database && !is_lost && data.apps == [app.clone()] && !data.volumes.is_empty();
    let moving = html! { (moving) @if can_replicate { (replica_setting(data)) } };
    // For a lost host, it is at the top of the page.
    let failover = (!is_lost).then(|| failover_form(data, hosts)).flatten().unwrap_or_default();
    html! {
        @if data.went_back && data.task.is_none() { (went_back(app)) }
        @if !is_database || !data.volumes.is_empty() {
            (card("Volumes").action(moving).show(html! { (list) @if let Some(copy) = &data.replica { (replica(copy, &failover)) } }))
        }
        @if !data.leftovers.is_empty() { (leftovers(data)) }
    }
}

fn replica_setting(data: &AppData) -> Markup {
    let set = |count: u32, verb| action(Endpoint::SetReplicas, &data.app, "replicas", verb).hidden("replicas", count);
    if data.replica.is_some() {
        return set(1, "Stop replicating").ask("It restarts, and no longer survives the loss of its host.");
    }
    let failover = Field::select("failover", "Failover", [("auto", "Automatic"), ("manual", "When I say so")]).wide();
    set(2, "Add a replica")
        .fields([failover])
        .dialog("It restarts, and its volumes get a copy in another site. Answers to writes then wait for that copy.")
}

fn disown(app: &AppName, volume: &pontoon_api::data::volumes::Volume) -> Markup {
    let paths = pontoon_model::list_paths(&volume.adopted);
    let remove = action(Endpoint::RemoveVolume, app, "remove", "Remove").item(&volume.name);
    remove
        .ask(format!("The app restarts without {paths}, which is set aside, and no longer keeps what it writes there."))
}

fn went_back(app: &AppName) -> Markup {
    let keep = action(Endpoint::KeepVolumes, app, "keep", "Keep the older files")
        .ask("The app goes on without its later writes. A replica is set aside, and snapshots expire as usual.");
    card("The volumes have gone back in time").action(keep).show(html! {
        p { "No copies are made until you choose. For the newer data, fail over or restore the newest backup." }
    })
}

/// Not everybody may list the hosts.
pub(super) fn may_be_up(hosts: &[Host], name: &HostName) -> bool {
    !hosts.iter().any(|host| host.name == *name && matches!(host.state, HostState::Suspect | HostState::Lost))
}

/// If there is a replica that could take over.
pub(super) fn failover_form(data: &AppData, hosts: &[Host]) -> Option<Markup> {
    let replica = data.replica.as_ref().filter(|one| one.host.as_ref().is_some_and(|host| may_be_up(hosts, host)))?;
    let synced = text::utc(replica.synced_at?.0);
    let effect = match replica.source_up {
        true if data.went_back => format!("The app continues on its files of {synced} UTC. The others are set aside."),
        true => "The app restarts there, and loses no write.".to_owned(),
        false if replica.loses_nothing => "The app starts there, with every answered write to its volumes.".to_owned(),
        false if replica.stream == StreamState::InSync => {
            "The app starts there, with every answered write, unless the \
            host of the volumes is only cut off and has gone on. Make sure that it is off, or both may write."
                .to_owned()
        }
        false => format!(
            "The app may lose what it wrote after {synced} UTC. Make sure that the host of the volumes is off, or \
             both may write."
        ),
    };
    Some(
        action(Endpoint::StartVolumeTask, &data.app, "failover", "Fail over")
            .hidden("forced", !replica.source_up || data.went_back)
            .ask(effect),
    )
}

fn replica(replica: &Replica, failover: &Markup) -> Markup {
    html! {
        div.heading {
            dl.facts {
                (fact("Replica on", or_dash(replica.host.as_ref())))
                @if replica.stream == StreamState::InSync {
                    (fact("Updated", "in sync, with every answered write"))
                } @else if replica.stream == StreamState::Alone {
                    (fact("Last in sync", time_or(replica.synced_at.map(|at| at.0), "never")))
                } @else {
                    (fact("Updated", time_or(replica.synced_at.map(|at| at.0), "not yet")))
                }
                (fact("Failover", replica.failover.to_string()))
            }
            (failover)
        }
        (notices(Tone::Bad, &replica.error))
        (notices(Tone::Bad, replica.stream_error.iter().map(|why| format!("Answers do not wait for it: {why}"))))
    }
}

fn leftovers(data: &AppData) -> Markup {
    let restore = |number: u32, since: String| {
        let form = action(Endpoint::StartVolumeTask, &data.app, "restore", "Bring back").hidden("item", number);
        form.subject(format!("the files of {since} UTC")).ask(format!(
            "The app restarts on these files, and on those set aside with them. Its current ones are set aside.{}",
            super::restore::downgrade(data, number)
        ))
    };
    let list = List::new("unused files", &data.leftovers, |one| one.location.path.clone());
    let list = list.table(&["Folder", "Location", "Why", "Set aside (UTC)", "Deleted", ""], |one| {
        html! {
            th.prose scope="row" { (one.location.path) }
            td { (one.location.place) }
            td.prose { (one.why) }
            td { (text::utc(one.since.0)) }
            td { (time_or(one.delete_at.map(|at| at.0), "only on request")) }
            td { @if let Some(saved) = &one.saved_as { (restore(saved.number, text::utc(one.since.0))) } }
        }
    });
    card("Unused files")
        .action(
            action(Endpoint::PruneVolumes, &data.app, "prune", "Delete these files")
                .ask(Offer::from(Action::Prune { app: data.app.clone() }).effect),
        )
        .show(list)
}

/// The app's page shows how the task ends.
pub(super) async fn start(form: &Submitted, app: &AppName, action: VolumeAction) -> Answer<Done> {
    form.send(call::start_volume_task(app, &action)).await?;
    done(Tab::Data.of(app), "")
}

async fn move_to(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    start(&form, &app, VolumeAction::Move { to: form.optional("host")? }).await
}

async fn use_replica(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let data = form.send(call::show_data(&app)).await?;
    // The host may have returned since the page was drawn.
    let needs_force = data.went_back || data.replica.is_some_and(|replica| !replica.source_up);
    let how = if form.is_on("forced") && needs_force { Takeover::Forced } else { Takeover::Planned };
    start(&form, &app, VolumeAction::UseReplica { how, synced_at: None }).await
}

async fn cancel(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::cancel_volume_task(&app)).await?;
    done(Tab::Data.of(&app), "Cancelled the task")
}

async fn adopt(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::adopt_files(&app, &pontoon_api::data::volumes::Adopt::default())).await?;
    done(Tab::Data.of(&app), "The files are moving into volumes")
}

async fn keep(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::keep_volumes(&app)).await?;
    done(Tab::Data.of(&app), "Kept the older files")
}

async fn remove(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::remove_volume(&app, &form.get::<String>("item")?)).await?;
    done(Tab::Data.of(&app), "Set the volume aside")
}

async fn prune(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::prune_volumes(&app, &Prune::default())).await?;
    done(Tab::Data.of(&app), "The files are being deleted")
}
