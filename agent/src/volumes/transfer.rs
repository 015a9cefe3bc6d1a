//! Serves transfers of volumes over tunnels, each on a thread of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter, Read, Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use pontoon_model::{AppName, HostName, Location, ServoId};
use pontoon_proto::blobs::PART_BYTES;
use pontoon_proto::tunnels::STALL_TIMEOUT;
use pontoon_proto::{Transfer, Tunnel, TunnelPart};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::folder::{self, NewFolder, SpaceGuard};
use super::pack::{FirstPass, compressor};
use super::unpack::unpack;
use crate::disk;
use crate::exec::Exec;
use crate::runtime::{FoundState, Runtime};

/// A snapshot fails rather than pausing its app for longer.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Twice the time that servos have to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(500);

/// The volumes of this host.
#[derive(Clone)]
pub(crate) struct Volumes {
    pub(crate) host: HostName,
    pub(crate) root: PathBuf,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) shutdown: CancellationToken,
}

impl Volumes {
    pub(crate) async fn serve(self, transfer: Transfer, tunnel: Tunnel) {
        let working = tokio::task::spawn_blocking(move || {
            let mut pipe = Pipe { volumes: &self, tunnel, unread: Some(Bytes::new()) };
            let result = self.run(transfer, &mut pipe).and_then(|()| pipe.send(TunnelPart::End));
            (pipe.tunnel, result.map_err(|error| io::Error::other(format!("host {}: {error}", self.host))))
        });
        if let Ok((tunnel, result)) = working.await {
            tunnel.close(result).await;
        }
    }

    fn run(&self, transfer: Transfer, pipe: &mut Pipe<'_>) -> io::Result<()> {
        if let Transfer::Unpack { bytes, .. } = transfer {
            // Before the app is stopped for it.
            pontoon_kit::file::make_private_folder(&self.root)?;
            disk::check_room(&self.root, bytes)?;
        }
        pipe.send(TunnelPart::Accepted)?;
        let mut out = BufWriter::with_capacity(PART_BYTES, pipe);
        match transfer {
            Transfer::Pack { app, folders, stopped } => self.pack(&app, self.paths(&folders)?, stopped, &mut out)?,
            Transfer::Dump { servo, command } => self.dump(servo, &command, &mut out)?,
            Transfer::Read { folder } => {
                io::copy(&mut File::open(self.path(&folder)?.join(Location::FILE))?, &mut out)?;
            }
            Transfer::Unpack { folders, .. } => self.unpack(&self.paths(&folders)?, out.get_mut())?,
            Transfer::Store { folder, decompress: true } => self.store(&folder, zstd::Decoder::new(out.get_mut())?)?,
            Transfer::Store { folder, decompress: false } => self.store(&folder, out.get_mut())?,
            Transfer::Delete { folder } => folder::delete(&self.path(&folder)?)?,
        }
        out.flush()
    }

    fn path(&self, folder: &str) -> io::Result<PathBuf> {
        match Path::new(folder).components().collect::<Vec<_>>()[..] {
            [Component::Normal(_), Component::Normal(_)] => Ok(self.root.join(folder)),
            _ => Err(io::Error::other(format!("{folder:?} is not the folder of a volume"))),
        }
    }

    fn paths(&self, folders: &BTreeMap<String, String>) -> io::Result<BTreeMap<String, PathBuf>> {
        folders.iter().map(|(name, folder)| Ok((name.clone(), self.path(folder)?))).collect()
    }

    /// Blocks this thread until `work` is done, it stalls, or the agent stops.
    fn wait<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let done =
            Handle::current().block_on(self.shutdown.run_until_cancelled(tokio::time::timeout(STALL_TIMEOUT, work)));
        done.ok_or_else(|| io::Error::other("its agent is stopping"))??
    }

    fn running(&self, app: &AppName) -> io::Result<BTreeSet<ServoId>> {
        let found = self.wait(async { self.runtime.list().await.map_err(io::Error::other) })?;
        let of_app = found.iter().filter(|found| found.origin.as_ref().is_some_and(|origin| origin.app == *app));
        Ok(of_app.filter(|found| found.state == FoundState::Running).map(|found| found.servo).collect())
    }

    fn pack(
        &self,
        app: &AppName,
        folders: BTreeMap<String, PathBuf>,
        stopped: bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while stopped && !self.running(app)?.is_empty() {
            if Instant::now() >= deadline {
                return Err(io::Error::other(format!("servos of {app} are still running")));
            }
            std::thread::sleep(POLL);
        }
        let first = FirstPass::write(folders, &mut *out)?;
        if stopped {
            return Ok(());
        }
        // Into a file, so that the app does not wait for the network.
        let mut changes = tempfile::tempfile_in(&self.root)?;
        let to = SpaceGuard::new(&changes, &self.root);
        self.while_paused(app, || first.write_changes(to, Instant::now() + LONGEST_PAUSE))?;
        changes.rewind()?;
        io::copy(&mut changes, out).map(drop)
    }

    fn while_paused(&self, app: &AppName, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let started = Instant::now();
        let set = |servo, paused| {
            Handle::current().block_on(self.runtime.set_paused(servo, paused)).map_err(io::Error::other)
        };
        let result = super::pause::while_paused(app, || self.running(app), set, work);
        tracing::info!(%app, paused_ms = started.elapsed().as_millis(), "paused an app for a snapshot");
        result
    }

    fn dump(&self, servo: ServoId, command: &str, out: impl Write) -> io::Result<()> {
        let (mut exec, mut out) = (self.wait(Exec::start(&*self.runtime, servo, command))?, compressor(out)?);
        while let Some(data) = self.wait(exec.output())? {
            out.write_all(&data)?;
        }
        out.finish().map(drop)
    }

    fn unpack(&self, folders: &BTreeMap<String, PathBuf>, from: impl Read) -> io::Result<()> {
        let new = folders.values().map(|folder| NewFolder::create(folder)).collect::<io::Result<Vec<_>>>()?;
        let roots = folders.keys().map(String::as_str).zip(new.iter().map(NewFolder::path)).collect();
        unpack(SpaceGuard::new(zstd::Decoder::new(from)?, &self.root), &roots)?;
        new.into_iter().try_for_each(|folder| folder.sync().and_then(|()| folder.commit()))
    }

    fn store(&self, folder: &str, from: impl Read) -> io::Result<()> {
        let new = NewFolder::create(&self.path(folder)?)?;
        // A dump is read by whichever user its service runs as.
        fs::set_permissions(new.path(), Permissions::from_mode(0o755))?;
        pontoon_kit::file::replace_with(&new.path().join(Location::FILE), 0o644, |file| {
            io::copy(&mut SpaceGuard::new(from, &self.root), file).map(drop)
        })?;
        new.commit()
    }
}

/// A tunnel for blocking code.
struct Pipe<'a> {
    volumes: &'a Volumes,
    tunnel: Tunnel,
    /// `None` after the end.
    unread: Option<Bytes>,
}

impl Pipe<'_> {
    fn send(&self, part: TunnelPart) -> io::Result<()> {
        self.volumes.wait(self.tunnel.sender.send(part))
    }
}

impl Read for Pipe<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.as_ref().is_some_and(Bytes::is_empty) {
            self.unread = self.volumes.wait(self.tunnel.receiver.data())?;
        }
        let Some(unread) = &mut self.unread else { return Ok(0) };
        unread.split_to(buffer.len().min(unread.len())).as_ref().read(buffer)
    }
}

impl Write for Pipe<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(PART_BYTES)];
        self.send(TunnelPart::Data(Bytes::copy_from_slice(part))).map(|()| part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
