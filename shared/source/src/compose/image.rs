//! The Dockerfile of a service: its image or its own Dockerfile, followed by what the compose file overrides.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_model::ImageMount;

use super::{Kind, Node, Shared, Tree, shown};

#[derive(Default)]
pub struct Image {
    pub dockerfile: String,
    /// Its name, or what it is built from.
    pub description: String,
    /// The folder that it is built from.
    pub context: Option<PathBuf>,
    /// Further files and folders of the project, by their names in the source.
    pub copies: BTreeMap<String, PathBuf>,
    /// Set if its context has not been fetched. The rest is then incomplete.
    pub missing: Option<Repository>,
    /// The names of the secrets of its build, by the ids of their mounts.
    pub(super) secrets: BTreeMap<String, String>,
}

/// A build context in git.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Repository {
    pub url: String,
    /// A branch, a tag or a commit.
    pub reference: String,
}

impl Repository {
    /// From `URL#REFERENCE:FOLDER`. Also returns the folder.
    fn parse(context: &str) -> anyhow::Result<(Self, &str)> {
        let (url, fragment) = context.split_once('#').unwrap_or((context, ""));
        let (reference, folder) = fragment.split_once(':').unwrap_or((fragment, ""));
        let url = if url.starts_with("github.com/") { format!("https://{url}") } else { url.to_owned() };
        ensure!(
            url.starts_with("https://") || url.starts_with("http://"),
            "a repository needs its https:// URL; for a private one, write https://USER:${{TOKEN}}@…"
        );
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._/-+".contains(c);
        ensure!(
            !reference.starts_with(['-', '+']) && reference.chars().all(is_plain),
            "{reference:?} is no branch, tag or commit"
        );
        Ok((Self { url, reference: if reference.is_empty() { "HEAD" } else { reference }.to_owned() }, folder))
    }

    /// Without a password.
    pub fn shown(&self) -> String {
        let place = self.url.split_once("://").map_or(&*self.url, |(_, rest)| rest);
        format!("{}#{}", place.rsplit('@').next().unwrap_or(place), self.reference)
    }
}

impl Image {
    pub(super) fn of(service: &mut Node, shared: &Shared, notes: &mut Vec<String>) -> anyhow::Result<Self> {
        let (name, mut build, tree) = (service.take("image").text()?, service.take("build"), shared.tree);
        if !build.is_set() {
            let name = name.with_context(|| format!("{} needs an image or a build", service.path))?;
            ensure!(
                is_image_name(&name),
                "{}.image: {name:?} is not the name of an image; are its variables set?",
                service.path
            );
            return Ok(Self { dockerfile: format!("FROM {name}\n"), description: name, ..Self::default() });
        }
        let named = build.take_or_self("context").text()?.unwrap_or_default();
        let (context, description) = if is_url(&named) {
            let (repository, folder) = Repository::parse(&named).with_context(|| build.path.clone())?;
            let description = format!("built from {}", repository.shown());
            let Some(checkout) = tree.checkout(&repository) else {
                return Ok(Self { description, missing: Some(repository), ..Self::default() });
            };
            (tree.resolve(&checkout.join(folder.trim_start_matches('/'))), description)
        } else {
            let context = tree.resolve(&shared.folder.join(&named));
            let place =
                context.strip_prefix(&shared.folder).map_or(named.clone(), |inside| format!("./{}", inside.display()));
            (context, format!("built from {place}"))
        };
        if tree.entry(&context).is_none_or(|entry| entry.kind != Kind::Folder) {
            bail!("{}: cannot open the folder that it is {description}", build.path);
        }
        let file = context.join(build.take("dockerfile").text()?.as_deref().unwrap_or("Dockerfile"));
        let text = build.take("dockerfile_inline").text()?.map_or_else(|| tree.read(&file), Ok)?;
        let mut parsed = Dockerfile::parse(&text).map_err(|why| anyhow::anyhow!("{}, {why}", shown(&file)))?;
        ensure!(parsed.escape() == '\\', "{}: the directive `escape` is not supported; remove it", shown(&file));
        if let Some(target) = build.take("target").text()? {
            ensure!(parsed.end_at(&target), "{} has no stage {target}", shown(&file));
        }
        for (name, value) in build.take("args").values(&shared.variables)? {
            if parsed.arguments().contains(name.as_str()) {
                parsed.set_default(&name, &quoted(&name, &value)?);
            }
        }
        let mut secrets = BTreeMap::new();
        for mut item in build.take("secrets").items() {
            let name = item.take_or_self("source").required()?;
            secrets.insert(item.take("target").text()?.unwrap_or_else(|| name.clone()), name);
        }
        notes.extend(build.ignored());
        Ok(Self { dockerfile: parsed.to_string(), description, context: Some(context), secrets, ..Self::default() })
    }

    /// `instruction` ends with the space or `=` before its value.
    pub(super) fn set(&mut self, instruction: &str, value: &str) -> anyhow::Result<()> {
        self.dockerfile.extend([instruction, &quoted(instruction, value)?, "\n"]);
        Ok(())
    }

    /// Returns its number for `[container] mounts`.
    pub(super) fn add_mount_source(&mut self, tree: &dyn Tree, from: &Path) -> usize {
        let number = self.copies.len();
        self.copy(tree, from, &format!("{}/{number}", ImageMount::FOLDER));
        number
    }

    /// Copies a file or folder of the project into the image, with the owner that a bind mount would show.
    pub(super) fn copy(&mut self, tree: &dyn Tree, from: &Path, to: &str) {
        let (user, group) = tree.entry(from).map_or((0, 0), |entry| entry.owner);
        let name = format!(".pontoon-mount-{}", self.copies.len());
        let words = serde_json::json!([name, escaped(to, "\\\"$'")]);
        self.dockerfile.push_str(&format!("COPY --chown={user}:{group} {words}\n"));
        self.copies.insert(name, from.to_owned());
    }
}

pub fn is_image_name(text: &str) -> bool {
    // A variable that is not set leaves an empty part, as in `app:${TAG}`.
    text.split([':', '/', '@']).all(|part| !part.is_empty())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@".contains(&byte))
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
