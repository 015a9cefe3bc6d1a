//! Stores the last tables on disk, so that a balancer can start and serve while all controllers are down.
//!
//! The file begins with an envelope for the version and the number of routes, followed by one envelope per route: a
//! table may be larger than an envelope, and damage to a single route is detected.

#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use pontoon_kit::{CancellationToken, SealKey, file};
use pontoon_model::wire;
use pontoon_model::wire::{Envelope, Wire, WireError};
use pontoon_model::{EdgeEntry, EdgeTable, Route, RouteVersion};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::table::{List, Table};

const FILE: &str = "routes";
/// The edge table has the same format, but a file of its own because it changes at other times.
const EDGE_FILE: &str = "edge";
/// Suffix for a file that cannot be read.
const DAMAGED: &str = ".damaged";

/// Changes within this time are written together: a deployment of many servos changes the table many times a second,
/// and an SD card takes tens of milliseconds per write.
const MIN_WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Pause after writing a table, as a multiple of the time that it took, so that a large table is not written
/// continuously.
const PAUSE_FACTOR: u32 = 10;
/// Upper limit of that pause.
const MAX_WRITE_INTERVAL: Duration = Duration::from_secs(30);
/// Writing a large table takes half a second of a core, which requests may need. So after this many routes, about half
/// a millisecond's work, the writer pauses.
const ROUTES_PER_PAUSE: usize = 200;
const PAUSE: Duration = Duration::from_millis(2);
/// Size of the write buffer.
const WRITE_BUFFER_BYTES: usize = 64 * 1024;
/// Pause after a failed write (disk full).
const RETRY: Duration = Duration::from_secs(5);

#[wire(kind = 800, level = 1)]
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Header {
    version: RouteVersion,
    routes: u64,
}

/// A row of the file.
#[wire(kind = 801, level = 1)]
#[derive(Debug, Serialize, Deserialize)]
struct RouteRow(Route);

/// Begins the file with the [`EdgeTable`].
#[wire(kind = 802, level = 1)]
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct EdgeHeader {
    version: RouteVersion,
    entries: u64,
}

/// A row of that file. Those of the first release were not sealed.
#[wire(kind = 803, level = 1)]
#[derive(Debug, Serialize, Deserialize)]
struct EntryRow(Arc<EdgeEntry>);

/// A sealed row, because some entries contain private keys of certificates.
#[wire(kind = 804, level = 1, legacy_duplicate)]
#[derive(Debug, Serialize, Deserialize)]
struct SealedEntry {
    /// An envelope with an entry, sealed with the machine's own key.
    entry: Bytes,
}

/// Context for sealing: an entry can be opened only as such.
const SEAL_CONTEXT: &[u8] = b"edge";

#[derive(Debug, Clone)]
pub(crate) struct Store {
    folder: PathBuf,
    /// Seals the edge table.
    key: SealKey,
    /// Incremented with every table that was written.
    written: Arc<watch::Sender<u64>>,
    /// Number of [`WriteDemand`] values.
    awaited: Arc<watch::Sender<usize>>,
}

/// While this exists, tables are written without pause.
pub(crate) struct WriteDemand(Arc<watch::Sender<usize>>);

impl Drop for WriteDemand {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

impl Store {
    /// Uses `folder`, which is created if necessary. Secrets are sealed with `key`.
    pub(crate) fn open(folder: &Path, key: SealKey) -> io::Result<Self> {
        std::fs::create_dir_all(folder)?;
        Ok(Self { folder: folder.to_owned(), key, written: Arc::default(), awaited: Arc::default() })
    }

