//! Keeps the connections of an agent that has retired (docs/decisions/0051). The next agent saves its table and its gates in files, and this
//! one follows them, so its connections still end when a link is removed or a member changes its role.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use pontoon_kit::file;
use pontoon_model::{MemberUse, wire};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{Internal, save_changes};

/// A new agent has found out the roles of its members within this time. Before that, its gates are closed and mean nothing.
const SETTLED: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct Retiring {
    pub(crate) begun: CancellationToken,
    /// The next agent has settled.
    replaced: CancellationToken,
    /// Each open connection has a receiver.
    open: watch::Sender<()>,
}

impl Retiring {
    /// The process stays for as long as the result is kept.
    pub(crate) fn hold(&self) -> impl Send + use<> {
        self.open.subscribe()
    }

    /// Ends when a connection should move to the next agent. Only a standby is sure to connect again by itself, and would stay for ever.
    pub(super) async fn until_moved(&self, member: Option<MemberUse>) -> io::Error {
        match member {
            Some(MemberUse::Replicate) => self.replaced.cancelled().await,
            _ => std::future::pending().await,
        }
        io::Error::other("the next agent takes over")
    }
}

impl Internal {
    fn gates_file(&self) -> PathBuf {
        self.file.with_file_name("member-gates")
    }

    /// Whether a servo of this host may open or get a connection.
    pub(crate) fn is_needed(&self) -> bool {
        !self.runtime.endpoints().borrow().is_empty() || self.retirement.open.receiver_count() > 0
    }

    /// For the agents before this one. Never returns.
    pub(super) async fn save_gates(&self) {
        sleep(SETTLED).await;
        let mut gates = self.gates.subscribe();
        gates.mark_changed();
        let warning = "cannot save the roles of the members for an earlier agent that still has connections";
        save_changes(gates, &self.gates_file(), |gates| Ok(serde_json::to_vec(gates)?), warning).await;
    }

    /// Returns when the last connection has ended. An error means that they must be closed.
    pub(crate) async fn follow_successor(&self) -> io::Result<()> {
        let (begun, mut table, mut gates) = (Instant::now(), None, None);
        while begun.elapsed() < SETTLED || self.retirement.open.receiver_count() > 0 {
            if let Some(bytes) = changed(&self.file, &mut table)? {
                self.set_table(wire::decode(bytes).map_err(io::Error::other)?);
            }
            if begun.elapsed() > SETTLED {
                self.retirement.replaced.cancel();
                if let Some(bytes) = changed(&self.gates_file(), &mut gates)? {
                    self.gates.replace(serde_json::from_slice(bytes)?);
                }
            }
            sleep(POLL).await;
        }
        Ok(())
    }
}

/// The content of a file, unless that is `known` or there is no such file.
fn changed<'a>(path: &std::path::Path, known: &'a mut Option<Vec<u8>>) -> io::Result<Option<&'a [u8]>> {
    let found = file::read_if_there(path)?;
    let is_new = found != *known;
    *known = found;
    Ok(known.as_deref().filter(|_| is_new))
}
