//! Keeps a preview for each open pull request.
//!
//! Code is trusted only if it is fetched from a branch of the repository itself, to which only its members can push. What the forge says
//! about an author only takes trust away, from bots.

use std::collections::BTreeMap;

use pontoon_core::State;
use pontoon_core::command::GitNote;
use pontoon_model::CollectMap;
use pontoon_model::git::{Attempt, GitRow, Outcome, PullRequest, preview_names};

use super::attempt::{FETCHED, advanced, conclude, is_unchanged, summary, url_of};
use super::forge::{ForgeError, Pull};
use super::open;
use super::task::Watcher;
use crate::apps::env;
use crate::data::fork;
use crate::projects::variables;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, state_at};

/// Where a checkout keeps the branch that pull requests go into.
const BASE: &str = "refs/fetched/base";
/// How far back the start of a pull request is looked for. An older one counts as a change of the app's folder.
const HISTORY: u32 = 50;

impl Watcher {
    pub(super) async fn check_pulls(&mut self) -> ApiResult<()> {
        let (row, state) = (self.connection.row()?, self.connection.api.cluster.feed.snapshot());
        for (number, pull) in &row.pulls {
            if let Some(attempt) = pull.attempt.as_ref().and_then(|attempt| advanced(&state, attempt)) {
                self.note_attempt(*number, attempt).await?;
            }
        }
        let mut open = self.open_pulls(&row).await.map_err(|error| error.failed_to("list the pull requests"))?;
        let tips =
            self.checkout.tips(&open.values().filter_map(|pull| pull.branch.as_deref()).collect::<Vec<_>>()).await?;
        for pull in open.values_mut() {
            match pull.branch.as_ref().and_then(|branch| tips.get(branch)) {
                Some(tip) => pull.head.id.clone_from(tip),
                None => pull.branch = None,
            }
        }
        // One that fails does not hold up the others. The newest ones get the free places.
        let mut result = Ok(());
        for number in row.pulls.keys().filter(|number| !open.contains_key(number)) {
            result = result.and(self.close(*number).await);
        }
        for pull in open.values().rev() {
            result = result
                .and(self.update(pull).await.map_err(|error| error.within(&format!("pull request {}", pull.number))));
        }
        result
    }

    async fn open_pulls(&mut self, row: &GitRow) -> Result<BTreeMap<u32, Pull>, ForgeError> {
        let Some(forge) = self.forge.as_mut().filter(|_| row.previews.is_some()) else { return Ok(BTreeMap::new()) };
        let mut open: BTreeMap<_, _> =
            forge.open_pulls(row.branch()).await?.into_iter().map(|pull| (pull.number, pull)).collect_map();
        let state = self.connection.api.cluster.feed.snapshot();
        for number in row.pulls.keys() {
            // It may only have dropped off the page.
            if !open.contains_key(number) && state.preview_apps(&row.app, *number)[0].is_some() {
                open.extend(forge.open_pull(*number, row.branch()).await?.map(|pull| (*number, pull)));
            }
        }
        Ok(open)
    }

    fn known(&self, number: u32) -> ApiResult<PullRequest> {
        Ok(self.connection.row()?.pulls.get(&number).cloned().unwrap_or_default())
    }

    async fn note_attempt(&self, number: u32, attempt: Attempt) -> ApiResult<()> {
        self.connection.note(GitNote::Pull(number, PullRequest { attempt: Some(attempt), ..self.known(number)? })).await
    }

    async fn close(&mut self, number: u32) -> ApiResult<()> {
        if let Some(attempt) = self.known(number)?.attempt.filter(|attempt| attempt.outcome != Outcome::Closed) {
            self.note_attempt(number, Attempt { outcome: Outcome::Closed, reported: false, ..attempt }).await?;
        }
        self.report(number).await?;
        self.connection.note(GitNote::Forget(number)).await
    }

    async fn update(&mut self, pull: &Pull) -> ApiResult<()> {
        let reported = self.report(pull.number).await;
        let before = self.known(pull.number)?.attempt;
        let is_news = |next: &Attempt| {
            let waits = matches!(next.outcome, Outcome::NeedsApproval | Outcome::Waiting);
            !waits
                || before
                    .as_ref()
                    .is_none_or(|before| (&before.commit.id, &before.outcome) != (&next.commit.id, &next.outcome))
        };
        if let Some(next) = self.next_attempt(pull, before.as_ref()).await?.filter(is_news) {
            self.note_attempt(pull.number, next).await?;
        }
        reported?;
        self.report(pull.number).await
    }

