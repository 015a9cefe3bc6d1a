//! Recognizes an archive that `docker save` has written.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::Inspection;

/// Whether the source is an archive of an image. Only Docker's manifest.json is a list; sites have one for browsers.
pub(crate) fn is_saved(files: &Inspection) -> bool {
    files.has_file("oci-layout") || saved_images(files) > 0
}

pub(crate) fn saved_images(files: &Inspection) -> usize {
    images(files).iter().filter(|image| image["Layers"].is_array()).count()
}

pub(crate) fn images(files: &Inspection) -> Vec<Value> {
    files.text("manifest.json").and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// Whether the path may be that of a saved image's configuration: it is named after its SHA-256, as layers are in newer
/// archives.
pub(crate) fn may_be_config(path: &str) -> bool {
    let name = path.strip_prefix("blobs/sha256/").or_else(|| path.strip_suffix(".json")).unwrap_or_default();
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The architecture in the configuration of an image.
pub(crate) fn architecture_in(config: &str) -> Option<&str> {
    #[derive(Deserialize)]
    struct Config<'a> {
        architecture: &'a str,
        #[serde(rename = "rootfs")]
        _rootfs: IgnoredAny,
    }
    serde_json::from_str(config).ok().map(|config: Config<'_>| config.architecture)
}
