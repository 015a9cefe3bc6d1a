//! Compares a project's file with the cluster. It finds faults of the file; a dry run finds the refusals.

mod app;
mod connections;
mod database;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use pontoon_api::dry_run::AppChange;
use pontoon_model::AppName;

use super::current::Current;
use super::load::Wanted;
use super::plan::{Action, Change, Phase, Plan, Problem};

pub(super) fn plan(wanted: &Wanted, current: &Current) -> Plan {
    let mut plan = Plan {
        project: wanted.file.project.clone(),
        changes: Vec::new(),
        problems: Vec::new(),
        forbidden: Vec::new(),
        surplus: Vec::new(),
        notes: current.left_out.clone(),
        site_loss: Vec::new(),
        path: wanted.path.clone(),
    };
    Comparison { wanted, current, subject: None, plan: &mut plan }.project();
    for (name, database) in &wanted.file.databases {
        Comparison { wanted, current, subject: Some(name), plan: &mut plan }.database(name, database);
    }
    for (name, app) in &wanted.file.apps {
        Comparison { wanted, current, subject: Some(name), plan: &mut plan }.app(name, app);
    }
    for name in current.file.databases.keys().filter(|name| !wanted.file.databases.contains_key(*name)) {
        plan.surplus.push(format!("the database {name}; only `pontoon db remove` removes it"));
    }
    for (name, facts) in current.facts.iter().filter(|(name, _)| !wanted.file.apps.contains_key(*name)) {
        let mut comparison = Comparison { wanted, current, subject: Some(name), plan: &mut plan };
        if facts.has_volumes {
            plan.surplus.push(format!("the app {name}, which has volumes; only `pontoon app remove` removes it"));
        } else if comparison.prunes("the app") {
            comparison.change(&[], Phase::Removals, "remove the app", AppChange::RemoveApp);
        }
    }
    plan.changes.sort_by_key(|change| change.phase);
    plan.problems.sort_by_key(|problem| problem.line);
    plan
}

/// Of one app or database, or of the project itself. `keys` lead from its table to the line that is meant.
struct Comparison<'a> {
    wanted: &'a Wanted,
    current: &'a Current,
    subject: Option<&'a AppName>,
    plan: &'a mut Plan,
}

impl Comparison<'_> {
    fn change(
        &mut self,
        keys: &[&str],
        phase: Phase,
        what: impl Into<String>,
        action: impl Into<Action>,
    ) -> &mut Change {
        let (app, line) = (self.subject.cloned(), self.wanted.line(self.subject, keys));
        self.plan.changes.push_mut(Change {
            app,
            what: what.into(),
            restarts: false,
            line,
            phase,
            action: action.into(),
        })
    }

    fn refuse(&mut self, keys: &[&str], message: impl Into<String>) {
        self.plan.problems.push(Problem { line: self.wanted.line(self.subject, keys), message: message.into() });
    }

    /// For something that the file does not list: whether it is to be removed.
    fn prunes(&mut self, what: &str) -> bool {
        if !self.wanted.prunes {
            self.keep(what, "--prune removes it");
        }
        self.wanted.prunes
    }

    fn keep(&mut self, what: &str, how_to_remove: &str) {
        let owner = self.subject.map(|name| format!("{name}: ")).unwrap_or_default();
        self.plan.surplus.push(format!("{owner}{what}; {how_to_remove}"));
    }

    /// The value of a secret that the cluster lacks.
    fn secret(&mut self, keys: &[&str], name: &str) -> Option<String> {
        if !pontoon_api::manifest::is_variable(name) || name == "PORT" || name.starts_with("PONTOON_") {
            // It is not repeated, since it may be the value itself.
            self.refuse(keys, "write only the name of a secret, such as API_KEY; PORT and PONTOON_… are reserved");
            return None;
        }
        let value = self.wanted.secret(self.subject, name).cloned();
        if value.is_none() {
            self.refuse(keys, format!("the secret {name} is missing; put {name}=VALUE into a file for --secrets"));
        }
        value
    }

    /// The values of these entries of `secrets`.
    fn secrets<'n>(&mut self, names: impl Iterator<Item = &'n String>) -> BTreeMap<String, String> {
        names.filter_map(|name| Some((name.clone(), self.secret(&["secrets", name], name)?))).collect()
    }

    fn project(&mut self) {
        let (file, now) = (&self.wanted.file, &self.current.file);
        if !self.current.exists {
            let what = format!("create the project {}", file.project);
            self.change(&["project"], Phase::Project, what, Action::CreateProject);
        }
        for name in now.secrets.difference(&file.secrets) {
            self.keep(&format!("the shared secret {name}"), "only `pontoon project env unset` removes it");
        }
        let Some(first) = file.secrets.difference(&now.secrets).next() else { return };
        if file.project == pontoon_model::ProjectName::of_other_apps() {
            return self.refuse(&["secrets"], "the project default shares no secrets; list them under each app");
        }
        let values = self.secrets(file.secrets.difference(&now.secrets));
        if !values.is_empty() && self.current.facts.values().any(|facts| facts.is_live) {
            let command = format!("pontoon project env set {} {first}=VALUE", file.project);
            return self
                .refuse(&["secrets", first], format!("a shared secret restarts all apps; first run `{command}`"));
        }
        if !values.is_empty() {
            let what = format!("set the shared secrets {}", names(&values));
            self.change(&["secrets"], Phase::Project, what, Action::ShareSecrets(values));
        }
    }
}

/// The keys of a table's only changed entry, or else of the table.
fn keys_of<'a>(table: &'a str, changed: &'a [String]) -> Vec<&'a str> {
    match changed {
        [only] => vec![table, only],
        _ => vec![table],
    }
}

fn names<V>(map: &BTreeMap<String, V>) -> String {
    Vec::from_iter(map.keys().map(String::as_str)).join(", ")
}
