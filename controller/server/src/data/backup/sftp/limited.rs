//! For tests: OpenSSH's server on loopback, behind a rule like `ufw limit`.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::data::backup::{Access, Target};

const LOGINS: usize = 5;
const WINDOW: Duration = Duration::from_secs(30);

pub(crate) struct LimitedSshd {
    url: String,
    access: Access,
    _folder: TempDir,
}

impl LimitedSshd {
    pub(crate) fn start() -> Self {
        let (folder, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../hack/sshd.sh");
        let output = Command::new(script).arg(folder.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let (user, address) = (String::from_utf8(output.stdout).unwrap(), listener.local_addr().unwrap());
        let url = format!("sftp://{}@{address}{}/files", user.trim(), folder.path().display());
        let secret_key = Some(std::fs::read_to_string(folder.path().join("key")).unwrap());
        let serve = folder.path().join("serve");
        std::thread::spawn(move || {
            // Those that were refused count too.
            let mut attempts = Vec::<Instant>::new();
            for connection in listener.incoming() {
                attempts.retain(|at| at.elapsed() < WINDOW);
                attempts.push(Instant::now());
                if attempts.len() <= LOGINS {
                    let (socket, mut sshd) = (OwnedFd::from(connection.unwrap()), Command::new("sh"));
                    sshd.arg(&serve).stdin(socket.try_clone().unwrap()).stdout(socket);
                    std::thread::spawn(move || sshd.status());
                }
            }
        });
        Self { url, access: Access { secret_key, ..Access::default() }, _folder: folder }
    }

    pub(crate) fn target(&self) -> Target {
        Target::open(&self.url, &self.access).unwrap()
    }
}
