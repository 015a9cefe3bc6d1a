//! `pontoon db export` and `import`. The recipe's `transfer.sh` does the work in a one-off, whose memory is not the server's.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use pontoon_api::call;
use pontoon_api::data::services::{ImportService, Service};
use pontoon_api::operations::{Operation, OperationInput};
use pontoon_kit::clock;
use pontoon_model::operations::ImportSource;
use pontoon_model::{self as model, AppName, Link, OperationId, ServiceSettings, TransferCommand};
use tokio::time::timeout;

use super::{NameArg, find};
use crate::client::Client;
use crate::confirm::YesArg;
use crate::error::{Interrupted, Usage};
use crate::session::Session;
use crate::verb::apps::run::with_streams;
use crate::verb::apps::terminal::{self, Entry, Streams};
use crate::{operation, output, progress, small_file, wait};

/// In bytes.
const MAX_URL: u64 = 4096;
/// How long the cluster may take to say why it no longer takes the dump.
const REASON_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// New file for the dump [default: standard output]
    pub file: Option<PathBuf>,
    /// Format of the dump [default: by the file's ending, .sql or .gz; otherwise custom for PostgreSQL, and plain for
    /// others]
    #[arg(long, value_enum)]
    pub format: Option<DumpFormat>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DumpFormat {
    /// SQL, or an RDB file of Valkey
    Plain,
    /// The same, compressed
    Gzip,
    /// That of `pg_dump -Fc`
    Custom,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// Dump: SQL or RDB, also gzipped, or of `pg_dump -Fc` [default: standard input]
    pub file: Option<PathBuf>,
    /// Copy a running database instead: its URL, - to read the URL from standard input, or the name of another service
    #[arg(long, value_name = "URL", conflicts_with = "file")]
    pub from: Option<String>,
    /// Replace the database if it is not empty
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub yes: YesArg,
}

impl ImportArgs {
    pub(super) fn from_stdin(name: AppName) -> Self {
        Self { service: NameArg { name }, file: None, from: None, replace: false, yes: YesArg { yes: false } }
    }
}

/// What an import reads.
enum Source {
    /// Standard input if there is no reader.
    Dump(Option<Box<dyn Read + Send>>),
    Url(String),
    Service(AppName),
}

pub(super) async fn export(session: &Session, ExportArgs { service, file, format }: ExportArgs) -> anyhow::Result<()> {
    let service = find(session, &service.name).await?;
    if let Some(why) = service.cannot_transfer("export dumps") {
        bail!(why);
    }
    let file = file.filter(|path| path != Path::new("-"));
    let is_postgres = service.kind == ServiceSettings::POSTGRES;
    let format = format.unwrap_or(match file.as_deref().and_then(Path::extension).and_then(|ending| ending.to_str()) {
        Some("gz") => DumpFormat::Gzip,
        ending if ending == Some("sql") || !is_postgres => DumpFormat::Plain,
        _ => DumpFormat::Custom,
    });
    if service.kind == ServiceSettings::VALKEY && file.as_deref().and_then(Path::extension) == Some("sql".as_ref()) {
        return Err(Usage("Valkey exports an RDB file, not SQL; name it .rdb or .rdb.gz".into()).into());
    }
    if format == DumpFormat::Custom && !is_postgres {
        return Err(Usage("only PostgreSQL has the custom format; choose plain or gzip".into()).into());
    }
    let Some(path) = file else {
        let is_binary = format != DumpFormat::Plain || service.kind == ServiceSettings::VALKEY;
        if is_binary && io::stdout().is_terminal() {
            return Err(Usage("the dump is binary; name a file, or redirect the output".into()).into());
        }
        return write_dump(session, &service.name, format, Box::new(io::stdout())).await;
    };
    if path.exists() {
        bail!("{} exists; remove it, or choose another name", path.display());
    }
    // It gets its name when it is complete.
    let cannot_write = || format!("cannot write {}", path.display());
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let partial = tempfile::NamedTempFile::new_in(folder).with_context(cannot_write)?;
    write_dump(session, &service.name, format, Box::new(partial.as_file().try_clone()?)).await?;
    partial.as_file().sync_all().with_context(cannot_write)?;
    let bytes = partial.persist_noclobber(&path).with_context(cannot_write)?.metadata()?.len();
    let done = format!("exported {} to {} ({})", service.name, path.display(), progress::size(bytes));
    Ok(output::print(session.format, &serde_json::json!({ "file": path, "bytes": bytes }), |_| done)?)
}

