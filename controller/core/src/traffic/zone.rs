//! The zone of the base domain. It has the base domain's name for as long as it exists.

use pontoon_model::Zone;

use super::commands::{NoteZone, ServeZone};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn serve_zone(&mut self, ServeZone { is_on }: &ServeZone) -> Outcome {
        let name = &self.settings().base_domain;
        if *is_on && !name.contains('.') {
            return Err(Rejected::invalid(format!(
                "nobody can delegate {name} to the balancers; choose a base domain of your own, such as apps.example.org"
            )));
        }
        if *is_on != self.edge.zone.is_some() {
            self.replace_zone(is_on.then(|| Zone { name: name.clone(), ..Zone::default() }));
        }
        Ok(Reply::Done)
    }

    pub(crate) fn note_zone(&mut self, NoteZone { zone }: &NoteZone) -> Outcome {
        let known = self.edge.zone().filter(|known| known.name == zone.name);
        let known =
            known.ok_or_else(|| Rejected::conflict(format!("the balancers no longer answer for {}", zone.name)))?;
        let serial = known.serial.wrapping_add(u32::from(known.balancers != zone.balancers));
        self.change_edge(|edge| edge.zone = Some(Zone { serial, ..zone.clone() }.into()));
        Ok(Reply::Done)
    }

    /// After the base domain has changed.
    pub(crate) fn rename_zone(&mut self) {
        if let Some(old) = self.edge.zone() {
            let (name, balancers) = (self.settings().base_domain.clone(), old.balancers.clone());
            self.replace_zone(name.contains('.').then(|| Zone { name, balancers, ..Zone::default() }));
        }
    }

    /// The certificate of the former wildcard goes with it.
    pub(crate) fn replace_zone(&mut self, zone: Option<Zone>) {
        let former = self.edge.zone().map(|former| former.wildcard());
        self.change_edge(|edge| edge.zone = zone.map(Into::into));
        self.remove_unserved(former.as_slice());
    }
}
