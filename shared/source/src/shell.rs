//! Quotes the words of commands.

/// For a shell.
pub(crate) fn quoted(word: &str) -> String {
    // Only a zero byte cannot be quoted, and no command could have one.
    shlex::try_quote(word).unwrap_or_default().into_owned()
}
