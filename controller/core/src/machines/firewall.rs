//! Reports of balancers and agents about who can connect to the ports of servos.

use pontoon_model::{MachineRole, OpenPortsRow, SourcesRow};

use super::commands::{SetOpenPorts, SetSources};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// In bytes: a sentence or two.
const MAX_WHY: usize = 1_000;

impl State {
    pub(crate) fn set_sources(&mut self, command: &SetSources) -> Outcome {
        let SetSources { balancer, addresses, complete } = command;
        if self.balancer(balancer).is_none() {
            return Err(Rejected::conflict(format!("balancer {balancer} is not registered (any more)")));
        }
        self.check_not_revoked(MachineRole::Balancer, balancer.as_str())?;
        if addresses.len() > SourcesRow::MOST {
            return Err(Rejected::invalid(format!(
                "{} addresses are too many for one balancer; the limit is {}",
                addresses.len(),
                SourcesRow::MOST
            )));
        }
        let known = self.firewall.sources_of(balancer).cloned();
        let mut addresses = addresses.clone();
        if !complete && let Some(known) = &known {
            // Keep known addresses, because the balancer may still use them, as long as the limit allows.
            let room = SourcesRow::MOST - addresses.len();
            let kept: Vec<_> = known.addresses.difference(&addresses).take(room).copied().collect();
            addresses.extend(kept);
        }
        if known.is_none_or(|known| known.addresses != addresses) {
            let row = SourcesRow { balancer: balancer.clone(), addresses };
            self.change_firewall(|firewall| firewall.sources.insert(balancer.clone(), row.into()));
        }
        Ok(Reply::Done)
    }

    pub(crate) fn set_open_ports(&mut self, command: &SetOpenPorts) -> Outcome {
        let SetOpenPorts { host, why } = command;
        if self.host(host).is_none_or(|row| row.is_shut_out()) {
            return Err(Rejected::conflict(format!("host {host} is not registered (any more)")));
        }
        let known = self.firewall.open_ports_of(host);
        match why {
            Some(why) if why.len() > MAX_WHY => {
                return Err(Rejected::invalid(format!("a reason of {} bytes is too long", why.len())));
            }
            Some(why) if known.is_none_or(|known| known.why != *why) => {
                let row = OpenPortsRow { host: host.clone(), why: why.clone() };
                self.change_firewall(|firewall| firewall.open_ports.insert(host.clone(), row.into()));
            }
            None if known.is_some() => drop(self.change_firewall(|firewall| firewall.open_ports.remove(host))),
            _ => {}
        }
        Ok(Reply::Done)
    }
}
