//! Pools of rented machines. The leader asks the providers; the intentions and their results are here.

use pontoon_model::{Host, HostFacts, HostName, MachineStage, PoolChange, PoolEvent, PoolMachine, PoolRow, Trouble};

use super::commands::{ChangePool, PutPool, RemovePool};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn put_pool(&mut self, command: &PutPool) -> Outcome {
        let PutPool { name, settings } = command;
        self.check_secret(&settings.secret)?;
        if settings.min > settings.max || settings.max > PoolRow::MOST_MACHINES {
            return Err(Rejected::invalid(format!(
                "a pool's minimum must not exceed its maximum, and its maximum must not exceed {}",
                PoolRow::MOST_MACHINES
            )));
        }
        settings.template.check().map_err(Rejected::invalid)?;
        if settings.template.has_later_options() && self.predates_pool_options() {
            return Err(Rejected::invalid("this option cannot be set before the upgrade"));
        }
        let known = self.pools.get(name).map(|row| PoolRow::clone(row));
        if known.is_none() && self.pools.len() >= PoolRow::MOST_POOLS {
            return Err(Rejected::conflict(format!(
                "there are {} pools already, which is the limit",
                PoolRow::MOST_POOLS
            )));
        }
        if let Some(row) = known.as_ref().filter(|row| !row.machines.is_empty())
            && !row.settings.template.is_listed_with(&settings.template)
        {
            return Err(Rejected::conflict(format!(
                "{name} has machines, which it would not find at another provider or in another region of EC2; \
                 create a second pool, and empty this one with `pontoon pool resize {name} --min 0 --max 0`"
            )));
        }
        let same = known.as_ref().filter(|row| row.settings.template == settings.template);
        let version = same.map_or(self.header.index, |row| row.settings.version);
        let mut settings = settings.clone();
        settings.version = version;
        let (machines, events) = known.map(|row| (row.machines, row.events)).unwrap_or_default();
        // New settings may have mended what failed.
        let row = PoolRow { name: name.clone(), settings, machines, trouble: None, unreachable: None, events };
        self.pools.insert(name.clone(), row.into());
        Ok(Reply::Done)
    }

    /// Only without machines: nobody else would give them back.
    pub(crate) fn remove_pool(&mut self, command: &RemovePool) -> Outcome {
        let name = &command.name;
        let row = self.pools.get(name).ok_or_else(|| no_pool(name))?;
        if !row.machines.is_empty() {
            return Err(Rejected::conflict(format!(
                "{name} still has {} machines; set its minimum and maximum to 0, and remove it when they are gone",
                row.machines.len()
            )));
        }
        self.pools.remove(name);
        Ok(Reply::Done)
    }

    pub(crate) fn change_pool(&mut self, command: &ChangePool) -> Outcome {
        let ChangePool { name, change, why } = command;
        let mut row = self.pools.get(name).map(|row| PoolRow::clone(row)).ok_or_else(|| no_pool(name))?;
        let now = self.header.time;
        let mut move_to = |machine: &HostName, stage: MachineStage, id: Option<&String>| {
            let found = row.machines.iter_mut().find(|known| known.name == *machine);
            let found = found.ok_or_else(|| Rejected::not_found(format!("{name} has no machine {machine}")))?;
            (found.stage, found.since, found.id) = (stage, now, id.cloned().or(found.id.take()));
            Ok::<_, Rejected>(())
        };
        match change {
            PoolChange::Want { replaces } => {
                let text = format!("{name}-{}", self.next_id());
                let machine = HostName::new(&text).map_err(|error| Rejected::invalid(error.to_string()))?;
                let version = row.settings.version;
                let (stage, replaces) = (MachineStage::Wanted, replaces.clone());
                row.machines.push(PoolMachine { name: machine, stage, since: now, id: None, version, replaces });
            }
            PoolChange::Made { machine, id } => move_to(machine, MachineStage::Starting, Some(id))?,
            // Only now is it known that the template works.
            PoolChange::Joined { machine } => {
                move_to(machine, MachineStage::Joined, None)?;
                row.trouble = None;
            }
            PoolChange::Leave { machine } => {
                move_to(machine, MachineStage::Leaving, None)?;
                if let Some(host) = self.host(machine).filter(|host| host.facts.drained_since.is_none()).cloned() {
                    let facts = HostFacts { drained_since: Some(now), ..host.facts.clone() };
                    self.put_host(Host { facts, ..Host::clone(&host) });
                }
            }
            PoolChange::Gone { machine } => row.machines.retain(|known| known.name != *machine),
            PoolChange::Failed { error } => {
                let failures = row.trouble.as_ref().map_or(0, |trouble| trouble.failures) + 1;
                row.trouble = Some(Trouble { failures, error: error.clone(), at: now });
            }
            PoolChange::SoldOut { error } => {
                let before = row.trouble.as_ref().map_or(0, |trouble| trouble.failures);
                let failures = before + u32::from(before < PoolRow::MOST_SOLD_OUT);
                row.trouble = Some(Trouble { failures, error: error.clone(), at: now });
            }
            PoolChange::Reached { error } => row.unreachable = error.clone(),
            PoolChange::Told => {}
        }
        if !why.is_empty() {
            row.events.push_back(PoolEvent { at: now, text: why.clone() });
            row.events.drain(..row.events.len().saturating_sub(PoolRow::MOST_EVENTS));
        }
        self.pools.insert(name.clone(), row.into());
        Ok(Reply::Done)
    }
}

fn no_pool(name: &str) -> Rejected {
    Rejected::not_found(format!("there is no pool {name}; `pontoon pool list` lists the cloud pools"))
}
