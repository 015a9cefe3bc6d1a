//! Scripts that were written for a released version keep working.

use clap::{Arg, Command};

use super::built;

/// Every command, option and argument of the released versions, one per line. Add to it at each release; never remove a
/// line.
const RELEASED: &str = include_str!("released.txt");
/// Every released command has these, so the list leaves them out.
const GLOBAL: [&str; 3] = ["--context", "--help", "--output"];

/// Looks the line up in the definition instead of parsing it, as `pontoon run` accepts any unknown option as a part of
/// its command.
fn is_accepted(command: &Command, line: &str) -> bool {
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    match word.chars().next() {
        None => GLOBAL.iter().all(|option| is_accepted(command, option)),
        Some('-') => command.get_arguments().any(|argument| is_option(argument, word)),
        Some('<' | '[') => command.get_positionals().any(|argument| is_positional(argument, word)),
        Some(_) => command.find_subcommand(word).is_some_and(|subcommand| is_accepted(subcommand, rest)),
    }
}

fn is_option(argument: &Arg, word: &str) -> bool {
    let mut names = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    names.any(|name| word.strip_prefix("--") == Some(name))
}

/// `word` is written as in the help: `<REQUIRED>`, `[OPTIONAL]`, and `...` after one that can be repeated.
fn is_positional(argument: &Arg, word: &str) -> bool {
    let now = argument.to_string();
    let name =
        |text: &str| text.split(' ').next().unwrap_or_default().trim_matches(['<', '>', '[', ']', '.']).to_owned();
    let became_required = word.starts_with('[') && argument.is_required_set();
    let became_single = word.ends_with("...") && !now.ends_with("...");
    name(&now) == name(word) && !became_required && !became_single
}

#[test]
fn every_released_command_option_and_argument_is_accepted() {
    let pontoon = built();
    let broken: Vec<&str> = RELEASED.lines().filter(|line| !is_accepted(&pontoon, line)).collect();
    assert_eq!(broken, [""; 0], "these were released: keep them, if necessary as hidden aliases");
}

#[test]
fn a_removed_or_stricter_one_is_noticed() {
    let pontoon = built();
    for line in ["ship", "app rename", "run --quiet", "status [APP]", "app create [NAME]", "app create <NAME>..."] {
        assert!(!is_accepted(&pontoon, line), "{line}");
    }
}
