//! The verbs of `pontoon backup` for scheduled backups of the cluster.

mod rescue;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::data::backups::{Access, Backups, SetBackups, TakeOver};
use pontoon_kit::file;
use pontoon_model::{MemoryBytes, StoredBackup};
use tokio::time::{Instant, sleep};

use crate::args::{Format, parse_duration};
use crate::backup_target::TargetArgs;
use crate::confirm::{self, YesArg};
use crate::context::Contexts;
use crate::error::Usage;
use crate::output::{self, age, exactly, pairs, short, table};
use crate::session::Session;

const CHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Turn scheduled backups on, copy all data to the target, write the recovery kit, and print the passphrase
    Set(Box<SetArgs>),
    /// Print the recovery kit, with which `pontoon rescue` rebuilds the cluster on empty machines
    Kit {
        /// Confirm that you have saved it outside the cluster, instead of printing it
        #[arg(long)]
        saved: bool,
    },
    /// Show the settings, and what a rescue would bring back now
    Show,
    /// List the stored backups
    List,
    /// Make a backup now
    Create(NowArgs),
    /// Check now that all controllers see the target, and that no backup, build, snapshot or WAL is missing there
    Check(NowArgs),
    /// Declare that the cluster that this one was restored from is gone, so that its old snapshots may be deleted
    TakeOver {
        /// Proceed even if another cluster has written to the target in the last 12 minutes
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        yes: YesArg,
    },
    /// Turn scheduled backups off; existing backups are kept
    Off {
        /// Proceed even if the target holds snapshots or WAL, which can then no longer be restored
        #[arg(long)]
        force: bool,
    },
}

/// Arguments of `backup set`.
#[derive(Debug, Args)]
#[command(
    after_help = "Each backup is verified. Retention: all backups for a day, one per day for a week, one per week for \
        a month, and one per month for a year.\n\n\
        The latest state is stored every 30 s besides, and `pontoon backup restore URL` restores that."
)]
pub struct SetArgs {
    /// s3://BUCKET/FOLDER, sftp://USER@HOST/FOLDER, or the absolute path of a folder that all controllers share,
    /// such as a network drive [default: asks]
    pub url: Option<String>,
    #[command(flatten)]
    pub access: TargetArgs,
    /// Interval between backups, e.g. 12h
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "1d")]
    pub every: Duration,
    /// Include the built apps (bundles), so that they run after a restore without a new deploy; the default for a new target
    #[arg(long)]
    pub bundles: bool,
    /// Leave the built apps out
    #[arg(long, conflicts_with = "bundles")]
    pub no_bundles: bool,
    /// How long to wait until all data is in the target; the cluster goes on copying after that
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "30m")]
    pub timeout: Duration,
    #[command(flatten)]
    pub yes: YesArg,
}

#[derive(Debug, Args)]
pub struct NowArgs {
    /// How long to wait for the result
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "30m")]
    pub timeout: Duration,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::Set(args) => set(session, *args).await?,
        Verb::Kit { saved: true } => {
            session.change(call::confirm_recovery_kit(), "the recovery kit is confirmed as saved".into()).await?
        }
        Verb::Kit { saved: false } => {
            output::print(format, &client.send(call::show_recovery_kit()).await?, |kit| kit.text.trim_end().to_owned())?
        }
        Verb::Show => output::print(format, &client.send(call::show_backups()).await?, |row| {
            row.as_ref().map_or_else(none, summary)
        })?,
        Verb::List => output::print(format, &client.send(call::list_stored_backups()).await?, |all| list(all))?,
        Verb::Create(args) => {
            let stored = make(session, args.timeout).await?;
            output::print(format, &stored, |stored| {
                format!("stored and verified {} ({})", stored.name, MemoryBytes(stored.size))
            })?;
        }
        Verb::Check(args) => {
            let row = check(session, args.timeout).await?;
            let problems = Vec::from_iter(row.findings.iter().cloned().chain(rescue::gaps(&row)));
            if !problems.is_empty() {
                bail!("the check of {} has found problems:\n  {}", row.url, problems.join("\n  "));
            }
            let found = "has all backups, builds, snapshots and WAL that the cluster has stored there";
            output::print(format, &row, |row| format!("{} {found}", row.url))?;
        }
        Verb::TakeOver { force, yes } => {
            let effect = "declares that every other cluster that wrote to the backup target is gone, and lets this one delete the \
                snapshots and WAL that it has inherited";
            yes.confirm(&"take-over", effect)?;
            let changed = client.send(call::take_over_backups(&TakeOver { force })).await?;
            output::print(format, &changed, |_| {
                "this cluster has taken over; `pontoon backup restore` now chooses it".to_owned()
            })?;
        }
        Verb::Off { force } => {
            rescue::confirm_turning_off(session, force).await?;
            let changed = client.send(call::end_backups()).await?;
            output::print(format, &changed, |_| "scheduled backups are off; existing backups are kept".to_owned())?;
        }
    }
    Ok(())
}

