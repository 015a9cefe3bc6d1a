//! Reads Dockerfiles, and writes them in the syntax that Docker 20.10 understands. What only saves time in newer versions is left
//! out; what cannot be built exactly is refused by line.

use std::collections::BTreeSet;
use std::fmt;

/// A Dockerfile with one line for each instruction. Its text form keeps the line numbers, as Docker's errors name them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dockerfile {
    /// The names in its `ARG` instructions.
    pub arguments: BTreeSet<String>,
    /// Whether it has a `RUN --mount`, which only BuildKit can build.
    pub has_mounts: bool,
    /// The stages and images that `COPY --from` and mounts name.
    sources: BTreeSet<String>,
    /// Each with the number of its first line.
    instructions: Vec<(usize, String)>,
}

impl Dockerfile {
    /// The error begins with the number of the line.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut parsed = Self::default();
        for (line, instruction) in joined(text) {
            parsed.add(line, &instruction, text).map_err(|why| format!("line {line}: {why}"))?;
        }
        if parsed.instructions.iter().any(|(_, instruction)| instruction.starts_with("FROM ")) {
            return Ok(parsed);
        }
        Err("line 1: there is no FROM instruction, which names the base image".into())
    }

    /// A Dockerfile that only names the images that this one uses, so that building it pulls those that are missing.
    pub fn base_images(&self) -> String {
        let instructions = self.instructions.iter().map(|(_, instruction)| instruction.as_str());
        let is_from = |instruction: &&str| instruction.starts_with("FROM ");
        let global_arguments = instructions.clone().take_while(|instruction| !is_from(instruction));
        let stages = instructions.filter(is_from);
        // A stage may also be named by its number.
        let sources = self.sources.iter().filter(|source| source.parse::<u32>().is_err());
        let mut text: String = global_arguments.chain(stages).flat_map(|instruction| [instruction, "\n"]).collect();
        text.extend(sources.map(|source| format!("FROM {}\n", source.trim_matches(['"', '\'']))));
        // Docker fails a build whose last stage is empty.
        text + "FROM scratch\nLABEL pontoon.pulled=true\n"
    }

    fn add(&mut self, line: usize, instruction: &str, text: &str) -> Result<(), String> {
        let (name, mut rest) = split(instruction);
        let name = name.to_ascii_uppercase();
        let mut flags = String::new();
        while matches!(&*name, "ADD" | "COPY" | "FROM" | "RUN") && rest.starts_with("--") {
            let (flag, after) = split(rest);
            rest = after;
            let (option, value) = flag.split_once('=').unwrap_or((flag, ""));
            match (&*name, option) {
                ("RUN", "--mount") => {
                    self.sources.extend(mount_source(value)?.map(str::to_owned));
                    self.has_mounts = true;
                }
                ("COPY", "--from") => drop(self.sources.insert(value.to_owned())),
                // It changes how layers are cached, not what is in them.
                ("ADD" | "COPY", "--link") => continue,
                // Both are the platform of this machine.
                ("FROM", "--platform") if value.contains("BUILDPLATFORM") || value.contains("TARGETPLATFORM") => {
                    continue;
                }
                ("FROM", "--platform") | ("ADD" | "COPY", "--chown") => {}
                _ => return Err(refused(&name, option)),
            }
            flags.extend([flag, " "]);
        }
        if matches!(&*name, "ADD" | "COPY" | "RUN") && has_heredoc(rest, text.lines().skip(line)) {
            return Err(unsupported(&format!("`{name} <<`"), "write these lines to a file of the source"));
        }
        if name == "ARG" {
            let names = rest.split_whitespace().filter_map(|word| word.split('=').next());
            self.arguments.extend(names.map(str::to_owned));
        }
        self.instructions.push((line, format!("{name} {flags}{rest}")));
        Ok(())
    }
}

impl fmt::Display for Dockerfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut at = 1;
        for (line, instruction) in &self.instructions {
            while at < *line {
                writeln!(f)?;
                at += 1;
            }
            writeln!(f, "{instruction}")?;
            at += 1;
        }
        Ok(())
    }
}

/// Joins continued lines, and drops comments and empty lines, also between those. Returns each instruction with the number of its
/// first line.
fn joined(text: &str) -> Vec<(usize, String)> {
    let mut instructions = Vec::new();
    let mut unfinished: Option<(usize, String)> = None;
    for (index, line) in text.lines().enumerate() {
        if line.trim().is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        let (first, mut instruction) = unfinished.take().unwrap_or((index + 1, String::new()));
        let line = line.trim_end();
        instruction.push_str(line.strip_suffix('\\').unwrap_or(line));
        if line.ends_with('\\') {
            unfinished = Some((first, instruction));
        } else {
            instructions.push((first, instruction));
        }
    }
    instructions.extend(unfinished);
    instructions
}

