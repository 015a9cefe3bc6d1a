//! What a Dockerfile takes from outside its context: images and URLs. Docker reads both with the rights of its host, so the agent checks
//! them first. These methods leave a file whose text form has nothing that Docker could resolve to anything else.

use std::collections::{BTreeMap, BTreeSet};

use super::variables::Variables;
use super::{Dockerfile, Instruction, lines, split};

impl Dockerfile {
    /// Replaces the variables in each `FROM`, and returns all that may name an image. `arguments` are those of the build, with the
    /// platform's. The error begins with the number of the line.
    pub fn pin_images(&mut self, arguments: &BTreeMap<String, String>) -> Result<BTreeSet<String>, String> {
        let (mut variables, escape) = (Variables(arguments.clone()), self.escape());
        let (mut images, mut stages) = (BTreeSet::new(), Vec::new());
        for instruction in &mut self.instructions {
            let line = instruction.line;
            let unclear = |name: &str| {
                format!("line {line}: {name:?} names no image; write the name, with no more than ${{ARG:-default}}")
            };
            let mut names = instruction.copies_from();
            if instruction.name == "FROM" {
                let (word, rest) = split(&instruction.rest);
                let image = variables.expand(word).filter(|image| is_name(image)).ok_or_else(|| unclear(word))?;
                instruction.rest = format!("{image} {rest}").trim_end().to_owned();
                names.push(image);
            } else if stages.is_empty() {
                variables.follow(instruction, arguments);
            }
            if let Some(name) = names.iter().find(|name| !is_name(name)) {
                return Err(unclear(name));
            }
            // A `COPY --from` may count the stages, and one of `ONBUILD` runs among others.
            let is_stage = |name: &String| {
                stages.contains(&Some(name.clone()))
                    || (instruction.name == "COPY" && name.parse().is_ok_and(|index: usize| index + 1 < stages.len()))
            };
            images.extend(names.into_iter().filter(|name| instruction.name == "ONBUILD" || !is_stage(name)));
            for hidden in instruction.in_heredocs(escape) {
                images.extend(variables.expand(split(&hidden.rest).0).filter(|_| hidden.name == "FROM"));
                images.extend(hidden.copies_from());
            }
            stages.extend((instruction.name == "FROM").then(|| instruction.stage().map(str::to_ascii_lowercase)));
        }
        images.retain(|name| is_name(name));
        Ok(images)
    }

    /// Replaces the names of images in `FROM` and `COPY --from`, after [`Self::pin_images`].
    pub fn rename_images(&mut self, names: &BTreeMap<String, String>) {
        let mut names = names.clone();
        for instruction in &mut self.instructions {
            for flag in &mut instruction.flags {
                if let Some(other) = flag.strip_prefix("--from=").and_then(|name| names.get(name)) {
                    *flag = format!("--from={other}");
                }
            }
            let (image, rest) = split(&instruction.rest);
            if let Some(other) = names.get(image).filter(|_| instruction.name == "FROM") {
                instruction.rest = format!("{other} {rest}").trim_end().to_owned();
            }
            // From here on, this name means the stage.
            if let Some(stage) = instruction.stage() {
                names.remove(&stage.to_ascii_lowercase());
            }
        }
    }

    /// Puts `relay` before the URL of each `ADD`, as in `RELAY/https/example.org/a.tar`, and marks its other sources as files. Returns
    /// whether there is a URL. The error begins with the number of the line.
    pub fn relay_downloads(&mut self, arguments: &BTreeMap<String, String>, relay: &str) -> Result<bool, String> {
        let (mut variables, escape, mut has_url) = (Variables::default(), self.escape(), false);
        for instruction in &mut self.instructions {
            let line = instruction.line;
            variables.follow(instruction, arguments);
            if instruction.in_heredocs(escape).chain(instruction.trigger()).any(|hidden| hidden.may_download()) {
                return Err(format!(
                    "line {line}: an ADD of a URL or a variable is not supported there; use COPY, or RUN with curl"
                ));
            }
            if instruction.name == "ADD" && !instruction.heredocs.is_empty() {
                instruction.name = "COPY".into();
            }
            if instruction.name == "ADD" {
                has_url |= instruction.relay(&variables, relay).map_err(|why| format!("line {line}: {why}"))?;
            }
        }
        Ok(has_url)
    }