async fn set(session: &Session, args: SetArgs) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    let SetArgs { url, access, every, bundles, no_bundles, timeout, yes } = args;
    let bundles = (bundles || no_bundles).then_some(bundles);
    let url = match url {
        None if confirm::can_ask() => {
            confirm::ask("Where should backups go? s3://BUCKET/FOLDER or sftp://USER@HOST/FOLDER: ")?
        }
        url => url.unwrap_or_default(),
    };
    ensure!(!url.is_empty(), Usage("name the target, as in `pontoon backup set s3://BUCKET/FOLDER`".into()));
    let access = if confirm::can_ask() { access.completed_for(&url)? } else { access };
    let settings = SetBackups { every_s: every.as_secs(), bundles, ..settings(&url, &access)? };
    rescue::confirm_change(session, &settings, &yes).await?;
    let set = client.send(call::set_backups(&settings)).await?;
    if format == Format::Table {
        // On stderr, so that stdout has only the passphrase.
        output::note(&format!("the cluster stores a backup in {} every {}", settings.url, exactly(every)));
        output::note(&match write_kit(session, &set.passphrase).await {
            Ok(path) => format!(
                "the recovery kit is in {}: with it, `pontoon rescue` rebuilds the cluster. Copy it to a safe place, such as a password \
                 manager, then run `pontoon backup kit --saved`. It also has this passphrase, without which no backup can be decrypted:",
                path.display()
            ),
            Err(why) => format!(
                "warning: no recovery kit was written ({why:#}); `pontoon backup kit` prints it. Keep this passphrase outside the \
                 cluster, since no backup can be decrypted without it:"
            ),
        });
    }
    warn_of_target(&settings, set.versioned);
    // Before the wait, since the target is set whatever comes of that.
    output::print(format, &set, |set| set.passphrase.clone())?;
    rescue::await_copies(session, timeout).await
}

/// With the defaults of `backup set`.
pub(crate) fn settings(url: &str, access: &TargetArgs) -> anyhow::Result<SetBackups> {
    let Access { endpoint, region, access_key, secret_key, session_token, host_key } = access.access(url)?;
    let (url, every_s) = (url.to_owned(), Duration::from_hours(24).as_secs());
    Ok(SetBackups { url, endpoint, region, access_key, secret_key, host_key, session_token, every_s, bundles: None })
}

/// Returns the path of the recovery kit, once the target has all data.
pub(crate) async fn turn_on(session: &Session, settings: &SetBackups) -> anyhow::Result<PathBuf> {
    let set = session.client.send(call::set_backups(settings)).await?;
    let kit = write_kit(session, &set.passphrase).await.context("`pontoon backup kit` prints the recovery kit")?;
    warn_of_target(settings, set.versioned);
    rescue::await_copies(session, Duration::from_mins(30)).await.map(|()| kit)
}

fn warn_of_target(settings: &SetBackups, is_versioned: bool) {
    if settings.session_token.is_some() {
        output::note(
            "warning: these keys are temporary (AWS_SESSION_TOKEN). Backups and snapshots fail once they expire; run this \
             command again with new ones before that, or use permanent keys",
        );
    }
    if is_versioned {
        output::note(
            "warning: this bucket has versioning, so backups and snapshots that Pontoon deletes stay stored. Give it a \
             lifecycle rule that expires noncurrent versions, unless it has one",
        );
    }
}

