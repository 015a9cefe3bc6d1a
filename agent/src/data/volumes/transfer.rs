//! Serves transfers of volumes over tunnels, each on a thread of its own.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use pontoon_model::{AppName, CollectMap, HostName, Location, ServoId, SetAside, wire};
use pontoon_proto::blobs::PART_BYTES;
use pontoon_proto::volumes::{CopyState, Folders, Reading, Update};
use pontoon_proto::{Transfer, Tunnel, TunnelPart};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::archive::{self, Import, Packer, compressor};
use super::capture::{Capture, View};
use super::folder::{self, Space};
use super::pipe::{Pipe, Waiter};
use super::stream::{Beginning, Obstacles, Receiving};
use super::update::{OWN_LIST, Receiver, Sender, list};
use super::{Roots, Serials, listing, restic};
use crate::host::disk;
use crate::host::new_folder::{NewFolder, remove};
use crate::runtime::docker::UID;
use crate::runtime::exec::Exec;
use crate::runtime::mirrors::is_mirrored;
use crate::runtime::{FoundState, Runtime};

/// Twice the time that servos have to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(500);
/// For temporary files that belong to no volume. No app has this name.
const SCRATCH: &str = "_scratch";
/// Begins the name of the work folder for a copy on another host.
const COPY: &str = "copy-";
/// Such a folder is deleted if it was not used for this long.
const COPY_FORGOTTEN: Duration = Duration::from_secs(7 * 24 * 3600);

/// The volumes of this host.
#[derive(Clone)]
pub(crate) struct Volumes {
    pub(super) host: HostName,
    pub(super) root: PathBuf,
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) shutdown: CancellationToken,
    pub(crate) serials: Serials,
    /// Held during a pause, so that a snapshot and an update do not resume each other's servos.
    pausing: Arc<Mutex<()>>,
    pub(super) obstacles: Obstacles,
    pub(super) receiving: Receiving,
}

impl Volumes {
    pub(crate) fn new(host: HostName, root: PathBuf, runtime: Arc<dyn Runtime>, shutdown: CancellationToken) -> Self {
        // What a crash has left. If it cannot be removed, it only takes space.
        let _ = remove(&root.join(SCRATCH));
        let (serials, obstacles, receiving) = (Serials::new(root.clone()), Obstacles::default(), Receiving::default());
        Self { host, serials, root, runtime, shutdown, pausing: Arc::default(), obstacles, receiving }
    }

    pub(crate) async fn serve(self, transfer: Transfer, tunnel: Tunnel) {
        let working = pontoon_kit::spawn_blocking(move || {
            let mut pipe = Pipe::new(self.waiter(), tunnel);
            let result = self.run(transfer, &mut pipe).and_then(|()| pipe.send(TunnelPart::End));
            (pipe.tunnel, result.map_err(|error| io::Error::other(format!("host {}: {error}", self.host))))
        });
        if let Ok((tunnel, result)) = working.await {
            tunnel.close(result).await;
        }
    }

    pub(super) fn waiter(&self) -> Waiter {
        Waiter { runtime: Handle::current(), shutdown: self.shutdown.clone() }
    }

