//! Why a volume task has not succeeded. The released format is a sentence, which is parsed here and nowhere else.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Part of the format, so it can never be reworded.
const CANCELLED: &str = "it was cancelled";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum TaskError {
    Cancelled,
    Failed(String),
}

impl TaskError {
    pub fn as_str(&self) -> &str {
        match self {
            Self::Cancelled => CANCELLED,
            Self::Failed(why) => why,
        }
    }
}

impl From<String> for TaskError {
    fn from(stored: String) -> Self {
        if stored == CANCELLED { Self::Cancelled } else { Self::Failed(stored) }
    }
}

impl From<TaskError> for String {
    fn from(error: TaskError) -> Self {
        error.as_str().to_owned()
    }
}

impl fmt::Display for TaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
