//! One run of `ssh`, and the SFTP session in it.

use std::process::Stdio;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use object_store::Result;
use russh_sftp::client::RawSftpSession;
use russh_sftp::client::error::Error as SftpError;
use tempfile::NamedTempFile;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{refused, unavailable};

/// For one request, which may wait behind 2 MiB of others on a slow line, or for the disks of a NAS to spin up.
const REQUEST_TIMEOUT_SECS: u64 = 120;
/// From the end of a session that has not begun to the exit of `ssh`.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Of what `ssh` has printed, in bytes.
const MAX_MESSAGE: u64 = 8 * 1024;
/// The server's name in our own file of known hosts.
const ALIAS: &str = "target";
const NO_PRIVATE_KEY: &str = "the private key cannot be read; give the file without .pub";
const UNREADABLE_KEY: &str = "the private key cannot be read: it has a passphrase, or was not copied completely";

const OPTIONS: [&str; 9] = [
    "BatchMode=yes",
    "IdentitiesOnly=yes",
    "IdentityAgent=none",
    "GlobalKnownHostsFile=/dev/null",
    "CheckHostIP=no",
    "UpdateHostKeys=no",
    "ConnectTimeout=10",
    "ServerAliveInterval=15",
    "LogLevel=ERROR",
];

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Server {
    pub(super) user: String,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) folder: String,
    /// Our private key, as in a file of OpenSSH.
    pub(super) key: String,
    /// Without it, any key is accepted.
    pub(super) host_key: Option<String>,
}

pub(super) struct Connection {
    pub(super) session: RawSftpSession,
    pub(super) host_key: String,
    /// OpenSSH's extensions, which other servers may lack.
    pub(super) can_sync: bool,
    pub(super) can_replace: bool,
    ssh: Mutex<Child>,
}

impl Connection {
    pub(super) const REPLACE: &str = "posix-rename@openssh.com";

    pub(super) async fn open(server: &Server) -> Result<Self> {
        // `ssh` would offer a public key, and blame the server.
        if !server.key.contains("PRIVATE KEY") {
            return Err(refused(NO_PRIVATE_KEY));
        }
        let key = private_file(&server.key)?;
        let known = private_file(&server.host_key.as_ref().map(|key| format!("{ALIAS} {key}\n")).unwrap_or_default())?;
        let mut ssh = command(server, &key, &known).spawn().map_err(|error| {
            refused(format!("ssh cannot be started on this controller ({error}); install openssh-client there"))
        })?;
        let pipes = ssh.stdout.take().zip(ssh.stdin.take()).ok_or_else(|| unavailable("ssh has no pipes"))?;
        let session = RawSftpSession::new(tokio::io::join(pipes.0, pipes.1));
        session.set_timeout(REQUEST_TIMEOUT_SECS);
        let version = tokio::select! {
            version = session.init() => version.ok(),
            _ = ssh.wait() => None,
        };
        let Some(version) = version else { return Err(failure(server, ssh).await) };
        let line = std::fs::read_to_string(&known).map_err(unavailable)?;
        Ok(Self {
            session,
            host_key: line.trim().split_once(' ').map(|(_, key)| key.to_owned()).unwrap_or_default(),
            can_sync: version.extensions.contains_key("fsync@openssh.com"),
            can_replace: version.extensions.contains_key(Self::REPLACE),
            ssh: Mutex::new(ssh),
        })
    }

    /// It may be on a disk that is not mounted, so it is never created, and must not pass for an empty one.
    pub(super) async fn check_folder(&self, folder: &str) -> Result<()> {
        let why = match self.session.stat(folder).await {
            Ok(_) => return Ok(()),
            Err(SftpError::Status(status)) => status.error_message,
            Err(error) => return Err(unavailable(format!("the connection has broken: {error}"))),
        };
        let top = self.top_folders().await.map(|names| format!(". Over SFTP, its top folders are {names}"));
        let advice = format!("create it on the server, or correct its path{}", top.unwrap_or_default());
        Err(refused(format!("the folder {folder} cannot be opened ({why}); {advice}")))
    }