    fn run(&self, transfer: Transfer, pipe: &mut Pipe) -> io::Result<()> {
        pontoon_kit::file::make_private_folder(&self.root)?;
        if let Transfer::Unpack { bytes, .. } = transfer {
            // Before the app is stopped for it.
            disk::check_room(&self.root, bytes)?;
        }
        pipe.send(TunnelPart::Accepted)?;
        let mut out = BufWriter::with_capacity(PART_BYTES, pipe);
        let pipe = &mut **out.get_mut();
        match transfer {
            Transfer::Pack { app, folders, stopped } => {
                let (roots, mut packer) = (self.paths(&folders)?, Packer::default());
                let reading = if stopped { Reading::Stopped } else { Reading::Instant };
                let work = self.work_folder(&roots, "archive")?;
                Receiver::finish_update(&roots)?;
                self.read(&app, &roots, &work, reading, |view| packer.write(view, &mut out))?;
            }
            Transfer::Dump { servo, command } => self.dump(servo, &command, &mut out)?,
            Transfer::Read { folder } => {
                let (path, no_link) = (self.path(&folder)?.join(Location::FILE), rustix::fs::OFlags::NOFOLLOW);
                io::copy(
                    &mut File::from(rustix::fs::open(
                        path,
                        no_link | rustix::fs::OFlags::CLOEXEC,
                        rustix::fs::Mode::empty(),
                    )?),
                    &mut out,
                )?;
            }
            Transfer::Unpack { folders, .. } => {
                folder::create_all(&self.paths(&folders)?, |new| archive::unpack(zstd::Decoder::new(pipe)?, new))?;
            }
            Transfer::Store { folder, decompress: true } => self.store(&folder, zstd::Decoder::new(pipe)?)?,
            Transfer::Store { folder, decompress: false } => self.store(&folder, pipe)?,
            Transfer::Delete { folder } => {
                if Path::new(&folder).starts_with(SetAside::PARENT) {
                    self.waiter().wait(self.runtime.discard_written(&folder))?;
                }
                folder::delete(&self.path(&folder)?)?;
            }
            Transfer::UseRepository { password, job } => restic::work(self, &password, job, pipe)?,
            Transfer::StoreRepository { folder } => restic::serve(&self.path(&folder)?, &self.root, pipe)?,
            Transfer::SendUpdate(update) => self.send_update(&update, &mut out)?,
            Transfer::ReceiveUpdate { folders, id, from, bytes, seal } => {
                self.receive_update(&folders, id, &from, bytes, seal, pipe)?
            }
            Transfer::Seal { folders, number } => {
                let roots = self.paths(&folders)?;
                let fenced =
                    || self.receiving.interrupt(&roots).and_then(|()| pipe.send(TunnelPart::Data(Bytes::new())));
                Receiver::seal(roots.clone(), number, fenced)?;
            }
            Transfer::Import { folder, to_servo_user, outside_links } => {
                let import = Import { owner: to_servo_user.then_some(UID), outside_links };
                let roots = [(String::new(), self.path(&folder)?)].into();
                folder::create_all(&roots, |new| import.unpack(pipe, &new[""]))?;
            }
            Transfer::Sync { folders } => self.paths(&folders)?.values().try_for_each(|root| folder::sync(root))?,
            Transfer::VolumeSerial { folders, known, raise_to } => {
                let found = self.serials.confirm(&self.paths(&folders)?, known, raise_to)?;
                out.write_all(&wire::encode(&found).map_err(io::Error::other)?)?;
            }
            Transfer::PlaceSerial { writer, raise_to } => {
                let found = self.serials.of_place(&format!("{}.{writer}", self.host), raise_to)?;
                out.write_all(&wire::encode(&found).map_err(io::Error::other)?)?;
            }
            Transfer::ListCopies { app } => listing::write_copies(&self.root, &app, &mut out)?,
            Transfer::FindWritten { app, disposable, copies } => {
                let found = pipe.meanwhile(self.runtime.find_written(app, &disposable, copies))?;
                serde_json::to_writer(&mut out, &found)?;
            }
            Transfer::MergeWritten { moves, replaced } => {
                let mut folders = moves.iter().flat_map(|one| [&one.copy, &one.folder]).chain([&replaced.folder]);
                folders.try_for_each(|folder| self.path(folder).map(drop))?;
                self.runtime.shelf().ok_or_else(|| io::Error::other("it needs Docker"))?.merge(&moves, &replaced)?;
            }
        }
        out.flush()
    }

    pub(super) fn path(&self, folder: &str) -> io::Result<PathBuf> {
        match Path::new(folder).components().collect::<Vec<_>>()[..] {
            [Component::Normal(_), Component::Normal(_)] => Ok(self.root.join(folder)),
            _ => Err(io::Error::other(format!("{folder:?} is not the folder of a volume"))),
        }
    }

    pub(super) fn paths(&self, folders: &Folders) -> io::Result<Roots> {
        folders.iter().map(|(name, folder)| Ok((name.clone(), self.path(folder)?))).try_collect_map()
    }

