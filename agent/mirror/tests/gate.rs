//! The gate, before a server in a network namespace of its own.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use pontoon_model::Hold;
use pontoon_proto::mirror::MirrorRequest;

use crate::Folders;
use crate::pair::{STREAM, STRICT, Source};

const SERVER: &str = "192.0.2.1:80";
/// An answer that has not come by then counts as held.
const HELD: Duration = Duration::from_millis(700);
const PATIENCE: Duration = Duration::from_secs(30);

/// Lasts as long as its process, which ends with its input.
struct Namespace(Child);

impl Namespace {
    fn new() -> Self {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-c", "echo; cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = unshare.spawn().unwrap();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
        Self(process)
    }

    fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let inside = || {
            setns(File::open(format!("/proc/{}/ns/net", self.0.id())).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
            work()
        };
        thread::scope(|scope| scope.spawn(inside).join().unwrap())
    }

    fn shell(&self, script: &str) {
        assert!(self.run(|| Command::new("sh").args(["-ec", script]).status()).unwrap().success(), "{script}");
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        self.0.wait().unwrap();
    }
}

/// A server that creates the file that a line names, if any, and then echoes the line.
struct Scene {
    source: Source,
    copy: PathBuf,
    clients: Namespace,
    _server: Namespace,
    _folders: Folders,
}

impl Scene {
    fn start(hold: Option<Hold>) -> Option<Self> {
        let folders = Folders::new()?;
        let (mounted, server, clients) = (folders.get("mounted"), Namespace::new(), Namespace::new());
        let link = format!("ip link add near type veth peer far netns {}", clients.0.id());
        server.shell(&format!("{link}; ip address add 192.0.2.1/24 dev near; ip link set near up"));
        clients.shell("ip address add 192.0.2.2/24 dev far; ip link set far up");
        let source = Source::start(&mounted).unwrap();
        source.gate(server.0.id(), None).unwrap();
        source.ask(MirrorRequest::Hold(hold)).unwrap();
        let listener = server.run(|| TcpListener::bind(SERVER)).unwrap();
        thread::spawn(move || listener.incoming().for_each(|client| serve(&client.unwrap(), &mounted)));
        Some(Self { source, copy: folders.get("copy"), clients, _server: server, _folders: folders })
    }

    fn connect(&self) -> Client {
        Client(BufReader::new(self.clients.run(|| TcpStream::connect(SERVER)).unwrap()))
    }
}

fn serve(mut client: &TcpStream, parent: &Path) {
    for line in BufReader::new(client).lines().map_while(Result::ok) {
        if !line.is_empty() {
            fs::write(parent.join(&line), &line).unwrap();
        }
        client.write_all(format!("{line}\n").as_bytes()).unwrap();
    }
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn send(&mut self, line: &str) -> &mut Self {
        self.0.get_ref().write_all(format!("{line}\n").as_bytes()).unwrap();
        self
    }

    fn is_answered(&mut self, timeout: Duration) -> bool {
        self.0.get_ref().set_read_timeout(Some(timeout)).unwrap();
        match self.0.read_line(&mut String::new()) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => false,
            read => read.unwrap() > 0,
        }
    }
}

#[test]
fn an_answer_leaves_only_when_the_replica_has_the_writes_before_it() {
    let Some(scene) = Scene::start(STRICT) else { return };
    let line = scene.source.replicate(&scene.copy, 0, Duration::from_millis(20)).unwrap();
    let mut client = scene.connect();
    for name in (0..20).map(|number| format!("{}/{number}", ["a", "b"][number % 2])) {
        assert!(client.send(&name).is_answered(PATIENCE));
        assert_eq!(fs::read_to_string(scene.copy.join(&name)).unwrap(), name);
    }

    let position = line.cut().unwrap();
    assert!(client.send("").is_answered(PATIENCE), "a read needs no replica while nothing is pending");
    assert!(!client.send("a/late").is_answered(HELD));
    let _line = scene.source.replicate(&scene.copy, position, Duration::ZERO).unwrap();
    assert!(client.is_answered(PATIENCE) && scene.copy.join("a/late").exists());
}

#[test]
fn without_a_hold_an_answer_leaves_before_the_replica_has_its_write() {
    let Some(scene) = Scene::start(None) else { return };
    assert!(scene.connect().send("a/lost").is_answered(PATIENCE) && !scene.copy.join("a/lost").exists());
}

#[test]
fn only_orders_end_a_strict_hold_also_after_its_stream_has_ended() {
    let Some(scene) = Scene::start(STRICT) else { return };
    let mut client = scene.connect();
    assert!(!client.send("a/first").is_answered(HELD));
    scene.source.ask(MirrorRequest::End { stream: STREAM, why: "a test".into() }).unwrap();
    assert!(!client.is_answered(Duration::from_secs(8)), "longer than any other hold lasts");
    scene.source.ask(MirrorRequest::Hold(None)).unwrap();
    assert!(client.is_answered(PATIENCE));
}

#[test]
fn any_other_hold_ends_by_itself_and_for_good() {
    let hold = Some(Hold { stream: STREAM, is_strict: false });
    let Some(scene) = Scene::start(hold) else { return };
    let mut client = scene.connect();
    assert!(!client.send("a/first").is_answered(HELD) && client.is_answered(PATIENCE));
    let status = scene.source.ask(MirrorRequest::Hold(hold)).unwrap();
    assert_eq!((status.hold, status.stream), (None, None));
}
