//! What to do next for a pool, from its intentions, the cluster and the provider's list. It calls nobody, so that it can be tried with
//! every kind of failure.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_core::placement::Shortage;
use pontoon_model::{CollectMap, HostName, MachineStage, PoolChange, PoolMachine, PoolRow, Timestamp};

use super::Listed;

/// Machines in no state are ended after this time: their intention may be on its way.
const GRACE: Duration = Duration::from_secs(15 * 60);
/// A host must have been superfluous for this long.
const IDLE_FOR: Duration = Duration::from_secs(10 * 60);
/// A drain that takes longer ends with the machine.
const DRAINS_WITHIN: Duration = Duration::from_secs(30 * 60);
/// A host that is silent for this long is given back; it may be restarting before.
const SILENT_FOR: Duration = Duration::from_secs(20 * 60);
/// A new leader waits this long for a machine that the former one may have asked for.
const ASKED_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// The planner has used an empty host by then, if it can.
const USED_WITHIN: Duration = Duration::from_secs(30);
/// The state has what the last servo of a host has written by then.
const FILES_REPORTED_WITHIN: Duration = Duration::from_secs(30);
/// A machine that was just made may not be in the list yet.
const LISTED_AFTER: Duration = Duration::from_secs(5 * 60);

/// A pool's machine as a host of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) is_up: bool,
    pub(crate) servos: usize,
    /// Only it has files that servos have written.
    pub(crate) has_files: bool,
    /// All its servos would fit on other hosts.
    pub(crate) fits_elsewhere: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Stores an intention or a result, with a sentence for people.
    Note(PoolChange, String),
    /// Asks the provider for the machine.
    Create(HostName),
    /// Gives a machine back; the next list shows whether that has worked.
    End { id: String, why: String },
}

impl Action {
    fn changes_machines(&self) -> bool {
        matches!(self, Self::Note(change, _) if *change != PoolChange::Told)
    }

    /// What a dry run tells instead of doing it. `None` if the action only records what has happened.
    pub(crate) fn intention(&self) -> Option<String> {
        match self {
            Self::Note(PoolChange::Want { .. }, why) => Some(format!("would provision a machine: {why}")),
            Self::Note(PoolChange::Leave { machine }, why) => Some(format!("would terminate {machine}: {why}")),
            Self::Note(..) => None,
            Self::Create(name) => Some(format!("would ask the provider for {name}")),
            Self::End { id, why } => Some(format!("would terminate {id}: {why}")),
        }
    }
}

/// What is remembered between decisions.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// When this leader first looked at the pool.
    since: Option<Timestamp>,
    idle: BTreeMap<HostName, Timestamp>,
    empty: BTreeMap<HostName, Timestamp>,
    silent: BTreeMap<HostName, Timestamp>,
    strays: BTreeMap<String, Timestamp>,
    /// Shortages that an empty machine has not ended, with the version of its template.
    hopeless: BTreeMap<Shortage, u64>,
}

/// Keeps the time since which each of `now_there` has been there without a break.
fn track<K: Ord>(times: &mut BTreeMap<K, Timestamp>, now_there: impl Iterator<Item = K>, now: Timestamp) {
    let since = |key: K| {
        let since = times.get(&key).copied().unwrap_or(now);
        (key, since)
    };
    *times = now_there.map(since).collect_map();
}

impl Memory {
    pub(crate) fn decide(
        &mut self,
        pool: &PoolRow,
        hosts: &BTreeMap<HostName, Seen>,
        listed: &[Listed],
        shortages: &[&Shortage],
        now: Timestamp,
    ) -> Vec<Action> {
        self.since.get_or_insert(now);
        let those =
            |is: fn(&Seen) -> bool| hosts.iter().filter(move |(_, seen)| is(seen)).map(|(name, _)| name.clone());
        track(&mut self.idle, those(|seen| seen.fits_elsewhere), now);
        track(&mut self.empty, those(|seen| seen.is_up && seen.servos == 0), now);
        track(&mut self.silent, those(|seen| !seen.is_up), now);
        let mut actions = self.end_strays(pool, listed, now);
        actions.extend(self.give_up_on(pool, shortages, now));
        let shortage = shortages.iter().copied().find(|shortage| !self.hopeless.contains_key(*shortage));
        if let Some(action) = pool.coming().and_then(|machine| cancel(pool, machine, shortage, listed)) {
            actions.push(action);
            return actions;
        }
        let steps =
            pool.machines.iter().flat_map(|machine| self.next(pool, machine, hosts.get(&machine.name), listed, now));
        actions.extend(steps);
        // One at a time: the next pass sees what this one has brought.
        if pool.coming().is_none() && !actions.iter().any(Action::changes_machines) {
            actions.extend(self.resize(pool, hosts, shortage, now));
        }
        actions
    }

