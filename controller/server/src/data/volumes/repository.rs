//! Incremental snapshots. An agent does the work, and asks this controller for each file of the repository.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use pontoon_core::State;
use pontoon_core::command::{NoteDamaged, TaskStep};
use pontoon_core::data::volumes;
use pontoon_model::{
    AppName, Dump, DumpState, HostName, Location, Place, Repository, SecretPlace, VolumeSnapshot, VolumesRow,
};
use pontoon_proto::tunnels::STALL_TIMEOUT;
use pontoon_proto::volumes::{Backup, RepositoryJob, RepositoryMessage, StoreRequest};
use pontoon_proto::{DumpOrder, Purpose, Transfer, Tunnel};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::Copier;
use super::attempt::Attempt;
use super::streams::storage_folder;
use crate::data::backup::Target;

/// An agent sends nothing while it reads large files of which the repository has every chunk. A dead one is found by keep-alive pings.
const SILENCE: Duration = Duration::from_secs(12 * 3600);
/// For one database. Other snapshots wait meanwhile.
const DUMP_TIMEOUT: Duration = Duration::from_hours(3);
/// Has the repository's password, encrypted with the passphrase of the backup target.
const PASSWORD_FILE: &str = "password.age";

/// Where the files of a repository are.
enum Store<'a> {
    Target(Target),
    /// With its tunnel, and when that was last used.
    Host(&'a HostName, Option<(Tunnel, Instant)>),
}

impl Copier {
    pub(super) fn password(&self, app: &AppName, repository: &Repository) -> io::Result<String> {
        self.sealing
            .open_one(&SecretPlace::Repository { app: app.clone() }, &repository.password)
            .map_err(io::Error::other)
    }

    /// Has `host` do a job on a repository of `app`. Returns the message that ends a backup.
    pub(super) async fn use_repository(
        &self,
        app: &AppName,
        location: &Location,
        host: &HostName,
        job: RepositoryJob,
        output: Option<mpsc::Sender<Bytes>>,
    ) -> io::Result<Option<RepositoryMessage>> {
        let state = self.feed.snapshot();
        let repository = state.copies_of(app).and_then(|copies| copies.repository(location));
        let password = self.password(app, repository.ok_or_else(|| io::Error::other("the snapshot is gone"))?)?;
        let mut store = match &location.place {
            Place::Host(host) => Store::Host(host, None),
            Place::Storage(url) => Store::Target(self.target(url)?.0),
        };
        let (may_write, mut last) = (matches!(job, RepositoryJob::Backup(_)), None);
        let mut worker = self.tunnels.open(host, Transfer::UseRepository { password, job }).await?;
        while let Some((message, body)) = timeout(SILENCE, worker.receiver.message()).await?? {
            match (message, &output) {
                (RepositoryMessage::Request(StoreRequest::Write(_) | StoreRequest::Remove(_)), _) if !may_write => {
                    return Err(io::Error::other(format!("{host} may only read the repository")));
                }
                (RepositoryMessage::Request(request), _) => {
                    let (answer, body) = self.ask(&mut store, &location.path, request, body).await?;
                    timeout(STALL_TIMEOUT, worker.sender.send_message(&answer, &body)).await??;
                }
                (RepositoryMessage::Output, Some(output)) => {
                    for part in body {
                        timeout(STALL_TIMEOUT, output.send(part)).await?.map_err(|_| io::ErrorKind::BrokenPipe)?;
                    }
                }
                (RepositoryMessage::Damaged { why }, _) if !may_write => {
                    // Later snapshots would share the damaged chunks.
                    self.note_damaged(app, location, why.clone()).await?;
                    return Err(io::Error::other(format!(
                        "the snapshot is damaged: {why}; try an older one. The next snapshot is a full copy in a new repository"
                    )));
                }
                (message, _) => last = Some(message),
            }
        }
        Ok(last)
    }

    async fn note_damaged(&self, app: &AppName, location: &Location, why: String) -> io::Result<()> {
        tracing::error!(%app, place = %location.place, why, "a repository of snapshots is damaged");
        let why = super::shortened(&io::Error::other(why));
        self.commit(NoteDamaged { app: app.clone(), location: location.clone(), why }).await.map(drop)
    }

    async fn ask(
        &self,
        store: &mut Store<'_>,
        folder: &str,
        request: StoreRequest,
        body: Vec<Bytes>,
    ) -> io::Result<(RepositoryMessage, Vec<Bytes>)> {
        let (host, open) = match store {
            Store::Target(target) => return target.answer(folder, request, body).await,
            Store::Host(host, open) => (host, open),
        };
        // Its agent ends a tunnel that is idle for long.
        let mut tunnel = match open.take().filter(|(_, used)| used.elapsed() < STALL_TIMEOUT / 2) {
            Some((tunnel, _)) => tunnel,
            None => self.tunnels.open(host, Transfer::StoreRepository { folder: folder.to_owned() }).await?,
        };
        let asking = async {
            // If the host has gone, its answer says why.
            let _ = tunnel.sender.send_message(&RepositoryMessage::Request(request), &body).await;
            tunnel.receiver.message().await?.ok_or_else(|| io::Error::other(format!("{host} has not answered")))
        };
        let answer = timeout(STALL_TIMEOUT, asking).await??;
        *open = Some((tunnel, Instant::now()));
        Ok(answer)
    }
}

