//! Hands each change to the handler of its endpoint, after the check of rights that the router would make.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State as Context;
use pontoon_api::data::services::{CreateService, UpdateService};
use pontoon_api::dry_run::AppChange;
use pontoon_api::projects::{ChangeProject, NamedProject};
use pontoon_api::query::DomainQuery;
use pontoon_api::{ChangeEnv, Endpoint, StartBuild};
use pontoon_core::State;
use pontoon_model::{AppName, ProjectName, Timestamp};
use tempfile::TempDir;

use super::Refused;
use super::body::Upload;
use crate::blobs::{BlobStore, Fetcher, Incoming};
use crate::builds::start::Builder;
use crate::builds::{settings, source};
use crate::data::volumes::adoption::guards::check_may_prune;
use crate::data::{links, replication, services};
use crate::git_sync::{self, GitSync, connect};
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot};
use crate::rest::params::find_app;
use crate::rest::state_copy::StateCopy;
use crate::rest::{Api, ApiParts};
use crate::traffic::{app_access, domain_moves, edge};
use crate::{apps, projects};

pub(super) struct Requests {
    /// It reads the sources of existing apps from the controller's own store.
    api: Api,
    /// Its store, for new sources, lies in `_folder`.
    scratch: GitSync,
    _folder: TempDir,
    project: ProjectName,
    caller: Caller,
    /// A caller knows only the apps that existed when it was made.
    has_new_apps: bool,
    /// The real state.
    before: Arc<State>,
}

impl Requests {
    pub(super) fn new(real: &GitSync, copy: &StateCopy, caller: Caller, project: ProjectName) -> ApiResult<Self> {
        let folder = TempDir::new_in(real.api.store.temporary_folder()).map_err(|error| ApiError::internal(&error))?;
        let parts = ApiParts { cluster: real.api.cluster.around(copy), ..ApiParts::clone(&real.api) };
        let store = BlobStore::open(folder.path())?;
        let fetcher = Fetcher::new(store.clone(), parts.members.peers.clone());
        let scratch = GitSync { api: Api::new(ApiParts { store, fetcher, ..parts.clone() }), ..real.clone() };
        Ok(Self {
            api: Api::new(parts),
            scratch,
            _folder: folder,
            project,
            caller,
            has_new_apps: false,
            before: copy.get(),
        })
    }

    pub(super) fn project(&self) -> &ProjectName {
        &self.project
    }

    pub(super) fn now(&self) -> Timestamp {
        self.api.cluster.feed.now()
    }

    pub(super) fn caller(&mut self) -> &Caller {
        if std::mem::take(&mut self.has_new_apps) {
            let (token, from) = (self.caller.token().clone(), self.caller.from());
            self.caller = Caller::new(token, from, &self.api.cluster.feed.snapshot());
        }
        &self.caller
    }

    fn key(&self) -> Key {
        Key::none().sent_by(&self.caller)
    }

    /// Makes the caller that of a request to `endpoint`.
    fn guard(&mut self, endpoint: Endpoint, app: Option<&AppName>) -> Result<(), Refused> {
        let path = endpoint.path().replace("{app}", app.map_or("", AppName::as_str));
        let state = self.api.cluster.feed.snapshot();
        // Creating many apps must not list all of them for each.
        let creates = matches!(endpoint, Endpoint::CreateApp | Endpoint::CreateService);
        let caller = if creates { &self.caller } else { self.caller() };
        self.caller = caller.clone().calling(&state, endpoint.needs(), &path);
        self.caller.check(&state, endpoint.needs(), &path).map_err(Refused::ByGuard)
    }

    pub(super) async fn create_project(&mut self) -> Result<(), Refused> {
        self.guard(Endpoint::CreateProject, None)?;
        let body = NamedProject { project: self.project.clone() };
        projects::handlers::create(Context(self.api.clone()), self.key(), Json(body)).await?;
        Ok(())
    }

