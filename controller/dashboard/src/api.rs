//! The dashboard's transport for calls of the REST API: straight to the router, with the visitor's token.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{Extensions, HeaderValue};
use http_body_util::{BodyExt, Limited};
use hyper::upgrade::OnUpgrade;
use pontoon_api::endpoint::client;
use pontoon_api::media::{Binary, Lines, WebSocket};
use pontoon_api::{Call, Endpoint, LogLine, call};
use serde::de::DeserializeOwned;
use tokio_util::codec::{FramedRead, LinesCodec, LinesCodecError};
use tokio_util::io::StreamReader;

use crate::failure::{Answer, Failure};
use crate::outages::Checked;
use crate::{Origin, session, visit};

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

/// What was found in a log.
#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) lines: Vec<LogLine>,
    /// Including older ones than `lines`.
    pub(crate) found: usize,
    /// Whether all of the log was read.
    pub(crate) is_complete: bool,
}

impl Api {
    pub(crate) fn new(origin: Origin, token: String) -> Self {
        Self { origin, token }
    }

    /// For the endpoints that begin a session.
    pub(crate) fn anonymous(origin: &Origin) -> Self {
        Self::new(origin.clone(), String::new())
    }

    pub(crate) async fn send<T: DeserializeOwned>(&self, call: Call<T>) -> Answer<T> {
        self.send_with(call, &[]).await
    }

    pub(crate) async fn send_with<T: DeserializeOwned>(&self, call: Call<T>, headers: &[(&str, &str)]) -> Answer<T> {
        read(self.open(call.into_request(), headers, None).await?).await
    }

    pub(crate) async fn upload<T: DeserializeOwned>(&self, call: Call<T>, archive: Body) -> Answer<T> {
        read(self.open(call.into_request(), &[], Some(archive)).await?).await
    }

    pub(crate) async fn outages(&self) -> Answer<Option<Arc<Checked>>> {
        // The answer may be that of another visitor with the same rights.
        visit::require(Endpoint::ShowOutages)?;
        let (api, is_admin) = (self.clone(), visit::may(Endpoint::SetSecondCopies));
        Ok(self.origin.outages[usize::from(is_admin)].get(async move { api.send(call::show_outages()).await }).await)
    }

    pub(crate) async fn download(&self, call: Call<Binary>) -> Answer<Body> {
        self.open(call.into_request(), &[], None).await
    }

    /// The lines of a stream, as they arrive.
    pub(crate) async fn lines(
        &self,
        call: client::Request,
    ) -> Answer<BoxStream<'static, Result<String, LinesCodecError>>> {
        let reader = StreamReader::new(self.open(call, &[], None).await?.map_err(io::Error::other).into_data_stream());
        Ok(FramedRead::new(reader, LinesCodec::new_with_max_length(MAX_ANSWER)).boxed())
    }

    /// The newest `most` lines of a log, in the order of their times.
    pub(crate) async fn log(&self, call: Call<Lines<LogLine>>, most: usize) -> Answer<Log> {
        let mut lines = self.lines(call.into_request()).await?;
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
    async fn open(&self, call: client::Request, headers: &[(&str, &str)], upload: Option<Body>) -> Answer<Body> {
        let mut request = Request::builder().method(call.method()).uri(call.target());
        request = request.header(AUTHORIZATION, format!("Bearer {}", self.token));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = match call.body() {
            Some(json) => request.header(CONTENT_TYPE, "application/json").body(json.to_vec().into()),
            None => request.body(upload.unwrap_or_default()),
        };
        let request = request.map_err(Failure::invalid)?;
        let answer = (self.origin.rest)(request, self.origin.from).await;
        let status = answer.status();
        if status.is_success() {
            return Ok(answer.into_body());
        }
        let body = collect(answer.into_body()).await?;
        Err(match serde_json::from_slice::<pontoon_api::ErrorBody>(&body) {
            Ok(body) => Failure { actions: body.error.actions, ..Failure::new(status, body.error.message) },
            Err(_) => Failure::new(status, format!("the controller answered {status}")),
        })
    }
}

async fn collect(body: Body) -> Answer<Vec<u8>> {
    Ok(Limited::new(body, MAX_ANSWER).collect().await.map_err(Failure::internal)?.to_bytes().into())
}

async fn read<T: DeserializeOwned>(body: Body) -> Answer<T> {
    serde_json::from_slice(&collect(body).await?).map_err(Failure::internal)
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
