//! Real transfers between folders of this machine, with real tunnels.

mod archives;
mod capture;
mod serials;
mod snapshots;
mod streams;
mod updates;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use pontoon_proto::volumes::Folders;
use pontoon_proto::{Transfer, Tunnel, TunnelPart};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::Volumes;
use crate::runtime::fake::FakeRuntime;

/// Names, kinds, owners, modes, links, times and attributes that are easy to get wrong.
const ODD_FILES: &str = r#"mkdir -m 700 private empty; echo 1 >private/a; ln private/a b; ln -s /etc outside; ln -s ../gone dangling
    echo 2 >"$(printf 'odd \377\n "na\\me')"; echo 3 >"$(printf '%0200d' 0)"; touch -d 2001-02-03 .removed; chmod 400 b
    mkdir -m 3775 shared; echo 4 >shared/tool; [ "$(id -u)" != 0 ] || chown 1234:5678 shared/tool; chmod 6755 shared/tool
    mkdir a a-b; echo 5 >a/z; echo 6 >a.b; head -c 300000 /dev/urandom >random
    echo start >sparse; truncate -s 20M sparse; echo end >>sparse
    python3 -c 'import os; os.setxattr("random", "user.tag", b"\xff\0x"); os.setxattr("sparse", "user.lines", b"1\n2"); os.setxattr("shared", "user.empty", b"")'"#;

fn sh(folder: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout.escape_ascii().to_string().replace("\\n", "\n")
}

/// Everything that a copy must keep.
fn listing(folder: &Path) -> String {
    let script = r"{ find . -printf '%p %y %m %U:%G %n %Ts %l\n'; find . -type f -exec md5sum {} +
        find . -type f -size +10M -printf '%p holes %S\n' | cut -d. -f1,2 | sed 's/holes 0.*/has holes/'; } | sort";
    sh(folder, script) + &attributes(folder, Path::new("."))
}

/// The extended attributes of `path` in `root` and of everything below it, one per line.
fn attributes(root: &Path, path: &Path) -> String {
    let (full, mut lines) = (root.join(path), String::new());
    let (mut names, mut value) = (vec![0; 4096], vec![0; 4096]);
    let len = rustix::fs::llistxattr(&full, &mut names[..]).unwrap();
    let names = names[..len].split(|byte| *byte == 0).filter(|name| !name.is_empty());
    for name in BTreeSet::from_iter(names) {
        let len = rustix::fs::lgetxattr(&full, name, &mut value[..]).unwrap();
        lines += &format!("{path:?} {} {}\n", name.escape_ascii(), value[..len].escape_ascii());
    }
    if full.symlink_metadata().unwrap().is_dir() {
        for name in BTreeSet::from_iter(full.read_dir().unwrap().map(|entry| entry.unwrap().file_name())) {
            lines += &attributes(root, &path.join(name));
        }
    }
    lines
}

/// Until files that were just written have a stamp, which depends on the clock alone.
fn settle() {
    std::thread::sleep(3 * super::capture::TICK);
}

/// An agent whose app `shop` has no servos.
struct Host {
    volumes: Volumes,
    folder: TempDir,
}

impl Host {
    fn new() -> Self {
        let (folder, runtime) = (tempfile::tempdir().unwrap(), Arc::new(FakeRuntime::new([127, 0, 0, 1].into())));
        let volumes =
            Volumes::new("a".parse().unwrap(), folder.path().join("volumes"), runtime, CancellationToken::new());
        Self { volumes, folder }
    }

    /// One with a volume of generation 1, in which `script` has run.
    fn with(script: &str) -> Self {
        let host = Self::new();
        pontoon_kit::file::make_private_folder(&host.volumes.root).unwrap();
        std::fs::create_dir_all(host.volume(1)).unwrap();
        host.sh(script);
        host
    }

    fn volume(&self, generation: u64) -> PathBuf {
        self.folder.path().join("volumes").join(&folders(generation)["data"])
    }

    fn sh(&self, script: &str) -> String {
        let printed = sh(&self.volume(1), script);
        settle();
        printed
    }

    async fn open(&self, transfer: Transfer) -> io::Result<Tunnel> {
        let (near, far) = Tunnel::pair();
        pontoon_kit::spawn(self.volumes.clone().serve(transfer, far));
        near.accepted().await
    }

    async fn output(&self, transfer: Transfer) -> io::Result<Vec<u8>> {
        let (mut tunnel, mut all) = (self.open(transfer).await?, Vec::new());
        while let Some(data) = tunnel.receiver.data().await? {
            all.extend(data);
        }
        Ok(all)
    }
}

fn folders(generation: u64) -> Folders {
    [("data".to_owned(), format!("shop/data.{generation}"))].into()
}

/// Sends `bytes`, and waits for the result.
async fn feed(mut tunnel: Tunnel, bytes: &[u8]) -> io::Result<()> {
    let sending = async {
        for part in
            bytes.chunks(50_000).map(|part| TunnelPart::Data(Bytes::copy_from_slice(part))).chain([TunnelPart::End])
        {
            // The answer says why.
            let _ = tunnel.sender.send(part).await;
        }
    };
    tokio::join!(sending, tunnel.receiver.data()).1.map(drop)
}

/// A seeded shell script of a few changes, some of which fail.
fn random_changes(random: &mut impl rand::RngExt) -> String {
    let path = |random: &mut dyn FnMut(usize) -> usize| {
        (0..=random(2)).map(|_| ["a", "b", "a.b"][random(3)]).collect::<Vec<_>>().join("/")
    };
    let mut number = |below: usize| random.random_range(0..below);
    let mut script = String::from("set +e; exec 2>/dev/null\n");
    for _ in 0..=number(8) {
        let (one, other, size, offset) = (path(&mut number), path(&mut number), number(200_000), number(100_000));
        script += &match number(11) {
            0 | 1 => format!("mkdir -p {one}"),
            2 | 3 => format!("head -c {size} /dev/urandom >{one}"),
            4 => format!("echo {size} | dd of={one} bs=1 seek={offset} conv=notrunc"),
            5 => format!("truncate -s {size} {one}"),
            6 => format!("rm -r {one}"),
            7 => format!("mv -T {one} {other}"),
            8 => format!("[ -L {one} ] || ln -f {one} {other}"),
            9 => format!("rm -r {one}; ln -s a {one}"),
            _ => format!("chmod 7{}0 {one}", number(8)),
        };
        script.push('\n');
    }
    script + "true"
}
