//! The git commit behind a release.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A git commit. Whoever deploys says what it is, so its texts are not to be trusted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Commit {
    /// 40 or 64 hexadecimal digits.
    pub id: String,
    /// The author's name.
    pub author: String,
    /// The first line of its message.
    pub subject: String,
}

impl Commit {
    /// The variables that have the id: ours, and the one that Heroku's buildpacks read.
    pub const VARIABLES: [&str; 2] = ["PONTOON_COMMIT", "SOURCE_VERSION"];
    /// Of the author and the subject, in characters.
    const LONGEST: usize = 200;

    /// Checks the id, and shortens the texts to one line without control characters.
    pub fn new(id: &str, author: &str, subject: &str) -> Result<Self, String> {
        if ![40, 64].contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err("a commit's id has 40 or 64 hexadecimal digits; `git rev-parse HEAD` prints it".into());
        }
        // These would reverse what is shown after the text.
        let turns_text = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        let line = |text: &str| {
            let first = text.trim().lines().next().unwrap_or_default().chars();
            first.map(|c| if c.is_control() || turns_text(c) { ' ' } else { c }).take(Self::LONGEST).collect()
        };
        Ok(Self { id: id.to_ascii_lowercase(), author: line(author), subject: line(subject) })
    }

    /// The beginning of the id, as people know it.
    pub fn short(&self) -> &str {
        self.id.get(..7).unwrap_or(&self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_cannot_reverse_the_text_after_it() {
        assert_eq!(Commit::new(&"a".repeat(40), "", "one\u{202e}two").unwrap().subject, "one two");
    }

    #[test]
    fn texts_become_one_short_line_and_the_id_is_checked() {
        let commit = Commit::new(&"A".repeat(40), &"é".repeat(500), "Fix \x1b[2J it\r\n\nBody").unwrap();
        assert_eq!((commit.short(), commit.author.chars().count(), &*commit.subject), ("aaaaaaa", 200, "Fix  [2J it"));
        assert!(Commit::new("abc1234", "", "").is_err() && Commit::new(&"g".repeat(40), "", "").is_err());
    }
}