    pub(super) async fn share_secrets(&mut self, set: BTreeMap<String, String>) -> Result<(), Refused> {
        self.guard(Endpoint::ChangeProject, None)?;
        let (cluster, body) = (Context(self.api.cluster.clone()), ChangeProject { set, ..ChangeProject::default() });
        let project = Path(self.project.clone());
        projects::handlers::change(cluster, self.caller.clone(), self.key(), project, Json(body)).await?;
        Ok(())
    }

    pub(super) fn check_right(&mut self, app: &AppName, change: &AppChange) -> Result<(), Refused> {
        if matches!(change, AppChange::Deploy { variables, .. } if !variables.is_empty()) {
            self.guard(Endpoint::ChangeEnv, Some(app))?;
        }
        self.guard(endpoint_of(change), Some(app))
    }

    /// Follows [`Self::check_right`]. Returns notes for the user.
    pub(super) async fn send(
        &mut self,
        app: &AppName,
        change: AppChange,
        upload: &mut Upload,
    ) -> ApiResult<Vec<String>> {
        let (caller, key, state) = (self.caller.clone(), self.key(), self.api.cluster.feed.snapshot());
        let (api, cluster) = (Context(self.api.clone()), Context(self.api.cluster.clone()));
        let (sync, path) = (Context(self.scratch.clone()), Path(app.clone()));
        match change {
            AppChange::CreateApp => {
                apps::membership::create(&cluster, &caller, key, (app, Some(self.project.clone()))).await?;
                self.has_new_apps = true;
            }
            AppChange::CreateDatabase(body) => {
                let body = CreateService { name: app.clone(), ..*body };
                services::handlers::create(Context(self.scratch.api.clone()), caller, key, Json(body)).await?;
                self.has_new_apps = true;
            }
            AppChange::AddExtensions(extensions) => {
                let body = UpdateService { extensions, ..UpdateService::default() };
                services::handlers::update(api, caller, key, path, Json(body)).await?;
            }
            AppChange::Scale(body) => drop(apps::handlers::scale(api, key, path, Json(body)).await?),
            AppChange::Replicas(body) => {
                replication::set_replicas(api, caller, key, path, Snapshot(state), Json(body)).await?;
            }
            AppChange::Traffic(body) => drop(edge::change_traffic(cluster, key, path, Json(body)).await?),
            AppChange::Access(body) => drop(app_access::change(cluster, key, path, Json(body)).await?),
            // Its handler would also look up the DNS records to advise.
            AppChange::AddDomain(body) => {
                cluster.change(key, edge::addition(&state, &caller, app, &edge::parse(&body.domain)?)?).await?;
            }
            AppChange::AwaitDomain(body) => {
                return Ok(domain_moves::await_domain(cluster, key, path, Json(body)).await?.body.notes);
            }
            AppChange::MoveDomain(body) => {
                self.check_not_renamed(&body.from, app)?;
                domain_moves::move_domain(cluster, caller, key, path, Json(body)).await?;
            }
            AppChange::RemoveDomain(domain) => {
                edge::remove_domain(api, key, path, Query(DomainQuery { domain })).await?;
            }
            AppChange::Links(body) => drop(links::change(cluster, caller, key, path, Json(body)).await?),
            AppChange::Secrets(set) => self.set_env(app, set, false).await?,
            AppChange::Settings(body) => drop(settings::change(api, caller, key, path, Json(body)).await?),
            AppChange::Deploy { variables, .. } => {
                let stand_ins = variables.into_iter().map(|name| (name, "unknown".to_owned()));
                self.set_env(app, stand_ins.collect(), true).await?;
                self.deploy(app, upload.archive(&self.scratch.api.store).await?).await?;
            }
            AppChange::Connect(body) => {
                connect::connect(sync, caller, key, path, Json(*body)).await?;
                self.deploy_newest_commit(app).await?;
            }
            AppChange::Sync => {
                git_sync::handlers::sync(cluster, key, path).await?;
                self.deploy_newest_commit(app).await?;
            }
            AppChange::Disconnect => drop(connect::disconnect(sync, caller, key, path).await?),
            AppChange::PutJob(name, body) => drop(apps::jobs::put(api, key, Path((path.0, name)), Json(body)).await?),
            AppChange::RemoveJob(name) => {
                apps::jobs::remove(cluster, key, Path((path.0, name.to_string()))).await?;
            }
            AppChange::RemoveApp => {
                apps::handlers::destroy(cluster, key, path).await?;
                // As for an app with volumes. One that is renamed in the file would otherwise start empty.
                check_may_prune(&self.api, &state, find_app(&state, app)?).await?;
            }
        }
        Ok(Vec::new())
    }

