//! The review before a deploy, and what an app gets before its build: variables, settings and databases.

use pontoon_api::Source;
use pontoon_api::builds::proposal::{Proposal, SetUpApp};
use pontoon_api::data::services::ChangeLinks;
use pontoon_model::{Setting, SettingKey, SettingOrigin};
use pontoon_source::proposal;

use crate::pages::prelude::*;

const NO_DATABASE: &str = "no_database";

/// The switch with which an app declines the proposed databases.
pub(crate) fn no_database() -> Field {
    Field::switch(NO_DATABASE, "Create no database", false)
}

pub(crate) struct Setup(pub(crate) SetUpApp);

impl Setup {
    /// Shows what was detected and asks for what is missing, until the form's sender has agreed.
    pub(crate) async fn agreed(form: &Submitted, app: &AppName, source: &Source) -> Answer<Self> {
        let (variables, note) = super::variables::of_app(form)?;
        let mut setup =
            Self(SetUpApp { variables, settings: super::stored_settings::entered(form)?, ..SetUpApp::of(app) });
        let plan = match source.proposal.clone() {
            Some(proposal) => setup.follow(form, app, proposal)?,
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
            (notices(Tone::Warning, &source.notes))
            (notices(Tone::Neutral, note))
            (notices(Tone::Bad, form.is_confirmed().then_some("A variable below is empty, or names no database.")))
            @for field in fields { (field) }
        }))
    }

    /// Takes on what the form leaves of the proposal, and describes that.
    fn follow(&mut self, form: &Submitted, app: &AppName, mut plan: Proposal) -> Answer<Vec<(String, String)>> {
        for (key, value) in &self.0.settings {
            super::stored_settings::check_has_effect(&plan.settings, key)?;
            plan.settings.insert(key.clone(), Setting { value: value.clone(), origin: SettingOrigin::Stored });
        }
        plan.secrets.retain(|name, _| !self.0.variables.contains_key(name));
        plan.databases.retain(|one| !form.is_on(NO_DATABASE) && !self.0.variables.contains_key(&one.variable));
        if self.0.settings.contains_key(&SettingKey::Release) || !plan.databases.iter().any(|one| one.is_sql()) {
            plan.migration = None;
        }
        let has_command = [SettingKey::Start, SettingKey::Release].iter().any(|key| self.0.settings.contains_key(key));
        if has_command || form.is_on(NO_DATABASE) || self.0.variables.contains_key("DATABASE_URL") {
            plan.migrating_start = None;
        }
        self.0 = self.0.clone().following(&plan);
        proposal::describe(&plan, app).map_err(Failure::invalid)
    }

    /// The fields for the variables that the source needs, and whether all are filled in.
    async fn ask_for_missing(&mut self, form: &Submitted, source: &Source) -> Answer<(Vec<Field>, bool)> {
        let services = form.send(call::list_services()).await?;
        let (mut fields, mut is_complete) = (Vec::new(), true);
        for missing in &source.missing_variables {
            let (name, key) = (&missing.name, format!("review.{}", missing.name));
            let is_created =
                self.0.databases.iter().any(|one| one.variable == *name) || self.0.secrets.contains_key(name);
            if is_created || self.0.variables.contains_key(name) {
                continue;
            }
            let (field, value) = (Field::area(&key, name, 1).required(), form.raw(&key));
            let fitting =
                services.iter().filter(|one| Some(&one.kind) == missing.service.as_ref()).map(|one| &one.name);
            match fitting.clone().find(|one| one.as_str() == value.trim()) {
                Some(service) => self.0.links.extend(ChangeLinks::attach(service, name.clone()).set),
                None if value.is_empty() || missing.service.is_some() && !value.contains("://") => is_complete = false,
                None => drop(self.0.variables.insert(name.clone(), value.to_owned())),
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

    pub(crate) async fn send(&self, form: &Submitted) -> Answer<()> {
        form.send(call::set_up_app(&self.0)).await?;
        // The build is checked against what this controller has applied.
        form.send(call::show_app(&self.0.app).linearizable()).await.map(drop)
    }
}
