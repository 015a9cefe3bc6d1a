//! From a fetched commit to a build, and from the build to a commit status. The same for a branch and for a pull request.

use pontoon_api::builds::source::MAX_PACKED;
use pontoon_api::query::UploadQuery;
use pontoon_api::{Source, StartBuild};
use pontoon_core::State;
use pontoon_core::apps::data_folders;
use pontoon_model::git::{Attempt, GitRow, GitSource, Outcome};
use pontoon_model::{AppName, Build, BuildOutcome, BuildState, Commit, Phase};

use super::checkout::Checkout;
use super::forge::{Status, Verdict};
use super::task::Watcher;
use super::{compose, shortened};
use crate::apps::convert::urls_of_app;
use crate::builds::source;
use crate::builds::start::Builder;
use crate::rest::caller::Caller;
use crate::rest::error::ApiResult;
use crate::rest::extract::Key;

/// Where a checkout keeps the commit in question.
pub(super) const FETCHED: &str = "refs/fetched/head";
/// Of the notes about one commit. The most important ones come first.
const MOST_NOTES: usize = 20;
/// Of a note or a reason, in characters.
pub(super) const LONGEST_TEXT: usize = 1_000;

/// The attempt with the outcome of its build and deployment, if that is news.
pub(super) fn advanced(state: &State, attempt: &Attempt) -> Option<Attempt> {
    let build = attempt.build.and_then(|id| state.build(id));
    if let Some(retry) = build.and_then(|build| retry_of(state, attempt, build)) {
        return Some(Attempt {
            build: Some(retry.id),
            outcome: Outcome::Deploying,
            reported: false,
            ..attempt.clone()
        });
    }
    let outcome = match (&attempt.outcome, build) {
        (Outcome::Deploying, None) if let Some(operation) = attempt.operation => {
            compose::outcome_of(state, operation).unwrap_or_else(|| Outcome::Failed("its deploy was removed".into()))
        }
        (Outcome::Deploying, None) => Outcome::Failed("its build was removed".into()),
        (Outcome::Deploying, Some(build)) => {
            outcome_of(state, build).unwrap_or_else(|| Outcome::Failed("its release was removed".into()))
        }
        // It may crash while it is being watched.
        (Outcome::Live(_), Some(build)) => outcome_of(state, build)?,
        _ => return None,
    };
    if outcome == attempt.outcome {
        return None;
    }
    let mut notes = attempt.notes.clone();
    if let Some(build) = build.filter(|_| attempt.outcome == Outcome::Deploying) {
        let release = state.release_of_build(&build.app, build.id);
        notes.extend(release.into_iter().flat_map(|release| data_folders::notes(state, &build.settings, release)));
    }
    Some(Attempt { outcome, notes, reported: false, ..attempt.clone() })
}

/// A later build of a failed commit, as after a change of variables or settings.
fn retry_of<'a>(state: &'a State, attempt: &Attempt, failed: &Build) -> Option<&'a Build> {
    let newest = state.newest_build(&failed.app).filter(|_| matches!(attempt.outcome, Outcome::Failed(_)))?;
    let is_same = newest.source == failed.source && newest.settings.purpose == failed.settings.purpose;
    (newest.id > failed.id && is_same).then_some(&**newest)
}

pub(super) fn outcome_of(state: &State, build: &Build) -> Option<Outcome> {
    match &build.state {
        BuildState::Queued | BuildState::Running { .. } => return Some(Outcome::Deploying),
        BuildState::Ended { outcome: BuildOutcome::Failed { reason, .. }, .. } => {
            return Some(Outcome::Failed(format!("{reason}; see `pontoon build logs {}`", build.id)));
        }
        BuildState::Ended { .. } => {}
    }
    let release = state.release_of_build(&build.app, build.id)?;
    let first = state.first_deployment_of(&build.app, release.number)?;
    Some(match &first.phase {
        Phase::Failed { reason, .. } => Outcome::Failed(reason.clone()),
        phase if phase.is_over() => Outcome::Live(release.number),
        _ => Outcome::Deploying,
    })
}

pub(super) fn url_of(state: &State, app: &AppName) -> Option<String> {
    let app = match state.git_of(app).filter(|row| row.is_compose) {
        Some(_) => state.main_service(state.pushed_project(app)?)?,
        None => state.app(app)?,
    };
    let has_address = state.project_of(&app.name).is_none() || state.is_web_service(app);
    urls_of_app(state, app).into_iter().next().filter(|_| has_address)
}

/// The notes of a commit as they are stored.
pub(super) fn noted(notes: Vec<String>) -> Vec<String> {
    let more = (notes.len() > MOST_NOTES).then(|| format!("and {} more warnings", notes.len() - MOST_NOTES));
    notes.iter().take(MOST_NOTES).map(|note| shortened(note, LONGEST_TEXT)).chain(more).collect()
}

/// Makes a refusal the outcome of `attempt`. Errors that may pass are returned, so that the commit is tried again.
pub(super) fn conclude(mut attempt: Attempt, result: ApiResult<()>) -> ApiResult<Attempt> {
    match result {
        Ok(()) => {}
        Err(error) if error.is_transient() => return Err(error),
        Err(error) => attempt.outcome = Outcome::Failed(shortened(&error.into_detail().message, LONGEST_TEXT)),
    }
    Ok(attempt)
}

/// Whether `attempt` has the same files as the one before it, which has not failed. Without watched paths every commit counts, as people
/// push empty ones to deploy again.
pub(super) fn is_unchanged(row: &GitRow, attempt: &Attempt, before: &Attempt) -> bool {
    !row.source.watched().is_empty()
        && attempt.tree == before.tree
        && (before.outcome.is_live() || before.outcome == Outcome::Unchanged)
}

