//! Checks the arguments of a documented call against the definition of the command line.

use clap::error::{ContextKind, Error, ErrorKind};
use clap::{Arg, Command, CommandFactory, value_parser};

use crate::command::{Cli, help};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// In a code block: it needs all required arguments, unless `…` stands for them.
    Example,
    /// In a sentence: it may name just a command or an option.
    Mention,
}

pub(super) struct Usage {
    exact: Command,
    /// Clap stops at the first error, so with the real value parsers a placeholder would hide the mistakes after it.
    any_values: Command,
}

impl Usage {
    pub(super) fn new() -> Self {
        Self { exact: Cli::command(), any_values: with_any_values(Cli::command()) }
    }

    /// The error is clap's message.
    pub(super) fn check(&mut self, mut words: Vec<String>, style: Style) -> Result<(), String> {
        if words == help::ALL {
            return Ok(());
        }
        let may_be_partial = style == Style::Mention || words.iter().any(|word| is_ellipsis(word));
        while let Some(error) = parse(&mut self.any_values, &words) {
            let word = culprit(&error);
            let omission = words.iter().rposition(|other| *other == word && is_ellipsis(other));
            match (error.kind(), omission) {
                (ErrorKind::UnknownArgument, Some(at)) => drop(words.remove(at)),
                (ErrorKind::InvalidSubcommand, _) if stands_for_a_command(&word) => return Ok(()),
                (ErrorKind::DisplayHelp | ErrorKind::DisplayVersion, _) => break,
                _ if may_be_partial && is_incomplete(&error) => break,
                _ => return Err(message(&error)),
            }
        }
        let is_bad_value = |error: &Error| {
            matches!(error.kind(), ErrorKind::InvalidValue | ErrorKind::ValueValidation)
                && !is_incomplete(error)
                && !is_placeholder(&culprit(error))
        };
        parse(&mut self.exact, &words).filter(is_bad_value).map_or(Ok(()), |error| Err(message(&error)))
    }

    /// A synonym works, but the manual has one name for each command.
    pub(super) fn check_spelling(&self, words: &[String]) -> Result<(), String> {
        let mut command = &self.exact;
        for word in words {
            let Some(next) = command.find_subcommand(word) else { break };
            if next.get_name() != word {
                return Err(format!("'{word}' is a synonym of '{}'", next.get_name()));
            }
            command = next;
        }
        Ok(())
    }
}

fn with_any_values(command: Command) -> Command {
    let relax = |argument: Arg| match argument.get_action().takes_values() {
        true => argument.value_parser(value_parser!(String)),
        false => argument,
    };
    command.mut_args(relax).mut_subcommands(with_any_values)
}

fn parse(command: &mut Command, words: &[String]) -> Option<Error> {
    command.try_get_matches_from_mut(["pontoon"].into_iter().chain(words.iter().map(String::as_str))).err()
}

/// The word that clap has refused.
fn culprit(error: &Error) -> String {
    let kinds = [ContextKind::InvalidValue, ContextKind::InvalidSubcommand, ContextKind::InvalidArg];
    kinds.into_iter().find_map(|kind| error.get(kind)).map(ToString::to_string).unwrap_or_default()
}

fn is_incomplete(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => true,
        // An option without its value.
        ErrorKind::InvalidValue => culprit(error).is_empty(),
        _ => false,
    }
}

fn message(error: &Error) -> String {
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return "a subcommand is missing".to_owned();
    }
    let text = error.to_string();
    let first = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    first.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn is_ellipsis(word: &str) -> bool {
    matches!(word, "…" | "..." | "OPTIONS")
}

fn stands_for_a_command(word: &str) -> bool {
    is_ellipsis(word)
        || word.starts_with(['$', '{'])
        || matches!(word.trim_matches(['<', '>']), "ARGS" | "COMMAND" | "ROLE")
}

/// `NAME`, `web=N`, `<name>`, `$NAME`, `3f2a…`, or `{name}` in a format string.
fn is_placeholder(word: &str) -> bool {
    let is_name = |part: &str| part.starts_with(|c: char| c.is_ascii_uppercase()) && !part.contains(char::is_lowercase);
    word.contains(['…', '<', '$', '{']) || word.contains("...") || word.split(['=', ':', '.', '/', '%']).any(is_name)
}
