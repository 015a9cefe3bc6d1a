//! Links between apps, and the services that are attached through them.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::accounts::Email;
use pontoon_model::{Action, AppName, Engine, Link, ReleaseNumber, advice};

use super::commands::ChangeLinks;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;
use crate::state::Work;

impl State {
    pub(crate) fn change_links(&mut self, command: &ChangeLinks) -> Outcome {
        let ChangeLinks { app: name, set, unset, env, stage } = command;
        let app = self.app_or_reject(name)?;
        let before: BTreeMap<String, Link> =
            self.links_of(name).map(|(name, link)| (name.clone(), link.clone())).collect();
        let mut links = before.clone();
        for gone in unset {
            links.remove(gone).ok_or_else(|| {
                Rejected::not_found(format!(
                    "{name} has no link {gone}; `pontoon link list --app {name}` shows its links"
                ))
            })?;
        }
        for (link_name, link) in set {
            self.check_link(name, link_name, link)?;
            // A variable belongs to one link.
            links.retain(|_, other| other.variable.is_none() || other.variable != link.variable);
            links.insert(link_name.clone(), link.clone());
        }
        if links.len() > Link::MOST {
            return Err(Rejected::invalid(format!("an app can have {} links; remove one first", Link::MOST)));
        }
        if before.iter().any(|(name, link)| link.standby && links.get(name) != Some(link)) {
            return Err(Rejected::conflict(format!(
                "{name} is a standby and needs this link; promote or destroy it instead"
            )));
        }
        let variables = |links: &BTreeMap<String, Link>| -> BTreeSet<String> {
            links.values().filter_map(|link| link.variable.clone()).collect()
        };
        let dropped: Vec<String> = variables(&before).difference(&variables(&links)).cloned().collect();
        self.check_overrides(name, env.keys())?;
        let has_new_values = self.set_env(name, env, &dropped)?;
        self.stop_sharing(name, env.keys());
        let has_new_names = links.keys().any(|name| !before.contains_key(name));
        self.note_managed_env(name, env.keys().chain(&dropped));
        self.permit_links_to(name, set.values().map(|link| &link.app));
        self.edit_links(name, |all| *all = links);
        let is_member = |author: &Email| self.user(author).is_none_or(|user| !self.roles_of(user).admin);
        let author = self.author().filter(is_member);
        for link in set.values() {
            self.set_author(name, Work::Link(&link.app), author.clone().filter(|_| self.are_apart(name, &link.app)));
        }
        if *stage {
            return Ok(Reply::Done);
        }
        match self.deploy_env(name, env.keys().cloned().chain(dropped).collect(), has_new_values)? {
            Reply::Done if has_new_names && app.live.is_some() => self.replace_servos(name),
            // A migration cannot run without its database.
            reply if has_new_values && env.is_empty() && !self.predates_rules() => {
                self.skip_release_command(&reply);
                Ok(reply)
            }
            reply => Ok(reply),
        }
    }

    pub(crate) fn check_link(&self, from: &AppName, name: &str, link: &Link) -> Result<(), Rejected> {
        Link::check_name(name).map_err(Rejected::invalid)?;
        let target = self.app_or_reject(&link.app)?;
        link.process.iter().try_for_each(|process| self.check_process(&target, process))?;
        if link.standby && self.replication_of(&link.app).is_some() {
            return Err(Rejected::conflict(format!(
                "{0} is replicated, so it already has standbys; `pontoon db url {0} --read` reads from them",
                link.app
            )));
        }
        if link.read_only && link.variable.is_none() {
            return Err(Rejected::invalid("only an attachment can be read-only; give the link a variable"));
        }
        if link.read && self.engine_of(&link.app) == Engine::Valkey {
            return Err(Rejected::conflict(
                "a standby of Valkey serves no reads; --read-only gives a read-only account",
            ));
        }
        if link.read && self.replication_of(&link.app).is_none() {
            return Err(Rejected::conflict(format!(
                "{0} has no standbys to read from; add them with `pontoon db replicas {0} 3`",
                link.app
            )));
        }
        if let Some(other) = self.standby_of(&link.app).filter(|other| link.standby && *other != from) {
            return Err(Rejected::conflict(format!("{} already has the standby {other}", link.app)));
        }
        match self.hosts_that_belong().any(|host| host.facts.privileged) {
            true => Ok(()),
            false => Err(Rejected::conflict(
                "links need a host with Docker and an up-to-date agent that runs as root; add one",
            )),
        }
    }

    /// The attached services for which a release has a URL that can write.
    pub(crate) fn writable_services(&self, app: &AppName, number: ReleaseNumber) -> BTreeSet<AppName> {
        let has_url = |variable: &String| {
            self.release(app, number).is_none_or(|release| {
                let is_of_preview = release.settings.preview.iter().any(|plan| plan.own_variables.contains(variable));
                release.env.contains_key(variable) && !is_of_preview
            })
        };
        let writing = self.links_of(app).map(|(_, link)| link).filter(|link| !link.read_only && !link.read);
        writing.filter(|link| link.variable.as_ref().is_some_and(has_url)).map(|link| link.app.clone()).collect()
    }

    /// Refuses to destroy a service that is attached or has a standby.
    pub(crate) fn check_detached(&self, service: &AppName) -> Result<(), Rejected> {
        let user =
            self.links_to(service).find(|(app, _, link)| *app != service && (link.standby || link.variable.is_some()));
        match user {
            None => Ok(()),
            Some((app, _, link)) if link.standby => {
                Err(Rejected::conflict(format!("{service} has the standby {app}; promote or destroy that first")))
            }
            Some((app, ..)) if self.are_apart(app, service) => Err(Rejected::conflict(format!(
                "{service} is attached to an app of another project; ask somebody of both projects to run `pontoon db detach` first"
            ))),
            Some((app, link, _)) => {
                let detach = Action::Detach { app: app.clone(), service: service.clone(), link: link.clone() };
                Err(Rejected::conflict(advice!("{service} is attached to {app}; run {} first", detach)))
            }
        }
    }

    /// Makes the links to `from` lead to another app, or removes them.
    pub(crate) fn redirect_links(&mut self, from: &AppName, to: Option<&AppName>) {
        self.redirect_undone_links(from, to);
        let found: Vec<_> =
            self.links_to(from).map(|(app, name, link)| (app.clone(), name.clone(), link.clone())).collect();
        for (app, name, link) in found {
            let author = self.app(&app).and_then(|row| row.authors.links.get(from).cloned());
            if let Some(to) = to.filter(|_| author.is_some()) {
                self.set_author(&app, Work::Link(to), author);
            }
            self.edit_links(&app, |links| match to.filter(|_| !link.standby) {
                Some(to) => drop(links.insert(name, Link { app: to.clone(), ..link })),
                None => drop(links.remove(&name)),
            });
        }
    }
}