    /// Notes the shortages that last although a machine is empty. Another of its kind would be empty, too.
    fn give_up_on(&mut self, pool: &PoolRow, shortages: &[&Shortage], now: Timestamp) -> Vec<Action> {
        let version = pool.settings.version;
        self.hopeless.retain(|shortage, tried| *tried == version && shortages.contains(&shortage));
        let is_unused = |machine: &&PoolMachine| {
            let empty_for = self.empty.get(&machine.name).map(|since| now.since(*since));
            machine.version == version && empty_for.is_some_and(|time| time >= USED_WITHIN)
        };
        let Some(unused) = pool.staying().find(is_unused) else { return Vec::new() };
        let new =
            shortages.iter().filter(|shortage| self.hopeless.insert(Shortage::clone(shortage), version).is_none());
        new.map(|Shortage { app, memory, .. }| {
            let why = format!(
                "no more machines are provisioned for {app}: it needs {memory} and does not fit on {}, which is empty; choose a larger type",
                unused.name
            );
            Action::Note(PoolChange::Told, why)
        })
        .collect()
    }

    /// The machine that comes or goes next.
    fn resize(
        &self,
        pool: &PoolRow,
        hosts: &BTreeMap<HostName, Seen>,
        shortage: Option<&Shortage>,
        now: Timestamp,
    ) -> Option<Action> {
        let count = pool.staying().count() as u32;
        let want = |why: String, replaces: Option<HostName>| Some(Action::Note(PoolChange::Want { replaces }, why));
        let is_replaced = |old: &&PoolMachine| pool.staying().any(|new| new.replaces.as_ref() == Some(&old.name));
        // One that has just joined has not been tried yet.
        let may_add = count < pool.settings.max && !pool.staying().any(|machine| self.is_new_and_empty(machine, now));
        if let Some(old) = pool.staying().find(is_replaced) {
            let why = format!("another machine has replaced {}", old.name);
            Some(Action::Note(PoolChange::Leave { machine: old.name.clone() }, why))
        } else if !pool.may_create(now) {
            self.give_back(pool, hosts, count, now)
        } else if count < pool.settings.min {
            want("there are fewer machines than the minimum".to_owned(), None)
        } else if let Some(Shortage { app, memory, .. }) = shortage.filter(|_| may_add) {
            want(format!("{app} waits for a host with {memory} of free memory"), None)
        } else {
            self.give_back(pool, hosts, count, now).or_else(|| {
                let old = pool.staying().find(|machine| machine.version != pool.settings.version)?;
                want(format!("{} has an older template", old.name), Some(old.name.clone()))
            })
        }
    }

    fn is_new_and_empty(&self, machine: &PoolMachine, now: Timestamp) -> bool {
        self.empty.get(&machine.name).is_some_and(|since| now.since(*since) < USED_WITHIN)
    }

    /// The machine with the fewest servos, if it has been superfluous for a while, or if there are too many.
    fn give_back(
        &self,
        pool: &PoolRow,
        hosts: &BTreeMap<HostName, Seen>,
        count: u32,
        now: Timestamp,
    ) -> Option<Action> {
        let joined = pool.machines.iter().filter(|machine| machine.stage == MachineStage::Joined);
        let seen: Vec<(&HostName, Seen)> =
            joined.filter_map(|machine| Some((&machine.name, *hosts.get(&machine.name)?))).collect();
        let is_due = |name: &HostName| self.idle.get(name).is_some_and(|since| now.since(*since) >= IDLE_FOR);
        let has_too_many = count > pool.settings.max;
        let may_go = seen.iter().filter(|(name, _)| has_too_many || (count > pool.settings.min && is_due(name)));
        let (name, _) = may_go.min_by_key(|(_, seen)| seen.servos)?;
        let why = match has_too_many {
            true => "there are more machines than the maximum".to_owned(),
            false => format!("the servos of {name} fit on other hosts"),
        };
        Some(Action::Note(PoolChange::Leave { machine: (*name).clone() }, why))
    }

    fn end_strays(&mut self, pool: &PoolRow, listed: &[Listed], now: Timestamp) -> Vec<Action> {
        let is_known = |found: &Listed| pool.machines.iter().any(|machine| is_same(machine, found));
        let strays: Vec<&Listed> = listed.iter().filter(|found| !is_known(found)).collect();
        track(&mut self.strays, strays.iter().map(|stray| stray.id.clone()), now);
        let due = strays.into_iter().filter(|stray| now.since(self.strays[&stray.id]) >= GRACE);
        due.map(|Listed { id, name }| Action::End {
            id: id.clone(),
            why: format!("{name} ({id}) has the pool's tag, but is unknown to the cluster"),
        })
        .collect()
    }