    /// A NAS shows its shares there, and not the paths that its shell has.
    async fn top_folders(&self) -> Option<String> {
        const MOST: usize = 25;
        let handle = self.session.opendir("/").await.ok()?.handle;
        let listed = self.session.readdir(&handle).await;
        self.session.close(handle).await.ok()?;
        let folders = listed.ok()?.files.into_iter().filter(|one| one.attrs.is_dir() && !one.filename.starts_with('.'));
        let mut names =
            Vec::from_iter(folders.map(|one| format!("/{:.40}", one.filename.replace(char::is_control, " "))));
        names.sort();
        let more = if names.len() > MOST { " and others" } else { "" };
        names.chunks(MOST).next().map(|first| first.join(", ") + more)
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.ssh.lock().unwrap_or_else(PoisonError::into_inner).try_wait(), Ok(None))
    }
}

/// `ssh` reads keys only from files. This one is in memory where the system has such a folder.
fn private_file(content: &str) -> Result<NamedTempFile> {
    let file = NamedTempFile::new_in("/dev/shm").or_else(|_| NamedTempFile::new());
    file.and_then(|file| std::fs::write(&file, content).map(|()| file)).map_err(unavailable)
}

fn command(server: &Server, key: &NamedTempFile, known: &NamedTempFile) -> Command {
    let strict = if server.host_key.is_some() { "yes" } else { "accept-new" };
    let own = [
        format!("StrictHostKeyChecking={strict}"),
        format!("UserKnownHostsFile={}", known.path().display()),
        format!("HostKeyAlias={ALIAS}"),
    ];
    let mut command = Command::new("ssh");
    command.args(["-F", "/dev/null", "-p", &server.port.to_string(), "-l", &server.user, "-i"]).arg(key.path());
    command.args(OPTIONS.into_iter().chain(own.iter().map(String::as_str)).flat_map(|option| ["-o", option]));
    command.args(["-s", "--", &server.host, "sftp"]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

/// Why no session has begun.
async fn failure(server: &Server, mut ssh: Child) -> object_store::Error {
    let mut bytes = Vec::new();
    if let Some(stderr) = ssh.stderr.take() {
        // What it has printed until then is enough.
        let _ = timeout(EXIT_TIMEOUT, stderr.take(MAX_MESSAGE).read_to_end(&mut bytes)).await;
    }
    let said = String::from_utf8_lossy(&bytes);
    if said.contains("Host key verification failed") {
        refused(
            "the server shows another host key than before; if it was reinstalled, give its new key with --host-key",
        )
    } else if said.contains("Load key") {
        refused(UNREADABLE_KEY)
    } else if said.contains("Permission denied") {
        refused(format!(
            "the server refuses the key; it must have no passphrase, and be in the authorized keys of {}",
            server.user
        ))
    } else {
        unavailable(said.trim().lines().last().unwrap_or("the server does not start an SFTP session"))
    }
}

#[cfg(test)]
impl super::Sftp {
    /// Talks to OpenSSH's server directly, without SSH. Its key is empty, so a login would fail.
    pub(in crate::data::backup) async fn local(folder: &std::path::Path) -> Self {
        let mut command = Command::new("/usr/lib/openssh/sftp-server");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut server = command.spawn().expect("`make test` installs openssh-sftp-server");
        let session = RawSftpSession::new(tokio::io::join(server.stdout.take().unwrap(), server.stdin.take().unwrap()));
        session.init().await.unwrap();
        let connection =
            Connection { session, host_key: String::new(), can_sync: true, can_replace: true, ssh: Mutex::new(server) };
        let access = super::Access { secret_key: Some(String::new()), ..Default::default() };
        let sftp = Self::open(&format!("sftp://me@localhost{}", folder.display()), &access).unwrap();
        super::shared::login_of(&sftp.server).lock().await.keep(connection);
        sftp
    }
}