/// The first word and what follows it.
fn split(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Checks a mount, and returns the stage or image that it takes files from.
fn mount_source(mount: &str) -> Result<Option<&str>, String> {
    let option = |names: &[&str]| {
        let mut options = mount.split(',').filter_map(|option| option.split_once('='));
        options.find(|(name, _)| names.contains(name)).map(|(_, value)| value)
    };
    match option(&["type"]).unwrap_or("bind") {
        "bind" | "cache" | "tmpfs" => {
            option(&["target", "dst", "destination"]).ok_or("`RUN --mount` has no target")?;
            Ok(option(&["from"]))
        }
        kind => Err(unsupported(
            &format!("`RUN --mount=type={kind}`"),
            "mount a file of the source with type=bind, or declare an ARG, whose value can be read in the image",
        )),
    }
}

fn refused(instruction: &str, option: &str) -> String {
    let what = format!("`{instruction} {option}`");
    match option {
        "--network" | "--security" => {
            format!("{what} is not allowed: builds have their own network and no privileges; leave it out")
        }
        "--chmod" => unsupported(&what, "use a RUN instruction with chmod"),
        _ => unsupported(&what, "remove it"),
    }
}

fn unsupported(what: &str, instead: &str) -> String {
    format!("{what} is not supported; {instead}")
}

/// Whether a word like `<<EOF` begins a text that one of the lines `below` ends.
fn has_heredoc<'a>(instruction: &str, below: impl Iterator<Item = &'a str> + Clone) -> bool {
    let ends = instruction.split_whitespace().filter_map(|word| {
        let end = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
        Some(end.trim_start_matches('-').trim_matches(['"', '\'']))
    });
    ends.filter(|end| !end.is_empty()).any(|end| below.clone().any(|line| line.trim() == end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_of_buildkit_are_said_in_other_words() {
        let cases = [
            ("from debian\r\nrun a \\\r\n  # why\r\n\r\n  && b\r\n", "FROM debian\nRUN a   && b\n"),
            ("# syntax=docker/dockerfile:1\n\nFROM a\n", "\n\nFROM a\n"),
            (
                "FROM --platform=$BUILDPLATFORM go AS build\nRUN --mount=type=cache,target=/root/.cache \\\n --mount=type=bind,target=. \\\n go build\n",
                "FROM go AS build\nRUN --mount=type=cache,target=/root/.cache --mount=type=bind,target=. go build\n",
            ),
            ("FROM a\nCOPY --link --chown=1:1 --from=b /x /y", "FROM a\nCOPY --chown=1:1 --from=b /x /y\n"),
            (
                "FROM --platform=linux/arm64 a\nHEALTHCHECK --interval=5s CMD x",
                "FROM --platform=linux/arm64 a\nHEALTHCHECK --interval=5s CMD x\n",
            ),
            (
                "FROM a\nRUN bash -c 'cat <<<x' && echo $((1 <<2))",
                "FROM a\nRUN bash -c 'cat <<<x' && echo $((1 <<2))\n",
            ),
        ];
        for (text, expected) in cases {
            assert_eq!(Dockerfile::parse(text).unwrap().to_string(), expected, "{text}");
        }
        let arguments = Dockerfile::parse("ARG BASE=debian\nFROM $BASE\narg A B=\"x\"").unwrap().arguments;
        assert_eq!(arguments, ["A", "B", "BASE"].map(String::from).into());
    }

    #[test]
    fn the_base_images_include_those_of_mounts_and_copies() {
        let text = "ARG V=1\nFROM a:$V AS one\nARG W\nRUN --mount=from=uv,source=/uv,target=/bin/uv uv sync\n\
                    FROM b\nCOPY --from=0 /x /x\nCOPY --from=one /y /y\n";
        let parsed = Dockerfile::parse(text).unwrap();
        assert!(parsed.has_mounts && !Dockerfile::parse("FROM a\nRUN echo --mount=x").unwrap().has_mounts);
        assert_eq!(parsed.to_string(), text);
        let images = parsed.base_images();
        assert!(images.starts_with("ARG V=1\nFROM a:$V AS one\nFROM b\nFROM one\nFROM uv\nFROM scratch\n"), "{images}");
    }

    #[test]
    fn what_has_no_other_words_is_refused_with_its_line() {
        for (text, line, part) in [
            ("FROM a\n\nRUN <<EOF\napt-get update\nEOF\n", 3, "`RUN <<` is not supported"),
            ("FROM a\nCOPY <<-'END' /etc/x\n\tx\n\tEND\n", 2, "`COPY <<`"),
            ("FROM a\nRUN --mount=type=secret,id=token x", 2, "ARG"),
            ("FROM a\nCOPY --chmod=755 x y", 2, "RUN instruction with chmod"),
            ("FROM a\nRUN \\\n --network=host x", 2, "own network"),
            ("FROM a\nRUN --mount=source=x x", 2, "no target"),
            ("# soon\n", 1, "no FROM"),
        ] {
            let error = Dockerfile::parse(text).unwrap_err();
            assert!(error.starts_with(&format!("line {line}: ")) && error.contains(part), "{text}: {error}");
        }
    }
}