    pub(super) fn scratch(&self) -> io::Result<PathBuf> {
        fs::create_dir_all(self.root.join(SCRATCH)).map(|()| self.root.join(SCRATCH))
    }

    /// The folder in which one kind of transfer of these volumes keeps its files.
    pub(super) fn work_folder(&self, roots: &Roots, name: &str) -> io::Result<WorkFolder> {
        if let Some(missing) = roots.values().find(|root| !root.is_dir()) {
            let what = if is_mirrored(missing) { "waits for its mirror to restart" } else { "is missing" };
            return Err(io::Error::other(format!("the volume {} {what}", missing.display())));
        }
        let path = folder::state_of(roots)?.join(name);
        let (_lock, scratch) = (folder::lock(&path)?, path.join("scratch"));
        // A crash may have left files there.
        folder::renew(&scratch)?;
        Ok(WorkFolder { path, scratch, _lock })
    }

    /// Gives `sink` one or more views of the volumes. The last one is as `reading` says.
    pub(super) fn read(
        &self,
        app: &AppName,
        roots: &Roots,
        work: &WorkFolder,
        reading: Reading,
        mut sink: impl FnMut(View) -> io::Result<()>,
    ) -> io::Result<()> {
        if reading == Reading::Stopped {
            self.await_stop(app)?;
        }
        match reading {
            Reading::Instant => self.read_instant(app, roots, work, None, sink),
            Reading::Rough | Reading::Stopped => sink(self.capture(roots, work)?.rough()?),
        }
    }

