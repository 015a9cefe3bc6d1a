//! What to do next: a text for people, and the changes that it names as data (docs/decisions/0081).

mod action;
mod command_line;

use std::fmt;

pub use action::{Action, RestoreTo, Safeguard};

/// A next step. Its text has the command of each action.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Advice {
    pub text: String,
    /// The best first.
    pub actions: Vec<Action>,
}

/// Like `format!`, but each `{}` is an [`Action`], which is written as its command and offered.
///
/// ```
/// use pontoon_model::{Action, advice};
///
/// let (app, why) = ("shop".parse().unwrap(), "it is stale");
/// let restart = Action::Restart { app };
/// let advice = advice!("{why}; {} replaces it", restart);
/// assert_eq!(advice.text, "it is stale; `pontoon restart --app shop` replaces it");
/// assert_eq!(advice.actions.len(), 1);
/// ```
#[macro_export]
macro_rules! advice {
    ($text:literal $(, $action:expr)+ $(,)?) => {
        $crate::Advice { text: format!($text $(, $action)+), actions: vec![$($action),+] }
    };
}

impl Advice {
    /// The same actions in a longer text, which `word` makes of the present one.
    #[must_use]
    pub fn within(self, word: impl FnOnce(&str) -> String) -> Self {
        Self { text: word(&self.text), ..self }
    }

    /// Appends the text of `other` as it is.
    #[must_use]
    pub fn and(mut self, other: impl Into<Self>) -> Self {
        let Self { text, actions } = other.into();
        self.text += &text;
        self.actions.extend(actions);
        self
    }
}

impl From<String> for Advice {
    fn from(text: String) -> Self {
        Self { text, actions: Vec::new() }
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
