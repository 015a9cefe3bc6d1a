//! A folder on an SFTP server as a backup target. OpenSSH's `ssh` makes the connection, and a library speaks SFTP over it.

mod connection;
mod files;
#[cfg(test)]
pub(super) mod limited;
mod shared;
mod store;

use std::fmt;
use std::sync::Arc;

use object_store::path::Path;
use reqwest::Url;
use tokio::sync::Mutex;

use super::Access;
use connection::{Connection, Server};

pub(super) const SCHEME: &str = "sftp://";

/// Takes the [`shared`] connection to its server with the first request.
#[derive(Clone)]
pub(super) struct Sftp {
    server: Arc<Server>,
    connection: Arc<Mutex<Option<Arc<Connection>>>>,
}

impl Sftp {
    /// Does not connect.
    pub(super) fn open(url: &str, access: &Access) -> Result<Self, String> {
        let form = || {
            format!(
                "write {SCHEME}USER@HOST/FOLDER, with :PORT after the host, and /~/FOLDER for one in the user's home"
            )
        };
        let parsed = Url::parse(url).map_err(|_| form())?;
        if parsed.password().is_some() {
            return Err("a password cannot be used; give a private key with --identity".into());
        }
        let (user, host) = (parsed.username(), parsed.host_str().unwrap_or_default().trim_matches(['[', ']']));
        let is_plain = |word: &str| {
            let fits = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
            !word.is_empty() && !word.starts_with('-') && word.chars().all(fits)
        };
        // As it was typed: the parser would encode spaces.
        let folder = url[SCHEME.len()..].split_once('/').map(|(_, folder)| folder.trim_end_matches('/'));
        let Some(folder) = folder.filter(|_| is_plain(user) && is_plain(host)) else { return Err(form()) };
        let key = access.secret_key.as_deref().ok_or("it needs a private key; give its file with --identity")?;
        let host_key = access.host_key.as_deref().map(str::trim);
        if host_key.is_some_and(|key| key.split(' ').count() < 2 || key.contains(char::is_control)) {
            return Err("the host key must be one line, such as `ssh-ed25519 AAAA…`".into());
        }
        let server = Server {
            user: user.to_owned(),
            host: host.to_owned(),
            port: parsed.port().unwrap_or(22),
            folder: folder.strip_prefix('~').map_or_else(|| format!("/{folder}"), |rest| format!(".{rest}")),
            // OpenSSH reads no key with CRLF, or without the last line end.
            key: key.trim().lines().map(|line| format!("{line}\n")).collect(),
            host_key: host_key.map(str::to_owned),
        };
        Ok(Self { server: Arc::new(server), connection: Arc::default() })
    }

    /// The key that the server has shown, as in `ssh-ed25519 AAAA…`.
    pub(super) async fn host_key(&self) -> object_store::Result<String> {
        Ok(self.connect().await?.host_key.clone())
    }

    async fn connect(&self) -> object_store::Result<Arc<Connection>> {
        let mut known = self.connection.lock().await;
        if let Some(open) = known.as_ref().filter(|connection| connection.is_open()) {
            return Ok(Arc::clone(open));
        }
        let mut connection = shared::connection(&self.server, None).await?;
        let mut checked = connection.check_folder(&self.server.folder).await;
        // It may have broken while nobody used it.
        if matches!(checked, Err(object_store::Error::Generic { .. })) {
            connection = shared::connection(&self.server, Some(&connection)).await?;
            checked = connection.check_folder(&self.server.folder).await;
        }
        checked.map(|()| Arc::clone(known.insert(connection)))
    }

    /// The server's name for a file.
    fn name(&self, path: &Path) -> String {
        format!("{}/{path}", self.server.folder.trim_end_matches('/'))
    }
}

impl fmt::Display for Sftp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}", self.server.host)
    }
}

/// Without the key.
impl fmt::Debug for Sftp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// What may pass.
fn unavailable(why: impl ToString) -> object_store::Error {
    object_store::Error::Generic { store: "SFTP", source: why.to_string().into() }
}

/// What somebody must change.
fn refused(why: impl ToString) -> object_store::Error {
    object_store::Error::NotSupported { source: why.to_string().into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(url: &str) -> Result<Sftp, String> {
        Sftp::open(url, &Access { secret_key: Some("one\r\ntwo".into()), ..Access::default() })
    }

    #[test]
    fn a_folder_is_absolute_or_in_the_home() {
        for (url, host, port, name) in [
            ("sftp://me@nas/volume1/my backups/", "nas", 22, "/volume1/my backups/a/b"),
            ("sftp://u1-sub2@box.example.org:23/~/pontoon", "box.example.org", 23, "./pontoon/a/b"),
            ("sftp://me@[2001:db8::5]/", "2001:db8::5", 22, "/a/b"),
        ] {
            let sftp = open(url).unwrap();
            assert_eq!((&*sftp.server.host, sftp.server.port, &*sftp.name(&"a/b".into())), (host, port, name));
            assert_eq!(sftp.server.key, "one\ntwo\n");
        }
    }

    #[test]
    fn what_ssh_could_take_for_an_option_is_refused() {
        for url in
            ["sftp://nas/backups", "sftp://me@nas", "sftp://me@nas:backups/a", "sftp://-oX@nas/a", "sftp://me@-oX/a"]
        {
            assert!(open(url).is_err_and(|why| why.starts_with("write sftp://")), "{url}");
        }
    }
}