async fn write_dump(
    session: &Session,
    name: &AppName,
    format: DumpFormat,
    to: Box<dyn io::Write + Send>,
) -> anyhow::Result<()> {
    let command = TransferCommand::Export(match format {
        DumpFormat::Plain => model::DumpFormat::Plain,
        DumpFormat::Gzip => model::DumpFormat::Gzip,
        DumpFormat::Custom => model::DumpFormat::Custom,
    });
    let streams = Streams { input: Some(Box::new(io::empty())), output: Some(to) };
    let failed = || format!("the export of {name} failed");
    match with_streams(session, name, command.to_string(), streams).await.with_context(failed)? {
        0 => Ok(()),
        TransferCommand::OUT_OF_MEMORY => {
            bail!("{}: it ran out of memory; add some with `pontoon scale --memory SIZE --app {name}`", failed())
        }
        code => bail!("{}: its script exited with code {code}; the lines above say why", failed()),
    }
}

pub(super) async fn import(session: &Session, args: ImportArgs) -> anyhow::Result<()> {
    let ImportArgs { service: NameArg { name }, file, from, replace, yes } = args;
    let client = &session.client;
    let (source, input) = match source(file, from)? {
        Source::Dump(input) => (ImportSource::Dump, input),
        Source::Url(url) => (ImportSource::Url, Some(Box::new(io::Cursor::new(url + "\n")) as Box<dyn Read + Send>)),
        Source::Service(other) => (ImportSource::Service(other), None),
    };
    let service = find(session, &name).await?;
    if replace {
        yes.confirm(&name, &format!("replaces all data in the database of {name}"))?;
    }
    let takes_input = !matches!(source, ImportSource::Service(_));
    let answer = client.send(call::import_service(&name, &ImportService { source, replace })).await;
    let id = operation::started(answer?.operation)?;
    let Operation { started_at, undo, .. } = match takes_input {
        true => send_and_follow(client, &name, id, input).await?,
        false => operation::until_done(client, id).await?,
    };
    let undo = match client.send(call::show_data(&name)).await {
        _ if !undo.is_empty() => format!("; {}", undo.join("; ")),
        Ok(data) if data.restorable.iter().any(|range| range.from.0 <= started_at && range.is_open) => {
            format!(
                "; `pontoon db restore {name} --at {}` brings back the data as of the import's start",
                clock::rfc3339(started_at / 1000)
            )
        }
        _ => format!("; `pontoon db show {name}` lists the backup from the import's start"),
    };
    let done = format!("imported the data into {name}{}", if replace { &undo } else { "" });
    Ok(output::print(session.format, &service, |_| done)?)
}

/// The import needs this process only until it has all its input.
async fn send_and_follow(
    client: &Client,
    name: &AppName,
    id: OperationId,
    input: Option<Box<dyn Read + Send>>,
) -> anyhow::Result<Operation> {
    let mut following = pin!(operation::follow(client, id));
    let sending = wait::unless_interrupted(
        send(client, name, id, input),
        "the dump was not sent completely, so nothing was imported",
    );
    let sent = tokio::select! {
        ended = &mut following => return ended,
        sent = sending => sent,
    };
    let Err(error) = sent else { return wait::unless_interrupted(following, &operation::goes_on(id)).await };
    if !error.is::<Interrupted>()
        && let Ok(ended) = timeout(REASON_TIMEOUT, following).await
    {
        return ended;
    }
    // If this fails, the import gives up by itself, as its input has broken off.
    let _ = client.send(call::cancel_operation(id)).await;
    Err(error)
}

