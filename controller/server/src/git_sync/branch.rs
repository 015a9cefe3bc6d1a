//! Deploys the newest commit of the connected branch, one at a time. Commits that arrive meanwhile are skipped, except the last.

use pontoon_core::command::GitNote;
use pontoon_model::git::{Attempt, Outcome};

use super::attempt::{FETCHED, advanced, conclude, is_unchanged, url_of};
use super::task::Watcher;
use crate::rest::error::{ApiError, ApiResult};

impl Watcher {
    pub(super) async fn check_branch(&mut self) -> ApiResult<()> {
        let state = self.connection.api.cluster.feed.snapshot();
        if let Some(attempt) = self.connection.row()?.head.as_ref().and_then(|head| advanced(&state, head)) {
            self.connection.note(GitNote::Head(attempt)).await?;
        }
        // A forge whose API fails does not hold up a deploy.
        let reported = self.report_head().await;
        self.deploy_head().await?;
        reported?;
        self.report_head().await
    }

    async fn deploy_head(&mut self) -> ApiResult<()> {
        let row = self.connection.row()?;
        let (branch, before) = (row.branch(), row.head.as_ref());
        if before.is_some_and(|before| before.outcome == Outcome::Deploying) {
            return Ok(());
        }
        let tip = self.checkout.tips(&[branch]).await?.remove(branch).ok_or_else(|| {
            ApiError::conflict(format!(
                "the repository no longer has the branch {branch}; push it again, or choose another with `pontoon git connect --branch`"
            ))
        })?;
        if before.is_some_and(|before| row.has_tried(before, &tip)) {
            return Ok(());
        }
        self.checkout.fetch(&[(&format!("refs/heads/{branch}"), FETCHED)], 1).await?;
        let mut attempt = self.fetched(&row).await?;
        if before.is_some_and(|before| is_unchanged(&row, &attempt, before)) {
            attempt.outcome = Outcome::Unchanged;
        } else if attempt.outcome == Outcome::Deploying {
            let started = self.build(&row.app, &mut attempt, before).await;
            attempt = conclude(attempt, started)?;
        }
        self.connection.note(GitNote::Head(attempt)).await
    }

    async fn report_head(&mut self) -> ApiResult<()> {
        let row = self.connection.row()?;
        let Some(head) = row.head.as_ref().filter(|head| !head.reported && self.forge.is_some()) else { return Ok(()) };
        let url = self.connection.api.cluster.feed.look(|state| url_of(state, &row.app));
        self.set_status(head, &format!("pontoon/{}", row.app), row.branch(), url.as_deref()).await?;
        self.connection.note(GitNote::Head(Attempt { reported: true, ..head.clone() })).await
    }
}
