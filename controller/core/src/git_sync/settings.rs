//! An app's git settings, and what the leader notes about its repository.

use std::sync::Arc;

use pontoon_model::AppName;
use pontoon_model::git::{GitRow, Outcome, Part};

use super::commands::{ChangeGit, GitChange, GitNote, NoteGit};
use crate::outcome::Rejected;
use crate::state::State;
use crate::state::Work;

/// Webhook deliveries that are recognised when they come again. An older one only causes a needless check.
const KEPT_DELIVERIES: usize = 32;

impl State {
    pub fn git_rows(&self) -> impl Iterator<Item = &Arc<GitRow>> {
        self.git.values()
    }

    pub fn git_of(&self, app: &AppName) -> Option<&Arc<GitRow>> {
        self.git.get(app)
    }

    /// Refuses an app that gets its source in another way.
    pub fn check_takes_git(&self, name: &AppName) -> Result<(), Rejected> {
        if let Some(project) = self.pushed_project(name) {
            return self.check_project_takes_git(project);
        }
        if let Some(project) = self.project_of(name) {
            let whole = project.preview_of.as_ref().map_or(project.name.as_str(), |of| of.app.as_str());
            return Err(Rejected::invalid(format!("{name} comes from a compose file; use --app {whole}")));
        }
        match self.app_or_reject(name)?.preview_of {
            Some(of) => Err(Rejected::invalid(format!("{name} is a preview; use --app {}", of.app))),
            None => Ok(()),
        }
    }

    pub(crate) fn change_git(&mut self, ChangeGit { app, change }: &ChangeGit) -> Result<(), Rejected> {
        let mut row = self.git.get(app).map_or_else(|| GitRow::new(app.clone()), |row| GitRow::clone(row));
        // An app that has joined a project since can still be disconnected.
        if *change != GitChange::Disconnect {
            self.check_takes_git(app)?;
        }
        let (index, now) = (self.header.index, self.header.time);
        let is_compose = self.pushed_project(app).is_some();
        match change {
            GitChange::Source(_) if is_compose => {
                return Err(Rejected::invalid(format!(
                    "a push to {app} deploys the compose file at the top of main or master; `pontoon git connect` has more settings"
                )));
            }
            GitChange::Source(_) if row.remote.is_some() => {
                return Err(Rejected::conflict(format!(
                    "{app} is connected to a repository; change its branch and folder with `pontoon git connect`"
                )));
            }
            GitChange::Source(source)
                if source.watch.is_some() || source.tags.is_some() || source.wait_for_ci.is_some() =>
            {
                return Err(Rejected::invalid(
                    "watched paths, tags and waiting for CI need a repository; use `pontoon git connect`",
                ));
            }
            GitChange::Source(source) => row.source = source.clone(),
            GitChange::Connect(source, remote) => {
                remote.secrets().try_for_each(|secret| self.check_secret(secret))?;
                // Previews give data and variables to those who may push to one certain repository.
                if row.remote.as_ref().is_none_or(|old| old.url != remote.url || remote.forge.is_none())
                    || row.is_compose != is_compose
                {
                    self.close_previews(app);
                    row = GitRow::new(app.clone());
                } else if row.source != *source {
                    self.restart_previews(&mut row);
                }
                (row.source, row.remote, row.since) = (source.clone(), Some((**remote).clone()), now);
                (row.head, row.generation) = (None, self.next_id());
                if is_compose {
                    self.reserve_name_of_project(app)?;
                    (row.is_compose, row.author) = (true, self.author());
                } else {
                    self.set_author(app, Work::Repository, self.author());
                }
            }
            _ if row.remote.is_none() => {
                return Err(Rejected::conflict(format!(
                    "{app} is not connected to a repository; `pontoon git connect URL --app {app}` connects one"
                )));
            }
            GitChange::Disconnect if row.is_compose => {
                self.disconnect_project(&app.into());
                return Ok(());
            }
            GitChange::Disconnect => {
                self.close_previews(app);
                row = GitRow { source: row.source, ..GitRow::new(app.clone()) };
                self.set_author(app, Work::Repository, None);
            }
            GitChange::Previews(rules) => {
                rules.iter().try_for_each(|rules| self.check_preview_rules(&row, rules))?;
                self.restart_previews(&mut row);
                (row.previews, row.generation) = (rules.as_deref().cloned(), self.next_id());
            }
            GitChange::Sync => {
                self.check_repository_not_paused(app)?;
                row.retry = index;
            }
            GitChange::Delivery(digest) => {
                row.deliveries.push((now, *digest));
                row.deliveries.drain(..row.deliveries.len().saturating_sub(KEPT_DELIVERIES));
            }
            GitChange::Approve { number, commit } => {
                self.check_repository_not_paused(app)?;
                approve(&mut row, *number, commit)?;
            }
        }
        row.asked = index;
        self.git.insert(app.clone(), row.into());
        Ok(())
    }

