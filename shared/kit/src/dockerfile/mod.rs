//! Reads Dockerfiles, to refuse early what no host would build, and to write them for Docker 20.10.

mod lines;
mod old_engine;
mod sources;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::BTreeSet;
use std::fmt;

use lines::{Heredoc, split, words};
pub use old_engine::ForOldEngine;
pub use sources::sources_of_trigger;

const INSTRUCTIONS: &str = "ADD ARG CMD COPY ENTRYPOINT ENV EXPOSE FROM HEALTHCHECK LABEL MAINTAINER ONBUILD RUN SHELL STOPSIGNAL USER VOLUME WORKDIR";
/// Any other frontend could leave the limits of a build, and read the caches of other apps.
const FRONTENDS: [&str; 2] = ["docker/dockerfile", "docker/dockerfile-upstream"];

/// Its text form means the same as the file, and keeps the line numbers, as Docker's errors name them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    /// The first lines, such as `# syntax=…`, by their names.
    directives: Vec<(String, String)>,
    instructions: Vec<Instruction>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Instruction {
    /// The number of its first line.
    line: usize,
    /// In capitals.
    name: String,
    flags: Vec<String>,
    /// In one line.
    rest: String,
    heredocs: Vec<Heredoc>,
}

/// The `ENTRYPOINT` that a Dockerfile itself gives its image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entrypoint {
    /// Empty for the shell form, which ignores arguments.
    pub words: Vec<String>,
    /// Whether there is a `CMD`, too.
    pub has_command: bool,
}

impl Dockerfile {
    /// That of the last stage. One of a base image or an earlier stage is not seen.
    pub fn entrypoint(&self) -> Option<Entrypoint> {
        let mut stage = self.instructions.iter().rev().take_while(|instruction| instruction.name != "FROM");
        let has_command = stage.clone().any(|instruction| instruction.name == "CMD");
        let rest = stage.find(|instruction| instruction.name == "ENTRYPOINT")?.rest.trim();
        let Some(list) = rest.strip_prefix('[') else { return Some(Entrypoint { words: Vec::new(), has_command }) };
        let words: Vec<_> = list.split('"').skip(1).step_by(2).map(str::to_owned).collect();
        words.iter().any(|word| !word.is_empty()).then_some(Entrypoint { words, has_command })
    }

    /// The image that the last stage comes from, if neither it nor a stage below it has a `CMD` or an `ENTRYPOINT`.
    pub fn base_without_command(&self) -> Option<&str> {
        let mut base: Option<&str> = None;
        for stage in self.instructions.chunk_by(|_, next| next.name != "FROM").rev() {
            let is_named = |base: &str| stage[0].stage().is_some_and(|name| name.eq_ignore_ascii_case(base));
            if base.is_none_or(is_named) {
                stage.iter().all(|one| one.name != "CMD" && one.name != "ENTRYPOINT").then_some(())?;
                base = stage[0].rest.split_whitespace().next();
            }
        }
        base
    }

    /// The tag of its only base image, if it runs no command. A newer image of that tag then changes nothing else.
    pub fn only_tag(&self) -> Option<&str> {
        let (from, rest) = self.instructions.split_first().filter(|(first, _)| first.name == "FROM")?;
        let is_plain = rest.iter().all(|one| !["FROM", "RUN", "ADD"].contains(&one.name.as_str()));
        from.rest.split_whitespace().next().filter(|name| is_plain && !name.contains(['@', '$']) && *name != "scratch")
    }

    /// Adds a digest to [`Self::only_tag`].
    pub fn pin_only_tag(&mut self, digest: &str) {
        if let Some(name) = self.only_tag().map(str::to_owned) {
            let from = &mut self.instructions[0];
            from.rest = from.rest.replacen(&name, &format!("{name}@{digest}"), 1);
        }
    }

    /// The arguments of the instructions with this name, in all stages.
    pub fn all(&self, name: &str) -> Vec<&str> {
        self.instructions.iter().filter(|one| one.name == name).map(|one| one.rest.as_str()).collect()
    }

    /// The paths that its needed stages copy from the context, with their lines. Without patterns, variables and the JSON form.
    pub fn copied_paths(&self) -> Vec<(usize, &str)> {
        let mut paths = Vec::new();
        let unused = self.unused_lines().unwrap_or_default();
        for copy in self.instructions.iter().rev().filter(|one| !unused.contains(&one.line)) {
            let is_plain = !copy.rest.contains(['*', '?', '[', '$', '"', '\'', '<', '\\']);
            if copy.name == "COPY" && is_plain && copy.flags().all(|(flag, _)| flag != "--from") {
                paths.extend(copy.rest.split_whitespace().rev().skip(1).map(|path| (copy.line, path)));
            }
        }
        paths
    }

    /// The paths of the last stage's `VOLUME`s.
    pub fn volumes(&self) -> Vec<&str> {
        let stage = self.instructions.iter().rev().take_while(|one| one.name != "FROM");
        let words = stage.filter(|one| one.name == "VOLUME").flat_map(|one| one.rest.split(['[', ']', ',', '"', ' ']));
        words.filter(|word| !word.is_empty()).collect()
    }

    /// The last `WORKDIR`, of any stage, if it is an absolute path without variables.
    pub fn working_folder(&self) -> Option<&str> {
        let last = self.instructions.iter().rfind(|instruction| instruction.name == "WORKDIR")?;
        Some(last.rest.trim().trim_matches('"')).filter(|path| path.starts_with('/') && !path.contains('$'))
    }

