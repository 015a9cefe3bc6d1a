//! `pontoon volume import`, `export` and `files`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use clap::Args;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures_util::TryStreamExt;
use pontoon_api::call;
use pontoon_api::data::volumes::AppData;
use pontoon_api::query::{ImportQuery, SnapshotQuery};
use pontoon_model::{AppName, FileType, SnapshotFile, VolumeAction};
use tempfile::NamedTempFile;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::ranges::utc;
use super::task::{self, Source};
use crate::args::AppArg;
use crate::confirm::YesArg;
use crate::error::Usage;
use crate::output::{self, table};
use crate::progress::{Progress, size};
use crate::session::{Session, app_of};

const ARCHIVES: [&str; 4] = [".tar", ".tar.gz", ".tgz", ".tar.zst"];

#[derive(Debug, Args)]
pub struct ImportArgs {
    /// A folder; a tar, tar.gz or tar.zst; - for standard input; or docker:NAME for a Docker volume of this machine
    pub source: PathBuf,
    /// The volume to replace [default: the app's only one]
    #[arg(long, value_name = "NAME")]
    pub volume: Option<String>,
    /// Accept symbolic links that lead out of the volume, such as those of a Python environment
    #[arg(long)]
    pub allow_outside_links: bool,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub yes: YesArg,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// A new .tar, .tar.gz or .tar.zst; - for a tar on standard output; or else a new folder
    pub destination: PathBuf,
    /// The volume, or a folder or file in it, such as data/uploads [default: the app's only volume, or all in a folder each]
    #[arg(long)]
    pub path: Option<String>,
    /// Number of the snapshot [default: take one now]
    #[arg(long, value_name = "NUMBER")]
    pub snapshot: Option<u32>,
    #[command(flatten)]
    pub app: AppArg,
}

#[derive(Debug, Args)]
pub struct FilesArgs {
    /// A folder or file, such as data/uploads [default: the app's only volume, or the list of its volumes]
    pub path: Option<String>,
    /// Number of the snapshot [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    pub snapshot: Option<u32>,
    #[command(flatten)]
    pub app: AppArg,
}

pub(super) async fn import(session: &Session, args: ImportArgs) -> anyhow::Result<()> {
    let (app, client) = (app_of(&args.app)?, &session.client);
    let data = client.send(call::show_data(&app)).await?;
    let names: Vec<_> = data.volumes.iter().filter(|volume| volume.in_use).map(|volume| volume.name.as_str()).collect();
    let volume = match (args.volume.as_deref(), &names[..]) {
        (_, []) => bail!("{app} has no volume; add one with `pontoon settings set volume.NAME=/PATH` first"),
        (Some(name), _) if names.contains(&name) => name,
        (None, &[only]) => only,
        _ => {
            return Err(Usage(format!("choose one of the volumes of {app} with --volume: {}", names.join(", "))).into());
        }
    };
    let source = match args.source.to_str().and_then(|text| text.strip_prefix("docker:")) {
        Some(name) => docker_volume(name)?,
        None => args.source,
    };
    let is_stdin = source == Path::new("-");
    let is_file =
        !is_stdin && fs::metadata(&source).with_context(|| format!("cannot read {}", source.display()))?.is_file();
    ensure!(
        is_stdin || names.len() == 1 || !has_only_folders(&source, &names).unwrap_or(false),
        "{0} has a folder for each volume, and would replace {volume} with all of them. Import the folder {volume} in it, or an export \
         that was made with `--path {volume}`",
        source.display()
    );
    crate::wait::warn_before_restart(client, &data.apps).await;
    args.yes.confirm(&app, &format!("replaces all files in the volume {volume} of {app}, and restarts it"))?;

    let progress = Arc::new(Progress::start());
    progress.now("packing");
    let packed =
        (!is_file).then(|| pack(&source)).transpose().with_context(|| format!("cannot pack {}", source.display()))?;
    let archive = packed.as_ref().map_or(source.as_path(), NamedTempFile::path);
    let total = fs::metadata(archive)?.len();
    let query = ImportQuery { outside_links: args.allow_outside_links };
    let id = client.upload_shown(call::import_volume(&app, volume, &query), archive, total, &progress).await?.index;
    drop(progress);
    let data =
        task::follow(session, &app, &VolumeAction::Import { volume: volume.to_owned(), generation: 0 }, id).await?;
    let done = format!(
        "imported the volume {volume} of {app}; its previous files were set aside (`pontoon volume show --app {app}`)"
    );
    Ok(output::print(session.format, &data, |_| done)?)
}

