//! `pontoon backup download`: the cluster's whole state in one file, encrypted on this machine: the passphrase never leaves it.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use futures_util::StreamExt;
use pontoon_api::call;
use pontoon_api::query::BackupQuery;
use pontoon_backup::seal::{open, seal};
use pontoon_backup::{Contents, verify};
use tempfile::NamedTempFile;
use tokio::time::timeout;

use crate::args::Format;
use crate::error::Usage;
use crate::output::{self, counted};
use crate::passphrase::PassphraseArgs;
use crate::session::Session;

/// Idle timeout of the download. Long, as the controller may have to fetch a bundle from another one first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
pub struct DownloadArgs {
    /// File to create, or - for standard output
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Include the built apps (bundles), so that they run after a restore without a new deploy [default]
    #[arg(long)]
    pub(super) bundles: bool,
    /// Leave the built apps out; each needs a new deploy after a restore
    #[arg(long, conflicts_with = "bundles")]
    pub(super) no_bundles: bool,
    #[command(flatten)]
    pub(super) passphrase: PassphraseArgs,
}

/// Writes the backup to a temporary file, verifies it, and only then gives it its name.
pub async fn run(session: &Session, args: &DownloadArgs) -> anyhow::Result<()> {
    if args.file == Path::new("-") {
        return to_stdout(session, args).await;
    }
    let file = &args.file;
    if file.exists() {
        bail!("{} already exists; choose another name, or move the file", file.display());
    }
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let cannot_write = || format!("cannot write {}", file.display());
    // Before the passphrase is asked for. The file is readable by its owner only.
    let temporary = NamedTempFile::new_in(folder).map_err(|error| cannot_create(file, folder, &error))?;
    let contents = fill(session, args, &temporary, cannot_write).await?;
    temporary.persist_noclobber(file).with_context(cannot_write)?;
    pontoon_kit::file::sync_folder(folder).with_context(cannot_write)?;
    let size = std::fs::metadata(file).with_context(cannot_write)?.len();
    let value = serde_json::json!({
        "file": file, "size": size, "cluster": contents.manifest.cluster, "index": contents.manifest.index,
        "time": contents.manifest.time, "records": contents.end.records, "bundles": contents.end.bundles,
        "listed": contents.listed.len(), "missing": contents.end.missing.len(),
    });
    Ok(output::print(session.format, &value, |_| summary(file, size, !args.no_bundles, &contents))?)
}

/// Writes the backup to standard output, after it was verified in a temporary file.
async fn to_stdout(session: &Session, args: &DownloadArgs) -> anyhow::Result<()> {
    if io::stdout().is_terminal() {
        let message = "a backup is binary data: name a file, or pipe it to another program, as in pontoon backup download - | ssh …";
        return Err(Usage(message.into()).into());
    }
    if session.format == Format::Json {
        return Err(
            Usage("standard output is used for the backup itself: leave out -o json, or name a file".into()).into()
        );
    }
    let temporary =
        NamedTempFile::new().context("cannot create a temporary file; set TMPDIR to a folder with enough space")?;
    let cannot_write = || format!("cannot write {}", temporary.path().display());
    let contents = fill(session, args, &temporary, cannot_write).await?;
    let mut whole = temporary.reopen().context("cannot read the backup back")?;
    let mut out = io::stdout().lock();
    let size = io::copy(&mut whole, &mut out).and_then(|size| out.flush().map(|()| size));
    // A broken pipe is a failure here, unlike elsewhere: the reader did not get the whole backup.
    let size = size.map_err(|error| anyhow::anyhow!("cannot write the whole backup to standard output: {error}"))?;
    output::note(&summary(Path::new("standard output"), size, !args.no_bundles, &contents));
    Ok(())
}

/// Downloads a backup into `temporary`, encrypted, and verifies it.
async fn fill(
    session: &Session,
    args: &DownloadArgs,
    temporary: &NamedTempFile,
    cannot_write: impl Fn() -> String,
) -> anyhow::Result<Contents> {
    let passphrase = args.passphrase.for_new_file()?;
    let sealed = seal(io::BufWriter::new(temporary.as_file()), passphrase.clone());
    let mut sealed = sealed.with_context(&cannot_write)?;
    let mut bytes = session.client.bytes(call::backup(&BackupQuery { bundles: !args.no_bundles })).await?;
    let timed_out =
        || format!("the controller sent no data for {} s; no backup was written, try again", IDLE_TIMEOUT.as_secs());
    while let Some(part) = timeout(IDLE_TIMEOUT, bytes.next()).await.with_context(timed_out)? {
        sealed.write_all(&part?).with_context(&cannot_write)?;
    }
    let written = sealed.finish().and_then(|buffered| buffered.into_inner().map_err(io::IntoInnerError::into_error));
    written.and_then(|file| file.sync_all()).with_context(&cannot_write)?;
    // A damaged backup is found now, and not on the day it is needed.
    verify(open(temporary.path(), passphrase)?).context("the backup is damaged: it cannot be read back")
}

/// Why no file can be created in `folder`. The error itself would name the temporary file.
fn cannot_create(file: &Path, folder: &Path, error: &io::Error) -> anyhow::Error {
    let why = match error.kind() {
        io::ErrorKind::NotFound => "does not exist; create it first".to_owned(),
        io::ErrorKind::NotADirectory => "is not a folder".to_owned(),
        io::ErrorKind::PermissionDenied => "is not writable by your user".to_owned(),
        io::ErrorKind::ReadOnlyFilesystem => "is on a read-only disk".to_owned(),
        _ => format!("does not allow creating a file ({error})"),
    };
    anyhow::anyhow!("cannot write {}: {} {why}", file.display(), folder.display())
}

fn summary(file: &Path, size: u64, with_bundles: bool, contents: &Contents) -> String {
    let Contents { manifest, listed, end, .. } = contents;
    let bundles = match with_bundles {
        true if end.missing.is_empty() => format!("with {}", counted(end.bundles, "bundle")),
        true => format!(
            "with {}; {} more are missing, as no controller has them any more",
            counted(end.bundles, "bundle"),
            end.missing.len()
        ),
        false => format!("without its {}", counted(listed.len() as u64, "bundle")),
    };
    format!(
        "{}: cluster {} at index {}, {bundles}; {size} bytes, verified\nkeep the file and its passphrase secret: the \
         backup contains the cluster's CA key and all environment variables\nit has no volumes or databases; \
         `pontoon volume export` and `pontoon db export` download those",
        file.display(),
        manifest.cluster,
        manifest.index
    )
}
