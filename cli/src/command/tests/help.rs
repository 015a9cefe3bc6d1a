//! `pontoon --help`, and what is generated from the same definition.

use clap::{Command, CommandFactory};

use super::visible;
use crate::command::Cli;
use crate::command::help::{self, GROUPS};

#[test]
fn every_command_is_in_exactly_one_group() {
    let mut grouped: Vec<String> = GROUPS.iter().flat_map(|group| group.commands()).map(|(name, _)| name).collect();
    let mut all: Vec<String> = visible(&Cli::command()).map(|command| command.get_name().to_owned()).collect();
    grouped.sort();
    all.sort();
    assert_eq!(grouped, all, "GROUPS in help.rs needs one line for each variant of `Command`");
}

#[test]
fn the_help_names_every_command_in_fifty_lines() {
    let help = Cli::command().render_help().to_string();
    expect_test::expect_file!["help.txt"].assert_eq(&help);
    assert!(help.lines().count() <= 50, "{} lines", help.lines().count());
    let all = Cli::command().help_template(help::all()).render_help().to_string();
    for name in visible(&Cli::command()).map(Command::get_name) {
        assert!(help.split([' ', ',', '\n']).any(|word| word == name), "{name}");
        assert!(all.contains(&format!("\n  {name} ")), "{name}");
    }
}

/// `list`, `show`, `create` and `remove` have no synonyms, and no noun has a plural beside it.
#[test]
fn commands_use_the_same_verbs() {
    const SYNONYMS: [&str; 14] = [
        "add", "new", "invite", "destroy", "delete", "rm", "end", "status", "info", "describe", "ls", "log", "now",
        "promote",
    ];
    // Both exist before they are added.
    const EXCEPTIONS: [&str; 2] = ["machine add", "project member add"];
    fn strays(command: &Command, path: &str) -> Vec<String> {
        let mut found = Vec::new();
        for verb in visible(command) {
            let path = format!("{path} {}", verb.get_name());
            found.extend(strays(verb, &path));
            if SYNONYMS.contains(&verb.get_name()) && !EXCEPTIONS.contains(&path.as_str()) {
                found.push(path);
            }
        }
        found
    }
    let pontoon = Cli::command();
    let names = Vec::from_iter(visible(&pontoon).map(Command::get_name));
    assert_eq!(Vec::from_iter(visible(&pontoon).flat_map(|noun| strays(noun, noun.get_name()))), [""; 0]);
    assert_eq!(names.iter().find(|name| names.contains(&format!("{name}s").as_str())), None);
}

#[test]
fn the_help_of_a_subcommand_has_no_groups() {
    let help = Cli::command().try_get_matches_from(["pontoon", "env", "--help"]).unwrap_err().to_string();
    assert!(help.contains("Commands:\n  set ") && !help.contains("Everyday"), "{help}");
}

#[test]
fn every_command_and_argument_has_help() {
    fn without_help(command: &Command, path: &str) -> Vec<String> {
        let arguments = command.get_arguments().filter(|argument| argument.get_help().is_none());
        let mut found: Vec<String> = arguments.map(|argument| format!("{path}: {}", argument.get_id())).collect();
        found.extend(command.get_about().is_none().then(|| path.to_owned()));
        found.extend(visible(command).flat_map(|sub| without_help(sub, &format!("{path} {}", sub.get_name()))));
        found
    }
    assert_eq!(without_help(&Cli::command(), "pontoon"), [""; 0], "these need a doc comment");
}

#[test]
fn the_man_page_and_the_completions_have_every_command() {
    let (mut page, mut script) = (Vec::new(), Vec::new());
    clap_mangen::Man::new(Cli::command()).render(&mut page).unwrap();
    clap_complete::generate(clap_complete::Shell::Bash, &mut Cli::command(), "pontoon", &mut script);
    let (page, script) = (String::from_utf8(page).unwrap().replace("\\-", "-"), String::from_utf8(script).unwrap());
    for name in visible(&Cli::command()).map(Command::get_name) {
        assert!(page.contains(&format!("pontoon-{name}(1)")), "the man page lacks {name}");
        assert!(script.contains(&format!("pontoon,{name})")), "the completions lack {name}");
    }
}