/// Whether a folder or an archive has several of `names` at its top and nothing else, as an export of all volumes does. It stops reading at
/// the first other name.
fn has_only_folders(source: &Path, names: &[&str]) -> io::Result<bool> {
    let only_several = |paths: &mut dyn Iterator<Item = io::Result<PathBuf>>| {
        let mut found = BTreeSet::new();
        for path in paths {
            match path?.iter().find(|part| *part != ".") {
                Some(top) if names.iter().all(|name| top != *name) => return Ok(false),
                top => found.extend(top.map(ToOwned::to_owned)),
            }
        }
        Ok(found.len() > 1)
    };
    if source.is_dir() {
        return only_several(&mut fs::read_dir(source)?.map(|entry| Ok(entry?.file_name().into())));
    }
    // A pipe can only be read once.
    if !source.is_file() {
        return Ok(false);
    }
    let mut file = BufReader::new(File::open(source)?);
    let tar: Box<dyn Read> = match file.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(GzDecoder::new(file)),
        [0x28, 0xb5, ..] => Box::new(zstd::Decoder::new(file)?),
        _ => Box::new(file),
    };
    only_several(&mut tar::Archive::new(tar).entries()?.map(|entry| Ok(entry?.path()?.into_owned())))
}

/// The folder of a Docker volume that no container uses.
fn docker_volume(name: &str) -> anyhow::Result<PathBuf> {
    let docker = |args: &[&str]| {
        let output = Command::new("docker").args(args).output().context("cannot run docker")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let found = docker(&["volume", "inspect", "--format", "{{.Driver}} {{len .Options}} {{.Mountpoint}}", "--", name])?;
    let users = docker(&["ps", "--format", "{{.Names}}", "--filter", &format!("volume={name}")])?;
    ensure!(
        users.is_empty(),
        "containers use the Docker volume {name}; stop them first: {}",
        users.replace('\n', ", ")
    );
    let folder = found.strip_prefix("local 0 ").map(PathBuf::from).filter(|folder| fs::read_dir(folder).is_ok());
    folder.with_context(|| {
        format!(
            "cannot read the files of the Docker volume {name}; run this as root, or pipe it: \
             docker run --rm -v {name}:/v debian tar -cC /v . | pontoon volume import - --yes"
        )
    })
}

/// A folder as a tar.zst, or a stream as it is. An upload may have to be repeated, so it needs a file.
fn pack(source: &Path) -> anyhow::Result<NamedTempFile> {
    let mut file = NamedTempFile::new()?;
    if source == Path::new("-") {
        io::copy(&mut io::stdin(), &mut file)?;
    } else if source.is_dir() {
        let mut archive = crate::tarball::builder(zstd::Encoder::new(&mut file, 1)?);
        crate::tarball::add(&mut archive, Path::new("."), &source.canonicalize()?)?;
        archive.into_inner()?.finish()?;
    } else {
        io::copy(&mut File::open(source)?, &mut file)?;
    }
    Ok(file)
}

/// `path`, or else the only volume in the snapshot.
fn query(data: &AppData, number: Option<u32>, path: Option<String>) -> anyhow::Result<SnapshotQuery> {
    let snapshot = Source::snapshot(data, number)?.snapshot;
    let volumes = data.snapshots.iter().find(|one| one.number == snapshot).map(|one| &one.volumes);
    let only = volumes.filter(|volumes| volumes.len() == 1).and_then(|volumes| volumes.first().cloned());
    Ok(SnapshotQuery { snapshot, path: path.or(only).unwrap_or_default() })
}

pub(super) async fn list(session: &Session, FilesArgs { path, snapshot, app }: FilesArgs) -> anyhow::Result<()> {
    let app = app_of(&app)?;
    let query = query(&session.client.send(call::show_data(&app)).await?, snapshot, path)?;
    let files = session.client.send(call::list_snapshot_files(&app, &query)).await?;
    let is_itself = matches!(&files[..], [only] if only.kind != FileType::Folder && query.path.ends_with(&format!("/{}", only.name)));
    let folder = query.path.trim_matches('/');
    let row = |SnapshotFile { name, kind, size: bytes, modified }: &SnapshotFile| {
        let path =
            if is_itself { folder.to_owned() } else { format!("{folder}/{name}").trim_start_matches('/').to_owned() };
        match kind {
            FileType::File => [path, size(*bytes), utc(*modified)],
            FileType::Folder => [path, "folder".to_owned(), utc(*modified)],
            FileType::Symlink => [path, "link".to_owned(), utc(*modified)],
        }
    };
    Ok(output::print(session.format, &files, |files| table(["PATH", "SIZE", "MODIFIED"], files.iter().map(row)))?)
}

pub(super) async fn export(
    session: &Session,
    ExportArgs { destination, path, snapshot, app }: ExportArgs,
) -> anyhow::Result<()> {
    let (app, is_stdout) = (app_of(&app)?, destination == Path::new("-"));
    if is_stdout && io::stdout().is_terminal() {
        return Err(Usage("the archive is binary; name a file, or redirect the output".into()).into());
    }
    let name = destination.to_string_lossy().to_lowercase();
    if [".zip", ".7z", ".gz", ".bz2", ".xz", ".zst"].iter().any(|ending| name.ends_with(ending)) && !is_archive(&name) {
        return Err(
            Usage(format!("an export is a folder, or its name ends with one of {}", ARCHIVES.join(", "))).into()
        );
    }
    if !is_stdout {
        ensure!(
            fs::symlink_metadata(&destination).is_err(),
            "{} exists; remove it, or choose another name",
            destination.display()
        );
        ensure!(
            crate::tarball::parent(&destination).is_dir(),
            "the folder of {} does not exist",
            destination.display()
        );
    }
    let data = match snapshot {
        Some(_) => session.client.send(call::show_data(&app)).await?,
        None => snapshot_now(session, &app).await?,
    };
    let query = query(&data, snapshot, path)?;
    let progress = Progress::start();
    progress.now(&format!("exporting snapshot {}", query.snapshot));
    let stream = session.client.bytes(call::export_snapshot(&app, &query)).await?;
    let (from, to) = (SyncIoBridge::new(StreamReader::new(stream.map_err(io::Error::other))), destination.clone());
    let written = pontoon_kit::spawn_blocking(move || write(zstd::Decoder::new(from)?, &to)).await?;
    drop(progress);
    let written = match written {
        Ok(()) => Ok(()),
        // A response that has begun cannot say why it ends.
        Err(error) => Err(damage(session, &app, query.snapshot).await.unwrap_or_else(|| error.into())),
    };
    written.with_context(|| {
        format!("the export failed, so {}", if is_stdout { "the output is incomplete" } else { "nothing was written" })
    })?;
    let done = format!("exported snapshot {} of {app} to {}", query.snapshot, destination.display());
    if is_stdout {
        return Ok(());
    }
    Ok(output::print(session.format, &serde_json::json!({ "snapshot": query.snapshot, "file": destination }), |_| {
        done
    })?)
}

async fn damage(session: &Session, app: &AppName, number: u32) -> Option<anyhow::Error> {
    let snapshots = session.client.send(call::show_data(app)).await.ok()?.snapshots;
    let why = snapshots.into_iter().find(|snapshot| snapshot.number == number)?.unverified?;
    Some(anyhow::anyhow!("the repository of snapshot {number} is damaged: {why}; try an older snapshot"))
}

async fn snapshot_now(session: &Session, app: &AppName) -> anyhow::Result<AppData> {
    if session.client.send(call::list_services()).await?.iter().any(|service| service.name == *app) {
        bail!("{app} is a service, whose snapshots are dumps; use `pontoon db export {app}`");
    }
    task::run(session, app, VolumeAction::Snapshot).await
}

fn is_archive(name: &str) -> bool {
    ARCHIVES.iter().any(|ending| name.ends_with(ending))
}

/// The destination gets its name when it is complete.
fn write(mut tar: impl Read, destination: &Path) -> io::Result<()> {
    let name = destination.to_string_lossy().to_lowercase();
    if name == "-" {
        return io::copy(&mut tar, &mut io::stdout()).and_then(|_| io::stdout().flush());
    }
    if !is_archive(&name) {
        let partial = crate::tarball::unpack_beside(tar, destination)?;
        return fs::rename(partial.path(), destination);
    }
    let mut partial = NamedTempFile::new_in(crate::tarball::parent(destination))?;
    if name.ends_with(".zst") {
        zstd::stream::copy_encode(tar, &mut partial, 3)?;
    } else if name.ends_with("gz") {
        let mut encoder = GzEncoder::new(&mut partial, Compression::fast());
        io::copy(&mut tar, &mut encoder)?;
        encoder.finish()?;
    } else {
        io::copy(&mut tar, &mut partial)?;
    }
    partial.as_file().sync_all()?;
    partial.persist_noclobber(destination).map(drop).map_err(|error| error.error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_of_several_volumes_is_told_from_the_files_of_one() {
        for (tops, is_export) in [(&["data", "logs"][..], true), (&["data"], false), (&["data", "logs", "more"], false)]
        {
            let (folder, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            tops.iter().for_each(|top| fs::create_dir_all(folder.path().join(top).join("inside")).unwrap());
            let packed = pack(folder.path()).unwrap();
            for name in ["folder", "a.tar", "a.tgz", "a.tar.zst"] {
                let export = place.path().join(name);
                write(zstd::Decoder::new(packed.reopen().unwrap()).unwrap(), &export).unwrap();
                assert_eq!(
                    has_only_folders(&export, &["data", "logs", "cache"]).unwrap(),
                    is_export,
                    "{tops:?} {name}"
                );
            }
        }
    }
}
