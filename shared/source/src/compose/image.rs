//! The Dockerfile of a service: its image or its own Dockerfile, followed by what the compose file overrides.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_model::ImageMount;

use super::{Node, Shared, read};

#[derive(Default)]
pub(crate) struct Image {
    pub(crate) dockerfile: String,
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
        ensure!(
            !is_url(&context),
            "{}: a repository or URL is not supported as the context; clone it into the project, and name that folder",
            build.path
        );
        let context = shared
            .folder
            .join(&context)
            .canonicalize()
            .with_context(|| format!("{}: cannot open the folder {context}", build.path))?;
        let file = context.join(build.take("dockerfile").text()?.as_deref().unwrap_or("Dockerfile"));
        let text = build.take("dockerfile_inline").text()?.map_or_else(|| read(&file), Ok)?;
        let mut parsed = Dockerfile::parse(&text).map_err(|why| anyhow::anyhow!("{}, {why}", file.display()))?;
        ensure!(parsed.escape() == '\\', "{}: the directive `escape` is not supported; remove it", file.display());
        if let Some(target) = build.take("target").text()? {
            ensure!(parsed.end_at(&target), "{} has no stage {target}", file.display());
        }
        for (name, value) in build.take("args").values(&shared.variables)? {
            if parsed.arguments().contains(name.as_str()) {
                parsed.set_default(&name, &quoted(&name, &value)?);
            }
        }
        notes.extend(build.ignored());
        Ok(Self { dockerfile: parsed.to_string(), context: Some(context), ..Self::default() })
    }

    /// `instruction` ends with the space or `=` before its value.
    pub(super) fn set(&mut self, instruction: &str, value: &str) -> anyhow::Result<()> {
        self.dockerfile.extend([instruction, &quoted(instruction, value)?, "\n"]);
        Ok(())
    }

    pub(super) fn set_words(&mut self, instruction: &str, words: &[String]) {
        self.dockerfile.push_str(&format!("{instruction} {}\n", serde_json::json!(words)));
    }

    /// Returns its number for `[container] mounts`.
    pub(super) fn add_mount_source(&mut self, from: &Path) -> usize {
        let number = self.copies.len();
        self.copy(from, &format!("{}/{number}", ImageMount::FOLDER));
        number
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

pub(super) fn is_url(context: &str) -> bool {
    context.contains("://") || context.starts_with("git@") || context.starts_with("github.com/")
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
