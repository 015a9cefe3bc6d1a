//! Scripts that were written for the last release keep working.

use clap::{Arg, Command};

use super::built;

/// Every command, option and argument that the help of the last release shows, one per line. Replace it at each release.
const RELEASED: &str = include_str!("released.txt");

/// Looks the line up in the definition instead of parsing it, as `pontoon run` accepts any unknown option as a part of
/// its command.
fn is_accepted(command: &Command, line: &str) -> bool {
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    match word.chars().next() {
        None => true,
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
    assert_eq!(broken, [""; 0], "these were released: keep them, or give the upgrade step in the changelog");
}

#[test]
fn a_removed_or_stricter_one_is_noticed() {
    let pontoon = built();
    for line in ["ship", "app rename", "run --quiet", "status [APP]", "app create [NAME]", "app create <NAME>..."] {
        assert!(!is_accepted(&pontoon, line), "{line}");
    }
}

#[test]
fn the_help_shows_every_spelling() {
    /// Only Pontoon itself runs it.
    const INTERNAL: &str = "pre-receive";
    fn hidden(command: &Command) -> Vec<&str> {
        let aliases = command.get_all_aliases().filter(|alias| !command.get_visible_aliases().any(|one| one == *alias));
        let name = Some(command.get_name()).filter(|name| command.is_hide_set() && *name != INTERNAL);
        aliases.chain(name).chain(command.get_subcommands().flat_map(hidden)).collect()
    }
    assert_eq!(hidden(&built()), [""; 0]);
}