    /// The error begins with the number of the line.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.contains('\r') && !text.contains('\n') {
            return Err("line 1: its lines end in CR; save it with LF or CRLF".into());
        }
        check_frontend(text)?;
        let directives = text.lines().map_while(lines::directive).collect();
        let mut parsed = Self { directives, instructions: Vec::new() };
        parsed.instructions = lines::instructions(text, parsed.escape());
        for instruction in &parsed.instructions {
            instruction.check().map_err(|why| format!("line {}: {why}", instruction.line))?;
        }
        if parsed.instructions.iter().all(|instruction| instruction.name != "FROM") {
            return Err("line 1: there is no FROM instruction, which names the base image".into());
        }
        Ok(parsed)
    }

    /// The character that continues a line and escapes others.
    pub fn escape(&self) -> char {
        if self.directives.iter().any(|(name, value)| name == "escape" && value == "`") { '`' } else { '\\' }
    }

    /// The names in its `ARG` instructions.
    pub fn arguments(&self) -> BTreeSet<&str> {
        self.instructions.iter().flat_map(Instruction::arguments).collect()
    }

    /// Gives the arguments of this name another default, which is written as in a Dockerfile. Of two defaults, the last counts.
    pub fn set_default(&mut self, name: &str, value: &str) {
        for instruction in &mut self.instructions {
            if instruction.arguments().any(|declared| declared == name) {
                instruction.rest.extend([" ", name, "=", value]);
            }
        }
    }

    /// Drops the stages after this one. Returns whether there is such a stage.
    pub fn end_at(&mut self, stage: &str) -> bool {
        let is_meant = |from: &Instruction| from.stage().is_some_and(|name| name.eq_ignore_ascii_case(stage));
        let Some(start) = self.instructions.iter().position(is_meant) else { return false };
        let length = self.instructions[start + 1..].iter().take_while(|later| later.name != "FROM").count();
        self.instructions.truncate(start + 1 + length);
        true
    }
}

impl Instruction {
    fn arguments(&self) -> impl Iterator<Item = &str> {
        let declared = if self.name == "ARG" { words(&self.rest) } else { Vec::new() };
        declared.into_iter().filter_map(|word| word.split('=').next())
    }

    /// The name that a `FROM` gives to its stage.
    fn stage(&self) -> Option<&str> {
        self.rest.split_whitespace().nth(2).filter(|_| self.name == "FROM")
    }

    /// Each with its value, which may be empty.
    fn flags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.flags.iter().map(|flag| flag.split_once('=').unwrap_or((flag, "")))
    }

    fn check(&self) -> Result<(), String> {
        if !INSTRUCTIONS.split(' ').any(|known| known == self.name) {
            let name: String = self.name.chars().take(40).collect();
            return Err(format!("{name:?} is not an instruction; end the line before it with \\ if it continues that"));
        }
        if let Some(Heredoc { name, .. }) = self.heredocs.iter().find(|heredoc| !heredoc.has_end) {
            return Err(format!("its heredoc does not end; remove the spaces around {name:?} in its last line"));
        }
        for (flag, value) in self.flags().filter(|_| self.name == "RUN") {
            match (flag, value) {
                ("--network", "host") | ("--security", "insecure") | ("--device", _) => {
                    return Err(format!(
                        "`RUN {flag}={value}` is not allowed: builds have their own network and no privileges; leave it out"
                    ));
                }
                ("--mount", _) if mount_option(value, "type") == Some("ssh") => {
                    return Err(
                        "`RUN --mount=type=ssh` is not supported, because hosts have no SSH agent; mount the key with type=secret"
                            .into(),
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn mount_option<'a>(mount: &'a str, name: &str) -> Option<&'a str> {
    mount.split(',').find_map(|option| option.strip_prefix(name)?.strip_prefix('='))
}

/// BuildKit also finds the directive after a line with `#!`.
fn check_frontend(text: &str) -> Result<(), String> {
    let comments = text.lines().take_while(|line| line.trim_start().starts_with('#'));
    for (index, comment) in comments.enumerate() {
        let Some((_, image)) = lines::directive(comment).filter(|(name, _)| name == "syntax") else { continue };
        let name = split(&image).0.trim_start_matches("docker.io/").split([':', '@']).next().unwrap_or_default();
        if !FRONTENDS.contains(&name) {
            return Err(format!(
                "line {}: the syntax {image:?} is not supported; use docker/dockerfile:1, or remove the line",
                index + 1
            ));
        }
    }
    Ok(())
}

impl fmt::Display for Dockerfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.directives.iter().try_for_each(|(name, value)| writeln!(f, "# {name}={value}"))?;
        let mut next_line = self.directives.len() + 1;
        for Instruction { line, name, flags, rest, heredocs } in &self.instructions {
            f.write_str(&"\n".repeat(line.saturating_sub(next_line)))?;
            let flags: String = flags.iter().flat_map(|flag| [flag, " "]).collect();
            let texts: String = heredocs.iter().flat_map(|heredoc| [&heredoc.body, &heredoc.name, "\n"]).collect();
            write!(f, "{name} {flags}{rest}\n{texts}")?;
            next_line = next_line.max(*line) + 1 + texts.lines().count();
        }
        Ok(())
    }
}