    pub(super) fn await_stop(&self, app: &AppName) -> io::Result<()> {
        let began = Instant::now();
        while !self.running(app)?.is_empty() {
            if began.elapsed() > STOP_TIMEOUT {
                return Err(io::Error::other(format!("servos of {app} are still running")));
            }
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Like [`Self::read_instant`], and begins a stream at that instant.
    fn read_before_stream(
        &self,
        app: &AppName,
        roots: &Roots,
        work: &WorkFolder,
        beginning: &Beginning,
        mut sink: impl FnMut(View) -> io::Result<()>,
    ) -> io::Result<()> {
        let pause = |list: &mut dyn FnMut() -> io::Result<()>| self.while_paused(app, roots, || beginning.around(list));
        self.capture(roots, work)?.instant(None, &pause, |view| {
            let is_final = view.is_final();
            sink(view)?;
            // There is no pause if the files turn out to be unchanged after this.
            if is_final { Ok(()) } else { beginning.now() }
        })
    }

    /// See [`Capture::instant`].
    pub(super) fn read_instant(
        &self,
        app: &AppName,
        roots: &Roots,
        work: &WorkFolder,
        since: Option<i64>,
        sink: impl FnMut(View) -> io::Result<()>,
    ) -> io::Result<()> {
        self.capture(roots, work)?.instant(since, &|work| self.while_paused(app, roots, work), sink)
    }

    fn capture<'a>(&self, roots: &'a Roots, work: &'a WorkFolder) -> io::Result<Capture<'a>> {
        self.waiter().wait(self.runtime.complete_volumes(&Vec::from_iter(roots.values().cloned())))?;
        Ok(Capture { roots, scratch: &work.scratch })
    }

    fn running(&self, app: &AppName) -> io::Result<BTreeSet<ServoId>> {
        let found = self.waiter().wait(async { self.runtime.list().await.map_err(io::Error::other) })?;
        let of_app = found.iter().filter(|found| found.origin.as_ref().is_some_and(|origin| origin.data_owner == *app));
        Ok(of_app.filter(|found| found.state == FoundState::Running).map(|found| found.servo).collect())
    }

    fn while_paused(&self, app: &AppName, roots: &Roots, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let _alone = self.pausing.lock().unwrap_or_else(PoisonError::into_inner);
        let started = Instant::now();
        let set = |servo, paused| {
            Handle::current().block_on(self.runtime.set_paused(servo, paused)).map_err(io::Error::other)
        };
        let work = || folder::flush_mapped(roots).and_then(|()| work());
        let result = super::pause::while_paused(app, || self.running(app), set, work);
        tracing::debug!(%app, paused_ms = started.elapsed().as_millis(), "paused an app to copy its volumes");
        result
    }

    fn send_update(&self, update: &Update, out: &mut BufWriter<&mut Pipe>) -> io::Result<()> {
        let roots = self.paths(&update.folders)?;
        let work = self.work_folder(&roots, &format!("{COPY}{}", update.generation))?;
        for other in fs::read_dir(folder::state_of(&roots)?)?.flatten() {
            let is_old = other.metadata()?.modified()?.elapsed().is_ok_and(|age| age > COPY_FORGOTTEN);
            if is_old && other.file_name().as_encoded_bytes().starts_with(COPY.as_bytes()) {
                remove(&other.path())?;
            }
        }
        if let Some(grantor) = &update.grantor {
            // Before the replica counts, so that no earlier one renews the lease after that.
            self.set_grantor(&update.app, grantor)?;
        }
        let base = if update.gets_list { Some(list::take(&work.path, out.get_mut())?) } else { update.base };
        let (app, mut sender) = (&update.app, Sender::new(&work.path, base, out)?);
        if update.base.is_none() && update.reading == Reading::Instant {
            // The first copy takes long, and the files that change meanwhile would all need room here.
            self.read(app, &roots, &work, Reading::Rough, |view| sender.send(view))?;
        }
        let may_stream = update.grantor.is_some() && update.reading == Reading::Instant;
        match may_stream.then(|| self.beginning(app, update.id)).flatten() {
            Some(beginning) => self.read_before_stream(app, &roots, &work, &beginning, |view| sender.send(view))?,
            None => self.read(app, &roots, &work, update.reading, |view| sender.send(view))?,
        }
        sender.finish(update.id)
    }

    fn receive_update(
        &self,
        folders: &Folders,
        id: u64,
        from: &HostName,
        bytes: u64,
        seal: Option<u64>,
        pipe: &mut Pipe,
    ) -> io::Result<()> {
        let roots = self.paths(folders)?;
        self.receiving.interrupt(&roots)?;
        let receiver = Receiver::open(roots.clone(), from)?;
        let state = receiver.state(seal)?;
        pipe.send(TunnelPart::Data(wire::encode(&state).map_err(io::Error::other)?.into()))?;
        match state {
            CopyState::Empty => receiver.receive_first(id, bytes, pipe),
            CopyState::Has { .. } => receiver.receive(id, pipe),
            CopyState::Streamed => {
                let work = self.work_folder(&roots, OWN_LIST)?;
                list::send(&work.path, Capture { roots: &roots, scratch: &work.scratch }.rough()?, &mut *pipe)?;
                pipe.send(TunnelPart::Data(Bytes::new()))?;
                receiver.receive(id, pipe)
            }
            CopyState::Unusable { .. } => Ok(()),
        }
    }

    fn dump(&self, servo: ServoId, command: &str, out: impl Write) -> io::Result<()> {
        let waiter = self.waiter();
        let (mut exec, mut out) = (waiter.wait(Exec::start(&*self.runtime, servo, command))?, compressor(out)?);
        while let Some(data) = waiter.wait(exec.output())? {
            out.write_all(&data)?;
        }
        out.finish().map(drop)
    }

    fn store(&self, folder: &str, from: impl Read) -> io::Result<()> {
        let new = NewFolder::create(&self.path(folder)?)?;
        // A dump is read by whichever user its service runs as.
        fs::set_permissions(new.path(), Permissions::from_mode(0o755))?;
        pontoon_kit::file::replace_with(&new.path().join(Location::FILE), 0o644, |file| {
            io::copy(&mut Space::of(&self.root).guard(from), file).map(drop)
        })?;
        new.commit()
    }
}

/// No other transfer uses it meanwhile.
pub(super) struct WorkFolder {
    pub(super) path: PathBuf,
    pub(super) scratch: PathBuf,
    _lock: File,
}
