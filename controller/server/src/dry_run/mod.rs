//! A dry run of a project's changes (docs/decisions/0071). The handlers of the real requests run on a copy of the
//! state, so it has no rules of its own, except two that only hold for a file: a link into another project must be
//! asked for by name, and an app with data is not pruned.

mod body;
mod requests;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State as Context;
use pontoon_api::ErrorCode;
use pontoon_api::dry_run::{AppChange, Change, DryRun, Forecast, Refusal};
use pontoon_core::State;
use pontoon_core::what_if::success::{self, Prospect};
use pontoon_model::{AppName, BuildId, DeploymentId, ProjectName};
use tokio::time::timeout;

use crate::builds::source;
use crate::git_sync::GitSync;
use crate::observability::outages::project::site_loss;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Path};
use crate::rest::state_copy::StateCopy;
use crate::rest::worker::on_worker;
use body::Upload;
use requests::Requests;

/// Most of it is for receiving and fetching sources. The client waits a little longer.
const TIMEOUT: Duration = pontoon_api::builds::source::DOWNLOAD_TIMEOUT;

pub(crate) async fn run(
    Context(sync): Context<GitSync>,
    caller: Caller,
    Path(project): Path<ProjectName>,
    body: Body,
) -> ApiResult<Json<Forecast>> {
    let _permit = source::permit(&sync.api)?;
    let too_long = |_| {
        let minutes = TIMEOUT.as_secs() / 60;
        ApiError::conflict(format!(
            "the dry run took over {minutes} minutes; add the apps to the file in smaller steps"
        ))
    };
    timeout(TIMEOUT, Box::pin(forecast(&sync, caller, project, Upload::new(body)))).await.map_err(too_long)?.map(Json)
}

async fn forecast(sync: &GitSync, caller: Caller, project: ProjectName, mut upload: Upload) -> ApiResult<Forecast> {
    let DryRun { changes, shared, site_loss: wants_site_loss } = upload.changes().await?;
    let (state, now) = (sync.api.cluster.state_to_seal_by().await?, sync.api.cluster.feed.now());
    let copy = StateCopy::of(on_worker(move || Ok(success::finish_all(&state, now))).await?);
    let mut trial = Trial {
        requests: Requests::new(sync, &copy, caller, project.clone())?,
        copy: copy.clone(),
        shared,
        incomplete: BTreeSet::new(),
        unknown: BTreeSet::new(),
        new_images: BTreeSet::new(),
        forecast: Forecast::default(),
    };
    for (position, change) in changes.into_iter().enumerate() {
        match change {
            Change::CreateProject => {
                let created = trial.requests.create_project().await;
                if !trial.record(position, created)? {
                    break;
                }
            }
            Change::ShareSecrets(set) => {
                let shared = trial.requests.share_secrets(set).await;
                trial.record(position, shared)?;
            }
            Change::Of { app, change, is_joined } => {
                trial.change_app(position, &app, change, &mut upload).await?;
                if !is_joined {
                    trial.finish(position, &app).await?;
                }
            }
        }
        tokio::task::yield_now().await;
    }
    upload.discard().await?;
    let Trial { mut requests, mut forecast, unknown, new_images, .. } = trial;
    if wants_site_loss && forecast.refusals.is_empty() && unknown.is_empty() {
        forecast.site_loss = site_loss(&sync.api, copy.get(), requests.caller(), &project).await?;
        let caveat = |app| format!("not examined: the volumes that the image of {app} may declare");
        forecast.site_loss.extend(new_images.iter().map(caveat));
    }
    Ok(forecast)
}

struct Trial {
    requests: Requests,
    copy: StateCopy,
    shared: BTreeSet<AppName>,
    /// The apps that lack one of their changes. Their deploys are not tried, since they may need it.
    incomplete: BTreeSet<AppName>,
    /// Those that were not created, or not deployed. Nothing else that involves them is tried.
    unknown: BTreeSet<AppName>,
    /// Those whose first release is an image. Only its build shows which volumes it declares.
    new_images: BTreeSet<AppName>,
    forecast: Forecast,
}

/// Why a change is not made.
enum Refused {
    /// The caller may not call its endpoint.
    ByGuard(ApiError),
    ByHandler(ApiError),
}

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Self {
        Self::ByHandler(error)
    }
}

impl Trial {
    /// Returns whether the change was accepted. An error that may pass ends the dry run.
    fn record(&mut self, change: usize, outcome: Result<(), Refused>) -> ApiResult<bool> {
        let (lacks_right, error) = match outcome {
            Ok(()) => return Ok(true),
            Err(Refused::ByGuard(error)) => (true, error),
            Err(Refused::ByHandler(error)) if error.is_transient() => return Err(error),
            Err(Refused::ByHandler(error)) => (error.code() == ErrorCode::Forbidden, error),
        };
        self.forecast.refusals.push(Refusal { change, error: error.into_detail(), lacks_right });
        Ok(false)
    }

