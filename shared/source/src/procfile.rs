//! Parses a Procfile: `NAME: COMMAND` per line; `#` begins a comment, and `\` at its end continues a line.

use std::collections::BTreeMap;

use pontoon_model::ProcessName;

use super::error::SourceError;

pub(super) type Commands = BTreeMap<ProcessName, String>;

pub(super) fn parse(text: &str) -> Result<Commands, SourceError> {
    let mut commands = Commands::new();
    let text = text.replace("\r\n", "\n");
    let mut lines = text.split(['\n', '\r']).map(str::trim).enumerate();
    while let Some((at, line)) = lines.next() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let wrong = |why: &str| SourceError::Bad(format!("Procfile, line {}: {why}", at + 1));
        let mut line = line.to_owned();
        while line.ends_with('\\') {
            line.pop();
            line.truncate(line.trim_end().len());
            line.extend([" ", lines.next().unwrap_or_default().1]);
        }
        // In `web gunicorn app:app`, the colon belongs to the command.
        let parts = line.split_once(':').filter(|(name, _)| !name.trim().contains(char::is_whitespace));
        let no_name = "not of the form `NAME: COMMAND`, as in `web: ./server`; put a colon after the name";
        let (name, command) = parts.ok_or_else(|| wrong(no_name))?;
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
