//! Records the copies that hosts have made of removed servos. Each is a leftover of its app.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_model::{
    App, AppName, Fate, FileCheck, HostName, Leftover, Location, Place, SetAside, Timestamp, Written, WrittenOnHost,
};

use super::{disposable, is_automatic, is_forgotten};
use crate::data::commands::NoteWrittenFiles;
use crate::outcome::{Outcome, Reply};
use crate::state::State;

/// For files that the user has called disposable, that the app has overwritten itself, or whose app is gone.
pub const KEPT_UNWANTED: Duration = Duration::from_hours(48);

/// The copies of an app's servos that nobody is about to delete, oldest first.
pub fn set_aside_of<'a>(state: &'a State, app: &'a App) -> impl Iterator<Item = (&'a HostName, &'a SetAside)> {
    let leftovers = state.copies_of(state.data_owner(&app.name)).into_iter().flat_map(|copies| &copies.leftovers);
    leftovers.filter_map(|leftover| match (&leftover.location.place, &leftover.written) {
        (Place::Host(host), Some(copy)) if copy.app == app.id && is_wanted(leftover, copy) => Some((host, copy)),
        _ => None,
    })
}

/// The apps of which a host has copies that wait for an adoption or a decision. Nobody else has these files.
pub fn apps_with_copies_on<'a>(state: &'a State, host: &HostName) -> Vec<&'a AppName> {
    let is_there = |leftover: &Leftover| {
        let is_on_host = matches!(&leftover.location.place, Place::Host(place) if place == host);
        is_on_host && leftover.written.is_some() && leftover.delete_at.is_none()
    };
    state.copies().filter(|row| row.copies.leftovers.iter().any(is_there)).map(|row| &row.app).collect()
}

/// What an app has overwritten can be asked for until it expires.
fn is_wanted(leftover: &Leftover, copy: &SetAside) -> bool {
    leftover.delete_at.is_none() || copy.fate == Fate::Replaced
}

/// Whether the state has this copy, also if it was pruned and is in the trash.
pub fn is_known(state: &State, host: &HostName, copy: &SetAside) -> bool {
    let location = Location::on(host, copy.folder.clone());
    let rows = state.with_trash().flat_map(State::copies);
    rows.flat_map(|row| &row.copies.leftovers).any(|leftover| leftover.location == location)
}

/// Whether a copy can be deleted, because its app is gone for good. A restored cluster has never heard of some apps.
pub fn is_orphan(state: &State, host: &HostName, copy: &SetAside, now: Timestamp) -> bool {
    let has_app = state.with_trash().flat_map(State::apps).any(|app| app.id == copy.app);
    let is_before_restore = state.epoch() > 0 && copy.at <= state.backup_writer().since;
    !has_app && !is_before_restore && now.since(copy.at) > KEPT_UNWANTED && !is_known(state, host, copy)
}

pub fn is_disposable(app: &App, place: &Written) -> bool {
    disposable(app).any(|folder| place.is_below(folder))
}

impl State {
    pub(crate) fn note_written_files(&mut self, command: &NoteWrittenFiles) -> Outcome {
        let app = self.app(&command.app).filter(|app| app.id == command.id).cloned();
        // A task moves copies, so a list from meanwhile may be wrong by now.
        let Some(app) = app.filter(|app| self.adoption_of(&app.name).is_none()) else { return Ok(Reply::Done) };
        self.note_copies(&app, &command.hosts, false);
        if command.is_check && command.deployment == app.deployment {
            let in_servos = command.hosts.values().flat_map(|host| &host.in_servos);
            let counts =
                |id| is_forgotten(self, &app, id) || super::keepers(self, &app.name).any(|servo| servo.id == id);
            let places = Vec::from_iter(in_servos.filter(|(id, _)| counts(**id)).flat_map(|(_, places)| places));
            let has_data = places.iter().any(|place| !is_disposable(&app, place));
            let check = FileCheck { deployment: app.deployment, at: self.header.time, has_data };
            self.change_files(&app.name, |files| files.check = Some(check));
        }
        Ok(Reply::Done)
    }