    async fn change_app(&mut self, at: usize, app: &AppName, change: AppChange, upload: &mut Upload) -> ApiResult<()> {
        if let AppChange::Deploy { bytes, .. } = change {
            upload.begin_archive(bytes).await?;
        }
        let creates = matches!(change, AppChange::CreateApp | AppChange::CreateDatabase(_));
        let deploys = matches!(change, AppChange::Deploy { .. } | AppChange::Connect(_) | AppChange::Sync);
        let is_in_doubt = self.unknown.contains(app)
            || (deploys && self.incomplete.contains(app))
            || (matches!(change, AppChange::Replicas(_)) && self.new_images.contains(app))
            || others_in(&change).any(|other| self.unknown.contains(other));
        let before = self.copy.get();
        let is_made = if !is_in_doubt {
            let outcome = self.try_change(&before, app, change, upload).await;
            self.record(at, outcome)?
        } else {
            if before.app(app).is_some_and(|row| row.project_name() == *self.requests.project()) {
                let allowed = self.requests.check_right(app, &change);
                self.record(at, allowed)?;
            }
            false
        };
        if !is_made {
            self.incomplete.insert(app.clone());
            self.unknown.extend((creates || deploys).then(|| app.clone()));
        } else if before.live_release(app).is_some() && work_of(&self.copy.get(), app) > work_of(&before, app) {
            self.forecast.restarts.insert(at);
        }
        Ok(())
    }

    async fn try_change(
        &mut self,
        state: &State,
        app: &AppName,
        change: AppChange,
        upload: &mut Upload,
    ) -> Result<(), Refused> {
        self.requests.check_right(app, &change)?;
        if let AppChange::Links(links) = &change {
            links.set.values().try_for_each(|link| self.check_shared(state, app, &link.app))?;
        }
        self.forecast.notes.extend(self.requests.send(app, change, upload).await?);
        Ok(())
    }

    /// A file that was copied from another project still names all that this one had outside it.
    fn check_shared(&mut self, state: &State, app: &AppName, target: &AppName) -> ApiResult<()> {
        // The handler refuses a target that the caller cannot see, without naming its project.
        let visible = state.app(target).filter(|_| self.requests.caller().can_read(target));
        match visible.map(|row| row.project_name()) {
            Some(other) if other != *self.requests.project() && !self.shared.contains(target) => {
                Err(ApiError::conflict(format!(
                    "{target} belongs to the project {other}, and {app} would use its data. Add an app or a database \
                     of another name to the file instead, or allow this with --share {target}"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Waits for the app's changes, as `apply` does.
    async fn finish(&mut self, position: usize, app: &AppName) -> ApiResult<()> {
        let (state, now, name) = (self.copy.get(), self.requests.now(), app.clone());
        let has_code = state.live_release(app).is_some() || state.newest_build(app).is_some();
        // What the planner says of an app is only for those who can read it.
        if !has_code || self.unknown.contains(app) || !self.requests.caller().can_read(app) {
            return Ok(());
        }
        let was_live = state.live_release(app).is_some();
        let (after, prospect) = on_worker(move || Ok(success::finish(&state, &name, now))).await?;
        let first = after.live_release(app).filter(|_| !was_live);
        if first.is_some_and(|release| release.settings.runtime_of(release.language).is_image()) {
            self.new_images.insert(app.clone());
        }
        self.copy.set(after);
        match prospect {
            Prospect::Succeeds { lacks } => {
                let new = lacks.iter().map(|why| format!("{app}: {why}"));
                let new = Vec::from_iter(new.filter(|note| self.forecast.notes.last() != Some(note)));
                self.forecast.notes.extend(new);
                return Ok(());
            }
            Prospect::Fails(why) => {
                self.record(position, Err(ApiError::conflict(format!("{app} would not start: {why}")).into()))?;
            }
            Prospect::Unknown => self.forecast.notes.push(format!(
                "whether {app} starts depends on machines that are not ready, so its later changes were not tried"
            )),
        }
        self.unknown.insert(app.clone());
        Ok(())
    }
}

/// The other apps that must be as the file describes them.
fn others_in(change: &AppChange) -> impl Iterator<Item = &AppName> {
    let links = if let AppChange::Links(links) = change { Some(&links.set) } else { None };
    links.into_iter().flatten().map(|(_, link)| &link.app)
}

/// It grows when a build or a deployment of the app begins.
fn work_of(state: &State, app: &AppName) -> (Option<BuildId>, Option<DeploymentId>) {
    (state.newest_build(app).map(|build| build.id), state.app(app).and_then(|row| row.deployment))
}