/// Without `input`, it sends standard input.
async fn send(
    client: &Client,
    name: &AppName,
    id: OperationId,
    input: Option<Box<dyn Read + Send>>,
) -> anyhow::Result<()> {
    let OperationInput { servo, command } = loop {
        match operation::show(client, id).await?.input {
            Some(input) => break input,
            None => tokio::time::sleep(wait::POLL).await,
        }
    };
    let entry = Entry { app: name.clone(), servo, command, on_terminal: false, ends_servo: false, quiet_stdout: false };
    let sent = terminal::run(client, &entry, Streams { input, output: Some(Box::new(io::sink())) }).await;
    match sent.with_context(|| format!("cannot send the dump, so {name} is unchanged"))? {
        0 => Ok(()),
        _ => bail!("the dump broke off, so {name} is unchanged"),
    }
}

fn source(file: Option<PathBuf>, from: Option<String>) -> anyhow::Result<Source> {
    match (from.as_deref(), file.filter(|path| path != Path::new("-"))) {
        (Some("-"), _) => {
            let text = small_file::read_or_stdin(Path::new("-"), MAX_URL).context("cannot read the URL")?;
            Ok(running_source(text.trim_start_matches('\u{feff}').trim())?)
        }
        (Some(from), _) => Ok(running_source(from)?),
        (None, Some(path)) => {
            let opened =
                File::open(&path).map(BufReader::new).and_then(|mut file| file.fill_buf().map(drop).map(|()| file));
            Ok(Source::Dump(Some(Box::new(opened.with_context(|| format!("cannot read {}", path.display()))?))))
        }
        (None, None) if io::stdin().is_terminal() => {
            Err(Usage("name the file with the dump, pipe it in, or add --from URL".into()).into())
        }
        (None, None) => Ok(Source::Dump(None)),
    }
}

/// The URL of a service stands for that service, since one service cannot reach another.
fn running_source(from: &str) -> Result<Source, Usage> {
    // Without the text, which may have a password.
    let invalid = || {
        Usage("--from needs the name of a service, or a URL such as postgresql://USER:PASSWORD@HOST/DATABASE".into())
    };
    if !from.contains("://") {
        return from.parse().map(Source::Service).map_err(|_| invalid());
    }
    let url = reqwest::Url::parse(from).ok().filter(|_| !from.contains(char::is_control)).ok_or_else(invalid)?;
    match url.host_str().ok_or_else(invalid)?.strip_suffix(Link::SUFFIX).and_then(|name| name.parse().ok()) {
        Some(name) => Ok(Source::Service(name)),
        None => Ok(Source::Url(from.to_owned())),
    }
}

/// Whether standard input is a dump that the service's shell could not read. Consumes nothing.
pub(super) fn has_binary_dump(service: &Service) -> bool {
    let is_sql = [ServiceSettings::POSTGRES, "mariadb"].contains(&service.kind.as_str());
    let is_binary = |start: &[u8]| start.starts_with(b"PGDMP") || start.starts_with(b"\x1f\x8b");
    is_sql && !io::stdin().is_terminal() && io::stdin().lock().fill_buf().is_ok_and(is_binary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_a_service_stands_for_that_service() {
        for from in ["old-db", "postgresql://app:secret@old-db.internal:5432/app"] {
            assert!(matches!(running_source(from), Ok(Source::Service(name)) if name.as_str() == "old-db"), "{from}");
        }
        assert!(matches!(running_source("postgres://u:secret@db.example.com/d"), Ok(Source::Url(_))));
        for from in ["u:secret@host/d", "postgres://u:secret@host:port/d", "postgres://u:secret@host/d\nmore"] {
            assert!(running_source(from).is_err_and(|Usage(why)| !why.contains("secret")), "{from}");
        }
    }
}
