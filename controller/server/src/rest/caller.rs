//! The authenticated sender of a request, and what its token allows.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use http::request::Parts;
use pontoon_api::query::AppQuery;
use pontoon_api::{ErrorCode, Needs};
use pontoon_core::State;
use pontoon_model::{ApiToken, AppName, Project, ProjectName, Scope};

use super::auth::{self, TokenHash};
use super::error::{ApiError, ApiResult};
use super::params::{find_app, pushed_project};

/// The sender of a request with a valid token; an extension of the request.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    token: Arc<ApiToken>,
    from: IpAddr,
}

impl Caller {
    /// Says which apps belong to the answer: the selected one or all, as far as the caller may read them.
    pub(crate) fn selector<'a>(
        &'a self,
        query: &'a AppQuery,
        state: &State,
    ) -> ApiResult<impl Fn(&AppName) -> bool + use<'a>> {
        if let Some(app) = &query.app {
            if !self.can_read(app) {
                return Err(self.forbidden(&format!("read or deploy:{app}")));
            }
            find_app(state, app)?;
        }
        Ok(|app: &AppName| query.app.as_ref().is_none_or(|only| only == app) && self.can_read(app))
    }

    pub(crate) fn new(token: Arc<ApiToken>, from: IpAddr) -> Self {
        Self { token, from }
    }

    /// For what a controller asks itself.
    pub(crate) fn of_the_cluster() -> Self {
        Self::new(auth::first_token(TokenHash::of("")), IpAddr::from([0, 0, 0, 0]))
    }

    pub(crate) fn token(&self) -> &Arc<ApiToken> {
        &self.token
    }

    pub(crate) fn from(&self) -> IpAddr {
        self.from
    }

    /// Whether it may read everything: the cluster and all apps.
    pub(crate) fn can_read_all(&self) -> bool {
        self.token.scopes.iter().any(|scope| matches!(scope, Scope::Admin | Scope::Read))
    }

    /// Whether it may read an app.
    pub(crate) fn can_read(&self, app: &AppName) -> bool {
        self.can_read_all() || self.deploys(app.as_str())
    }

    /// Whether it may change an app.
    pub(crate) fn can_change(&self, app: &AppName) -> bool {
        self.token.is_admin() || self.deploys(app.as_str())
    }

    fn covers(&self, project: &Project) -> bool {
        !project.services.is_empty() && project.apps().all(|app| self.deploys(app.as_str()))
    }

    pub(crate) fn can_read_project(&self, project: &Project) -> bool {
        self.can_read_all() || self.covers(project)
    }

    /// Checks that it may change a project, or create it.
    pub(crate) fn check_project(&self, state: &State, name: &ProjectName) -> ApiResult<()> {
        match state.project(name).filter(|project| !project.services.is_empty()) {
            _ if self.token.is_admin() => Ok(()),
            None => Err(self.forbidden("admin")),
            Some(project) if project.needs_admin() => {
                Err(self.forbidden(&format!("admin, as {name} has a grant that amounts to root")))
            }
            Some(project) if self.covers(project) => Ok(()),
            Some(project) => {
                Err(self.forbidden(&Vec::from_iter(project.apps().map(|app| format!("deploy:{app}"))).join(" and ")))
            }
        }
    }

    /// Like [`Self::check_project`], but any token may make a new project of apps that it can change, which the caller checks. Earlier
    /// versions have deployed compose files with such tokens, and made no project.
    pub(crate) fn check_project_if_any(&self, state: &State, name: &ProjectName) -> ApiResult<()> {
        state.project(name).map_or(Ok(()), |_| self.check_project(state, name))
    }

    /// Like [`Self::check`], with what projects add to it: the name of a project or of its group stands for all its apps, and a grant that
    /// amounts to root leaves them to admins. The token of an app also covers its previews.
    pub(crate) fn check_in(&self, state: &State, needs: Needs, path: &str) -> ApiResult<()> {
        let is_of_app = matches!(needs, Needs::OwnApp | Needs::ReadApp) && !self.token.is_admin();
        let Some(name) = is_of_app.then(|| app_in(path).parse::<AppName>().ok()).flatten() else {
            return self.check(needs, path);
        };
        if state.app(&name).and_then(|app| app.preview_of.as_ref()).is_some_and(|of| self.deploys(of.app.as_str())) {
            return Ok(());
        }
        let whole = match path.starts_with("/git/") {
            true => pushed_project(state, &name),
            false => state.group_named(&name).filter(|_| state.app(&name).is_none()),
        };
        let project = whole.or(state.project_of(&name).filter(|project| project.needs_admin()));
        match (needs, project) {
            (Needs::OwnApp, Some(project)) => self.check_project(state, &project.name),
            _ if whole.is_some_and(|project| self.covers(project)) => Ok(()),
            _ => self.check(needs, path),
        }
    }

    fn deploys(&self, app: &str) -> bool {
        self.token.scopes.iter().any(|scope| matches!(scope, Scope::Deploy(own) if own.as_str() == app))
    }

    /// Checks that its scopes allow an endpoint at `path`. An app's name counts only as written in scopes, not
    /// percent-encoded (`%61pp`).
    pub(crate) fn check(&self, needs: Needs, path: &str) -> ApiResult<()> {
        let app = || app_in(path);
        let admin = self.token.is_admin();
        let allowed = admin
            || match needs {
                Needs::Any => true,
                Needs::Read => self.can_read_all(),
                Needs::ReadApp => self.can_read_all() || self.deploys(app()),
                Needs::OwnApp => self.deploys(app()),
                // The handler checks the apps, which are in the body.
                Needs::OwnApps => self.token.scopes.iter().any(|scope| matches!(scope, Scope::Deploy(_))),
                Needs::Admin | Needs::Signature => false,
            };
        if allowed {
            return Ok(());
        }
        Err(self.forbidden(&match needs {
            Needs::Any | Needs::Read => "read".to_owned(),
            Needs::ReadApp => format!("read or deploy:{}", app()),
            Needs::OwnApp => format!("deploy:{}", app()),
            Needs::OwnApps => "deploy:APP of each app".to_owned(),
            Needs::Admin | Needs::Signature => "admin".to_owned(),
        }))
    }

    /// The refusal for a missing scope.
    pub(crate) fn forbidden(&self, needed: &str) -> ApiError {
        let has: Vec<String> = self.token.scopes.iter().map(Scope::to_string).collect();
        ApiError::new(
            ErrorCode::Forbidden,
            format!(
                "token {} ({}) has the scope {}, and this needs {needed}; use another token, or create one with \
                 `pontoon token create --scope …`",
                self.token.id,
                self.token.name,
                has.join(" and ")
            ),
        )
    }
}

/// The app in a path: `/v1/apps/APP/…` or `/git/APP.git/…`.
fn app_in(path: &str) -> &str {
    let mut parts = path.split('/').skip(1);
    match (parts.next(), parts.next()) {
        (Some("v1"), Some("apps")) => parts.next().unwrap_or_default(),
        (Some("git"), Some(name)) => name.strip_suffix(".git").unwrap_or(name),
        _ => "",
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> ApiResult<Self> {
        parts.extensions.get::<Self>().cloned().ok_or_else(missing_caller)
    }
}

/// A bug in the router: refuse the request.
pub(crate) fn missing_caller() -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, "the request was not authenticated")
}
