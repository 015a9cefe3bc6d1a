//! What to suggest for an unknown command.

use clap::error::{ContextKind, ContextValue};

/// Keeps only the commands of which the word is a typo. Clap also suggests those that merely share letters with it,
/// such as `remove` for `demote`, and following such a guess can delete something.
pub(super) fn without_guesses(mut error: clap::Error) -> clap::Error {
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand).cloned()
        && let Some(ContextValue::Strings(mut names)) = error.remove(ContextKind::SuggestedSubcommand)
    {
        names.retain(|name| is_typo(&word, name));
        if !names.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
        }
    }
    error
}

/// Two edits already turn one short verb into another.
fn is_typo(word: &str, name: &str) -> bool {
    strsim::damerau_levenshtein(word, name) <= (name.len() / 4).max(1)
}
