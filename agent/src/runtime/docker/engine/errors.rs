//! Reads Docker's errors.

use bollard::errors::Error as EngineError;
use pontoon_model::RuntimeKind;

use crate::runtime::RuntimeError;

pub(in crate::runtime::docker) fn unreachable(error: EngineError) -> RuntimeError {
    let why = describe(&error);
    match status(&error) {
        Some(_) => RuntimeError::Refused(why),
        None => RuntimeError::Unreachable { runtime: RuntimeKind::Docker, why },
    }
}

/// The error message of Docker, without the text that the client library adds.
pub(in crate::runtime::docker) fn describe(error: &EngineError) -> String {
    match error {
        EngineError::DockerResponseServerError { message, .. } if message.contains("No chain/target/match") => {
            format!("{message}; if the firewall was reloaded, `sudo systemctl restart docker` restores Docker's rules")
        }
        EngineError::DockerResponseServerError { message, .. } => message.clone(),
        EngineError::DockerStreamError { error } => error.clone(),
        other => {
            let mut text = other.to_string();
            let mut source = std::error::Error::source(other);
            while let Some(error) = source {
                text.push_str(&format!(": {error}"));
                source = error.source();
            }
            text
        }
    }
}

/// The HTTP status of an error response.
pub(in crate::runtime::docker) fn status(error: &EngineError) -> Option<u16> {
    match error {
        EngineError::DockerResponseServerError { status_code, .. } => Some(*status_code),
        _ => None,
    }
}
