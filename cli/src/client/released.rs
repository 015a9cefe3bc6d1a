//! What released controllers say only in words. Their wording cannot change any more, so it is safe to match; anything
//! newer has a code or a field.

use pontoon_api::{Deployment, ErrorCode, WITHOUT_TERMINALS};

use super::ClientError;

/// Whether the controller has no such endpoint, as opposed to no such app or servo.
pub(crate) fn lacks_endpoint(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { code: ErrorCode::NotFound, message } if message.starts_with("there is nothing at"))
}

/// Whether the controller knows the path, but only with other methods.
pub(crate) fn lacks_method(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { code: ErrorCode::Invalid, message } if message.contains(" does not support GET"))
}

/// Whether a controller or host cannot run terminal sessions.
pub(crate) fn lacks_terminals(error: &ClientError) -> bool {
    matches!(error, ClientError::NoTerminals)
        || matches!(error, ClientError::Refused { message, .. } if message.contains(WITHOUT_TERMINALS))
}

/// Whether the controller has refused a body because it does not know `field`.
pub(crate) fn lacks_field(error: &ClientError, field: &str) -> bool {
    let words = format!("unknown field `{field}`");
    matches!(error, ClientError::Refused { code: ErrorCode::Invalid, message } if message.contains(&words))
}

/// [`Deployment::superseded`], of a controller that does not send that field.
pub(crate) fn was_superseded(deployment: &Deployment) -> bool {
    deployment.reason.as_deref().is_some_and(pontoon_model::legacy::says_superseded)
}
