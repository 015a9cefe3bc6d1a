//! One connection to each server for this whole process, since servers limit logins: `ufw limit` to five in 30 s, and a
//! Storage Box to ten at once.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use object_store::{Error, Result};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::connection::{Connection, Server};
use super::unavailable;

/// After this, a connection gets no new users, and ends with its last. That closes the files of cancelled requests, and
/// shows whether the key still works.
const LIFETIME: Duration = Duration::from_secs(10 * 60);
/// After a server was not reached. Retries must stay below its limit, or they would keep us locked out.
const PAUSE: Duration = Duration::from_secs(8);

static LOGINS: std::sync::Mutex<BTreeMap<Arc<Server>, Arc<Mutex<Login>>>> = std::sync::Mutex::new(BTreeMap::new());

/// The result of the last attempt, and until when it stands for others.
#[derive(Default)]
pub(super) struct Login(Option<(Instant, Result<Weak<Connection>, String>)>);

impl Login {
    fn current(&self) -> Option<&Result<Weak<Connection>, String>> {
        self.0.as_ref().filter(|(until, _)| Instant::now() < *until).map(|(_, result)| result)
    }

    pub(super) fn keep(&mut self, connection: Connection) -> Arc<Connection> {
        let connection = Arc::new(connection);
        self.0 = Some((Instant::now() + LIFETIME, Ok(Arc::downgrade(&connection))));
        // In a task, so that it ends with the runtime that drives it.
        let kept = Arc::clone(&connection);
        pontoon_kit::spawn(async move {
            sleep(LIFETIME).await;
            drop(kept);
        });
        connection
    }
}

pub(super) fn login_of(server: &Arc<Server>) -> Arc<Mutex<Login>> {
    let mut logins = LOGINS.lock().unwrap_or_else(PoisonError::into_inner);
    logins.retain(|_, login| Arc::get_mut(login).is_none_or(|unused| unused.get_mut().current().is_some()));
    Arc::clone(logins.entry(Arc::clone(server)).or_default())
}

/// Any but the `broken` one.
pub(super) async fn connection(server: &Arc<Server>, broken: Option<&Arc<Connection>>) -> Result<Arc<Connection>> {
    let mut login = login_of(server).lock_owned().await;
    let known = login.current().cloned().transpose().map_err(unavailable)?.and_then(|known| known.upgrade());
    let works = |known: &Arc<Connection>| known.is_open() && broken.is_none_or(|broken| !Arc::ptr_eq(known, broken));
    if let Some(known) = known.filter(works) {
        return Ok(known);
    }
    let opened = Connection::open(server).await;
    if let Err(Error::Generic { source, .. }) = &opened {
        login.0 = Some((Instant::now() + PAUSE, Err(source.to_string())));
    }
    opened.map(|connection| login.keep(connection))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures_util::future::join_all;

    use super::super::Sftp;
    use super::*;
    use crate::data::backup::{Access, Target, TargetError};

    fn open(url: &str, key: &str) -> Target {
        Target::open(url, &Access { secret_key: Some(key.into()), ..Access::default() }).unwrap()
    }

    fn local(folder: &Path) -> Target {
        open(&format!("sftp://me@localhost{}", folder.display()), "")
    }

    #[tokio::test]
    async fn two_thousand_uses_of_a_target_need_no_second_login() {
        let folder = tempfile::tempdir().unwrap();
        Sftp::local(folder.path()).await;
        local(folder.path()).put("chunk", "WAL".into()).await.unwrap();
        for _ in 0..2_000 {
            assert_eq!(local(folder.path()).get("chunk").await, Ok(Some("WAL".into())));
        }
    }

    #[tokio::test]
    async fn a_folder_that_has_gone_since_the_login_is_not_taken_for_an_empty_one() {
        let folder = tempfile::tempdir().unwrap();
        Sftp::local(folder.path()).await;
        assert_eq!(local(folder.path()).files().await, Ok(vec![]));
        std::fs::remove_dir(&folder).unwrap();
        let error = local(folder.path()).files().await.unwrap_err();
        assert!(matches!(&error, TargetError::Refused(why) if why.contains(" /etc, ")), "{error:?}");
    }

    #[tokio::test]
    async fn a_broken_connection_leads_to_a_new_login() {
        let folder = tempfile::tempdir().unwrap();
        Sftp::local(folder.path()).await.connect().await.unwrap().session.close_session().unwrap();
        let error = local(folder.path()).files().await.unwrap_err().to_string();
        assert!(error.contains("the private key cannot be read"), "{error}");
    }

    #[tokio::test]
    async fn a_server_that_hangs_up_is_dialled_once_for_all_who_wait() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("sftp://me@{}/backups", listener.local_addr().unwrap());
        let dialled = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&dialled);
        pontoon_kit::spawn(async move {
            while let Ok(_client) = listener.accept().await {
                counted.fetch_add(1, Ordering::SeqCst);
            }
        });
        let results = join_all((0..10).map(async |_| open(&url, "PRIVATE KEY").files().await)).await;
        assert!(results.iter().all(|result| matches!(result, Err(TargetError::Unavailable(_)))), "{results:?}");
        assert_eq!(dialled.load(Ordering::SeqCst), 1);
    }
}
