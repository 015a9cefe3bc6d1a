//! What every component knows while a page is made: who looks at it, what they may do, and which form has just come back.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{RawPathParams, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{Method, StatusCode, Uri};
use pontoon_api::access::permissions::Operations;
use pontoon_api::accounts::Account;
use pontoon_api::query::OperationsQuery;
use pontoon_api::{Endpoint, call};
use pontoon_model::AppName;

use crate::Origin;
use crate::api::Api;
use crate::failure::{Answer, Explained as _, Failure};
use crate::session::{self, Cookie, Ended, Target};
use crate::submit::Returned;
use crate::typed::Typed;

/// For hearing from the leader. Afterwards the page shows what this controller knows, and says so.
const LEADER_PATIENCE: Duration = Duration::from_secs(3);

tokio::task_local! {
    static VISIT: Arc<Visit>;
}

pub(crate) struct Visit {
    pub(crate) uri: Uri,
    pub(crate) query: Typed,
    pub(crate) account: Account,
    /// With the app or project in the path. They are read before anything that the page shows.
    pub(crate) operations: Operations,
    /// Whether the page has every change that any controller has acknowledged.
    pub(crate) is_current: bool,
    /// What the form that has led here did.
    pub(crate) done: Option<String>,
    /// The one in the path.
    pub(crate) app: Option<AppName>,
    pub(crate) subject: Subject,
    /// That of the app in the path, unless it is `default`.
    pub(crate) project: Option<pontoon_model::ProjectName>,
    pub(crate) returned: Option<Arc<Returned>>,
}

/// What the name in the path of an app's page stands for.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Subject {
    #[default]
    App,
    Database,
    /// The volumes of a compose file, or what a destroyed app has left.
    Data,
}

impl Subject {
    /// With the project of an app.
    async fn of(api: &Api, name: Option<&AppName>) -> Answer<(Self, Option<pontoon_model::ProjectName>)> {
        let Some(name) = name else { return Ok((Self::App, None)) };
        let Some(app) = api.send(call::show_app(name)).await.if_allowed()? else { return Ok((Self::Data, None)) };
        let is_database = api.send(call::list_services()).await?.iter().any(|service| service.name == *name);
        Ok((if is_database { Self::Database } else { Self::App }, app.project))
    }
}

pub(crate) fn subject() -> Subject {
    current().map(|visit| visit.subject).unwrap_or_default()
}

/// `None` on the pages for signing in.
pub(crate) fn current() -> Option<Arc<Visit>> {
    VISIT.try_get().ok()
}

pub(crate) fn may(endpoint: Endpoint) -> bool {
    current().is_some_and(|visit| visit.operations.allowed.contains(endpoint.name()))
}

/// For a page that is only a form.
pub(crate) fn require(endpoint: Endpoint) -> Answer<()> {
    let why = "Your role or token does not allow this. Ask an admin.";
    if may(endpoint) { Ok(()) } else { Err(Failure::new(StatusCode::FORBIDDEN, why)) }
}

/// The parameters of the page's address.
pub(crate) fn query() -> Typed {
    current().map(|visit| visit.query.clone()).unwrap_or_default()
}

/// The page's address with another value for one parameter.
pub(crate) fn here_with(name: &str, value: impl ToString) -> String {
    let (query, mut changed) = (query(), form_urlencoded::Serializer::new(String::new()));
    changed.extend_pairs(query.pairs().filter(|pair| pair.0 != name)).append_pair(name, &value.to_string());
    format!("{}?{}", path(), changed.finish())
}

pub(crate) fn path() -> String {
    current().map(|visit| visit.uri.path().to_owned()).unwrap_or_default()
}

/// The page to return to after an action. On the review of an action, it is the one before that.
pub(crate) fn origin() -> String {
    query().text("back").unwrap_or_else(path)
}

/// Lets only those on to a page who have finished signing in. The API checks that too; this tells them where to go.
pub(crate) async fn begin(
    api: Api,
    Extension(origin): Extension<Origin>,
    path: RawPathParams,
    request: Request,
    next: Next,
) -> Answer<Response> {
    let target = Target::of(request.method(), request.uri());
    let (account, is_current) = match catch_up(&api).await {
        Err(failure) if failure.status == StatusCode::UNAUTHORIZED => return Ok(session::ended(&target)),
        found => found?,
    };
    if account.pending.is_some() {
        return Ok((Extension(Ended), target.redirect(account.pending)).into_response());
    }
    let named = OperationsQuery { app: parameter(&path, "app")?, project: parameter(&path, "project")? };
    let (operations, (subject, project)) =
        tokio::try_join!(api.send(call::show_operations(&named)), Subject::of(&api, named.app.as_ref()))?;
    let returned = request.extensions().get::<Arc<Returned>>().cloned();
    let headers = request.headers();
    let is_stream = headers.get(http::header::ACCEPT).is_some_and(|kind| kind == "text/event-stream");
    let is_opened =
        request.method() == Method::GET && !session::is_of_script(headers) && !is_stream && returned.is_none();
    let done = Cookie::Done.read(&origin, headers).filter(|_| is_opened);
    let done = done.and_then(|text| Some(form_urlencoded::parse(text.as_bytes()).next()?.0.into_owned()));
    let forget = done.is_some().then(|| Cookie::Done.set(&origin, headers, ""));
    let (uri, query) = (request.uri().clone(), Typed::parse(request.uri().query().unwrap_or_default().as_bytes())?);
    let visit =
        Visit { uri, query, account, operations, is_current, done, app: named.app.clone(), subject, project, returned };
    let page = async { crate::pages::app::deleted::explain(&api, named.app.as_ref(), next.run(request).await).await };
    Ok((forget, VISIT.scope(visit.into(), page).await).into_response())
}

/// After one linearizable read, all later reads from this controller are at least as new.
async fn catch_up(api: &Api) -> Answer<(Account, bool)> {
    match tokio::time::timeout(LEADER_PATIENCE, api.send(call::show_account().linearizable())).await {
        Ok(Ok(account)) => Ok((account, true)),
        Ok(Err(failure)) if failure.status.is_client_error() => Err(failure),
        _ => Ok((api.send(call::show_account()).await?, false)),
    }
}

fn parameter<T: FromStr<Err: ToString>>(path: &RawPathParams, name: &str) -> Answer<Option<T>> {
    let value = path.iter().find(|parameter| parameter.0 == name).map(|(_, value)| value.parse::<T>());
    value.transpose().map_err(|error| Failure::not_found(error.to_string()))
}
