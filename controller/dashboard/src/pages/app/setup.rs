//! The review before a deploy, and what an app gets before its build: variables, settings and databases.

use pontoon_api::Source;
use pontoon_api::builds::proposal::{Proposal, ProposedDatabase, SetUpApp};
use pontoon_api::data::services::{ChangeLinks, Service};
use pontoon_model::{Setting, SettingKey, SettingOrigin};
use pontoon_source::proposal;

use crate::pages::prelude::*;

const NO_DATABASE: &str = "no_database";
/// No variable has such a name.
const USE_EXISTING: &str = "review.use-existing";

/// The switch with which an app declines the proposed databases.
pub(crate) fn no_database() -> Field {
    Field::switch(NO_DATABASE, "Create no database", false)
}

/// A database with the planned name may hold anybody's data, so the app gets it only with this switch.
fn use_existing(databases: &[AppName]) -> Markup {
    let names = joined(databases);
    let why = format!("{names} exists already, perhaps from an earlier app. For a new one, give the app another name.");
    html! {
        (notices(Tone::Warning, [why]))
        (Field::switch(USE_EXISTING, &format!("Use {names}, with its data"), false).required())
    }
}

type Facts = Vec<(String, String)>;

pub(crate) struct Setup(pub(crate) SetUpApp);

impl Setup {
    /// Shows what was detected and asks for what is missing, until the form's sender has agreed.
    pub(crate) async fn agreed(form: &Submitted, app: &AppName, source: &Source) -> Answer<Self> {
        let (variables, note) = super::variables::of_app(form)?;
        let mut setup =
            Self(SetUpApp { variables, settings: super::stored_settings::entered(form)?, ..SetUpApp::of(app) });
        let services = form.send(call::list_services()).await?;
        let (plan, existing) = match source.proposal.clone() {
            Some(proposal) => setup.follow(form, proposal, &services)?,
            None => Default::default(),
        };
        let (fields, is_complete) = setup.ask_for_missing(form, source, &services);
        if is_complete && form.is_confirmed() && (existing.is_empty() || form.is_on(USE_EXISTING)) {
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
            @let is_refused = form.is_confirmed() && !is_complete;
            (notices(Tone::Bad, is_refused.then_some("A variable below is empty, or names no database.")))
            @if !existing.is_empty() { (use_existing(&existing)) }
            @for field in fields { (field) }
        }))
    }

    /// Takes on what the form leaves of the proposal, and describes that. Also returns the databases that exist.
    fn follow(&mut self, form: &Submitted, mut plan: Proposal, services: &[Service]) -> Answer<(Facts, Vec<AppName>)> {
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
        let app = self.0.app.clone();
        let namesake = |one: &ProposedDatabase| {
            services.iter().find(|service| service.kind == one.kind && one.name(&app).as_ref() == Ok(&service.name))
        };
        let mut existing = Vec::new();
        for (one, service) in plan.databases.iter().filter_map(|one| Some((one, namesake(one)?))) {
            self.0.links.extend(ChangeLinks::attach(&service.name, one.variable.clone()).set);
            existing.push(service.name.clone());
        }
        plan.databases.retain(|one| namesake(one).is_none());
        self.0 = self.0.clone().following(&plan);
        Ok((proposal::describe(&plan, &app).map_err(Failure::invalid)?, existing))
    }

    /// The fields for the variables that the source needs, and whether all are filled in.
    fn ask_for_missing(&mut self, form: &Submitted, source: &Source, services: &[Service]) -> (Vec<Field>, bool) {
        let (mut fields, mut is_complete) = (Vec::new(), true);
        for missing in &source.missing_variables {
            let (name, key) = (&missing.name, format!("review.{}", missing.name));
            let is_created =
                self.0.databases.iter().any(|one| one.variable == *name) || self.0.secrets.contains_key(name);
            let is_attached = self.0.links.values().any(|link| link.variable.as_ref() == Some(name));
            if is_created || is_attached || self.0.variables.contains_key(name) {
                continue;
            }
            let (field, value) = (Field::area(&key, name, 1).required(), form.raw(&key).trim());
            let fitting =
                services.iter().filter(|one| Some(&one.kind) == missing.service.as_ref()).map(|one| &one.name);
            match fitting.clone().find(|one| one.as_str() == value) {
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
        (fields, is_complete)
    }

    pub(crate) async fn send(&self, form: &Submitted) -> Answer<()> {
        form.send(call::set_up_app(&self.0)).await?;
        // The build is checked against what this controller has applied.
        form.send(call::show_app(&self.0.app).linearizable()).await.map(drop)
    }
}