    async fn next_attempt(&mut self, pull: &Pull, before: Option<&Attempt>) -> ApiResult<Option<Attempt>> {
        let (row, state) = (self.connection.row()?, self.connection.api.cluster.feed.snapshot());
        let (has_app, has_room) =
            (state.preview_apps(&row.app, pull.number)[0].is_some(), state.has_room_for_preview(&row, pull.number));
        if let Some(before) = before {
            let is_same = before.commit.id == pull.head.id;
            match before.outcome {
                Outcome::Live(_) | Outcome::ProjectLive if is_same && !has_app => {
                    let outcome =
                        Outcome::Failed("its app was destroyed; a push or `pontoon git sync` brings it back".into());
                    return Ok(Some(self.attempt(&row, before.commit.clone(), outcome)));
                }
                Outcome::Deploying => return Ok(None),
                Outcome::Waiting if is_same && !has_room => return Ok(None),
                _ if row.has_tried(before, &pull.head.id) => return Ok(None),
                _ => {}
            }
        }
        let may_run = |id: &String| pull.branch.is_some() || row.approved.get(&pull.number) == Some(id);
        if !may_run(&pull.head.id) {
            return Ok(Some(self.attempt(&row, pull.head.clone(), Outcome::NeedsApproval)));
        }
        let is_relevant = self.fetch_pull(&row, pull, has_app).await?;
        let mut attempt = self.fetched(&row).await?;
        if !may_run(&attempt.commit.id) {
            attempt.outcome = Outcome::NeedsApproval;
        } else if !is_relevant {
            attempt.outcome = Outcome::Unchanged;
        } else if let Some(before) = before.filter(|before| has_app && is_unchanged(&row, &attempt, before)) {
            attempt = Attempt { commit: attempt.commit, reported: false, ..before.clone() };
        } else if self.is_skipped(&attempt, before).await? {
            attempt.outcome = Outcome::Skipped;
        } else if !has_room {
            attempt.outcome = Outcome::Waiting;
        } else if attempt.outcome == Outcome::Deploying {
            let started = self.deploy(&row, pull, &mut attempt, before).await;
            attempt = conclude(attempt, started)?;
        }
        Ok(Some(attempt))
    }

    /// Returns false if it needs no preview, because it changes no path that is watched.
    async fn fetch_pull(&mut self, row: &GitRow, pull: &Pull, has_app: bool) -> ApiResult<bool> {
        let reference =
            pull.branch.as_ref().map_or_else(|| self.reference(pull.number), |branch| format!("refs/heads/{branch}"));
        if has_app || row.source.watched().is_empty() {
            return self.checkout.fetch(&[(&reference, FETCHED)], 1).await.map(|()| true);
        }
        self.checkout.fetch(&[(&reference, FETCHED), (&format!("refs/heads/{}", row.branch()), BASE)], HISTORY).await?;
        let watched = row.source.watched();
        self.checkout
            .inspect(move |repository, _| {
                let files = |commit: &str| repository.fingerprint(commit, &watched).ok();
                Ok::<_, String>(
                    repository.merge_base(FETCHED, BASE).is_none_or(|start| files(&start) != files(FETCHED)),
                )
            })
            .await
    }

    fn reference(&self, number: u32) -> String {
        self.forge.as_ref().map(|forge| forge.reference(number)).unwrap_or_default()
    }

    async fn deploy(
        &self,
        row: &GitRow,
        pull: &Pull,
        attempt: &mut Attempt,
        before: Option<&Attempt>,
    ) -> ApiResult<()> {
        let (api, number, trusted) = (&self.connection.api, pull.number, pull.branch.is_some());
        let [app, database] = preview_names(&row.app, number)
            .ok_or_else(|| ApiError::invalid("the name of its preview would be too long"))?;
        let rules = row.previews.as_ref().filter(|_| trusted);
        let command = |state: &State| {
            let sealed = rules.iter().flat_map(|rules| &rules.env).map(|(name, value)| {
                let place =
                    if row.is_compose { variables::place(&(&app).into(), name) } else { env::place(&app, name) };
                Ok((
                    name.clone(),
                    api.cluster.sealing.seal(state.trust(), &place, &open(&api.cluster, &row.app, value)?)?,
                ))
            });
            Ok(self.connection.command(GitNote::OpenPreview {
                number,
                trusted,
                env: sealed.try_collect_map::<_, _, ApiError>()?,
            }))
        };
        state_at(&api.cluster.feed, api.cluster.propose_sealed(Key::none(), command).await?.1).await?;
        if let Some((rules, service)) = row.previews.as_ref().and_then(|rules| Some((rules, rules.database(trusted)?)))
        {
            fork::attach(&api.cluster, (&row.app, service), (&app, &database), rules.is_fork_empty)
                .await
                .map_err(|error| error.within(&format!("cannot fork {service}")))?;
        }
        self.build(&app, attempt, before, trusted).await
    }

    /// A pull request gets a comment only once it has a preview.
    async fn report(&mut self, number: u32) -> ApiResult<()> {
        let PullRequest { attempt, mut comment } = self.known(number)?;
        let Some(attempt) = attempt.filter(|attempt| !attempt.reported) else { return Ok(()) };
        let (app, state) = (self.connection.app.clone(), self.connection.api.cluster.feed.snapshot());
        let url = state.preview_apps(&app, number)[0].and_then(|preview| url_of(&state, &preview.name));
        if let Some(forge) = self.forge.as_mut().filter(|_| comment.is_some() || url.is_some()) {
            let (link, status) =
                (url.as_ref().map(|url| format!(": {url}")).unwrap_or_default(), summary(&app, &attempt.outcome).1);
            let text = format!("**Preview of {app}**{link}\n\n{status} (commit {}).", attempt.commit.id);
            let id = forge.comment(number, comment, &text).await.map_err(|error| error.failed_to("comment"))?;
            // At once, or a failing status would add a comment with every retry.
            if comment.replace(id).is_none() {
                self.connection
                    .note(GitNote::Pull(number, PullRequest { attempt: Some(attempt.clone()), comment }))
                    .await?;
            }
        }
        if attempt.outcome != Outcome::Closed {
            self.set_status(&attempt, &format!("pontoon/{app}/preview"), url.as_deref()).await?;
        }
        self.note_attempt(number, Attempt { reported: true, ..attempt }).await
    }
}
