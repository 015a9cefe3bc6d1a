//! The folders that the services of a compose file mount, for an app that is deployed without that file.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::compose::Node;
use crate::inspect::Inspection;
use crate::inspect::read_files::{COMPOSE_FILES, MOUNTS_FILE};
use crate::path::normalized;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Mounts {
    /// The name of the compose file.
    pub(crate) file: String,
    pub(crate) services: Vec<Service>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Service {
    pub(crate) origin: Origin,
    pub(crate) mounts: Vec<Mount>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    /// It is built from the folder of the compose file, with this Dockerfile.
    Built(String),
    /// The name of its image, without registry, owner and tag.
    Image(String),
}

/// A named volume or a folder of the host, which the service may write to.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Mount {
    /// From the folder of the compose file, if it is in that.
    pub(crate) folder: Option<String>,
    pub(crate) target: String,
}

impl Mounts {
    /// A file that cannot be read declares nothing, as the app does not depend on it.
    pub(crate) fn of(files: &Inspection) -> Option<Self> {
        match COMPOSE_FILES.into_iter().find_map(|file| Some((file, files.text(file)?))) {
            Some((file, text)) => Self::parse(file, text),
            None => serde_json::from_str(files.text(MOUNTS_FILE)?).ok(),
        }
    }

    fn parse(file: &str, text: &str) -> Option<Self> {
        let top = Node::parse_plain(text).ok()?.value;
        let services = Vec::from_iter(top["services"].as_object()?.values().filter_map(Service::parse));
        services.iter().any(|service| !service.mounts.is_empty()).then(|| Self { file: file.to_owned(), services })
    }

    /// The text of [`MOUNTS_FILE`]. The compose file itself stays out, since it may have passwords.
    pub(crate) fn stand_in(
        packed: &[PathBuf],
        docker_ignored: &[PathBuf],
        read: impl FnOnce(&str) -> Option<String>,
    ) -> Option<String> {
        let has = |paths: &[PathBuf], file: &str| paths.iter().any(|path| path == Path::new(file));
        let file = COMPOSE_FILES.into_iter().find(|file| has(docker_ignored, file))?;
        if packed.is_empty() || has(packed, MOUNTS_FILE) {
            return None;
        }
        serde_json::to_string(&Self::parse(file, &read(file)?)?).ok()
    }
}

impl Service {
    fn parse(service: &Value) -> Option<Self> {
        let build = &service["build"];
        let origin = match build {
            Value::Null => {
                let image = with_defaults(service["image"].as_str()?);
                Origin::Image(image.rsplit('/').next()?.split([':', '@']).next()?.to_owned())
            }
            _ if !normalized(build.as_str().or(build["context"].as_str()).unwrap_or(".")).is_empty() => return None,
            _ => Origin::Built(normalized(build["dockerfile"].as_str().unwrap_or("Dockerfile")).to_owned()),
        };
        let mounts = service["volumes"].as_array().into_iter().flatten().filter_map(Mount::parse).collect();
        Some(Self { origin, mounts })
    }
}

impl Mount {
    /// `None` also for a volume without a name, which only hides a folder of another mount.
    fn parse(entry: &Value) -> Option<Self> {
        let (source, target) = match entry.as_str().map(with_defaults) {
            Some(short) => {
                let mut parts = short.split(':');
                let (source, target) = (parts.next()?, parts.next()?);
                let is_read_only = parts.next().is_some_and(|options| options.split(',').any(|option| option == "ro"));
                (!is_read_only).then(|| (source.to_owned(), target.to_owned()))?
            }
            // Coolify makes a file of `content`.
            None if entry["read_only"] == true || !entry["content"].is_null() => return None,
            None => (with_defaults(entry["source"].as_str()?), with_defaults(entry["target"].as_str()?)),
        };
        let is_in_folder = source == "." || source.starts_with("./");
        let folder = is_in_folder.then(|| normalized(&source).to_owned());
        (!target.contains('$')).then(|| Self { folder, target: target.trim_end_matches('/').to_owned() })
    }
}

/// Replaces each `${NAME:-default}` with its default, `${PWD}` with `.`, and any other variable with `$`.
fn with_defaults(text: &str) -> String {
    let text = text.replace("${PWD}", ".").replace("$PWD", ".");
    let mut parts = text.split("${");
    let mut whole = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (variable, rest) = part.split_once('}').unwrap_or((part, ""));
        let after_name = variable.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        whole.extend([after_name.trim_start_matches(':').strip_prefix('-').unwrap_or("$"), rest]);
    }
    whole
}
