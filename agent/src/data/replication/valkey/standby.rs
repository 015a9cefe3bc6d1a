//! The steps of a standby. Valkey itself decides whether it can continue, or needs a whole copy.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use pontoon_model::{MemberState, WalPosition};
use tokio::time::Instant;

use super::server::{Info, Origin};
use super::{PROGRESS_EVERY, QUICK, Role, STEADY, Step, down};

/// The primary sends a heartbeat several times a second. Valkey counts in whole seconds.
const SILENT_SECS: u64 = 2;
/// How old an offset is when a standby stores it. By then the primary has stored a later one, also on a busy disk.
const PROGRESS_DELAY: Duration = PROGRESS_EVERY.saturating_mul(3);

#[derive(Default)]
pub(super) struct Following {
    /// Whether it has connected as a voter, and with which password.
    connected_as: Option<(bool, String)>,
    /// Whether its files are a copy of this primary.
    has_copy: bool,
    /// The offset that it stores next, and when it had that.
    progress: Option<(Instant, u64)>,
}

impl Step<'_> {
    pub(super) async fn detach(&mut self) -> io::Result<(Role, Duration)> {
        self.outputs.close();
        if self.server.info().await?.is_on("loading") {
            return Ok(self.starting());
        }
        self.server.detach().await?;
        self.server.let_in(&BTreeSet::new(), self.orders).await?;
        let info = self.server.info().await?;
        // A single server starts as a primary, so after a restart its offset means nothing.
        let process = info.field("run_id").unwrap_or_default();
        if self.orders.standalone && self.server.shell.call(&["has_led", process]).await? != "t" {
            return Ok(down("it is being restarted as a standby"));
        }
        let stored = self.server.origin().await?;
        let is_saving_copy = info.is_saving() && !stored.is_some_and(|origin| origin.is_primary);
        if is_saving_copy && info.field("aof_last_bgrewrite_status") == Some("ok") {
            return Ok(self.starting());
        }
        let Some(origin) = self.newest_origin(stored, &info).await? else {
            if self.orders.votes {
                return Ok((Role::Stopped(MemberState::Broken { why: "its data is gone".into() }), Duration::ZERO));
            }
            self.outputs.report(MemberState::Copying);
            return Ok((Role::Following(Following::default()), STEADY));
        };
        let state =
            MemberState::Detached { position: position(origin, info.offset()?), newest_timeline: origin.timeline };
        self.outputs.report_with_progress(state, self.server.progress().await?);
        Ok((Role::Detached, Duration::ZERO))
    }

    /// It confirms writes as soon as it is synchronized, which may be before [`Self::follow`] has noticed.
    async fn newest_origin(&mut self, stored: Option<Origin>, info: &Info) -> io::Result<Option<Origin>> {
        let is_newer = |timeline: &u32| !info.is_saving() && stored.is_none_or(|origin| origin.timeline < *timeline);
        let Some(timeline) = self.server.synchronized_timeline(info).await?.filter(is_newer) else { return Ok(stored) };
        let origin = Origin { timeline, is_primary: false };
        self.server.note_origin(origin).await?;
        Ok(Some(origin))
    }

    pub(super) async fn follow(&mut self, mut following: Following) -> io::Result<(Role, Duration)> {
        if !self.orders.has_primary() {
            return Ok((Role::Unknown, STEADY));
        }
        let wanted = Some((self.orders.votes, self.orders.password.clone()));
        if following.connected_as != wanted && !self.server.info().await?.is_on("loading") {
            self.server.follow(self.orders).await?;
            following.connected_as = wanted;
            return Ok((Role::Following(following), 5 * QUICK));
        }
        let info = self.server.info().await?;
        if info.is_primary() {
            return Err(io::Error::other("it was promoted outside Pontoon"));
        }
        let is_copying = info.is_on("master_sync_in_progress") || info.is_on("loading");
        following.has_copy &= !is_copying;
        let silence = info.field("master_last_io_seconds_ago").and_then(|seconds| seconds.parse::<u64>().ok());
        let state = if is_copying || (info.is_saving() && !following.has_copy) {
            MemberState::Copying
        } else if info.field("master_link_status") == Some("up") && silence.is_some_and(|secs| secs < SILENT_SECS) {
            MemberState::Streaming
        } else {
            MemberState::Connecting
        };
        if state == MemberState::Streaming && !std::mem::replace(&mut following.has_copy, true) {
            self.server.note_origin(Origin { timeline: self.orders.term.timeline, is_primary: false }).await?;
            self.server.shell.call(&["copy_settings"]).await?;
        }
        if state == MemberState::Streaming {
            if let Some((_, offset)) = following.progress.take_if(|(at, _)| at.elapsed() > PROGRESS_DELAY) {
                self.server.note_progress(offset).await?;
            }
            following.progress.get_or_insert((Instant::now(), info.offset()?));
        }
        self.outputs.report(state);
        Ok((Role::Following(following), STEADY))
    }
}

/// A restart forgets the offset, and may lose the last second. So such a server comes after one that has kept running,
/// and a former primary before its standby.
fn position(origin: Origin, offset: u64) -> WalPosition {
    let least = if origin.is_primary { WalPosition::RESTARTED_PRIMARY } else { 0 };
    WalPosition { timeline: origin.timeline, lsn: offset.max(least) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_that_has_restarted_loses_against_a_standby_that_has_not() {
        let ranked = [(1, true, 900), (2, false, 1), (2, true, 0), (2, false, 40), (2, true, 50)]
            .map(|(timeline, is_primary, offset)| position(Origin { timeline, is_primary }, offset));
        assert!(ranked.is_sorted_by(|lower, higher| lower < higher), "{ranked:?}");
    }
}