    /// The next step of one machine.
    fn next(
        &self,
        pool: &PoolRow,
        machine: &PoolMachine,
        seen: Option<&Seen>,
        listed: &[Listed],
        now: Timestamp,
    ) -> Vec<Action> {
        let (name, age, found) = (&machine.name, now.since(machine.since), find(machine, listed));
        let is_up = seen.is_some_and(|seen| seen.is_up);
        let note = |change: PoolChange, why: String| vec![Action::Note(change, why)];
        let (gone, leave) = (PoolChange::Gone { machine: name.clone() }, PoolChange::Leave { machine: name.clone() });
        // The next machine may fare no better, so this counts like a refusal.
        let fail = |change: PoolChange, error: String| {
            vec![Action::Note(change, error.clone()), Action::Note(PoolChange::Failed { error }, String::new())]
        };
        let was_asked_before =
            self.since.is_some_and(|since| machine.since < since && now.since(since) < ASKED_AGAIN_AFTER);
        let may_report_files = self.empty.get(name).is_some_and(|since| now.since(*since) < FILES_REPORTED_WITHIN);
        match (machine.stage, found) {
            // Whether an earlier request for it has worked is known from the list only.
            (MachineStage::Wanted, Some(found)) => {
                note(PoolChange::Made { machine: name.clone(), id: found.id.clone() }, String::new())
            }
            (MachineStage::Wanted, None) if pool.may_create(now) && !was_asked_before => {
                vec![Action::Create(name.clone())]
            }
            (MachineStage::Starting, _) if is_up => {
                note(PoolChange::Joined { machine: name.clone() }, format!("{name} has joined"))
            }
            (MachineStage::Starting, None) if age >= LISTED_AFTER => {
                fail(gone, format!("the provider terminated {name} before it could join"))
            }
            (MachineStage::Starting, _) if age >= PoolRow::JOINS_WITHIN => {
                let minutes = PoolRow::JOINS_WITHIN.as_secs() / 60;
                fail(
                    leave,
                    format!(
                        "{name} has not joined within {minutes} minutes; check its image, and that it reaches the controllers"
                    ),
                )
            }
            // A host that still runs exists, whatever the list says.
            (MachineStage::Joined, None) if !is_up && age >= LISTED_AFTER => {
                note(gone, format!("the provider no longer has {name}"))
            }
            (MachineStage::Joined, _) if self.silent.get(name).is_some_and(|since| now.since(*since) >= SILENT_FOR) => {
                note(leave, format!("{name} has sent no heartbeats for {} minutes", SILENT_FOR.as_secs() / 60))
            }
            (MachineStage::Joined, Some(_)) if seen.is_none() => note(leave, format!("{name} is no longer a host")),
            (MachineStage::Leaving, _) if is_up && seen.is_some_and(|seen| seen.servos > 0) && age < DRAINS_WITHIN => {
                vec![]
            }
            (MachineStage::Leaving, Some(_))
                if is_up && (seen.is_some_and(|seen| seen.has_files) || may_report_files) =>
            {
                vec![]
            }
            (MachineStage::Leaving, Some(found)) => {
                vec![Action::End { id: found.id.clone(), why: format!("{name} is drained") }]
            }
            (MachineStage::Leaving, None) if !is_up => note(gone, format!("{name} was terminated")),
            (MachineStage::Leaving, None) if age >= DRAINS_WITHIN => {
                note(gone, format!("the provider does not list {name}, although it runs; terminate it there yourself"))
            }
            _ => vec![],
        }
    }
}

fn find<'l>(machine: &PoolMachine, listed: &'l [Listed]) -> Option<&'l Listed> {
    listed.iter().find(|found| is_same(machine, found))
}

/// By the name only until the id is known: providers allow two machines of one name.
fn is_same(machine: &PoolMachine, found: &Listed) -> bool {
    machine.id.as_ref().map_or(found.name == machine.name.as_str(), |id| *id == found.id)
}

/// Does without a machine that has not joined yet, if it is too many, or if it was not made and nobody needs it any more.
fn cancel(pool: &PoolRow, machine: &PoolMachine, shortage: Option<&Shortage>, listed: &[Listed]) -> Option<Action> {
    let (count, name) = (pool.staying().count() as u32, machine.name.clone());
    let count = count - u32::from(machine.replaces.is_some());
    let is_too_many = count > pool.settings.max;
    let is_needed = shortage.is_some() || count <= pool.settings.min || machine.replaces.is_some();
    let why = format!("{name} is no longer needed");
    match machine.stage {
        // If it comes after all, it is ended as one that belongs to nothing.
        MachineStage::Wanted
            if find(machine, listed).is_none() && (is_too_many || (pool.trouble.is_some() && !is_needed)) =>
        {
            Some(Action::Note(PoolChange::Gone { machine: name }, why))
        }
        MachineStage::Starting if is_too_many => Some(Action::Note(PoolChange::Leave { machine: name }, why)),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
