//! Moves the files that other hosts have set aside to the host of the volume that they belong in (decision 0066).

use std::io;
use std::time::Duration;

use pontoon_core::State;
use pontoon_kit::next_tick;
use pontoon_model::{AppName, HostName, Location, Place};
use pontoon_proto::observed::SetAside;
use pontoon_proto::volumes::Folders;
use pontoon_proto::{ReportedUsage, Transfer};

use super::Copier;
use crate::leader::{LeaderTask, Term};
use crate::sessions::send_to_host;

/// Longer than between two reports, so that what has moved is no longer in them.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// For 2 GiB over a home's uplink.
const MOVE_TIMEOUT: Duration = Duration::from_hours(2);

pub(crate) struct SetAsideMover(pub(crate) Copier);

struct Move<'a> {
    app: &'a AppName,
    record: &'a SetAside,
    from: &'a HostName,
    to: &'a HostName,
    /// An earlier attempt has copied it, and failed to delete it.
    has_arrived: bool,
}

impl LeaderTask for SetAsideMover {
    const NAME: &'static str = "moving files that were set aside";

    async fn lead(&mut self, _: &Term) {
        loop {
            next_tick(CHECK_EVERY).await;
            let (reports, state) = (self.0.usage.of_all(self.0.own, &self.0.peers).await, self.0.feed.snapshot());
            for one in moves(&state, &reports) {
                let moved = tokio::time::timeout(MOVE_TIMEOUT, self.carry_out(&one)).await;
                if let Err(error) = moved.map_err(io::Error::from).flatten() {
                    tracing::warn!(%error, app = %one.app, "cannot move the files that were set aside; trying again");
                }
            }
        }
    }
}

impl SetAsideMover {
    async fn carry_out(&self, &Move { app, record, from, to, has_arrived }: &Move<'_>) -> io::Result<()> {
        if !has_arrived {
            let (tunnels, folders) = (&self.0.tunnels, Folders::from([("files".to_owned(), record.folder.clone())]));
            let bytes = record.kept.iter().map(|place| place.size.0).sum();
            let sink = tunnels.open(to, Transfer::Unpack { folders: folders.clone(), bytes }).await?;
            let files = tunnels.open(from, Transfer::Pack { app: app.clone(), folders, stopped: false }).await?;
            send_to_host(files.into_bytes(), sink).await?;
        }
        self.0.delete(&Location { place: Place::Host(from.clone()), path: record.folder.clone() }).await
    }
}

fn moves<'a>(state: &'a State, reports: &'a [ReportedUsage]) -> Vec<Move<'a>> {
    let all = || reports.iter().flat_map(|report| report.usage.set_aside.iter().map(|record| (&report.host, record)));
    let due = |(from, record): (&'a HostName, &'a SetAside)| {
        let app = &state.apps().find(|app| app.id == record.app)?.name;
        let to = &state.volumes_of(state.data_owner(app))?.host;
        let mut volumes = state.live_release(app)?.settings.volumes.values();
        let is_wanted = volumes.any(|volume| record.kept.iter().any(|place| place.is_for(&volume.path)));
        let has_arrived = all().any(|(host, other)| host == to && other.folder == record.folder);
        // A host must not be able to name the folder of a volume.
        (is_wanted && from != to && record.has_valid_folder()).then_some(Move { app, record, from, to, has_arrived })
    };
    let mut moves = Vec::from_iter(all().filter_map(due));
    // Of two versions of a file, the first to arrive keeps its name.
    moves.sort_by_key(|one| std::cmp::Reverse(one.record.at));
    moves
}