    /// Deletes the tables, including damaged files, because they contain keys.
    pub(crate) fn forget(&self) -> io::Result<()> {
        for file in [FILE, EDGE_FILE] {
            for name in [file.to_owned(), format!("{file}{DAMAGED}")] {
                match std::fs::remove_file(self.folder.join(name)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Notifies of every table that was written.
    pub(crate) fn watch_written(&self) -> watch::Receiver<u64> {
        self.written.subscribe()
    }

    /// Announces that a table was written, by this process or another.
    pub(crate) fn announce_written(&self) {
        self.written.send_modify(|written| *written += 1);
    }

    /// While the returned value exists, changes are written almost at once, whatever that costs: another process uses
    /// the files to route its remaining requests.
    pub(crate) fn await_writes(&self) -> WriteDemand {
        self.awaited.send_modify(|count| *count += 1);
        WriteDemand(self.awaited.clone())
    }

    /// Waits for `rest`, or only for a moment if another process waits for tables.
    async fn gather(&self, rest: Duration) {
        let mut awaited = self.awaited.subscribe();
        let soon = async {
            let waits = awaited.wait_for(|count| *count > 0).await.is_ok();
            // `self` keeps the sender alive.
            debug_assert!(waits);
            sleep(MIN_WRITE_INTERVAL).await;
        };
        tokio::select! {
            () = sleep(rest) => {}
            () = soon => {}
        }
    }

    /// Reads the table that another process has written. Unlike [`Self::load`], it leaves unreadable files alone.
    pub(crate) fn peek(&self) -> io::Result<Option<Stored>> {
        self.look(FILE, Stored::read)
    }

    /// The same for the edge table.
    pub(crate) fn peek_edge(&self) -> io::Result<Option<EdgeTable>> {
        self.look(EDGE_FILE, |bytes| decode_edge(&bytes, &self.key))
    }

    fn look<T>(&self, file: &str, decode: impl FnOnce(Vec<u8>) -> Result<T, WireError>) -> io::Result<Option<T>> {
        let bytes = file::read_if_there(&self.folder.join(file))?;
        bytes.map(decode).transpose().map_err(io::Error::other)
    }

    /// Loads the last route table. A damaged file is set aside, because the controllers will send the table again.
    pub(crate) fn load(&self) -> io::Result<Option<Stored>> {
        self.read(FILE, Stored::read)
    }

    fn read<T>(&self, file: &str, decode: impl FnOnce(Vec<u8>) -> Result<T, WireError>) -> io::Result<Option<T>> {
        let path = self.folder.join(file);
        let Some(bytes) = file::read_if_there(&path)? else { return Ok(None) };
        match decode(bytes) {
            Ok(table) => Ok(Some(table)),
            Err(error) => {
                let aside = self.folder.join(format!("{file}{DAMAGED}"));
                tracing::error!(%error, "cannot read {}; moved it to {}; starting without it until a controller sends the table again", path.display(), aside.display());
                std::fs::rename(&path, &aside)?;
                Ok(None)
            }
        }
    }

    /// Writes one route after the other, and calls `pause` from time to time.
    fn save(&self, list: &List, pause: impl Fn()) -> io::Result<()> {
        file::replace_with(&self.folder.join(FILE), 0o600, |file| {
            let mut file = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file);
            let header = Header { version: list.version, routes: list.len() as u64 };
            let mut bytes = wire::encode(&header).map_err(io::Error::other)?;
            for (at, route) in (1..).zip(list.routes()) {
                bytes = wire::encode_after(bytes, &RouteRow(route)).map_err(io::Error::other)?;
                file.write_all(&bytes)?;
                bytes.clear();
                if at % ROUTES_PER_PAUSE == 0 {
                    pause();
                }
            }
            file.write_all(&bytes)?;
            file.flush()
        })
    }

    /// Loads the last edge table. A damaged file is set aside.
    pub(crate) fn load_edge(&self) -> io::Result<Option<EdgeTable>> {
        self.read(EDGE_FILE, |bytes| decode_edge(&bytes, &self.key))
    }

    fn save_edge(&self, table: &EdgeTable) -> io::Result<()> {
        let bytes = encode_edge(table, &self.key).map_err(io::Error::other)?;
        file::replace(&self.folder.join(EDGE_FILE), &bytes, 0o600)
    }

    /// Writes the route table after each change until `shutdown`, and then once more if necessary.
    pub(crate) fn keep(self, table: Arc<Table>, shutdown: CancellationToken) -> impl Future<Output = ()> {
        let stopping = shutdown.clone();
        let pause = move || {
            if !stopping.is_cancelled() {
                std::thread::sleep(PAUSE);
            }
        };
        let save = move |store: &Self, table: &Table| match table.list() {
            Some(list) => store.save(&list, &pause).map(|()| Some(list.version)),
            None => Ok(None),
        };
        let (versions, current) = (table.watch(), Table::version);
        self.keep_with(table, versions, current, save, shutdown)
    }

    /// The same for the edge table.
    pub(crate) fn keep_edge(self, table: Arc<Table>, shutdown: CancellationToken) -> impl Future<Output = ()> {
        let save = move |store: &Self, table: &Table| {
            let snapshot = table.edge();
            store.save_edge(&snapshot).map(|()| Some(snapshot.version))
        };
        let (versions, current) = (table.watch_edge(), |table: &Table| *table.watch_edge().borrow());
        self.keep_with(table, versions, current, save, shutdown)
    }

    /// Assumes that the current table is on disk, as of this call, even if the future is polled later.
    fn keep_with(
        self,
        table: Arc<Table>,
        mut versions: watch::Receiver<RouteVersion>,
        current: impl Fn(&Table) -> RouteVersion,
        save: impl Fn(&Self, &Table) -> io::Result<Option<RouteVersion>> + Clone + Send + 'static,
        shutdown: CancellationToken,
    ) -> impl Future<Output = ()> {
        let mut written = *versions.borrow_and_update();
        let mut rest = MIN_WRITE_INTERVAL;
        async move {
            loop {
                tokio::select! {
                    _ = versions.changed() => {}
                    () = shutdown.cancelled() => break,
                }
                // Ends early on shutdown; the last write below includes these changes.
                shutdown.run_until_cancelled(self.gather(rest)).await;
                versions.mark_unchanged();
                let started = Instant::now();
                match self.write(&table, save.clone(), &shutdown).await {
                    Ok(Some(version)) => {
                        written = version;
                        rest = (started.elapsed() * PAUSE_FACTOR).clamp(MIN_WRITE_INTERVAL, MAX_WRITE_INTERVAL);
                        self.announce_written();
                    }
                    // A table is just being received; its last piece triggers another change.
                    Ok(None) => {}
                    Err(error) => {
                        tracing::error!(%error, folder = %self.folder.display(), "cannot write the route table; retrying in {RETRY:?}");
                        versions.mark_changed();
                        let _ = tokio::time::timeout(RETRY, shutdown.cancelled()).await;
                    }
                }
            }
            if written != current(&table)
                && let Err(error) = self.write(&table, save, &shutdown).await
            {
                tracing::error!(%error, "cannot write the route table; the next start begins with an older one");
            }
        }
    }

    async fn write(
        &self,
        table: &Arc<Table>,
        save: impl Fn(&Self, &Table) -> io::Result<Option<RouteVersion>> + Send + 'static,
        shutdown: &CancellationToken,
    ) -> io::Result<Option<RouteVersion>> {
        let (store, table) = (self.clone(), table.clone());
        let work = move || save(&store, &table);
        let is_awaited = shutdown.is_cancelled() || *self.awaited.borrow() > 0;
        if is_awaited {
            return pontoon_kit::spawn_blocking(work).await.map_err(io::Error::other)?;
        }
        pontoon_kit::in_background(work).await?
    }
}

fn encode_edge(table: &EdgeTable, key: &SealKey) -> Result<Vec<u8>, WireError> {
    let mut bytes = wire::encode(&EdgeHeader { version: table.version, entries: table.entries.len() as u64 })?;
    for entry in &table.entries {
        let plain = wire::encode(&EntryRow(entry.clone()))?;
        let sealed = SealedEntry { entry: key.seal(SEAL_CONTEXT, &plain).into() };
        bytes = wire::encode_after(bytes, &sealed)?;
    }
    Ok(bytes)
}

fn decode_edge(bytes: &[u8], key: &SealKey) -> Result<EdgeTable, WireError> {
    let header: EdgeHeader = header_of(bytes)?;
    let (_, first) = Envelope::read(bytes)?;
    // Written before entries were sealed.
    let is_plain = !first.is_empty() && Envelope::read(first)?.0.kind == EntryRow::KIND;
    let entries = if is_plain {
        let rows = rows::<EntryRow>(bytes)?;
        rows.map(|row| row.map(|row| row.0)).collect::<Result<Vec<_>, _>>()?
    } else {
        let open = |SealedEntry { entry }| {
            let opened = key.open(SEAL_CONTEXT, &entry);
            let opened = opened.map_err(|_| WireError::Malformed("it cannot be opened with the key in `tls_dir`"))?;
            row(&opened).map(|(EntryRow(entry), _)| entry)
        };
        let rows = rows::<SealedEntry>(bytes)?;
        rows.map(|row| row.and_then(open)).collect::<Result<Vec<_>, _>>()?
    };
    if entries.len() as u64 != header.entries {
        return Err(WireError::Malformed("the number of entries differs from the header"));
    }
    Ok(EdgeTable { version: header.version, entries })
}

/// A route table that was read and validated. Routes are decoded one by one, because decoded they take several times
/// the memory.
pub(crate) struct Stored {
    header: Header,
    bytes: Vec<u8>,
}

impl Stored {
    fn read(bytes: Vec<u8>) -> Result<Self, WireError> {
        let (header, mut routes) = (header_of::<Header>(&bytes)?, 0);
        for route in rows::<RouteRow>(&bytes)? {
            route?;
            routes += 1;
        }
        if routes != header.routes {
            return Err(WireError::Malformed("the number of routes differs from the header"));
        }
        Ok(Self { header, bytes })
    }

    pub(crate) fn version(&self) -> RouteVersion {
        self.header.version
    }

    pub(crate) fn len(&self) -> u64 {
        self.header.routes
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = Route> {
        // All of them were decoded successfully before.
        rows::<RouteRow>(&self.bytes).into_iter().flatten().map_while(Result::ok).map(|row| row.0)
    }
}

fn header_of<H: Wire>(bytes: &[u8]) -> Result<H, WireError> {
    let (_, rest) = Envelope::read(bytes)?;
    wire::decode(&bytes[..bytes.len() - rest.len()])
}

/// The rows after the header, all of one kind. Ends after the first invalid row.
fn rows<R: Wire>(bytes: &[u8]) -> Result<impl Iterator<Item = Result<R, WireError>>, WireError> {
    let (_, mut rest) = Envelope::read(bytes)?;
    Ok(std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let row = row(rest);
        rest = row.as_ref().map_or(&[][..], |(_, after)| *after);
        Some(row.map(|(row, _)| row))
    }))
}

/// The first row, and the remaining bytes.
fn row<R: Wire>(bytes: &[u8]) -> Result<(R, &[u8]), WireError> {
    let (envelope, after) = Envelope::read(bytes)?;
    Ok((wire::decode_envelope(&envelope)?, after))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pontoon_model::{AppName, ReleaseNumber, RouteServo, RouteTable, Secret, ServoId, SiteName, Traffic};

    fn table() -> RouteTable {
        let route = Route {
            host: "a.b".into(),
            app: AppName::new("a").unwrap(),
            release: Some(ReleaseNumber(2)),
            servos: vec![RouteServo {
                id: ServoId(3),
                site: SiteName::new("s").unwrap(),
                address: "127.0.0.1:8080".parse().unwrap(),
                suspect: true,
            }],
            reason: String::new(),
        };
        RouteTable { version: RouteVersion(5), routes: vec![Arc::new(route)] }
    }

    fn open(folder: &Path) -> Store {
        Store::open(folder, SealKey::generate()).unwrap()
    }

    fn list() -> List {
        let routes = Table::new(SiteName::new("s").unwrap());
        routes.apply_table(&table()).unwrap();
        routes.list().unwrap()
    }

    fn written() -> Vec<u8> {
        let folder = tempfile::tempdir().unwrap();
        open(folder.path()).save(&list(), || ()).unwrap();
        std::fs::read(folder.path().join(FILE)).unwrap()
    }

    fn decode(bytes: &[u8]) -> Result<RouteTable, WireError> {
        Stored::read(bytes.to_vec()).map(whole)
    }

    fn whole(stored: Stored) -> RouteTable {
        RouteTable { version: stored.version(), routes: stored.routes().map(Arc::new).collect() }
    }

    fn loaded(store: &Store) -> Option<RouteTable> {
        store.load().unwrap().map(whole)
    }

    /// Golden bytes: files written by this version must stay readable.
    #[test]
    fn golden_bytes_of_the_file() {
        let hex: String = written().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, GOLDEN);
    }

    const GOLDEN: &str = "b72003010010000000b91aac7d05000000000000000100000000000000b721030100450000009938012c0300000000000000\
        612e62010000000000000061010200000001000000000000000300000000000000010000000000000073000000007f000001901f010000000000000000";

    fn edge() -> EdgeTable {
        let entries = [
            EdgeEntry::Domain { domain: "a.b/c".parse().unwrap(), route: "x.y".to_owned(), strips_prefix: false },
            EdgeEntry::App { app: AppName::new("a").unwrap(), traffic: Traffic::default() },
            EdgeEntry::Keys(vec![Secret("k".to_owned())]),
        ];
        EdgeTable { version: RouteVersion(7), entries: entries.into_iter().map(Arc::new).collect() }
    }

    #[test]
    fn the_edge_table_needs_its_key_and_old_unsealed_files_are_readable() {
        let (key, other) = (SealKey::generate(), SealKey::generate());
        let written = encode_edge(&edge(), &key).unwrap();
        assert_eq!(decode_edge(&written, &key), Ok(edge()));
        assert!(decode_edge(&written, &other).is_err());
        assert!(!written.windows(3).any(|part| part == b"x.y"), "nothing is stored in plain text");
        let plain: Vec<u8> =
            (0..EDGE_GOLDEN.len() / 2).map(|at| u8::from_str_radix(&EDGE_GOLDEN[at * 2..][..2], 16).unwrap()).collect();
        assert_eq!(decode_edge(&plain, &key), Ok(edge()));
        let none = EdgeTable { entries: Vec::new(), ..edge() };
        assert_eq!(decode_edge(&encode_edge(&none, &key).unwrap(), &key), Ok(none));
    }

    const EDGE_GOLDEN: &str = "b72203010010000000177e537f07000000000000000300000000000000b72303010024000000a119157800000000030000000000000061\
        2e6202000000000000002f630300000000000000782e79b72303010052000000c5d9a60601000000010000000000000061000000000000\
        0000000010270000000000000000000000000000000000000080000060ea00000000000000000000000000000000000000000000000000\
        0000000000000000b72303010015000000a4d2ff9703000000010000000000000001000000000000006b";

    #[test]
    fn every_truncation_is_detected() {
        let bytes = written();
        assert_eq!(decode(&bytes), Ok(table()));
        for len in 0..bytes.len() {
            assert!(decode(&bytes[..len]).is_err(), "cut to {len}");
        }
    }

    #[test]
    fn a_damaged_file_is_set_aside_and_not_read_again() {
        let folder = tempfile::tempdir().unwrap();
        let store = open(&folder.path().join("new"));
        assert_eq!(loaded(&store), None);
        store.save(&list(), || ()).unwrap();
        assert_eq!(loaded(&store), Some(table()));
        let path = folder.path().join("new").join(FILE);
        let mut bytes = std::fs::read(&path).unwrap();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(loaded(&store), None);
        assert!(folder.path().join("new").join("routes.damaged").exists());
        assert_eq!(loaded(&store), None);
    }

    /// Each write takes 200 ms here, so it is followed by a pause of two seconds.
    #[tokio::test]
    async fn there_is_no_pause_while_another_process_waits_for_tables() {
        const WRITE: Duration = Duration::from_millis(200);
        let folder = tempfile::tempdir().unwrap();
        let store = open(folder.path());
        let routes = Arc::new(Table::new(SiteName::new("s").unwrap()));
        let save = |_: &Store, table: &Table| {
            std::thread::sleep(WRITE);
            Ok(Some(table.version()))
        };
        let shutdown = CancellationToken::new();
        let keeping = store.clone().keep_with(routes.clone(), routes.watch(), Table::version, save, shutdown.clone());
        let keeper = pontoon_kit::spawn(keeping);
        let mut written = store.watch_written();
        let mut change = async |version: u64, meanwhile: Duration| {
            routes.apply_table(&RouteTable { version: RouteVersion(version), routes: Vec::new() }).unwrap();
            let started = Instant::now();
            tokio::time::timeout(meanwhile, written.changed()).await.ok().map(|_| started.elapsed())
        };
        change(1, PAUSE_FACTOR * WRITE).await.unwrap();
        assert_eq!(change(2, PAUSE_FACTOR * WRITE / 2).await, None, "the writer pauses");
        let awaited = store.await_writes();
        change(3, PAUSE_FACTOR * WRITE / 2).await.expect("the pause ends at once");
        change(4, PAUSE_FACTOR * WRITE / 2).await.expect("there is no pause");
        drop(awaited);
        assert_eq!(change(5, PAUSE_FACTOR * WRITE / 2).await, None, "the writer pauses again");
        shutdown.cancel();
        keeper.await.unwrap();
    }

    #[tokio::test]
    async fn the_newest_table_is_written_at_the_end() {
        let folder = tempfile::tempdir().unwrap();
        let store = open(folder.path());
        let routes = Arc::new(Table::new(SiteName::new("s").unwrap()));
        let shutdown = CancellationToken::new();
        let keeper = pontoon_kit::spawn(store.clone().keep(routes.clone(), shutdown.clone()));
        tokio::task::yield_now().await;
        routes.apply_table(&table()).unwrap();
        shutdown.cancel();
        keeper.await.unwrap();
        assert_eq!(loaded(&store), Some(table()));
    }
}
