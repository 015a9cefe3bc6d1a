//! A state that has gone back in time, as on a single server after a return to a disk image (docs/decisions/0060).
//!
//! The serial of a place rises only after it was compared with the one there, so an older state never catches up with
//! it. Only a new epoch ends that, in which the cluster writes to other folders.

use pontoon_model::{Place, PlaceSerial};

use super::commands::{NoteNewerPlace, RaiseSerial};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Why nothing is written or deleted in a place.
pub fn refusal(place: &Place) -> Rejected {
    Rejected::conflict(format!(
        "this cluster has gone back in time, and {} has newer data, so nothing is changed there; `pontoon status` \
         says how to go on",
        place.describe()
    ))
}

impl State {
    pub fn serial_of(&self, place: &Place) -> PlaceSerial {
        self.header.serials.of(place)
    }

    /// The places in use that have seen a newer state.
    pub fn newer_places(&self) -> impl Iterator<Item = Place> {
        let target = self.backups().map(|row| Place::Storage(row.target.url.clone()));
        let hosts = self.header.serials.hosts.keys().cloned().map(Place::Host);
        target.into_iter().chain(hosts).filter(|place| self.serial_of(place).is_newer)
    }

    pub fn check_not_older_than(&self, place: &Place) -> Result<(), Rejected> {
        if self.serial_of(place).is_newer { Err(refusal(place)) } else { Ok(()) }
    }

    pub(crate) fn raise_serial(&mut self, RaiseSerial { place }: &RaiseSerial) -> Outcome {
        self.check_not_older_than(place)?;
        self.header.serials.of_mut(place).issued += 1;
        Ok(Reply::Done)
    }

    pub(crate) fn note_newer_place(&mut self, NoteNewerPlace { place }: &NoteNewerPlace) -> Outcome {
        if self.serial_of(place).is_newer {
            return Ok(Reply::Done);
        }
        self.header.serials.of_mut(place).is_newer = true;
        // Otherwise the time that this state has missed would count as restorable, without its commits.
        for app in Vec::from_iter(self.copies().map(|row| row.app.clone())) {
            self.begin_new_history(&app);
        }
        // A primary may have gone back with this state, and must not be elected without the other members.
        self.doubt_standbys();
        self.doubt_streams();
        for row in Vec::from_iter(self.replications().cloned()) {
            row.members.values().for_each(|member| self.touch_assignment(&member.host));
        }
        Ok(Reply::Done)
    }
}