    pub fn check_repository_not_paused(&self, app: &AppName) -> Result<(), Rejected> {
        let of_app = self.paused_for(app, Work::Repository).map(|author| (author, "a developer"));
        of_app.or(self.former_admin_of(app).map(|author| (author, "an admin"))).map_or(Ok(()), |(author, role)| {
            Err(Rejected::conflict(format!(
                "the repository of {app} is paused, because {author} has connected it and is no longer {role} there; check who can \
                 push to it, and run `pontoon git connect` again"
            )))
        })
    }

    /// The pull requests keep their comments, which the leader then updates.
    fn restart_previews(&mut self, row: &mut GitRow) {
        self.close_previews(&row.app);
        row.checks.remove(&Part::PullRequests);
        for attempt in row.pulls.values_mut().filter_map(|pull| pull.attempt.as_mut()) {
            (attempt.outcome, attempt.build, attempt.operation, attempt.reported) =
                (Outcome::Closed, None, None, false);
        }
    }

    pub(crate) fn note_git(&mut self, NoteGit { app, generation, note }: &NoteGit) -> Result<(), Rejected> {
        self.check_repository_not_paused(app)?;
        let row = self.git.get(app).filter(|row| row.generation == *generation && row.remote.is_some());
        let mut row =
            GitRow::clone(row.ok_or_else(|| Rejected::conflict(format!("the git settings of {app} have changed")))?);
        match &**note {
            GitNote::Checked(part, check) => drop(row.checks.insert(*part, check.clone())),
            GitNote::Head(attempt) => row.head = Some(attempt.clone()),
            GitNote::Pull(number, pull) => {
                if pull.attempt.as_ref().is_some_and(|attempt| attempt.outcome == Outcome::Closed) {
                    self.close_preview(app, *number);
                }
                row.pulls.insert(*number, pull.clone());
            }
            GitNote::Forget(number) => {
                self.close_preview(app, *number);
                row.pulls.remove(number);
                row.approved.remove(number);
            }
            GitNote::OpenPreview { number, trusted, env } => {
                self.open_preview(&row, *number, *trusted, env)?;
                row.pulls.entry(*number).or_default();
            }
        }
        self.git.insert(app.clone(), row.into());
        Ok(())
    }
}

/// Takes only a whole id: an outsider can make another commit with the same first digits.
fn approve(row: &mut GitRow, number: u32, commit: &str) -> Result<(), Rejected> {
    let attempt = row.pulls.get(&number).and_then(|pull| pull.attempt.as_ref());
    let Some(waiting) = attempt.filter(|attempt| attempt.outcome == Outcome::NeedsApproval) else {
        return Err(Rejected::conflict(format!(
            "pull request {number} does not wait for approval; see `pontoon git show --app {}`",
            row.app
        )));
    };
    if !waiting.commit.id.eq_ignore_ascii_case(commit) {
        return Err(Rejected::conflict(format!(
            "the newest commit of pull request {number} is {}; review that one, and give its whole id",
            waiting.commit.id
        )));
    }
    row.approved.insert(number, waiting.commit.id.clone());
    Ok(())
}
