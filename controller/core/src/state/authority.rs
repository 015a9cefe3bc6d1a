//! What works on a person's authority. Whether it is paused follows from their roles, so no way of losing one can forget it.

use pontoon_model::accounts::{Email, Role};
use pontoon_model::{App, AppName};

use super::State;

/// A part of an app that a person has set up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work<'a> {
    Repository,
    Job(&'a str),
    /// To this app of another project.
    Link(&'a AppName),
}

impl State {
    /// Whether the person is at least a developer of the app's project.
    pub fn may_develop(&self, person: &Email, app: &AppName) -> bool {
        let role =
            self.user(person).zip(self.app(app)).and_then(|(user, app)| self.roles_of(user).of(&app.project_name()));
        role >= Some(Role::Developer)
    }

    /// Whether both apps exist, and are in different projects.
    pub fn are_apart(&self, one: &AppName, other: &AppName) -> bool {
        self.app(one).zip(self.app(other)).is_some_and(|(one, other)| one.project != other.project)
    }

    /// The author of that part of the app, if they may no longer do what it does.
    pub fn paused_for(&self, name: &AppName, work: Work<'_>) -> Option<&Email> {
        let authors = &self.app(name)?.authors;
        let (author, other) = match work {
            Work::Repository => (authors.repository.as_ref()?, None),
            Work::Job(job) => (authors.jobs.get(job)?, None),
            Work::Link(to) => (authors.links.get(to).filter(|_| self.are_apart(name, to))?, Some(to)),
        };
        other.into_iter().chain([name]).any(|app| !self.may_develop(author, app)).then_some(author)
    }

    /// All that is paused of an app, each with its author.
    pub fn paused<'a>(&'a self, app: &'a App) -> impl Iterator<Item = (Work<'a>, &'a Email)> {
        let jobs = app.authors.jobs.keys().map(|job| Work::Job(job));
        let is_linked = |to: &&AppName| self.links_of(&app.name).any(|(_, link)| link.app == **to);
        let links = app.authors.links.keys().filter(is_linked).map(Work::Link);
        let all = [Work::Repository].into_iter().chain(jobs).chain(links);
        all.filter_map(|work| Some((work, self.paused_for(&app.name, work)?)))
    }

    /// The sender of the current command.
    pub(crate) fn author(&self) -> Option<Email> {
        self.actor.clone().filter(|_| !self.predates_walls())
    }

    /// `None` for a part that works on nobody's authority, or no longer exists.
    pub(crate) fn set_author(&mut self, name: &AppName, work: Work<'_>, author: Option<Email>) {
        let Some(app) = self.app(name).cloned() else { return };
        let mut authors = app.authors.clone();
        match (work, author) {
            (Work::Repository, author) => authors.repository = author,
            (Work::Job(job), Some(author)) => drop(authors.jobs.insert(job.to_owned(), author)),
            (Work::Job(job), None) => drop(authors.jobs.remove(job)),
            (Work::Link(to), Some(author)) => drop(authors.links.insert(to.clone(), author)),
            (Work::Link(to), None) => drop(authors.links.remove(to)),
        }
        // That of a removed link stays for as long as its target does, since a failed deployment may bring the link back.
        authors.links.retain(|to, _| self.apps.contains_key(to));
        if authors != app.authors {
            self.put_app(App { authors, ..App::clone(&app) });
        }
    }
}
