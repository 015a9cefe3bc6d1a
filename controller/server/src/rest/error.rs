//! Converts all errors to JSON responses.

use axum::Json;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::header::RETRY_AFTER;
use http::{HeaderValue, StatusCode};
use pontoon_api::{ErrorBody, ErrorCode, ErrorDetail};
use pontoon_core::{Rejected, RejectedKind};
use pontoon_source::SourceError;

use super::extract::discard_body;
use crate::blobs::{BlobError, FetchError, ReplicateError};
use crate::sessions::{LogError, TerminalError};
use pontoon_consensus::{ProposeError, ReadError};

/// `Retry-After` in seconds: an election takes a second, and a full queue is emptied in less.
const RETRY_AFTER_SECONDS: &str = "1";

#[derive(Debug, Clone)]
pub(crate) struct ApiError(ErrorDetail);

pub(crate) type ApiResult<T> = Result<T, ApiError>;

impl ApiError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self(ErrorDetail { code, message: message.into(), adopting: None, actions: Vec::new() })
    }

    /// See [`ErrorDetail::adopting`].
    pub(crate) fn adopting(mut self, paths: Vec<String>) -> Self {
        self.0.adopting = Some(paths);
        self
    }

    /// The same error, attributed to a part of the request.
    pub(crate) fn within(mut self, part: &str) -> Self {
        self.0.message = format!("{part}: {}", self.0.message);
        self
    }

    pub(crate) fn code(&self) -> ErrorCode {
        self.0.code
    }

    pub(crate) fn is_conflict(&self) -> bool {
        self.0.code == ErrorCode::Conflict
    }

    /// Whether the same request may succeed later.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.0.code, ErrorCode::Unavailable | ErrorCode::Busy | ErrorCode::Internal | ErrorCode::DiskFull)
    }

    pub(crate) fn into_detail(self) -> ErrorDetail {
        self.0
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Invalid, message)
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Forbidden, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::NotFound, message)
    }

    pub(crate) fn conflict(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Conflict, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Unavailable, message)
    }

    pub(crate) fn busy(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Busy, message)
    }

    /// An internal error: its cause is logged, not sent to the user.
    pub(crate) fn internal(error: &dyn std::error::Error) -> Self {
        let mut chain = error.to_string();
        let mut cause = error.source();
        while let Some(error) = cause {
            chain = format!("{chain}: {error}");
            cause = error.source();
        }
        tracing::error!(error = chain, "a request failed");
        Self::new(ErrorCode::Internal, "internal error in the controller; see its log for the cause")
    }
}

/// One with actions is also an extension of its response, from which [`super::guard`] offers them to the caller.
impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if self.0.actions.is_empty() {
            return Self::respond(self.0);
        }
        let without = Self::respond(ErrorDetail { actions: Vec::new(), ..self.0.clone() });
        (axum::Extension(self), without).into_response()
    }
}

impl ApiError {
    pub(super) fn respond(error: ErrorDetail) -> Response {
        let code = error.code;
        let status = StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut answer = (status, Json(ErrorBody { error })).into_response();
        // For the audit log, which does not read bodies.
        answer.extensions_mut().insert(code);
        if matches!(code, ErrorCode::Unavailable | ErrorCode::Busy) {
            answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static(RETRY_AFTER_SECONDS));
        }
        if code == ErrorCode::TooManyFailures {
            answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from(60));
        }
        answer
    }
}

/// The API's error code for a change that the state has rejected.
pub(crate) fn code_of(kind: RejectedKind) -> ErrorCode {
    match kind {
        RejectedKind::NotFound => ErrorCode::NotFound,
        RejectedKind::Conflict => ErrorCode::Conflict,
        RejectedKind::Invalid => ErrorCode::Invalid,
        RejectedKind::Expired => ErrorCode::Expired,
        RejectedKind::Busy => ErrorCode::Busy,
        RejectedKind::NeedsLevel => ErrorCode::Conflict,
    }
}

impl From<Rejected> for ApiError {
    fn from(rejected: Rejected) -> Self {
        let mut error = Self::new(code_of(rejected.kind), rejected.message);
        error.0.actions = rejected.actions.into_iter().map(Into::into).collect();
        error
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Rejected(rejected) => rejected.into(),
            ProposeError::TooLarge { commands: 1, bytes } => Self::new(
                ErrorCode::TooLarge,
                format!(
                    "the change was not made: it takes {bytes} bytes to store, and the limit for one change is 1 MiB, \
                     or about 8,000 short variables; split it"
                ),
            ),
            ProposeError::TooLarge { .. } => {
                Self::new(ErrorCode::TooLarge, format!("the change was not made: {error}; split it"))
            }
            ProposeError::Encoding { .. } => Self::internal(&error),
            ProposeError::Busy => Self::busy(format!("the change was not made: {error}")),
            ProposeError::DiskFull { .. } => {
                Self::new(ErrorCode::DiskFull, format!("the change was not made: {error}"))
            }
            ProposeError::NeedsLevel { .. } => {
                Self::new(ErrorCode::Conflict, format!("the change was not made: {error}"))
            }
            ProposeError::NoLeader { .. } | ProposeError::Ended { .. } => Self::unavailable(format!(
                "the change may or may not have been made: {error}; check the state, or try again"
            )),
        }
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoLeader { .. } => Self::unavailable(error.to_string()),
            ReadError::Busy => Self::busy(error.to_string()),
        }
    }
}

impl From<SourceError> for ApiError {
    fn from(error: SourceError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<BlobError> for ApiError {
    fn from(error: BlobError) -> Self {
        match error {
            BlobError::TooLarge { limit } => Self::new(
                ErrorCode::TooLarge,
                format!("the upload is larger than {limit}; exclude files with .pontoonignore"),
            ),
            other => Self::internal(&other),
        }
    }
}

impl From<ReplicateError> for ApiError {
    fn from(error: ReplicateError) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl From<FetchError> for ApiError {
    fn from(error: FetchError) -> Self {
        Self::not_found(format!("source {} is not stored; upload it first ({error})", error.digest))
    }
}

impl From<LogError> for ApiError {
    fn from(error: LogError) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl From<TerminalError> for ApiError {
    fn from(error: TerminalError) -> Self {
        match error {
            TerminalError::NotConnected { .. } | TerminalError::Silent { .. } => Self::unavailable(error.to_string()),
        }
    }
}

pub(crate) async fn no_such_path(request: Request) -> ApiError {
    let uri = request.uri().clone();
    discard_body(request.into_body()).await;
    ApiError::not_found(format!("there is nothing at {}; /v1/openapi.json lists the API's paths", uri.path()))
}

pub(crate) async fn no_such_method(request: Request) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    discard_body(request.into_body()).await;
    let message = format!("{} does not support {method}", uri.path());
    let mut answer = ApiError::invalid(message).into_response();
    *answer.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    answer
}