    /// An app that is renamed in the file is a new one, and its visitors would find none of their files.
    fn check_not_renamed(&self, from: &AppName, to: &AppName) -> ApiResult<()> {
        let has_volumes = self.before.live_release(from).is_some_and(|live| !live.settings.volumes.is_empty());
        let has_own_files = self.before.live_release(to).is_some() || self.before.volumes_of(to).is_some();
        if !has_volumes || has_own_files {
            return Ok(());
        }
        Err(ApiError::conflict(format!(
            "{from} keeps files in volumes, and the new app {to} would start without them. Keep the name {from}, \
             since an app cannot be renamed. If {to} is meant to start empty, apply the file with the domain still at \
             {from}, and move the domain after that"
        )))
    }

    async fn set_env(&self, app: &AppName, set: BTreeMap<String, String>, stage: bool) -> ApiResult<()> {
        if set.is_empty() {
            return Ok(());
        }
        let body = ChangeEnv { set, unset: Vec::new(), stage };
        apps::env::change(Context(self.api.cluster.clone()), self.key(), Path(app.clone()), Json(body)).await.map(drop)
    }

    async fn deploy(&self, app: &AppName, archive: Incoming) -> ApiResult<()> {
        let api = &self.scratch.api;
        let digest = source::accept(api, app, archive).await?.digest;
        let started = Builder::of(api).start(&self.caller, self.key(), app, StartBuild::of(digest)).await;
        // The disk then needs room for one source, not for all.
        api.store.remove(&digest)?;
        started.map(drop)
    }

    async fn deploy_newest_commit(&self, app: &AppName) -> ApiResult<()> {
        let Some(row) = self.api.cluster.feed.look(|state| state.git_of(app).cloned()) else { return Ok(()) };
        match connect::newest_source(&self.scratch, &row).await? {
            Some(archive) => self.deploy(app, archive).await,
            None if self.api.cluster.feed.look(|state| state.live_release(app).is_some()) => Ok(()),
            None => Err(ApiError::conflict(format!("the repository has no tag that {app} could deploy; push one"))),
        }
    }
}

fn endpoint_of(change: &AppChange) -> Endpoint {
    match change {
        AppChange::CreateDatabase(_) => Endpoint::CreateService,
        AppChange::AddExtensions(_) => Endpoint::UpdateService,
        AppChange::CreateApp => Endpoint::CreateApp,
        AppChange::Scale(_) => Endpoint::SetScale,
        AppChange::Replicas(_) => Endpoint::SetReplicas,
        AppChange::Traffic(_) => Endpoint::ChangeTraffic,
        AppChange::Access(_) => Endpoint::ChangeAccess,
        AppChange::AddDomain(_) => Endpoint::AddDomain,
        AppChange::AwaitDomain(_) => Endpoint::AwaitDomain,
        AppChange::MoveDomain(_) => Endpoint::MoveDomain,
        AppChange::RemoveDomain(_) => Endpoint::RemoveDomain,
        AppChange::Links(_) => Endpoint::ChangeLinks,
        AppChange::Secrets(_) => Endpoint::ChangeEnv,
        AppChange::Settings(_) => Endpoint::ChangeSettings,
        AppChange::Deploy { .. } => Endpoint::StartBuild,
        AppChange::Connect(_) => Endpoint::ConnectGit,
        AppChange::Sync => Endpoint::SyncGit,
        AppChange::Disconnect => Endpoint::DisconnectGit,
        AppChange::PutJob(..) => Endpoint::PutJob,
        AppChange::RemoveJob(_) => Endpoint::RemoveJob,
        AppChange::RemoveApp => Endpoint::DestroyApp,
    }
}
