//! The review before a deploy, and what an app gets before its build: variables, settings and databases.

use std::collections::BTreeMap;

use pontoon_api::builds::proposal::Proposal;
use pontoon_api::builds::settings::{ChangeSettings, DeployedCode};
use pontoon_api::data::services::{ChangeLinks, CreateService};
use pontoon_api::{ChangeEnv, Source};
use pontoon_model::{Setting, SettingKey, SettingOrigin, StoredSettings};
use pontoon_source::proposal;

use crate::pages::prelude::*;

/// The switch with which a new app declines the proposed databases.
pub(crate) const NO_DATABASE: &str = "no_database";

#[derive(Default)]
pub(crate) struct Setup {
    variables: BTreeMap<String, String>,
    links: ChangeLinks,
    settings: StoredSettings,
    pub(crate) databases: Vec<CreateService>,
}

impl Setup {
    /// Shows what was detected and asks for what is missing, until the form's sender has agreed.
    pub(crate) async fn agreed(form: &Submitted, app: &AppName, source: &Source) -> Answer<Self> {
        let (variables, note) = super::variables::of_app(form)?;
        let mut setup = Self { variables, settings: super::stored_settings::entered(form)?, ..Self::default() };
        let mut warnings = source.notes.clone();
        let plan = match source.proposal.clone() {
            Some(proposal) => setup.follow(form, app, proposal, &mut warnings)?,
            None => Vec::new(),
        };
        let (fields, is_complete) = setup.ask_for_missing(form, source).await?;
        if is_complete && form.is_confirmed() {
            return Ok(setup);
        }
        let is_in_plan = |process: &str| !plan.is_empty() && matches!(process, "web" | "release");
        let processes = source.processes.iter().filter(|(name, line)| !line.is_empty() && !is_in_plan(name.as_str()));
        Err(Submitted::review(html! {
            dl.facts {
                (fact("Name", app.as_str()))
                (fact("Runtime", &source.runtime))
                (fact("Detected by", &source.because))
                @for (label, value) in &plan { (fact(&(label[..1].to_uppercase() + &label[1..]), value)) }
                @if !source.plan.is_empty() { (fact("Plan", html! { @for line in &source.plan { div { (line) } } })) }
                (fact("Files", source.files))
                @for (name, command) in processes { (fact(&format!("Process {name}"), html! { code { (command) } })) }
            }
            @if !plan.is_empty() { p.hint { "Change the plan under More options." } }
            (notices(Tone::Warning, &warnings))
            (notices(Tone::Neutral, note))
            (notices(Tone::Bad, form.is_confirmed().then_some("A variable below is empty, or names no database.")))
            @for field in fields { (field) }
        }))
    }

    /// Takes on what the form leaves of the proposal, and describes that.
    fn follow(
        &mut self,
        form: &Submitted,
        app: &AppName,
        mut plan: Proposal,
        warnings: &mut Vec<String>,
    ) -> Answer<Vec<(String, String)>> {
        for (key, value) in &self.settings {
            super::stored_settings::check_has_effect(&plan.settings, key)?;
            plan.settings.insert(key.clone(), Setting { value: value.clone(), origin: SettingOrigin::Stored });
        }
        plan.secrets.retain(|name, _| !self.variables.contains_key(name));
        plan.databases.retain(|one| !form.is_on(NO_DATABASE) && !self.variables.contains_key(&one.variable));
        if !plan.has_stored_settings {
            warnings.extend(plan.databases.drain(..).map(|one| {
                format!(
                    "The app needs {} ({}). Below feature level 7, create and attach that on its Data page.",
                    one.kind, one.because
                )
            }));
        }
        if self.settings.contains_key(&SettingKey::Release) || !plan.databases.iter().any(|one| one.is_sql()) {
            plan.migration = None;
        }
        let has_command = [SettingKey::Start, SettingKey::Release].iter().any(|key| self.settings.contains_key(key));
        if has_command || form.is_on(NO_DATABASE) || self.variables.contains_key("DATABASE_URL") {
            plan.migrating_start = None;
        }
        self.settings.extend(plan.migrating_start.clone().map(|command| (SettingKey::Start, command)));
        self.settings.extend(plan.migration.clone().map(|command| (SettingKey::Release, command)));
        self.variables.extend(proposal::generate_secrets(&plan));
        for database in &plan.databases {
            self.databases.push(proposal::creation(database, app).map_err(Failure::invalid)?);
        }
        proposal::describe(&plan, app).map_err(Failure::invalid)
    }

    /// The fields for the variables that the source needs, and whether all are filled in.
    async fn ask_for_missing(&mut self, form: &Submitted, source: &Source) -> Answer<(Vec<Field>, bool)> {
        let services = form.send(call::list_services()).await?;
        let (mut fields, mut is_complete) = (Vec::new(), true);
        for missing in &source.missing_variables {
            let (name, key) = (&missing.name, format!("review.{}", missing.name));
            let is_created = self.databases.iter().flat_map(|one| &one.attach).any(|to| to.variable == *name);
            if is_created || self.variables.contains_key(name) {
                continue;
            }
            let (field, value) = (Field::area(&key, name, 1).required(), form.raw(&key));
            let fitting =
                services.iter().filter(|one| Some(&one.kind) == missing.service.as_ref()).map(|one| &one.name);
            match fitting.clone().find(|one| one.as_str() == value.trim()) {
                Some(service) => self.links.set.extend(ChangeLinks::attach(service, name.clone()).set),
                None if value.is_empty() || missing.service.is_some() && !value.contains("://") => is_complete = false,
                None => drop(self.variables.insert(name.clone(), value.to_owned())),
            }
            fields.push(field.value(value).hint(match (&missing.service, joined(fitting.take(10))) {
                (None, _) => "The app needs this variable.".to_owned(),
                (Some(kind), known) if known.is_empty() => {
                    format!("A URL, or the name of a {kind} database. Create one in another tab first.")
                }
                (Some(kind), known) => format!("A URL, or the name of a {kind} database: {known}."),
            }));
        }
        Ok((fields, is_complete))
    }

    /// All but the databases.
    pub(crate) async fn stage(self, form: &Submitted, app: &AppName) -> Answer<()> {
        if !self.variables.is_empty() {
            form.send(call::change_env(app, &ChangeEnv { set: self.variables, unset: Vec::new(), stage: true }))
                .await
                .about("env")?;
        }
        if !self.links.set.is_empty() {
            form.send(call::change_links(app, &ChangeLinks { stage: true, ..self.links })).await?;
        }
        if !self.settings.is_empty() {
            let change = ChangeSettings { set: self.settings, unset: Vec::new(), deploy: DeployedCode::Nothing };
            form.send(call::change_settings(app, &change)).await?;
        }
        // The build is checked against what this controller has applied.
        form.send(call::show_app(app).linearizable()).await.map(drop)
    }
}
