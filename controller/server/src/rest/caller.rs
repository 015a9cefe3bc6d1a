//! The authenticated sender of a request, and what its token allows.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::extract::FromRequestParts;
use http::request::Parts;
use pontoon_api::query::AppQuery;
use pontoon_api::{ErrorCode, Needs};
use pontoon_core::State;
use pontoon_model::accounts::{Email, Pending, Role};
use pontoon_model::operations::{Author, Plan};
use pontoon_model::{ApiToken, AppName, Project, ProjectName, Scope, TokenAccess, TokenId};

use super::auth::{self, TokenHash};
use super::error::{ApiError, ApiResult};
use super::params::find_app;
use super::person::Person;
use super::scopes::ScopedApps;

const NO_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The sender of a request with a valid token; an extension of the request.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    token: Arc<ApiToken>,
    from: IpAddr,
    /// Both the token's scopes and this person's roles must allow a request.
    person: Option<Arc<Person>>,
    scoped: Arc<ScopedApps>,
    /// In a request that deploys, `deploy-only` counts like `deploy`.
    is_deploying: bool,
    /// The cluster acts as an admin of the project in the token's scope.
    is_connection: bool,
}

impl Caller {
    /// Says which apps belong to the answer: the selected one or all, as far as the caller may read them.
    pub(crate) fn selector<'a>(
        &'a self,
        query: &'a AppQuery,
        state: &State,
    ) -> ApiResult<impl Fn(&AppName) -> bool + use<'a>> {
        if let Some(app) = &query.app {
            self.check_app(app, Role::Viewer)?;
            find_app(state, app)?;
        }
        Ok(|app: &AppName| query.app.as_ref().is_none_or(|only| only == app) && self.can_read(app))
    }

    pub(crate) fn new(token: Arc<ApiToken>, from: IpAddr, state: &State) -> Self {
        let (person, scoped) = (Person::behind(&token, state), ScopedApps::of(&token, Some(state)));
        Self {
            person: person.map(Arc::new),
            scoped: Arc::new(scoped),
            token,
            from,
            is_deploying: false,
            is_connection: false,
        }
    }

    /// The same caller, in a request to an endpoint at `path`. To deploy a database is to touch its data.
    pub(crate) fn calling(self, state: &State, needs: Needs, path: &str) -> Self {
        let is_database = || app_in(path).parse().is_ok_and(|app| state.service(&app).is_some());
        Self { is_deploying: needs == Needs::DeployApps || (needs == Needs::DeployApp && !is_database()), ..self }
    }

    /// For what the cluster reads by itself, such as the problems for alerts. It can change nothing.
    pub(crate) fn reader() -> Self {
        Self::of_the_cluster([Scope::Read].into())
    }

    /// For what the cluster does by itself with these apps, such as deploying a commit.
    pub(crate) fn for_apps<'a>(apps: impl IntoIterator<Item = &'a AppName>) -> Self {
        Self::of_the_cluster(apps.into_iter().cloned().map(Scope::Deploy).collect())
    }

    /// For the commits of a connected compose file. They may add services, but reach nothing outside the project.
    pub(crate) fn for_project(project: &ProjectName, state: &State) -> Self {
        let scopes = [Scope::Project(project.clone(), TokenAccess::Deploy)].into();
        Self { is_connection: true, ..Self::new(Arc::new(stand_in("the cluster", scopes)), NO_ADDRESS, state) }
    }

    /// For the later steps of an operation: its author, with the rights that they have now.
    pub(crate) fn author_of(plan: &Plan, state: &State) -> ApiResult<Self> {
        let token = match &plan.author {
            Author::Cluster => return Ok(Self::for_apps(plan.steps.iter().flat_map(|step| step.apps()))),
            Author::Person { email, scopes } => {
                Arc::new(ApiToken { owner: Some(email.clone()), ..stand_in(email.as_str(), scopes.clone()) })
            }
            // The token of `token_file`, before it was committed.
            Author::Token { id: TokenId(0), name } => Arc::new(stand_in(name, [Scope::Admin].into())),
            Author::Token { id, name } => {
                let revoked =
                    || ApiError::forbidden(format!("the token {id} ({name}), which has started it, was revoked"));
                state.api_token(*id).ok_or_else(revoked)?.clone()
            }
        };
        // With `deploy-only`, it can only have started a deploy.
        Ok(Self { is_deploying: true, ..Self::new(token, NO_ADDRESS, state) })
    }

    pub(crate) fn as_author(&self) -> Author {
        match self.user() {
            None if self.is_connection => Author::Cluster,
            Some(email) => Author::Person { email: email.clone(), scopes: self.token.scopes.clone() },
            None => Author::Token { id: self.token.id, name: self.token.name.clone() },
        }
    }

    fn of_the_cluster(scopes: BTreeSet<Scope>) -> Self {
        let token = Arc::new(stand_in("the cluster", scopes));
        let scoped = Arc::new(ScopedApps::of(&token, None));
        Self { token, from: NO_ADDRESS, person: None, scoped, is_deploying: false, is_connection: false }
    }

    pub(crate) fn token(&self) -> &Arc<ApiToken> {
        &self.token
    }

    pub(crate) fn from(&self) -> IpAddr {
        self.from
    }

    /// `None` for a token of the cluster.
    pub(crate) fn user(&self) -> Option<&Email> {
        self.token.owner.as_ref()
    }

    /// Whether it must learn nothing of other projects than its own. Released tokens of the cluster are told which scope they lack.
    pub(crate) fn is_of_projects(&self) -> bool {
        self.user().is_some() || !self.token.scopes.iter().all(Scope::is_released)
    }

    pub(crate) fn pending(&self) -> Option<Pending> {
        self.person.as_ref()?.pending
    }

    /// Whether the same token, as it is in `state`, allows all that it did.
    pub(super) fn keeps_access(&self, token: &ApiToken, state: &State) -> bool {
        let has_kept =
            |before: &Arc<Person>| Person::behind(token, state).is_some_and(|now| now.has_kept(before, state));
        token.scopes == self.token.scopes
            && ScopedApps::of(token, Some(state)).has_kept(&self.scoped, state)
            && self.person.as_ref().is_none_or(has_kept)
    }

    /// The person, unless that is a cluster admin.
    fn member(&self) -> Option<&Person> {
        self.person.as_deref().filter(|person| !person.roles.admin)
    }

    /// The projects that somebody who is no cluster admin can create apps in.
    pub(crate) fn administered(&self) -> Vec<&ProjectName> {
        let roles = self.member().into_iter().flat_map(|person| &person.roles.projects);
        roles.filter(|(_, role)| **role == Role::Admin).map(|(project, _)| project).collect()
    }

    /// Whether the scopes allow what `role` does, in every app.
    fn has_scope_for(&self, role: Role) -> bool {
        self.token.scopes.contains(&Scope::Admin) || (role == Role::Viewer && self.token.scopes.contains(&Scope::Read))
    }

    /// Whether a scope for an app or project allows what `role` does, in this request.
    fn suffices(&self, access: TokenAccess, role: Role) -> bool {
        match role {
            Role::Viewer => true,
            Role::Developer => {
                access == TokenAccess::Deploy || (access == TokenAccess::DeployOnly && self.is_deploying)
            }
            Role::Admin => self.is_connection,
        }
    }

    /// Whether a scope that `is_wanted` selects allows what `role` does.
    fn has_own_scope(&self, role: Role, is_wanted: impl Fn(&Scope) -> bool) -> bool {
        let mut scopes = self.token.scopes.iter().filter(|scope| is_wanted(scope));
        scopes.any(|scope| scope.access().is_some_and(|access| self.suffices(access, role)))
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.member().is_none() && self.has_scope_for(Role::Admin)
    }

    /// Whether it may read everything: the cluster and all apps.
    pub(crate) fn can_read_all(&self) -> bool {
        self.member().is_none() && self.has_scope_for(Role::Viewer)
    }

    fn can(&self, app: &AppName, role: Role) -> bool {
        self.member().is_none_or(|person| person.role_for(app) >= Some(role))
            && (self.has_scope_for(role)
                || self.scoped.access_to(app).is_some_and(|access| self.suffices(access, role)))
    }

    pub(crate) fn can_read(&self, app: &AppName) -> bool {
        self.can(app, Role::Viewer)
    }

    /// For an app that it can read: whether it may also see the output of its builds, which quotes their commands.
    pub(crate) fn can_read_commands(&self, app: &AppName) -> bool {
        self.member().is_none_or(|person| person.role_for(app) >= Some(Role::Developer))
    }

    pub(crate) fn can_change(&self, app: &AppName) -> bool {
        self.can(app, Role::Developer)
    }

    /// Checks that it may do what `role` allows with an app.
    pub(crate) fn check_app(&self, app: &AppName, role: Role) -> ApiResult<()> {
        if self.can(app, role) {
            return Ok(());
        }
        Err(match (self.member().filter(|person| person.role_for(app) < Some(role)), role) {
            (Some(person), _) if person.role_for(app).is_none() => ApiError::not_found(format!(
                "there is no app {app} in the projects of {}; see `pontoon app list`",
                person.email
            )),
            (Some(person), _) => person.lacks(&format!("the role {role} for the app {app}")),
            (None, Role::Viewer) => self.lacks_scope(&format!("read or deploy:{app}")),
            (None, Role::Developer) => self.lacks_scope(&format!("deploy:{app}")),
            (None, Role::Admin) => self.lacks_scope("admin"),
        })
    }

    /// Checks that it may change an app, or the one that this is a preview of.
    pub(crate) fn check_change(&self, state: &State, app: &AppName) -> ApiResult<()> {
        match state.app(app).and_then(|row| row.preview_of.as_ref()) {
            Some(original) if self.can_change(&original.app) => Ok(()),
            _ => self.check_app(app, Role::Developer),
        }
    }

    /// Checks that it may read and change an app's variables, which `deploy-only` may not do while it deploys either.
    pub(crate) fn check_variables(&self, state: &State, app: &AppName) -> ApiResult<()> {
        Self { is_deploying: false, ..self.clone() }.check_access(state, app, Role::Developer)
    }

    /// Checks that it may do what `role` allows with all apps of a project, also later ones.
    pub(crate) fn check_role(&self, project: &ProjectName, role: Role) -> ApiResult<()> {
        match self.member().filter(|person| person.roles.of(project) < Some(role)) {
            Some(person) => Err(person.lacks(&format!("the role {role} in the project {project}"))),
            None if self.has_own_scope(role, |scope| scope.project() == Some(project)) => Ok(()),
            None => self.check_scope(role),
        }
    }

    fn check_scope(&self, role: Role) -> ApiResult<()> {
        if self.has_scope_for(role) {
            Ok(())
        } else {
            Err(self.lacks_scope(if role == Role::Viewer { "read" } else { "admin" }))
        }
    }

    /// `reason` continues the sentence after "admin".
    pub(crate) fn check_admin(&self, reason: &str) -> ApiResult<()> {
        match self.member() {
            _ if self.is_admin() => Ok(()),
            Some(person) => Err(person.lacks(&format!("the role cluster admin{reason}"))),
            None => Err(self.lacks_scope(&format!("admin{reason}"))),
        }
    }

    /// Whether it has `role` for each service of the project's compose file.
    fn covers(&self, project: &Project, role: Role) -> bool {
        !project.services.is_empty() && project.apps().all(|app| self.can(app, role))
    }

    pub(crate) fn can_read_project(&self, project: &Project) -> bool {
        self.check_role(&project.name, Role::Viewer).is_ok() || self.covers(project, Role::Viewer)
    }

    /// Checks that it may change a project, or create it.
    pub(crate) fn check_project(&self, state: &State, name: &ProjectName) -> ApiResult<()> {
        let by_role = self.check_role(name, Role::Developer);
        let Some(project) = state.project(name) else { return by_role.and(self.check_admin("")) };
        if by_role.is_err()
            && (project.services.is_empty() || self.is_of_projects() && !self.covers(project, Role::Developer))
        {
            return by_role;
        }
        if project.needs_admin() {
            return self.check_admin(&format!(", as {name} has a grant that amounts to root"));
        }
        match by_role.is_ok() || self.covers(project, Role::Developer) {
            true => Ok(()),
            false => {
                Err(self.lacks_scope(&Vec::from_iter(project.apps().map(|app| format!("deploy:{app}"))).join(" and ")))
            }
        }
    }

    /// Like [`Self::check_project`], but any token of the cluster may make a new project of apps that it can change, which the caller
    /// checks. Earlier versions have deployed compose files with such tokens, and made no project.
    pub(crate) fn check_project_if_any(&self, state: &State, name: &ProjectName) -> ApiResult<()> {
        if state.project(name).is_none() && !self.is_of_projects() { Ok(()) } else { self.check_project(state, name) }
    }

    /// Checks that it may call an endpoint at `path`.
    pub(crate) fn check(&self, state: &State, needs: Needs, path: &str) -> ApiResult<()> {
        self.person.iter().filter(|_| needs != Needs::SigningIn).try_for_each(|person| person.check_signed_in())?;
        match needs {
            _ if self.is_admin() => Ok(()),
            Needs::Any | Needs::SigningIn => Ok(()),
            Needs::ReadApp => self.check_path(state, path, Role::Viewer),
            Needs::ReadCommands => {
                self.check_path(state, path, Role::Viewer)?;
                match app_in(path).parse() {
                    Ok(app) if !self.can_read_commands(&app) => self.check_app(&app, Role::Developer),
                    _ => Ok(()),
                }
            }
            Needs::OwnApp | Needs::DeployApp => self.check_path(state, path, Role::Developer),
            Needs::AdminApp => self.check_path(state, path, Role::Admin),
            // The handler checks the apps, which are in the body.
            Needs::OwnApps | Needs::DeployApps => {
                let can_write = self.has_scope_for(Role::Developer) || self.has_own_scope(Role::Developer, |_| true);
                if can_write { Ok(()) } else { Err(self.lacks_scope("deploy:APP of each app, or project:NAME:deploy")) }
            }
            Needs::ProjectAdmin => match self.member().filter(|_| self.administered().is_empty()) {
                Some(person) => Err(person.lacks("the role admin in a project")),
                None => self.check_scope(Role::Admin),
            },
            Needs::Account => self.check_scope(Role::Admin),
            Needs::Member if self.has_own_scope(Role::Viewer, |scope| scope.project().is_some()) => Ok(()),
            Needs::Member => self.check_scope(Role::Viewer),
            Needs::Read if self.member().is_none() => self.check_scope(Role::Viewer),
            Needs::Read | Needs::Admin | Needs::Signature | Needs::Nothing => self.check_admin(""),
        }
    }

    /// Checks the app in a path. The name of a project or of its group stands for all its apps, and a grant that amounts to root leaves
    /// them to admins. The token of an app also covers its previews.
    fn check_path(&self, state: &State, path: &str, role: Role) -> ApiResult<()> {
        // An app's name counts only as written in scopes, not percent-encoded (`%61pp`).
        let Ok(name) = app_in(path).parse::<AppName>() else {
            return if role == Role::Viewer && self.can_read_all() { Ok(()) } else { self.check_admin("") };
        };
        let is_git = path.starts_with("/git/") || path.split('/').nth(4) == Some("git");
        self.check_name(state, &name, role, is_git)
    }

    /// Checks an app that a body names, as if it were in the path.
    pub(crate) fn check_access(&self, state: &State, app: &AppName, role: Role) -> ApiResult<()> {
        if self.is_admin() { Ok(()) } else { self.check_name(state, app, role, false) }
    }

    fn check_name(&self, state: &State, name: &AppName, role: Role, is_git: bool) -> ApiResult<()> {
        if state.app(name).and_then(|app| app.preview_of.as_ref()).is_some_and(|of| self.can(&of.app, role)) {
            return Ok(());
        }
        let whole = match (is_git, state.app(name)) {
            (true, _) => state.pushed_project(name),
            (false, None) => state.group_named(name),
            (false, Some(_)) => None,
        };
        let with_root = state.project_of(name).filter(|project| project.needs_admin());
        let is_visible = |project: &&Arc<Project>| match self.member() {
            Some(person) => person.roles.of(&project.name).is_some(),
            None => !self.is_of_projects() || self.can_read(name) || self.can_read_project(project),
        };
        match (role, whole.or(with_root).filter(is_visible)) {
            (Role::Viewer, _) if whole.is_some_and(|project| self.can_read_project(project)) => Ok(()),
            (Role::Viewer, _) | (_, None) => self.check_app(name, role),
            (Role::Developer, Some(project)) => self.check_project(state, &project.name),
            (Role::Admin, Some(project)) => self.check_app(name, role).and(self.check_project(state, &project.name)),
        }
    }

    fn lacks_scope(&self, needed: &str) -> ApiError {
        let has: Vec<String> = self.token.scopes.iter().map(Scope::to_string).collect();
        ApiError::forbidden(format!(
            "token {} ({}) has the scope {}, and this needs {needed}; use another token, or create one with \
             `pontoon token create --scope …`",
            self.token.id,
            self.token.name,
            has.join(" and ")
        ))
    }
}

/// A token that is stored nowhere, and that no request can present.
fn stand_in(name: &str, scopes: BTreeSet<Scope>) -> ApiToken {
    ApiToken { name: name.to_owned(), scopes, ..ApiToken::clone(&auth::first_token(TokenHash::of(""))) }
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
