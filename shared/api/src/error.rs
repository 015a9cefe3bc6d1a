//! Error responses.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::offer::Offer;

/// The body of every response with a 4xx or 5xx status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    pub error: ErrorDetail,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorDetail {
    pub code: ErrorCode,
    /// What happened, why, and what to do next.
    pub message: String,
    /// Only in the `conflict` of a one-off that must wait until the app's files have moved into volumes: send the
    /// request again, with a new `Idempotency-Key`. It has the paths that this request has found outside volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopting: Option<Vec<String>>,
    /// The changes in `message` that the caller may make.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<Offer>,
}

/// The kind of an error. Each has one HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    /// 400: the request is not valid.
    Invalid,
    /// 401: the token is missing or not valid.
    Unauthorized,
    /// 403: the token is valid, but its scopes do not allow this.
    Forbidden,
    /// 404: it does not exist.
    NotFound,
    /// 409: it conflicts with the current state.
    Conflict,
    /// 413: the body is too large.
    TooLarge,
    /// 422: the uploaded source cannot be used.
    BadSource,
    /// 503: there is no leader, or this controller's state is older than requested; try again after `Retry-After` seconds.
    Unavailable,
    /// 503: overloaded, and nothing was changed; try again after `Retry-After` seconds.
    Busy,
    /// 507: a disk is full, and nothing was changed; reading still works.
    DiskFull,
    /// 409: the retry came too late to tell whether the first attempt was applied; check before you repeat it.
    Expired,
    /// 410: these events are no longer available; the message and the `Pontoon-Oldest` header name the oldest that are.
    Compacted,
    /// 429: too many requests with wrong tokens came from this address; try again after `Retry-After` seconds.
    TooManyFailures,
    /// 500: an internal error.
    Internal,
    /// How a client reads a code of a later version. Never sent.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

impl ErrorCode {
    pub fn status(self) -> u16 {
        match self {
            Self::Invalid => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::Conflict => 409,
            Self::TooLarge => 413,
            Self::BadSource => 422,
            Self::Unavailable | Self::Busy => 503,
            Self::DiskFull => 507,
            Self::Expired => 409,
            Self::Compacted => 410,
            Self::TooManyFailures => 429,
            Self::Internal | Self::Unknown => 500,
        }
    }
}