/// Beside the logins, not in the current folder, from which it might be deployed or committed.
async fn write_kit(session: &Session, passphrase: &str) -> anyhow::Result<PathBuf> {
    let kit = session.client.send(call::show_recovery_kit()).await?;
    let name = Path::new(&kit.name).file_name().context("the controller has sent no file name")?;
    let path = Contexts::default_path()?.with_file_name(name);
    if let Some(former) = keep_former_kit(&path, passphrase).context("cannot keep the former kit")? {
        output::note(&format!("the kit with the passphrase of the earlier backups is now {}", former.display()));
    }
    let writing = path
        .parent()
        .map_or(Ok(()), std::fs::create_dir_all)
        .and_then(|()| file::replace(&path, kit.text.as_bytes(), 0o600));
    writing.with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

/// A cluster forgets its passphrase when backups are turned off, so this file may be all that opens those backups.
fn keep_former_kit(path: &Path, passphrase: &str) -> std::io::Result<Option<PathBuf>> {
    if !path.try_exists()? || std::fs::read_to_string(path)?.contains(passphrase) {
        return Ok(None);
    }
    let former = path.with_added_extension(pontoon_kit::clock::unix_millis().to_string());
    std::fs::rename(path, &former).map(|()| Some(former))
}

/// Asks for a backup, and waits until it is stored or has failed.
async fn make(session: &Session, timeout: Duration) -> anyhow::Result<StoredBackup> {
    let client = &session.client;
    client.send(call::make_backup()).await?;
    let Some(asked) = client.send(call::show_backups()).await?.and_then(|row| row.asked) else { bail!("{}", none()) };
    let deadline = Instant::now() + timeout;
    loop {
        let Some(row) = client.send(call::show_backups()).await? else { bail!("{}", none()) };
        if let (Some(failed), Some(error)) = (row.failed_at, row.error)
            && failed >= asked
        {
            bail!("the backup failed, and the cluster tries again: {error}");
        }
        if let Some(last) = row.last.filter(|last| last.at.0 >= asked) {
            return Ok(last);
        }
        if Instant::now() > deadline {
            bail!("the backup did not finish within {}; `pontoon backup show` shows its status", short(timeout));
        }
        sleep(CHECK_EVERY).await;
    }
}

/// Asks for a check of the target, and waits for it.
async fn check(session: &Session, timeout: Duration) -> anyhow::Result<Backups> {
    session.client.send(call::check_backups()).await?;
    let deadline = Instant::now() + timeout;
    loop {
        let Some(row) = session.client.send(call::show_backups()).await? else { bail!("{}", none()) };
        if row.checked_at.is_some() && row.checked_at >= row.check_asked {
            return Ok(row);
        }
        if Instant::now() > deadline {
            bail!("the check did not finish within {}; `pontoon backup show` shows its result later", short(timeout));
        }
        sleep(CHECK_EVERY).await;
    }
}

fn none() -> String {
    "scheduled backups are off, so nothing could be rescued; `pontoon backup set` turns them on".to_owned()
}

fn summary(row: &Backups) -> String {
    let last = |last: &StoredBackup| format!("{} ago: {} ({})", age(last.at.0), last.name, MemoryBytes(last.size));
    let failed = row.failed_at.zip(row.error.as_ref());
    let lines = [
        ("target", Some(row.url.clone())),
        ("folder", (!row.folder.is_empty()).then(|| format!("{}, since this cluster was restored", row.folder))),
        ("endpoint", row.endpoint.clone()),
        ("region", row.region.clone()),
        ("access key", row.access_key.clone()),
        ("host key", row.host_key.clone()),
        ("every", Some(exactly(Duration::from_secs(row.every_s)))),
        ("bundles", Some(if row.bundles { "included" } else { "not included" }.to_owned())),
        ("last", Some(row.last.as_ref().map_or("none yet".to_owned(), last))),
        ("failed", failed.map(|(at, error)| format!("{} ago: {error}", age(at)))),
        ("latest state", row.latest_error.as_ref().map(|error| format!("cannot be stored: {error}"))),
        ("checked", row.checked_at.map(|at| format!("{} ago", age(at)))),
        ("recovery kit", row.kit_saved_at.map(|at| format!("saved {} ago", age(at)))),
        ("a rescue", (!row.rescue.is_empty()).then(|| row.rescue_summary().to_owned())),
    ];
    let findings = row.findings.iter().map(|finding| ("problem", finding.clone()));
    let settings = pairs(lines.into_iter().filter_map(|(name, value)| Some((name, value?))).chain(findings));
    if row.rescue.is_empty() { settings } else { format!("{settings}\n\n{}", rescue::show(&row.rescue)) }
}

fn list(all: &[StoredBackup]) -> String {
    table(
        ["NAME", "AGE", "SIZE"],
        all.iter().map(|row| [row.name.clone(), age(row.at.0), MemoryBytes(row.size).to_string()]),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kit_with_another_passphrase_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kit.txt");
        assert_eq!(keep_former_kit(&path, "first").unwrap(), None);
        std::fs::write(&path, "passphrase = first").unwrap();
        assert_eq!(keep_former_kit(&path, "first").unwrap(), None);
        let former = keep_former_kit(&path, "second").unwrap().unwrap();
        assert_eq!(std::fs::read_to_string(former).unwrap(), "passphrase = first");
    }
}
