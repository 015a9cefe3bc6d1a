//! A mirror and its replica in one process, without agents.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};
use std::{fs, thread};

use pontoon_mirror::rules::{GroupNetwork, rules};
use pontoon_mirror::{Mirror, messages, replica};
use pontoon_model::Hold;
use pontoon_proto::mirror::{MirrorAnswer, MirrorRequest, MirrorStatus};

pub const STREAM: u64 = 1;
pub const STRICT: Option<Hold> = Some(Hold { stream: STREAM, is_strict: true });

/// Each folder in `parent` is a volume.
pub fn roots(parent: &Path) -> BTreeMap<String, PathBuf> {
    let root = |entry: fs::DirEntry| (entry.file_name().into_string().unwrap(), entry.path());
    fs::read_dir(parent).unwrap().map(|entry| root(entry.unwrap())).collect()
}

struct Progress<'a> {
    position: Mutex<Option<u64>>,
    reports: Option<&'a UnixStream>,
}

impl replica::Progress for Progress<'_> {
    fn applied(&self, position: Option<u64>) -> io::Result<()> {
        *self.position.lock().unwrap() = position;
        Ok(())
    }

    fn synced(&self, position: u64) {
        // Fails once the line is cut.
        let _ = self.reports.map(|mut reports| reports.write_all(&position.to_be_bytes()));
    }
}

/// Returns the position at which the stream has ended.
pub fn apply(
    roots: &BTreeMap<String, PathBuf>,
    from: u64,
    stream: &mut (dyn Read + Send),
    reports: Option<&UnixStream>,
) -> io::Result<u64> {
    let progress = Progress { position: Mutex::new(Some(from)), reports };
    replica::apply(roots, from, stream, &progress)?;
    Ok(progress.position.into_inner().unwrap().unwrap())
}

/// Unmounts when it is dropped.
pub struct Source(pub Arc<Mirror>);

impl Source {
    /// Mounts the volumes in `parent`, and begins [`STREAM`] without a hold.
    pub fn start(parent: &Path) -> io::Result<Self> {
        let source = Self(Arc::new(Mirror::start(parent.to_owned())));
        source.ask(MirrorRequest::Mount(roots(parent).into_keys().map(|name| (name.clone(), name)).collect()))?;
        source.ask(MirrorRequest::Hold(None))?;
        source.ask(MirrorRequest::Begin { stream: STREAM })?;
        Ok(source)
    }

    pub fn ask(&self, request: MirrorRequest) -> io::Result<MirrorStatus> {
        self.open(request).map(|(status, _)| status)
    }

    fn open(&self, request: MirrorRequest) -> io::Result<(MirrorStatus, UnixStream)> {
        let ((mut near, far), mirror) = (UnixStream::pair()?, Arc::clone(&self.0));
        thread::spawn(move || mirror.serve(far));
        messages::write(&mut near, &request)?;
        match messages::read(&mut near)?.0 {
            MirrorAnswer::Done(status) => Ok((status, near)),
            MirrorAnswer::Failed { why } => Err(io::Error::other(why)),
        }
    }

    pub fn connect(&self, from: u64) -> io::Result<UnixStream> {
        Ok(self.open(MirrorRequest::Connect { stream: STREAM, from })?.1)
    }

    /// Streams to the volumes in `parent`, over a line with this round trip.
    pub fn replicate(&self, parent: &Path, from: u64, round_trip: Duration) -> io::Result<Line> {
        let (near, roots) = (self.connect(from)?, roots(parent));
        let far = if round_trip.is_zero() { near.try_clone()? } else { delayed(&near, round_trip / 2)? };
        let applying = thread::spawn(move || apply(&roots, from, &mut &far, Some(&far)));
        Ok(Line { near, applying })
    }

    /// Holds the answers from the network namespace of this process.
    pub fn gate(&self, pid: u32, group: Option<GroupNetwork>) -> io::Result<()> {
        self.ask(MirrorRequest::Gate { pid })?;
        let mut restore = Command::new("nsenter");
        restore.args([&format!("--net=/proc/{pid}/ns/net"), "iptables-restore", "--noflush"]);
        let mut restore = restore.stdin(Stdio::piped()).spawn()?;
        restore.stdin.take().unwrap().write_all(rules(group).as_bytes())?;
        restore.wait()?.success().then_some(()).ok_or_else(|| io::Error::other("iptables has failed"))
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        self.ask(MirrorRequest::Exit).unwrap();
    }
}

pub struct Line {
    near: UnixStream,
    applying: thread::JoinHandle<io::Result<u64>>,
}

impl Line {
    /// What is on its way is lost. Returns the position of the replica.
    pub fn cut(self) -> io::Result<u64> {
        self.near.shutdown(Shutdown::Both)?;
        self.until_ended()
    }

    pub fn until_ended(self) -> io::Result<u64> {
        self.applying.join().unwrap()
    }
}

fn delayed(near: &UnixStream, delay: Duration) -> io::Result<UnixStream> {
    let (middle, far) = UnixStream::pair()?;
    for (mut from, mut to) in [(near.try_clone()?, middle.try_clone()?), (middle, near.try_clone()?)] {
        let ((send, parts), end) = (mpsc::channel::<(Instant, Vec<u8>)>(), to.try_clone()?);
        thread::spawn(move || {
            let mut buffer = vec![0; 256 << 10];
            while let Ok(count @ 1..) = from.read(&mut buffer)
                && send.send((Instant::now() + delay, buffer[..count].to_vec())).is_ok()
            {}
            end.shutdown(Shutdown::Both)
        });
        thread::spawn(move || {
            parts.into_iter().try_for_each(|(arrival, bytes)| {
                thread::sleep(arrival.saturating_duration_since(Instant::now()));
                to.write_all(&bytes)
            })
        });
    }
    Ok(far)
}