impl Attempt<'_> {
    /// A damaged repository is left as it is, and a new one gets a full copy.
    pub(super) async fn incremental_snapshot(
        &self,
        state: &State,
        row: &VolumesRow,
        place: Place,
    ) -> io::Result<TaskStep> {
        let dumps = self.dump_databases(state, row).await?;
        if let Some(known) = volumes::open_repository(state, self.app, &place) {
            match self.back_up(row, known, &dumps).await? {
                Ok(stored) => return Ok(stored),
                Err(why) => self.copier.note_damaged(self.app, &known.location, why).await?,
            }
        }
        let path = match place {
            Place::Host(_) => self.folder(Location::REPOSITORY),
            Place::Storage(_) => {
                format!("{}/{}.{}", storage_folder(state, self.app), Location::REPOSITORY, self.number)
            }
        };
        let (secret_place, password) =
            (SecretPlace::Repository { app: self.app.clone() }, format!("{:032x}", rand::random::<u128>()));
        let password = self
            .copier
            .sealing
            .seal(self.copier.feed.snapshot().trust(), &secret_place, &password)
            .map_err(io::Error::other)?;
        let new = Repository { location: Location { place, path }, password, epoch: state.epoch(), damaged: false };
        self.step(TaskStep::Create(Box::new(new.clone()))).await?;
        self.back_up(row, &new, &dumps)
            .await?
            .map_err(|why| io::Error::other(format!("cannot create a repository: {why}")))
    }

    /// Has the host put them into a folder that is deleted after this attempt. The files are worth a snapshot also if that fails.
    async fn dump_databases(&self, state: &State, row: &VolumesRow) -> io::Result<Vec<Dump>> {
        let (due, folder) = (volumes::dumps::due(state, row, self.copier.feed.now()), self.folder(Dump::FOLDER));
        if !due.is_empty() {
            self.step(TaskStep::Reserve(vec![Location::on(&row.host, folder.clone())])).await?;
        }
        let mut dumps = Vec::new();
        for (servo, database) in due {
            let order = DumpOrder { app: servo.app.clone(), servo: servo.id, database, folder: folder.clone() };
            let mut tunnel = self.copier.tunnels.open_for(&row.host, Purpose::Dump(order)).await?;
            let (state, error) = match timeout(DUMP_TIMEOUT, tunnel.receiver.data()).await {
                Ok(answer) => {
                    serde_json::from_slice(&answer?.unwrap_or_default()).map(|dump: Dump| (dump.state, dump.error))?
                }
                Err(_) => (DumpState::Failed, Some("it took more than 3 hours with its test restore".to_owned())),
            };
            let error = error.map(|why| super::shortened(&io::Error::other(why)));
            dumps.push(Dump { app: servo.app.clone(), state, error });
        }
        Ok(dumps)
    }

    /// The inner error says how the repository is damaged.
    async fn back_up(
        &self,
        row: &VolumesRow,
        repository: &Repository,
        dumps: &[Dump],
    ) -> io::Result<Result<TaskStep, String>> {
        let (state, location, at) = (self.copier.feed.snapshot(), &repository.location, self.copier.feed.now());
        let all = state.copies_of(self.app).into_iter().flat_map(|copies| &copies.snapshots);
        let known: Vec<_> = all.filter(|snapshot| snapshot.location == *location).collect();
        // After `backup off`, the same target has another passphrase.
        let set_at = state.backups().map(|row| row.progress.since);
        let is_first_since_set = known.last().is_none_or(|last| Some(last.at) < set_at);
        if is_first_since_set && matches!(location.place, Place::Storage(_)) {
            let password = Bytes::from(self.copier.password(self.app, repository)?);
            let file = Location { path: format!("{}/{PASSWORD_FILE}", location.path), ..location.clone() };
            self.copier.store(&file, stream::iter([Ok(password)]).boxed(), 0).await?;
        }
        let mut folders = row.folders();
        if dumps.iter().any(|dump| matches!(dump.state, DumpState::Verified | DumpState::Unverified)) {
            folders.insert(Dump::FOLDER.to_owned(), self.folder(Dump::FOLDER));
        }
        let job = Backup {
            app: self.app.clone(),
            folders,
            parent: known.last().map(|snapshot| (snapshot.digest, snapshot.at)),
            keep: known.iter().map(|snapshot| snapshot.digest).collect(),
            at,
        };
        match self.copier.use_repository(self.app, location, &row.host, RepositoryJob::Backup(job), None).await? {
            Some(RepositoryMessage::Stored { id, size, added }) => Ok(Ok(TaskStep::Stored(Box::new(VolumeSnapshot {
                added: Some(added),
                dumps: dumps.to_vec(),
                ..VolumeSnapshot::new(at, location.clone(), size, id, row.volumes.keys().cloned().collect())
            })))),
            Some(RepositoryMessage::Damaged { why }) => Ok(Err(why)),
            _ => Err(io::Error::other(format!("{} has not said what it has stored", row.host))),
        }
    }
}
