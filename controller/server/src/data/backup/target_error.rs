//! Why the backup target could not be used.

use std::io;

/// Each holds the whole message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// Its address or its keys are wrong, or it refuses us. Somebody must change that.
    #[error("{0}")]
    Refused(String),
    /// It does not answer, or has trouble of its own. This may pass.
    #[error("{0}")]
    Unavailable(String),
    /// What it holds is missing, damaged, or not what was asked for.
    #[error("{0}")]
    Content(String),
    /// This controller could not do its part.
    #[error("{0}")]
    Local(String),
}

impl TargetError {
    pub(super) fn local(error: &(dyn std::error::Error + 'static)) -> Self {
        Self::Local(crate::causes::with_causes(error))
    }

    /// The same kind of error, with `context` in front of its message.
    pub(super) fn within(mut self, context: &str) -> Self {
        let (Self::Refused(text) | Self::Unavailable(text) | Self::Content(text) | Self::Local(text)) = &mut self;
        *text = format!("{context}: {text}");
        self
    }
}

/// A volume task makes another attempt after a broken connection, and after nothing else.
impl From<TargetError> for io::Error {
    fn from(error: TargetError) -> Self {
        match error {
            TargetError::Unavailable(_) => Self::new(io::ErrorKind::ConnectionAborted, error),
            TargetError::Refused(_) | TargetError::Content(_) | TargetError::Local(_) => Self::other(error),
        }
    }
}
