//! Parses a Procfile: `NAME: COMMAND` per line; `#` begins a comment.

use std::collections::BTreeMap;

use pontoon_model::ProcessName;

use super::SourceError;

pub(super) type Commands = BTreeMap<ProcessName, String>;

pub(super) fn parse(text: &str) -> Result<Commands, SourceError> {
    let mut commands = Commands::new();
    for (at, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let wrong = |why: &str| SourceError::Bad(format!("Procfile, line {}: {why}", at + 1));
        let (name, command) =
            line.split_once(':').ok_or_else(|| wrong("not of the form `NAME: COMMAND`, as in `web: ./server`"))?;
        let name: ProcessName = name.trim().parse().map_err(|error| wrong(&format!("{error}")))?;
        let command = command.trim();
        if command.is_empty() {
            return Err(wrong(&format!("{name} has no command")));
        }
        if commands.insert(name.clone(), command.to_owned()).is_some() {
            return Err(wrong(&format!("{name} is defined twice")));
        }
    }
    if commands.is_empty() {
        return Err(SourceError::Bad("the Procfile is empty; write a line like `web: ./server`".into()));
    }
    Ok(commands)
}
