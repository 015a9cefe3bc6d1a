//! Generates `docs/reference/cli.md` from the definition of the command line.

use clap::{Arg, Command};

use super::{built, visible};
use crate::command::help::GROUPS;

const INTRODUCTION: &str = "\
# CLI reference

<!-- Generated from the help texts. To renew it: UPDATE_EXPECT=1 cargo nextest run -p pontoon-cli --lib -->

Every command of `pontoon`, with its arguments and options. `pontoon help COMMAND` prints the same text.

The exit code is 0 on success, 1 on failure, 2 for wrong usage, and 130 after Ctrl-C. `pontoon run`, `pontoon exec` and
`pontoon db connect` exit with the code of the remote command.
";

#[test]
fn the_reference_is_up_to_date() {
    let path = super::repository().join("docs/reference/cli.md");
    expect_test::expect_file![path].assert_eq(&reference(&built()));
}

fn reference(pontoon: &Command) -> String {
    let mut blocks = vec![INTRODUCTION.trim_end().to_owned()];
    let overview = GROUPS.iter().map(|group| {
        let link = |(name, _): (String, String)| format!("[`{name}`](#pontoon-{name})");
        (group.title.to_owned(), group.commands().into_iter().map(link).collect::<Vec<_>>().join(", "))
    });
    blocks.extend(table(["Task", "Commands"], overview));
    blocks.push("## Global options".to_owned());
    blocks.extend(arguments(pontoon.get_arguments().filter(|argument| argument.is_global_set())));
    for group in GROUPS {
        blocks.push(format!("## {}", group.title));
        for (name, _) in group.commands() {
            blocks.extend(section(pontoon.find_subcommand(&name).unwrap(), &format!("pontoon {name}"), "###"));
        }
    }
    blocks.join("\n\n") + "\n"
}

/// The Markdown blocks for a command and its subcommands. `level` is the heading's `#` signs.
fn section(command: &Command, path: &str, level: &str) -> Vec<String> {
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let usage = command.clone().render_usage().to_string().replace("\n       ", "\n   or: ");
    let mut blocks = vec![format!("{level} {path}"), format!("{}.", escaped(&about)), format!("```text\n{usage}\n```")];

    let link = |sub: &Command| {
        let link = format!("[`{0}`](#{1}-{0})", sub.get_name(), path.replace(' ', "-"));
        (link, escaped(&sub.get_about().unwrap().to_string()))
    };
    blocks.extend(table(["Command", "Description"], visible(command).map(link)));
    let own = command.get_positionals().chain(command.get_arguments().filter(|argument| !argument.is_positional()));
    blocks.extend(arguments(own.filter(|argument| !argument.is_global_set() && argument.get_id() != "help")));
    blocks.extend(command.get_after_help().into_iter().flat_map(|text| notes(&text.to_string())));
    for sub in visible(command) {
        blocks.extend(section(sub, &format!("{path} {}", sub.get_name()), "####"));
    }
    blocks
}

fn arguments<'a>(arguments: impl Iterator<Item = &'a Arg>) -> Option<String> {
    let row = |argument: &Arg| {
        let short = argument.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
        (format!("`{short}{argument}`"), description(argument))
    };
    table(["Argument", "Description"], arguments.filter(|argument| !argument.is_hide_set()).map(row))
}

fn description(argument: &Arg) -> String {
    let mut text = escaped(&argument.get_long_help().or(argument.get_help()).unwrap().to_string());
    if !argument.get_action().takes_values() {
        return text;
    }
    let values = argument.get_possible_values().into_iter().map(|value| match value.get_help() {
        Some(help) => format!("<br>`{}`: {}", value.get_name(), escaped(&help.to_string())),
        None => format!("<br>`{}`", value.get_name()),
    });
    text.extend(argument.get_default_values().iter().map(|value| format!(" [default: `{}`]", value.display())));
    text.extend(argument.get_env().map(|name| format!(" [env: `{}`]", name.display())));
    text.extend(values);
    text
}

/// The text below a command's help. Its indented lines are examples.
fn notes(text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().collect();
    let kind = |line: &str| (line.is_empty(), line.starts_with("  "));
    let block = |lines: &[&str]| match kind(lines[0]) {
        (true, _) => None,
        (_, true) => {
            Some(format!("```sh\n{}\n```", lines.iter().map(|line| line.trim()).collect::<Vec<_>>().join("\n")))
        }
        _ => Some(escaped(&lines.join("\n"))),
    };
    lines.chunk_by(|a, b| kind(a) == kind(b)).filter_map(block).collect()
}

/// `None` without rows.
fn table([left, right]: [&str; 2], rows: impl Iterator<Item = (String, String)>) -> Option<String> {
    let cell = |text: String| text.replace('|', "\\|").replace('\n', " ");
    let rows: Vec<String> = rows.map(|(left, right)| format!("| {} | {} |", cell(left), cell(right))).collect();
    (!rows.is_empty()).then(|| format!("| {left} | {right} |\n|---|---|\n{}", rows.join("\n")))
}

/// Help is plain text, except for `code`.
fn escaped(help: &str) -> String {
    let escape = |(at, part): (usize, &str)| match at % 2 {
        0 => part.replace('\\', "\\\\").replace('*', "\\*").replace('<', "\\<"),
        _ => part.to_owned(),
    };
    help.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}
