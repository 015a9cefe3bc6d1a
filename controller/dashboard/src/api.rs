//! The dashboard's transport for calls of the REST API: straight to the router, with the visitor's token.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt as _;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{Extensions, HeaderValue, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::upgrade::OnUpgrade;
use pontoon_api::media::{Lines, WebSocket};
use pontoon_api::{Call, LogLine, client};
use serde::de::DeserializeOwned;
use tokio_util::codec::{FramedRead, LinesCodec, LinesCodecError};
use tokio_util::io::StreamReader;

use crate::{Origin, layout, session};

/// Larger answers of the API are not for pages.
const MAX_ANSWER: usize = 64 * 1024 * 1024;
/// How long a page waits for a log.
const LOG_PATIENCE: Duration = Duration::from_secs(10);

/// The API as a signed-in visitor may use it.
#[derive(Clone)]
pub(crate) struct Api {
    origin: Origin,
    token: String,
}

/// Why a call has failed; as a response, a page that says so.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

/// What was found in a log.
#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) lines: Vec<LogLine>,
    /// Including older ones than `lines`.
    pub(crate) found: usize,
    /// Whether all of the log was read.
    pub(crate) is_complete: bool,
}

pub(crate) type Answer<T> = Result<T, Failure>;

impl Api {
    pub(crate) fn new(origin: Origin, token: String) -> Self {
        Self { origin, token }
    }

    /// For the endpoints that begin a session.
    pub(crate) fn anonymous(origin: &Origin) -> Self {
        Self::new(origin.clone(), String::new())
    }

    pub(crate) async fn send<T: DeserializeOwned>(&self, call: Call<T>) -> Answer<T> {
        self.send_once(call, None).await
    }

    /// Sends the change of a form. If the form is sent twice, its `key` has the change applied once.
    pub(crate) async fn send_once<T: DeserializeOwned>(&self, call: Call<T>, key: Option<&str>) -> Answer<T> {
        read(self.open(call.into_request(), key, None).await?).await
    }

    pub(crate) async fn upload<T: DeserializeOwned>(&self, call: Call<T>, archive: Body) -> Answer<T> {
        read(self.open(call.into_request(), None, Some(archive)).await?).await
    }

    /// The newest `most` lines of a log, in the order of their times.
    pub(crate) async fn log(&self, call: Call<Lines<LogLine>>, most: usize) -> Answer<Log> {
        let body = self.open(call.into_request(), None, None).await?;
        let reader = StreamReader::new(body.map_err(io::Error::other).into_data_stream());
        let mut lines = FramedRead::new(reader, LinesCodec::new_with_max_length(MAX_ANSWER));
        let (mut newest, mut found, mut at) = (BTreeMap::new(), 0, 0);
        let reading = async {
            while let Some(line) = lines.next().await {
                let Ok(line) = serde_json::from_str::<LogLine>(&line?) else { continue };
                // A line without a time stays behind the one before it.
                (at, found) = (line.at.unwrap_or(at), found + 1);
                newest.insert((at, found), line);
                if newest.len() > most {
                    newest.pop_first();
                }
            }
            Ok::<_, LinesCodecError>(())
        };
        let is_complete = matches!(tokio::time::timeout(LOG_PATIENCE, reading).await, Ok(Ok(())));
        Ok(Log { lines: newest.into_values().collect(), found, is_complete })
    }

    /// Connects a visitor's WebSocket to that of the API.
    pub(crate) async fn connect(&self, call: Call<WebSocket>, request: Request<Body>) -> Answer<Response> {
        let (mut parts, body) = request.into_parts();
        let token = HeaderValue::try_from(format!("Bearer {}", self.token)).map_err(Failure::internal)?;
        parts.headers.insert(AUTHORIZATION, token);
        parts.uri = call.request().target().parse().map_err(Failure::internal)?;
        // Everything else belongs to the page's own address.
        let upgrade = parts.extensions.remove::<OnUpgrade>();
        parts.extensions = Extensions::new();
        if let Some(upgrade) = upgrade {
            parts.extensions.insert(upgrade);
        }
        let request = Request::from_parts(parts, body);
        Ok((self.origin.rest)(request, self.origin.from).await)
    }

    /// The body of a successful answer.
    async fn open(&self, call: client::Request, key: Option<&str>, upload: Option<Body>) -> Answer<Body> {
        let mut request = Request::builder().method(call.method()).uri(call.target());
        request = request.header(AUTHORIZATION, format!("Bearer {}", self.token));
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        let request = match call.body() {
            Some(json) => request.header(CONTENT_TYPE, "application/json").body(json.to_vec().into()),
            None => request.body(upload.unwrap_or_default()),
        };
        let request = request.map_err(Failure::internal)?;
        let answer = (self.origin.rest)(request, self.origin.from).await;
        let status = answer.status();
        if status.is_success() {
            return Ok(answer.into_body());
        }
        let body = collect(answer.into_body()).await?;
        let said = serde_json::from_slice::<pontoon_api::ErrorBody>(&body).ok().map(|body| body.error.message);
        Err(Failure { status, message: said.unwrap_or_else(|| format!("the controller answered {status}")) })
    }
}

async fn collect(body: Body) -> Answer<Vec<u8>> {
    Ok(Limited::new(body, MAX_ANSWER).collect().await.map_err(Failure::internal)?.to_bytes().into())
}

async fn read<T: DeserializeOwned>(body: Body) -> Answer<T> {
    serde_json::from_slice(&collect(body).await?).map_err(Failure::internal)
}

impl Failure {
    pub(crate) fn internal(error: impl Display) -> Self {
        Self { status: StatusCode::INTERNAL_SERVER_ERROR, message: error.to_string() }
    }

    /// Of a field that cannot be used.
    pub(crate) fn of(error: impl Display) -> Self {
        Self::invalid(error.to_string())
    }

    /// Of a form that would overwrite a change that its sender has not seen.
    pub(crate) fn outdated(what: impl Display) -> Self {
        let message =
            format!("{what} since you opened the page, so your change was not applied. Load the page again to see it.");
        Self { status: StatusCode::CONFLICT, message }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self { status: StatusCode::BAD_REQUEST, message: message.into() }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        if self.status == StatusCode::UNAUTHORIZED {
            return session::ended();
        }
        (self.status, layout::error("That did not work", &self.message)).into_response()
    }
}

/// Refuses visitors who have not signed in, by sending them to the page where they can.
impl<S: Send + Sync> FromRequestParts<S> for Api {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Response> {
        let origin = parts.extensions.get::<Origin>().cloned();
        let origin = origin.ok_or_else(|| Failure::internal("the request has no origin").into_response())?;
        match session::Cookie::Session.read(&origin, &parts.headers) {
            Some(token) => Ok(Self { origin, token }),
            None => Err(session::without_cookie(parts)),
        }
    }
}