    /// Makes each `RUN` depend on `owner` in the cache of the classic builder. The lines after the first one move down.
    pub fn separate_cache(&mut self, owner: &str) {
        let mut is_separate = false;
        for instruction in std::mem::take(&mut self.instructions) {
            is_separate &= instruction.name != "FROM";
            if instruction.name == "RUN" && !std::mem::replace(&mut is_separate, true) {
                self.instructions.push(lines::instruction(instruction.line, &format!("ARG PONTOON_CACHE={owner}")));
            }
            self.instructions.push(instruction);
        }
    }
}

/// For an `ONBUILD` instruction that a base image has stored: the images that it may name, and whether it may download.
pub fn sources_of_trigger(text: &str) -> (Vec<String>, bool) {
    let instruction = lines::instruction(1, text);
    (instruction.copies_from(), instruction.may_download())
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-:/@[]".contains(c))
}

impl Instruction {
    fn trigger(&self) -> Option<Self> {
        (self.name == "ONBUILD").then(|| lines::instruction(self.line, &self.rest))
    }

    /// A frontend without heredocs would take their lines for instructions.
    fn in_heredocs(&self, escape: char) -> impl Iterator<Item = Self> {
        self.heredocs
            .iter()
            .flat_map(move |heredoc| lines::instructions(&format!("{}{}", heredoc.body, heredoc.name), escape))
    }

    /// The values of `--from` and of `from` in a mount. Docker removes quotes from flags, and ends them at more kinds of spaces.
    fn copies_from(&self) -> Vec<String> {
        let trigger = self.trigger();
        let Self { flags, rest, name, .. } = trigger.as_ref().unwrap_or(self);
        let rest = Some(rest).filter(|rest| rest.starts_with("--") && matches!(&**name, "ADD" | "COPY" | "RUN"));
        let text =
            Vec::from_iter(flags.iter().chain(rest).map(String::as_str)).join(" ").replace(['"', '\'', '\\'], "");
        let lower = text.to_ascii_lowercase();
        let values =
            lower.match_indices("from=").filter_map(|(at, key)| text[at + key.len()..].split([' ', ',']).next());
        values.map(str::to_owned).collect()
    }

    fn may_download(&self) -> bool {
        let is_add = self.trigger().as_ref().unwrap_or(self).name == "ADD";
        is_add && self.rest.contains([':', '$', '\\'])
    }

    fn relay(&mut self, variables: &Variables, relay: &str) -> Result<bool, String> {
        let list: Option<Vec<String>> = serde_json::from_str(&self.rest).ok();
        let is_list = list.is_some();
        let mut words = list.unwrap_or_else(|| self.rest.split_whitespace().map(str::to_owned).collect());
        let (count, mut has_url) = (words.len().saturating_sub(1), false);
        for word in &mut words[..count] {
            let expanded = variables.expand(word).unwrap_or_default();
            let is_git = expanded.split('#').next().is_some_and(|url| url.ends_with(".git") && url.contains(':'));
            if is_git || ["git@", "git://", "ssh://"].iter().any(|start| expanded.starts_with(start)) {
                return Err("ADD of a git repository is not supported in a project; use RUN with git clone".into());
            }
            // Variables after the scheme are left to Docker, which also knows those of the base image.
            let relayed = [&*word, &expanded].into_iter().find_map(|text| {
                let (start, rest) = text.split_once("://")?;
                let scheme = start.trim_start_matches('"');
                let quote = &start[..start.len() - scheme.len()];
                matches!(scheme, "http" | "https").then(|| format!("{relay}/{scheme}/{quote}{rest}"))
            });
            has_url |= relayed.is_some();
            *word = relayed.unwrap_or_else(|| format!("./{word}"));
            if !is_list && word.contains(char::is_whitespace) {
                return Err("the URL of this ADD has a space; write it as %20".into());
            }
        }
        self.rest = if is_list { serde_json::json!(words).to_string() } else { words.join(" ") };
        Ok(has_url)
    }
}
