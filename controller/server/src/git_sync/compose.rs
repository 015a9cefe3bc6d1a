//! Deploys the compose file of a fetched commit, as `git push` would.

use pontoon_api::projects::ProjectPlan;
use pontoon_api::query::DeployProjectQuery;
use pontoon_core::State;
use pontoon_model::git::{Attempt, GitSource, Outcome};
use pontoon_model::operations::Stop;
use pontoon_model::{OperationId, ProjectName};
use pontoon_source::commit::Wanted;
use pontoon_source::compose::Upload;

use super::attempt::{FETCHED, LONGEST_TEXT, noted};
use super::checkout::Checkout;
use super::shortened;
use super::task::Watcher;
use crate::projects::upload::{self, GitSources};
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};

/// Whoever may push would be root on its host.
pub(super) fn check_no_root(state: &State, project: &ProjectName) -> ApiResult<()> {
    match state.project(project).is_some_and(|row| row.needs_admin()) {
        true => Err(ApiError::conflict(format!(
            "{project} has a grant that amounts to root on its host, so only a cluster admin may deploy it, and no connected repository"
        ))),
        false => Ok(()),
    }
}

/// `None` if the operation was removed.
pub(super) fn outcome_of(state: &State, operation: OperationId) -> Option<Outcome> {
    Some(match state.operation(operation)?.outcome.as_ref().map(|outcome| &outcome.stop) {
        None => Outcome::Deploying,
        Some(None) => Outcome::ProjectLive,
        Some(Some(Stop::Cancelled)) => Outcome::Failed("its deploy was cancelled".into()),
        Some(Some(Stop::Failed { reason, .. })) => Outcome::Failed(shortened(reason, LONGEST_TEXT)),
    })
}

impl Checkout {
    /// The files of a fetched commit, the request to deploy them, and the warnings about them.
    pub(super) async fn compose_files(
        &self,
        commit: &str,
        source: &GitSource,
        trusted: bool,
    ) -> ApiResult<(Upload, DeployProjectQuery, Vec<String>)> {
        let within = |path: &String| match &source.dir {
            Some(folder) => path.strip_prefix(folder)?.strip_prefix('/').map(str::to_owned),
            None => Some(path.clone()),
        };
        let outside = || ApiError::invalid("the compose file of --manifest must be in the folder of --dir");
        let file = source.manifest.as_ref().map(|path| within(path).ok_or_else(outside)).transpose()?;
        // Build contexts have their own ignore files.
        let wanted =
            Wanted { commit: commit.to_owned(), folder: source.dir.clone(), manifest: None, with_ignored: true };
        let packed = self.pack_wanted(wanted, trusted).await?;
        let query = DeployProjectQuery { file, ..DeployProjectQuery::default() };
        Ok((upload::read(packed.file.path().to_owned()).await?, query, packed.warnings))
    }

    pub(super) async fn deploy_files(
        &self,
        caller: &Caller,
        project: &ProjectName,
        files: Upload,
        query: &DeployProjectQuery,
    ) -> ApiResult<ProjectPlan> {
        let sources =
            GitSources { downloads: self.sync.downloads.clone(), repositories: self.sync.repositories.clone() };
        Ok(upload::deploy_upload(&self.sync.api, &sources, caller, project.clone(), files, query).await?.body)
    }

    /// Starts the deploy of a fetched commit. Also returns the warnings about its files.
    pub(super) async fn deploy_compose(
        &self,
        caller: &Caller,
        project: &ProjectName,
        (commit, source): (&str, &GitSource),
        trusted: bool,
    ) -> ApiResult<(ProjectPlan, Vec<String>)> {
        let (files, query, warnings) = self.compose_files(commit, source, trusted).await?;
        Ok((self.deploy_files(caller, project, files, &query).await?, warnings))
    }

    /// Otherwise a connection that was meant for a new app would reserve that app's name.
    pub(super) async fn check_has_compose_file(&mut self, project: &ProjectName, source: &GitSource) -> ApiResult<()> {
        self.fetch(&[(&format!("refs/heads/{}", source.branch.as_deref().unwrap_or_default()), FETCHED)], 1).await?;
        let commit = self.inspect(|repository, _| repository.describe(FETCHED)).await?;
        let state = self.sync.api.cluster.feed.snapshot();
        let files = self.compose_files(&commit.id, source, true).await;
        let chosen = files.and_then(|(mut files, query, _)| upload::choose_file(&state, project, &mut files, &query));
        chosen.map(drop).map_err(|error| {
            error.within(&format!(
                "{project} is a project, so the branch needs a compose file, which --manifest can name (for a single app, run `pontoon \
                 app create` first)"
            ))
        })
    }
}

impl Watcher {
    /// Starts the deploy of `attempt` as `project`. Only code that is `trusted` gets private submodules.
    pub(super) async fn deploy_compose(
        &self,
        project: ProjectName,
        attempt: &mut Attempt,
        trusted: bool,
    ) -> ApiResult<()> {
        let state = self.connection.api.cluster.newest_state().await?;
        check_no_root(&state, &project)?;
        // It may be that of a previous leader, for this very commit. Deploying that again changes nothing.
        if state.project(&project).is_some_and(|row| row.running_deploy().is_some()) {
            return Err(ApiError::unavailable(format!(
                "{project} is being deployed; the newest commit follows after that"
            )));
        }
        let caller = Caller::for_project(&project, &state);
        let original = state.project(&project).and_then(|row| row.preview_of.as_ref());
        let source = &self.connection.row()?.source;
        let deployed = self.checkout.deploy_compose(&caller, &project, (&attempt.commit.id, source), trusted).await;
        let (plan, warnings) = deployed.map_err(|error| match original.filter(|_| !error.is_transient()) {
            Some(of) => {
                error.within(&format!("its variables are those of `pontoon git previews on --env … --app {}`", of.app))
            }
            None => error,
        })?;
        attempt.notes =
            noted(warnings.into_iter().chain(plan.notes.iter().map(|note| format!("note: {note}"))).collect());
        attempt.operation = plan.operation;
        Ok(())
    }
}
