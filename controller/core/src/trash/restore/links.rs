//! Brings back links, only between the same two apps as before, and within a project.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pontoon_model::{AppName, Deletion, Link, Phase};

use super::ReturningLink;
use crate::apps::undo::difference;
use crate::data::commands::ChangeLinks;
use crate::outcome::{Outcome, Rejected};
use crate::state::{State, Trashed};
use crate::trash::Notes;
use crate::trash::commands::PresentVariables;

impl State {
    /// A link whose other app is in the trash is handed to that one, and comes back with it.
    pub(super) fn returning_links(&mut self, item: &Trashed, notes: &mut Notes) -> Vec<ReturningLink> {
        let Trashed { deletion, rows } = item;
        let mut returning = Vec::new();
        for (from, row) in &rows.links {
            for (name, link) in &row.links {
                let one = ReturningLink { from: from.clone(), name: name.clone(), link: link.clone() };
                let is_here =
                    |app: &&AppName| is_linked_app(self, deletion, app) && self.owner_id(app) == deletion.owner;
                match [from, &link.app].into_iter().find(|app| !is_here(app)) {
                    None => returning.push(one),
                    Some(absent) => {
                        let next_step = self.hand_over_link(deletion, absent, one);
                        notes.push(format!("{from} does not reach {}: {next_step}", link.app));
                    }
                }
            }
        }
        returning
    }

    /// Returns how to get the link back.
    fn hand_over_link(&mut self, deletion: &Deletion, absent: &AppName, one: ReturningLink) -> String {
        let has_it =
            |item: &&Arc<Trashed>| item.deletion.owner == deletion.owner && is_linked_app(&item.rows, deletion, absent);
        let Some(mut holder) = self.trash.values().find(has_it).map(|item| Trashed::clone(item)) else {
            return format!("that {absent} is gone, or in another project. {}", one.how_to_add());
        };
        let (id, ReturningLink { from, name, link }) = (holder.deletion.id, one);
        let ends = deletion.linked.iter().filter(|(app, _)| [&from, &link.app].contains(app));
        holder.deletion.linked.extend(ends.map(|(app, id)| (app.clone(), *id)));
        holder.rows.edit_links(&from, |links| {
            links.entry(name).or_insert(link);
        });
        self.trash.insert(id, holder.into());
        format!("{absent} is in the trash, too; `pontoon trash restore {id}` brings it back")
    }

    /// Returns the apps that have got a link.
    pub(super) fn restore_links(
        &mut self,
        links: &[ReturningLink],
        variables: &BTreeMap<AppName, PresentVariables>,
        notes: &mut Notes,
    ) -> BTreeSet<AppName> {
        let mut linked = BTreeSet::new();
        for one @ ReturningLink { from, name, link } in links {
            if self.links_of(from).any(|known| known == (name, link)) {
                continue;
            }
            match self.with_undo(from, |state| state.restore_link(one, variables.get(from))) {
                Ok(_) => drop(linked.insert(from.clone())),
                Err(why) => notes.push(format!("{from} does not reach {}: {why}. {}", link.app, one.how_to_add())),
            }
        }
        linked
    }

    fn restore_link(&mut self, one: &ReturningLink, present: Option<&PresentVariables>) -> Outcome {
        let ReturningLink { from, name, link } = one.clone();
        if one.is_replaced(self) {
            return Err(Rejected::conflict("it has another link in that place now"));
        }
        let env = present.map(|present| present.urls.clone()).unwrap_or_default();
        if link.variable.as_ref().is_some_and(|variable| !env.contains_key(variable)) {
            return Err(Rejected::conflict("its password may have changed"));
        }
        self.change_links(&ChangeLinks { app: from, set: [(name, link)].into(), unset: Vec::new(), env, stage: true })
    }

    /// For an app that was not in the trash, and has got a link back. As after `db attach`, a failure removes that.
    pub(super) fn deploy_with_links(
        &mut self,
        name: &AppName,
        unlinked: &Self,
        notes: &mut Notes,
    ) -> Result<(), Rejected> {
        let (app, Some(live)) = (self.app_or_reject(name)?, self.live_release(name)) else { return Ok(()) };
        let present = self.with_present_variables(&app, live);
        let changed = Vec::from_iter(difference(&present, &live.env).into_keys());
        if changed.is_empty() {
            self.restart_for_links(name, notes);
            return Ok(());
        }
        self.check_not_deploying(&app)?;
        let reply = self.deploy_env(name, changed, true)?;
        self.skip_release_command(&reply);
        if let Some(deployment) = self.app_or_reject(name)?.deployment {
            self.undo_with(deployment, name, unlinked.app_settings(name));
        }
        Ok(())
    }

    /// A servo knows only the internal names that it was created with.
    pub(crate) fn restart_for_links(&mut self, name: &AppName, notes: &mut Notes) {
        match self.app(name).and_then(|app| Some((app.live?.release, app.deployment))) {
            Some((release, None)) => {
                self.begin_deployment(name, release, Phase::Starting);
            }
            Some(_) => {
                notes.push(format!("{name} is being deployed; restart it after that, so that it gets its links"))
            }
            None => {}
        }
    }
}

/// Whether `rows` have the very app that had this name at the deletion.
fn is_linked_app(rows: &State, deletion: &Deletion, name: &AppName) -> bool {
    rows.app(name).is_some_and(|app| deletion.linked.get(name) == Some(&app.id))
}

impl ReturningLink {
    /// Whether its app has a link with its name or its variable by now.
    pub fn is_replaced(&self, state: &State) -> bool {
        let has_variable = |other: &Link| other.variable.is_some() && other.variable == self.link.variable;
        state.links_of(&self.from).any(|(name, other)| *name == self.name || has_variable(other))
    }

    fn how_to_add(&self) -> String {
        let Self { from, link: Link { app: to, variable, .. }, .. } = self;
        match variable {
            Some(variable) => format!("`pontoon db attach {to} --as {variable} --replace --app {from}` attaches it"),
            None => format!("`pontoon link create {to} --app {from}` links them"),
        }
    }
}
