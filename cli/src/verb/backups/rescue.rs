//! Shows the answers about the backup target: what a rescue would bring back, and what a change leaves behind.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use pontoon_api::call;
use pontoon_api::data::backups::{Backups, SetBackups};
use pontoon_model::{Readiness, RescuePart, RescuePartKind, TargetHistory};
use tokio::time::{Instant, sleep};

use super::{CHECK_EVERY, none};
use crate::args::Format;
use crate::confirm::{YesArg, agrees};
use crate::output::{self, age, short, table, utc};
use crate::progress::Progress;
use crate::session::Session;

pub(super) fn show(parts: &[RescuePart]) -> String {
    let row = |part: &RescuePart| {
        let data_at = output::or_none(part.data_at.map(|at| format!("{} ago", age(at.0))));
        [part.title(), part.state.to_string(), data_at, part.explanation()]
    };
    table(["PART", "STATE", "DATA AS OF", "DETAILS"], parts.iter().map(row))
}

/// What the target should have, and has not.
pub(super) fn gaps(row: &Backups) -> impl Iterator<Item = String> {
    copied_parts(row).filter(|part| part.state.is_problem()).map(sentence)
}

/// All but the kit, which a person saves.
fn copied_parts(row: &Backups) -> impl Iterator<Item = &RescuePart> {
    row.rescue.iter().filter(|part| part.kind != RescuePartKind::Kit)
}

fn sentence(part: &RescuePart) -> String {
    format!("{}: {}", part.title(), part.explanation())
}

/// Without a terminal it goes on, since setting the former target again undoes the change.
pub(super) async fn confirm_change(session: &Session, new: &SetBackups, yes: &YesArg) -> anyhow::Result<()> {
    let Some(now) = session.client.send(call::show_backups()).await? else { return Ok(()) };
    let left = now.left_behind_by(new);
    warn_of(left, &format!("can only be restored while {} is the target", now.url));
    let asks = !left.is_empty() && !yes.yes && io::stdin().is_terminal();
    ensure!(!asks || agrees("Change the backup target?")?, "nothing was changed");
    Ok(())
}

pub(super) async fn confirm_turning_off(session: &Session, force: bool) -> anyhow::Result<()> {
    let left = session.client.send(call::show_backups()).await?.map(|now| now.only_here).unwrap_or_default();
    warn_of(&left, "can no longer be restored once backups are off");
    ensure!(
        force || left.is_empty(),
        "the target has snapshots, and the cluster would forget their passphrase; add --force to turn backups off \
         anyway. Nothing was changed"
    );
    Ok(())
}

fn warn_of(left: &[TargetHistory], effect: &str) {
    left.iter().for_each(|history| output::note(&format!("warning: {}, {effect}", history.describe(utc))));
}

/// Waits until the target has all that existed when it was set.
pub(super) async fn await_copies(session: &Session, timeout: Duration) -> anyhow::Result<()> {
    let read = async || session.client.send(call::show_backups()).await?.with_context(none);
    let (deadline, mut row) = (Instant::now() + timeout, read().await?);
    let progress = (session.format == Format::Table).then(Progress::start);
    let mut awaited = BTreeSet::from_iter(copied_parts(&row).map(RescuePart::title));
    let total = awaited.len();
    let mut left = loop {
        let mut left = Vec::from_iter(copied_parts(&row).filter(|part| awaited.contains(&part.title())).cloned());
        for done in left.extract_if(.., |part| matches!(part.state, Readiness::Stored | Readiness::Excluded)) {
            awaited.remove(&done.title());
            progress.iter().for_each(|progress| progress.step(&step(&done)));
        }
        // Nothing counts without the state.
        let is_stuck = left.iter().any(|part| part.kind == RescuePartKind::State && part.state == Readiness::Missing);
        let current = left.iter().find(|part| part.state.is_under_way());
        let Some(current) = current.filter(|_| !is_stuck && Instant::now() < deadline) else { break left };
        let why = current.why.as_deref().unwrap_or_default();
        let text = format!("{} of {total} done; {}: {why}", total - left.len(), current.title());
        progress.iter().for_each(|progress| progress.now(&text));
        sleep(CHECK_EVERY).await;
        row = read().await?;
    };
    // What is new need not be waited for, unless it will never be copied.
    let is_new_gap = |part: &&RescuePart| part.state == Readiness::Missing && !awaited.contains(&part.title());
    left.extend(copied_parts(&row).filter(is_new_gap).cloned());
    let is_shown = progress.is_some();
    drop(progress);
    row.findings.iter().for_each(|finding| output::note(&format!("warning: {finding}")));
    if !left.is_empty() {
        let when = if Instant::now() < deadline { String::new() } else { format!(" after {}", short(timeout)) };
        bail!(
            "{} is the backup target now, but{when} a rescue would not bring back:\n  {}\nThe cluster goes on copying; \
             `pontoon backup show` follows that",
            row.url,
            Vec::from_iter(left.iter().map(sentence)).join("\n  ")
        );
    }
    if is_shown && total > 0 {
        output::note(&format!("the copies are in {}; `pontoon backup show` lists them", row.url));
    }
    Ok(())
}

fn step(done: &RescuePart) -> String {
    match done.state {
        Readiness::Excluded => format!("left out {}", sentence(done)),
        _ => format!("stored {}", done.title()),
    }
}