/// Never with a reason or a text of the commit: the forge's readers may be strangers, and it would render markup.
pub(super) fn summary(app: &AppName, outcome: &Outcome) -> (Verdict, String) {
    match outcome {
        Outcome::NeedsApproval => (Verdict::Pending, "Waiting for a maintainer to run `pontoon git approve`".into()),
        Outcome::Waiting => (Verdict::Pending, "Waiting until another preview is removed".into()),
        Outcome::Deploying => (Verdict::Pending, "Deploying".into()),
        Outcome::Live(release) => (Verdict::Success, format!("Deployed as {release}")),
        Outcome::ProjectLive => (Verdict::Success, "Deployed".into()),
        Outcome::Unchanged => (Verdict::Success, "No changes in the watched paths".into()),
        Outcome::Failed(_) => (Verdict::Failure, format!("Failed; `pontoon git show --app {app}` says why")),
        Outcome::Closed => (Verdict::Success, "The preview was removed".into()),
        Outcome::Skipped => (Verdict::Success, "Not deployed, as its message asks".into()),
        Outcome::AwaitsCi => (Verdict::Pending, "Waiting for the other checks to pass".into()),
    }
}

impl Checkout {
    /// Stores a fetched commit as a source of `app`. Its notes include those of packing.
    pub(super) async fn store(
        &self,
        app: &AppName,
        (commit, files): (&str, &GitSource),
        trusted: bool,
        query: &UploadQuery,
    ) -> ApiResult<Source> {
        let (api, packed) = (&self.sync.api, self.pack(commit, files, trusted).await?);
        let incoming = api.store.copy(packed.file.path(), MAX_PACKED).await?;
        let history = source::history(&api.cluster, &api.cluster.feed.snapshot(), app)?;
        let mut source = source::accept_with(api, history, query, incoming).await?;
        source.notes.extend(packed.docker_note(&source.runtime).into_iter().chain(packed.warnings));
        Ok(source)
    }
}

impl Watcher {
    pub(super) fn attempt(&self, row: &GitRow, commit: Commit, outcome: Outcome) -> Attempt {
        let at = self.connection.api.cluster.feed.now();
        Attempt {
            commit,
            at,
            asked: row.asked,
            tree: None,
            build: None,
            outcome,
            notes: Vec::new(),
            reported: false,
            operation: None,
        }
    }

    /// A new attempt for the fetched commit. It has failed already if the commit lacks the app's folder.
    pub(super) async fn fetched(&self, row: &GitRow) -> ApiResult<Attempt> {
        let commit = self.checkout.inspect(|repository, _| repository.describe(FETCHED)).await?;
        let (id, source) = (commit.id.clone(), row.source.clone());
        let tree = self.checkout.inspect(move |repository, _| {
            let folder = repository.tree(&id, source.dir.as_deref())?;
            if source.watch.is_none() && source.manifest.is_none() {
                Ok(folder)
            } else {
                repository.fingerprint(&id, &source.watched())
            }
        });
        let tree = tree.await;
        let attempt = Attempt { tree: tree.as_ref().ok().cloned(), ..self.attempt(row, commit, Outcome::Deploying) };
        conclude(attempt, tree.map(drop))
    }

    /// Whether the message of its commit asks for that. The first commit is deployed all the same, and so is one that somebody retries.
    pub(super) async fn is_skipped(&self, attempt: &Attempt, before: Option<&Attempt>) -> ApiResult<bool> {
        let is_pushed = before.is_some_and(|before| before.commit.id != attempt.commit.id);
        if !is_pushed {
            return Ok(false);
        }
        self.checkout.inspect(|repository, _| repository.asks_to_skip(FETCHED)).await
    }

    /// Starts the build of `attempt` as `app`, as `pontoon deploy` would. Only code that is `trusted` gets private submodules.
    pub(super) async fn build(
        &self,
        app: &AppName,
        attempt: &mut Attempt,
        before: Option<&Attempt>,
        trusted: bool,
    ) -> ApiResult<()> {
        if self.connection.row()?.is_compose {
            return self.deploy_compose(app.into(), attempt, trusted).await;
        }
        let api = &self.connection.api;
        let source = self
            .checkout
            .store(app, (&attempt.commit.id, &self.connection.row()?.source), trusted, &UploadQuery::default())
            .await?;
        attempt.notes = noted(source.notes);

        // A previous leader may have started it, and not got to note that.
        let since = before.map_or(self.connection.row()?.since, |before| before.at);
        let is_it = |build: &Build| {
            build.created_at >= since
                && Some(build.id) != before.and_then(|before| before.build)
                && build.settings.commit.as_ref() == Some(&attempt.commit)
        };
        let newest = api.cluster.feed.look(|state| {
            state.builds().filter(|build| build.app == *app && build.settings.rebuilds.is_none()).last().cloned()
        });
        attempt.build = Some(match newest.filter(|build| is_it(build)) {
            Some(build) => build.id,
            None => {
                let wanted = StartBuild { commit: Some(attempt.commit.clone()), ..StartBuild::of(source.digest) };
                Builder::of(api).start(&Caller::for_apps([app]), Key::none(), app, wanted).await?.body
            }
        });
        Ok(())
    }

    pub(super) async fn set_status(&mut self, attempt: &Attempt, context: &str, url: Option<&str>) -> ApiResult<()> {
        let Some(forge) = &mut self.forge else { return Ok(()) };
        let (verdict, description) = summary(&self.connection.app, &attempt.outcome);
        let status = Status { commit: &attempt.commit.id, context, verdict, description: &description, url };
        forge.set_status(&status).await.map_err(|error| error.failed_to("set a commit status"))
    }
}
