//! Where the source of a deploy comes from, and how it gets to a controller.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use pontoon_api::builds::source::MAX_PACKED;
use pontoon_api::query::UploadQuery;
use pontoon_api::{DownloadSource, Source, call};
use pontoon_model::{AppName, ProcessName};
use pontoon_source::secrets::secret_warning;

use super::deploy_args::DeployArgs;
use super::releases;
use crate::client::Client;
use crate::output;
use crate::pack::{self, Limits, Packed};
use crate::progress::{Progress, size};

pub(super) enum Origin {
    Packed(Packed),
    /// An archive and its size.
    File(PathBuf, u64),
    Url(String),
}

impl Origin {
    pub(super) async fn of(args: &mut DeployArgs) -> anyhow::Result<Self> {
        let progress = Progress::start();
        let packed = match (args.packed.take(), args.archive_url.take()) {
            (Some(packed), _) => packed,
            (None, Some(url)) => return Ok(Self::Url(url)),
            (None, None) if args.is_archive() => return Ok(Self::File(args.path.clone(), length_of(&args.path)?)),
            (None, None) => {
                progress.now(if args.image.is_some() { "packing the image" } else { "packing the source" });
                pack_on_thread(args).await?
            }
        };
        print_report(&packed, args.verbose, &progress);
        Ok(Self::Packed(packed))
    }

    pub(super) fn file(&self) -> Option<&Path> {
        match self {
            Self::Packed(packed) => Some(packed.file.path()),
            Self::File(path, _) => Some(path),
            Self::Url(_) => None,
        }
    }
}

pub(crate) async fn pack(folder: &Path, manifest: Option<&Path>) -> anyhow::Result<Packed> {
    let (folder, manifest) = (folder.to_owned(), manifest.map(Path::to_owned));
    on_thread(move || Ok(pack::pack_with(&folder, manifest.as_deref(), Limits::default())?)).await
}

/// Packs on another thread, so that Ctrl-C works meanwhile.
async fn on_thread(pack: impl FnOnce() -> anyhow::Result<Packed> + Send + 'static) -> anyhow::Result<Packed> {
    pontoon_kit::spawn_blocking(pack).await.context("packing failed unexpectedly")?
}

pub(super) async fn pack_on_thread(args: &DeployArgs) -> anyhow::Result<Packed> {
    let (path, Some(image)) = (args.path.clone(), args.image.clone()) else {
        return pack(&args.path, args.manifest.as_deref()).await;
    };
    on_thread(move || Ok(pack::pack_image(&path, &image)?)).await
}

/// Names the files that were left out, and those that look like secrets.
pub(super) fn print_report(packed: &Packed, verbose: bool, progress: &Progress) {
    report(packed, verbose).iter().for_each(|line| progress.line(line));
}

fn report(packed: &Packed, verbose: bool) -> Vec<String> {
    let special =
        packed.left_out.iter().map(|path| format!("skipped (not a file, folder or link): {}", path.display()));
    let mut lines = Vec::from_iter(special);
    if verbose {
        lines.extend(packed.ignored.iter().map(|path| match packed.installed.contains(path) {
            true => format!("skipped (the build installs the packages itself): {}", path.display()),
            false => format!("ignored: {}", path.display()),
        }));
    } else {
        lines.extend(packed.ignored_note().map(|note| output::escaped(&note).to_string()));
    }
    lines.extend(packed.warnings.iter().map(|warning| output::escaped(warning).to_string()));
    lines.extend(packed.secrets.iter().map(|path| secret_warning(path)));
    lines
}

/// The length of an archive, which the controllers must accept.
pub(super) fn length_of(archive: &Path) -> anyhow::Result<u64> {
    let length = fs::metadata(archive).with_context(|| format!("cannot read {}", archive.display()))?.len();
    if length > MAX_PACKED.0 {
        bail!("{} is {}, but the size limit of a source is {MAX_PACKED}", archive.display(), size(length));
    }
    Ok(length)
}

/// Gives the source to a controller.
pub(super) async fn send(
    client: &Client,
    app: &AppName,
    (origin, query): (&Origin, &UploadQuery),
    progress: &Arc<Progress>,
) -> anyhow::Result<Source> {
    let call = call::upload_source(app, query);
    match origin {
        Origin::Packed(packed) => {
            let mut source = client.upload_shown(call, packed.file.path(), packed.size, progress).await?;
            let printed = report(packed, false);
            source.notes.retain(|note| !printed.contains(note));
            Ok(source)
        }
        Origin::File(path, size) => Ok(client.upload_shown(call, path, *size, progress).await?),
        Origin::Url(url) => {
            progress.now("a controller is downloading the archive");
            Ok(client.send(call::download_source(app, &DownloadSource { url: url.to_owned() })).await?)
        }
    }
}

pub(super) fn describe(source: &Source, origin: &Origin, image: Option<&str>) -> String {
    let what = match image {
        Some(image) => format!("image {image}"),
        None => format!("{}, detected by {}", releases::runtime(&source.runtime, source.language), source.because),
    };
    let from = source.top_folder.as_ref().map(|folder| format!(" in the folder {folder}")).unwrap_or_default();
    let files = output::counted(source.files, "file");
    let processes: Vec<String> = processes(&source.processes).collect();
    let (done, bytes) = match origin {
        Origin::Packed(packed) => ("uploaded", packed.size),
        Origin::File(_, size) => ("uploaded", *size),
        Origin::Url(_) => ("downloaded", source.size),
    };
    format!("{done} {files}{from} ({}): {what}; {}", size(bytes), processes.join("; "))
}

/// The app's processes, each with its command.
pub(super) fn processes(commands: &BTreeMap<ProcessName, String>) -> impl Iterator<Item = String> {
    commands.iter().map(|(name, command)| match command.as_str() {
        "" => format!("{name}: the image's own command"),
        command => format!("{name}: {command}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn installed_packages_are_named_once() {
        let mut packed = Packed::new(tempfile::NamedTempFile::new().unwrap(), 0, Vec::new());
        packed.ignored = vec![".env".into(), "node_modules".into()];
        packed.installed = vec!["node_modules".into()];
        assert_eq!(report(&packed, false), ["left out: .env, node_modules"]);
        assert_eq!(
            report(&packed, true),
            ["ignored: .env", "skipped (the build installs the packages itself): node_modules"]
        );
    }
}