    /// Makes the leftovers of an app on these hosts what the hosts have listed. With `is_asked`, a person has decided
    /// for the new copies, and what they replace stays until it is pruned.
    pub(super) fn note_copies(&mut self, app: &App, hosts: &BTreeMap<HostName, WrittenOnHost>, is_asked: bool) {
        let owner = self.data_owner(&app.name).clone();
        let before = self.copies_of(&owner).map(|copies| copies.leftovers.clone()).unwrap_or_default();
        let mut leftovers = before.clone();
        leftovers.retain(|leftover| !is_gone(app, hosts, leftover));
        for (host, copy) in hosts.iter().flat_map(|(host, found)| found.set_aside.iter().map(move |copy| (host, copy)))
        {
            if copy.app != app.id || !copy.has_valid_folder() {
                continue;
            }
            let location = Location::on(host, copy.folder.clone());
            if let Some(known) = leftovers.iter_mut().find(|leftover| leftover.location == location) {
                let former = known.written.as_ref().map_or(copy.fate, |known| known.fate);
                let fate = if copy.fate == Fate::Waiting { former } else { copy.fate };
                self.describe_copy(app, known, SetAside { fate, ..copy.clone() }, is_asked);
            } else if !is_known(self, host, copy) {
                let mut new = Leftover::new(location, self.header.time, "", None);
                self.describe_copy(
                    app,
                    &mut new,
                    SetAside { fate: self.first_fate(app, copy, is_asked), ..copy.clone() },
                    is_asked,
                );
                leftovers.push(new);
            }
            self.replace_stranded_servo(copy);
        }
        if leftovers != before {
            self.change_copies(&owner, |copies| copies.leftovers = leftovers);
        }
    }

    fn first_fate(&self, app: &App, copy: &SetAside, is_asked: bool) -> Fate {
        let was_live = copy
            .release
            .is_none_or(|release| app.been_live.contains(&release) || self.release(&app.name, release).is_none());
        let is_decided = is_asked || (was_live && is_automatic(self, app));
        if copy.fate == Fate::Waiting && !is_decided { Fate::Undecided } else { copy.fate }
    }

    fn describe_copy(&self, app: &App, leftover: &mut Leftover, copy: SetAside, is_asked: bool) {
        let (servo, paths) = (copy.servo, copy.describe_paths());
        leftover.why = match copy.fate {
            Fate::Waiting | Fate::Undecided => format!("servo {servo} wrote {paths} outside its volumes"),
            Fate::Conflicting => format!("servo {servo} wrote other versions of files in {paths}"),
            Fate::Replaced => format!("other versions replaced these files in {paths}"),
        };
        let is_overwritten = leftover.written.is_none() && copy.fate == Fate::Replaced && !is_asked;
        if is_overwritten || copy.kept.iter().all(|place| is_disposable(app, place)) {
            leftover.delete_at.get_or_insert(self.header.time.plus(KEPT_UNWANTED));
        }
        leftover.written = Some(copy);
    }

    /// An agent does not start a servo again in a new container once the old one's data is set aside.
    fn replace_stranded_servo(&mut self, copy: &SetAside) {
        let stranded = self.servo(copy.servo).filter(|servo| {
            let is_own = self.keeps_files_for(servo) == Some(copy.app);
            is_own && !servo.status.is_up()
        });
        if let Some((id, version)) = stranded.map(|servo| (servo.id, servo.version)) {
            self.drain_servo(id, version);
        }
    }

    /// After a change of what is disposable. Copies of nothing else expire, and the others do not.
    pub(crate) fn apply_disposable(&mut self, name: &AppName) {
        let Some(app) = self.app(name).cloned() else { return };
        for host in Vec::from_iter(self.servos_of(name).map(|servo| servo.host.clone())) {
            self.touch_assignment(&host);
        }
        self.change_files(name, |files| files.check = None);
        let (owner, now) = (self.data_owner(name).clone(), self.header.time);
        let is_own = |leftover: &Leftover| {
            leftover.written.as_ref().is_some_and(|copy| copy.app == app.id && copy.fate != Fate::Replaced)
        };
        if !self.copies_of(&owner).is_some_and(|copies| copies.leftovers.iter().any(is_own)) {
            return;
        }
        self.change_copies(&owner, |copies| {
            for leftover in copies.leftovers.iter_mut().filter(|leftover| is_own(leftover)) {
                let mut places = leftover.written.iter().flat_map(|copy| &copy.kept);
                if places.all(|place| is_disposable(&app, place)) {
                    leftover.delete_at.get_or_insert(now.plus(KEPT_UNWANTED));
                } else if leftover.delete_at > Some(now) {
                    leftover.delete_at = None;
                }
            }
        });
    }
}

/// Whether its host was asked, and no longer has it.
fn is_gone(app: &App, hosts: &BTreeMap<HostName, WrittenOnHost>, leftover: &Leftover) -> bool {
    let (Place::Host(host), Some(copy)) = (&leftover.location.place, &leftover.written) else { return false };
    let lacks_it = |found: &WrittenOnHost| found.set_aside.iter().all(|listed| listed.folder != copy.folder);
    copy.app == app.id && hosts.get(host).is_some_and(lacks_it)
}
