//! The Dockerfile of a service: its image or its own Dockerfile, followed by what the compose file overrides.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use pontoon_kit::dockerfile::Dockerfile;

use super::{Node, Shared, read};

#[derive(Default)]
pub(crate) struct Image {
    pub(crate) dockerfile: String,
    /// Whether the Dockerfile has an `ARG`.
    pub has_arguments: bool,
    /// The folder that it is built from.
    pub(crate) context: Option<PathBuf>,
    /// Further files and folders of this machine, by their names in the source.
    pub(crate) copies: BTreeMap<String, PathBuf>,
}

impl Image {
    pub(super) fn of(service: &mut Node, shared: &Shared, notes: &mut Vec<String>) -> anyhow::Result<Self> {
        let (name, mut build) = (service.take("image").text()?, service.take("build"));
        if !build.is_set() {
            let name = name.with_context(|| format!("{} needs an image or a build", service.path))?;
            ensure!(crate::pack::is_image_name(&name), "{}.image: {name:?} is not the name of an image", service.path);
            return Ok(Self { dockerfile: format!("FROM {name}\n"), ..Self::default() });
        }
        let context = build.take_or_self("context").text()?.unwrap_or_default();
        let context = shared
            .folder
            .join(&context)
            .canonicalize()
            .with_context(|| format!("{}: cannot open the folder {context}", build.path))?;
        let file = context.join(build.take("dockerfile").text()?.as_deref().unwrap_or("Dockerfile"));
        let text = build.take("dockerfile_inline").text()?.map_or_else(|| read(&file), Ok)?;
        let target = build.take("target").text()?;
        let text = needed_stages(&text, target.as_deref())
            .with_context(|| format!("{} has no stage {}", file.display(), target.unwrap_or_default()))?;
        let parsed = Dockerfile::parse(&text).map_err(|why| anyhow::anyhow!("{}, {why}", file.display()))?;
        let arguments = build.take("args").values(&shared.variables)?;
        notes.extend(build.ignored());
        Ok(Self {
            dockerfile: with_arguments(&parsed.to_string(), &arguments)?,
            has_arguments: !parsed.arguments.is_empty(),
            context: Some(context),
            ..Self::default()
        })
    }

    /// `instruction` ends with the space or `=` before its value.
    pub(super) fn set(&mut self, instruction: &str, value: &str) -> anyhow::Result<()> {
        self.dockerfile.extend([instruction, &quoted(instruction, value)?, "\n"]);
        Ok(())
    }

    pub(super) fn set_words(&mut self, instruction: &str, words: &[String]) {
        self.dockerfile.push_str(&format!("{instruction} {}\n", serde_json::json!(words)));
    }

    /// Copies a file or folder of this machine into the image, with the owner that a bind mount would show.
    pub(super) fn copy(&mut self, from: &Path, to: &str) {
        #[cfg(unix)]
        let (user, group) = {
            use std::os::unix::fs::MetadataExt;
            from.metadata().map_or((0, 0), |found| (found.uid(), found.gid()))
        };
        #[cfg(not(unix))]
        let (user, group) = (0, 0);
        let name = format!(".pontoon-mount-{}", self.copies.len());
        self.set_words(&format!("COPY --chown={user}:{group}"), &[name.clone(), escaped(to, "\\\"$'")]);
        self.copies.insert(name, from.to_owned());
    }
}

fn quoted(instruction: &str, value: &str) -> anyhow::Result<String> {
    ensure!(
        !value.contains(['\n', '\r']),
        "the value of {} must not contain a line break",
        instruction.trim_end_matches([' ', '='])
    );
    Ok(format!("\"{}\"", escaped(value, "\\\"$")))
}

fn escaped(text: &str, special: &str) -> String {
    text.chars().flat_map(|c| special.contains(c).then_some('\\').into_iter().chain([c])).collect()
}

/// Blanks the stages that `target`, or else the last stage, does not use. BuildKit skips these, so many files have some for development
/// that the classic builder cannot build.
fn needed_stages(text: &str, target: Option<&str>) -> Option<String> {
    let (lower, target) = (text.to_ascii_lowercase(), target.map(str::to_ascii_lowercase));
    let mut lines: Vec<&str> = text.lines().collect();
    let (mut end, mut has_target, mut keeps_all) = (lines.len(), false, false);
    let (mut mentioned, mut of_stage) = (BTreeSet::new(), Vec::new());
    for (at, line) in lower.lines().enumerate().collect::<Vec<_>>().into_iter().rev() {
        let words: Vec<&str> = line.split_whitespace().collect();
        of_stage.extend(line.split("from=").skip(1).filter_map(|rest| rest.split([' ', '\t', ',']).next()));
        let (base, name) = match words[..] {
            ["from", .., base, "as", name] => (base, Some(name)),
            ["from", base] | ["from", _, base] => (base, None),
            _ => continue,
        };
        let is_needed = match has_target {
            true => keeps_all || name.is_some_and(|name| mentioned.contains(name)),
            false => target.is_none() || name == target.as_deref(),
        };
        if is_needed {
            of_stage.push(base);
            // A stage can also be chosen by its number, or by a variable.
            keeps_all |= of_stage.iter().any(|name| name.parse::<u32>().is_ok() || name.contains(['$', '"', '\\']));
            mentioned.extend(of_stage.iter().copied());
            has_target = true;
        } else {
            lines[at..end].fill("");
        }
        (end, of_stage) = (at, Vec::new());
    }
    (has_target || target.is_none()).then(|| lines.join("\n"))
}

/// Makes build arguments the defaults of their `ARG` instructions. Of two defaults in one instruction, the last counts.
fn with_arguments(text: &str, arguments: &BTreeMap<String, String>) -> anyhow::Result<String> {
    let mut changed = String::new();
    for line in text.lines() {
        changed.push_str(line);
        let declared = line.strip_prefix("ARG ").unwrap_or_default().split_whitespace();
        for (name, value) in declared.filter_map(|word| arguments.get_key_value(word.split('=').next()?)) {
            changed.extend([" ", name, "=", &quoted(name, value)?]);
        }
        changed.push('\n');
    }
    Ok(changed)
}
