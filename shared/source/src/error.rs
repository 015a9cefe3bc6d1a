//! Why a source is refused.

use pontoon_api::ErrorCode;

/// Why an uploaded source is refused; the message is for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    #[error("{0}")]
    TooLarge(String),
    /// The upload is not an archive, is unsafe to unpack, or holds no app that can be started.
    #[error("{0}")]
    Bad(String),
}

impl SourceError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::TooLarge(_) => ErrorCode::TooLarge,
            Self::Bad(_) => ErrorCode::BadSource,
        }
    }
}
