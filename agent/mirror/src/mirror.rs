//! Does what the agent asks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use pontoon_proto::mirror::{MirrorAnswer, MirrorRequest, MirrorStatus};
use pontoon_proto::volumes::Folders;

use crate::compare::BLOCK_BYTES;
use crate::fs::Mount;
use crate::gate::Gate;
use crate::log::{Cursor, Log};
use crate::messages;
use crate::process::fail;

/// Between two checkpoints for what nobody waits for.
const TICK: Duration = Duration::from_millis(500);
/// For the replica to report a checkpoint.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(4);

/// For the same during a comparison, which goes on after a restart of an agent.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(60);
/// A comparison waits for the replica after each block, or after this many small files. Answers may wait behind them.
const COMPARED_FILES: u64 = 64;

pub struct Mirror {
    /// The folders of requests are below it.
    volumes: PathBuf,
    log: Arc<Log>,
    /// By volume, with its folder.
    mounts: Mutex<BTreeMap<String, (String, Mount)>>,
    gated: Arc<Mutex<BTreeSet<u32>>>,
}

impl Mirror {
    /// Its threads last as long as the process.
    pub fn start(volumes: PathBuf) -> Self {
        let log = Arc::new(Log::default());
        let (syncing, ticking) = (Arc::clone(&log), Arc::clone(&log));
        thread::spawn(move || {
            let note = |position| syncing.note_on_own_disk(position);
            // The kernel reports a failed sync only once, so the app would not learn of it.
            syncing.syncer.run(note).unwrap_or_else(|error| fail(&error));
        });
        thread::spawn(move || {
            loop {
                thread::sleep(TICK);
                ticking.tick();
            }
        });
        Self { volumes, log, mounts: Mutex::default(), gated: Arc::default() }
    }

    /// Answers one request. Returns whether that was to exit.
    pub fn serve(&self, mut connection: UnixStream) -> io::Result<bool> {
        let (request, _) = messages::read(&mut connection)?;
        let done = self.handle(&request);
        let answer = match &done {
            Ok(_) => MirrorAnswer::Done(self.status()),
            Err(error) => MirrorAnswer::Failed { why: error.to_string() },
        };
        let answered = messages::write(&mut connection, &answer);
        if let Ok(Some(cursor)) = done {
            self.carry(&cursor, &connection);
        }
        if request == MirrorRequest::Exit { Ok(true) } else { answered.map(|()| false) }
    }

    /// Compares all files with the replica's, and rests after each block. Fails if the stream ends, as at a difference.
    pub fn compare(&self, rest: Duration) -> io::Result<()> {
        let Some(stream) = self.log.status().stream else { return Ok(()) };
        let volumes = Vec::from_iter(self.mounts.lock().values().map(|(_, mount)| mount.volume.clone()));
        let mut compared = 0;
        let mut pace = |bytes: u64| {
            compared += bytes.max(BLOCK_BYTES / COMPARED_FILES);
            if compared >= BLOCK_BYTES {
                compared = 0;
                self.log.confirm(stream.id, COMPARISON_TIMEOUT)?;
                thread::sleep(rest);
            }
            Ok(())
        };
        volumes.iter().try_for_each(|volume| volume.compare(&mut pace))?;
        self.log.confirm(stream.id, COMPARISON_TIMEOUT)
    }

    /// Returns a cursor if the connection is to carry the stream.
    fn handle(&self, request: &MirrorRequest) -> io::Result<Option<Cursor>> {
        match request {
            MirrorRequest::Status => {}
            MirrorRequest::Mount(folders) => self.mount(folders)?,
            MirrorRequest::Exit => self.mount(&Folders::new())?,
            MirrorRequest::Gate { pid } => self.gate(*pid)?,
            MirrorRequest::Hold(hold) => self.log.set_hold(*hold),
            MirrorRequest::Begin { stream } => {
                // Not between two mounts.
                let _mounts = self.mounts.lock();
                self.log.begin(*stream);
            }
            MirrorRequest::End { stream, why } => self.log.end(Some(*stream), why),
            MirrorRequest::Connect { stream, from } => return self.log.connect(*stream, *from).map(Some),
            MirrorRequest::Confirm { stream } => self.log.confirm(*stream, REPLICA_TIMEOUT)?,
            MirrorRequest::Settle => {
                if self.log.pending().is_some_and(|position| !self.log.await_release(position, REPLICA_TIMEOUT)) {
                    return Err(io::Error::other("the replica has not answered yet"));
                }
            }
        }
        Ok(None)
    }

    fn status(&self) -> MirrorStatus {
        let mounted = self.mounts.lock().iter().map(|(name, (folder, _))| (name.clone(), folder.clone())).collect();
        MirrorStatus { mounted, gated: self.gated.lock().clone(), ..self.log.status() }
    }

    fn mount(&self, folders: &Folders) -> io::Result<()> {
        let mut mounts = self.mounts.lock();
        if mounts.iter().map(|(name, (folder, _))| (name, folder)).eq(folders) {
            return Ok(());
        }
        self.log.end(None, "the app has got other volumes");
        mounts.retain(|name, (folder, _)| folders.get(name) == Some(folder));
        for (name, folder) in folders {
            if !mounts.contains_key(name) {
                let mount = Mount::new(name, &self.volumes.join(folder), Arc::clone(&self.log))?;
                mounts.insert(name.clone(), (folder.clone(), mount));
            }
        }
        Ok(())
    }

    fn gate(&self, pid: u32) -> io::Result<()> {
        if self.gated.lock().contains(&pid) {
            return Ok(());
        }
        let (log, gated, (report, opened)) = (Arc::clone(&self.log), Arc::clone(&self.gated), mpsc::channel());
        thread::Builder::new().spawn(move || {
            let gate = match Gate::open(pid) {
                Ok(gate) => gate,
                Err(error) => return drop(report.send(Err(error))),
            };
            gated.lock().insert(pid);
            drop(report.send(Ok(())));
            // Its container could never answer again.
            gate.run(&log).unwrap_or_else(|error| fail(&error));
            gated.lock().remove(&pid);
        })?;
        opened.recv().map_err(io::Error::other)?
    }

    /// Until either side ends. The agent then connects again, and learns why if that is refused.
    fn carry(&self, cursor: &Cursor, connection: &UnixStream) {
        thread::scope(|scope| {
            scope.spawn(|| {
                let _ = self.log.send(cursor, &mut &*connection);
                let _ = connection.shutdown(Shutdown::Both);
            });
            let (mut reports, mut position) = (io::BufReader::new(connection), [0; size_of::<u64>()]);
            while reports.read_exact(&mut position).is_ok()
                && self.log.note_on_replica(cursor, u64::from_be_bytes(position)).is_ok()
            {}
            self.log.disconnect(cursor);
            let _ = connection.shutdown(Shutdown::Both);
        });
    }
}
