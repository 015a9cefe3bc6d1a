//! Turns what agents have seen of an app into findings (decision 0066). Nothing of it is stored but the dismissals.

mod databases;
mod files;
mod memory;
pub(super) mod problem;
mod symptoms;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::apps::findings::{Dismissal, Finding, Findings};
use pontoon_api::states::FindingCode;
use pontoon_core::data::adoption;
use pontoon_core::{State, command, level};
use pontoon_model::{
    Action, Advice, App, AppName, BuildId, Deployment, Phase, Release, Servo, ServoStatus, SettingKey, Timestamp,
};
use pontoon_proto::ReportedUsage;
use pontoon_proto::observed::{Observed, Symptom};

use super::secrets::Secrets;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;
use crate::sessions::empty_databases::Content;

pub(crate) async fn show(
    Context(api): Context<Api>,
    caller: Caller,
    Path(app): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Findings>> {
    let mut found = of_app(&api, &state, find_app(&state, &app)?).await;
    // Whoever may not read the variables may take no action either, so those need no mask.
    found.findings.iter_mut().for_each(|one| caller.restrict(&state, &mut one.actions, &mut one.fix));
    if let Some(mut secrets) = Secrets::hidden_from(&caller, &api.cluster, &state, &app) {
        let texts = found.findings.iter_mut().flat_map(|one| [&mut one.id, &mut one.evidence, &mut one.fix]);
        texts.chain(&mut found.dismissed).for_each(|text| secrets.hide(text));
    }
    Ok(Json(found))
}

pub(crate) async fn dismiss(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(Dismissal { id, dismissed }): Json<Dismissal>,
) -> ApiResult<impl IntoResponse> {
    let state = api.cluster.newest_state().await?;
    let now = of_app(&api, &state, find_app(&state, &app)?).await;
    // Files can be called disposable before the app has written them.
    let is_path = id.strip_prefix(adoption::FINDING).is_some_and(|path| path.starts_with('/'));
    // Those that have stopped a release are gone with its servos.
    let has_stopped_release = super::comparison::may_stop_release(&id) && has_failed_lately(&state, &app);
    let is_ahead = (is_path || has_stopped_release) && dismissed && state.feature_level() >= level::ADOPTION;
    let exists = is_ahead || now.dismissed.contains(&id) || now.findings.iter().any(|finding| finding.id == id);
    if !exists && !key.is_answered(&state) {
        let next_step = format!("`pontoon finding list --app {app}` has the ids");
        return Err(ApiError::invalid(format!("{app} has no finding {id:.200}; {next_step}")));
    }
    api.cluster.change(key, command::DismissFinding { app, id, is_dismissed: dismissed }).await
}

fn has_failed_lately(state: &State, app: &AppName) -> bool {
    state.deployments().any(|row| row.app == *app && matches!(row.phase, Phase::Failed { .. }))
}

/// The words for symptoms that are not in the usage reports, without the findings that were dismissed.
pub(super) fn describe(state: &State, app: &App, symptoms: &BTreeSet<Symptom>) -> Vec<Finding> {
    let case = Case { state, app, reports: &[], attached: &[], now: Timestamp(0) };
    let mut findings = symptoms::findings(&case, symptoms);
    findings.retain(|finding| !app.dismissed.contains(&finding.id));
    findings
}

async fn of_app(api: &Api, state: &State, app: &App) -> Findings {
    // A database prints the errors of its clients.
    if state.service(&app.name).is_some() {
        return Findings::default();
    }
    let attached = databases::attached(api, state, app).await;
    let reports = api.usage.of_all(api.consensus.id(), &api.members.peers).await;
    Case { state, app, reports: &reports, attached: &attached, now: api.cluster.feed.now() }.findings()
}

/// All that is known of one app.
struct Case<'a> {
    state: &'a State,
    app: &'a App,
    reports: &'a [ReportedUsage],
    attached: &'a [databases::Attached<'a>],
    now: Timestamp,
}

impl Case<'_> {
    fn findings(&self) -> Findings {
        let live = self.servos().flat_map(|servo| self.symptoms_of(servo));
        let mut findings = symptoms::findings(self, &live.collect());
        if let Some(deployment) = self.other_deployment() {
            let of_release =
                |one: Finding| Finding { evidence: format!("{}: {}", deployment.release, one.evidence), ..one };
            findings
                .extend(symptoms::findings(self, &self.symptoms_of_deployment(deployment)).into_iter().map(of_release));
        }
        findings.extend([databases::findings(self), files::findings(self), memory::findings(self)].concat());
        findings.retain(|finding| !self.app.dismissed.contains(&finding.id));
        findings.sort_by(|a, b| (&a.code, &a.id).cmp(&(&b.code, &b.id)));
        findings.dedup_by(|a, b| a.id == b.id);
        let pending = self.servos().any(|servo| self.awaits_first_look(servo))
            || self.attached.iter().any(|one| one.content == Content::Pending);
        Findings { findings, dismissed: self.app.dismissed.iter().cloned().collect(), pending }
    }

    /// Those of the live release.
    fn servos(&self) -> impl Iterator<Item = &Servo> {
        let live = self.app.live.map(|live| live.deployment);
        let all = self.state.servos_of(&self.app.name).map(|servo| &**servo);
        all.filter(move |servo| Some(servo.deployment) == live && servo.one_off.is_none() && servo.desired.is_run())
    }

    fn release(&self) -> Option<&Release> {
        self.state.live_release(&self.app.name).map(|release| &**release)
    }

    fn observed(&self, servo: &Servo) -> Option<&Observed> {
        self.reports.iter().find(|report| report.host == servo.host)?.usage.observed.get(&servo.id)
    }

    fn all_observed(&self) -> impl Iterator<Item = &Observed> {
        self.servos().filter_map(|servo| self.observed(servo))
    }

    fn awaits_first_look(&self, servo: &Servo) -> bool {
        servo.status.is_up() && self.observed(servo).is_none_or(|observed| observed.since.is_none())
    }

    fn symptoms_of(&self, servo: &Servo) -> Vec<Symptom> {
        let exit = match &servo.status {
            ServoStatus::Exited(exit) => Some(exit),
            ServoStatus::Starting => servo.last_exit.as_ref(),
            _ => None,
        };
        let printed = exit.into_iter().flat_map(|exit| &exit.last_lines).filter_map(|line| Symptom::in_output(line));
        self.observed(servo).into_iter().flat_map(|observed| observed.symptoms.clone()).chain(printed).collect()
    }

    /// The newest one, if that is starting or has failed.
    fn other_deployment(&self) -> Option<&Deployment> {
        let newest = self.state.deployments().rfind(|deployment| deployment.app == self.app.name)?;
        self.app.live.is_none_or(|live| live.deployment != newest.id).then_some(&**newest)
    }

    fn symptoms_of_deployment(&self, deployment: &Deployment) -> BTreeSet<Symptom> {
        let observed = self.reports.iter().flat_map(|report| report.usage.observed.values());
        let own = observed.filter(|observed| observed.deployment == deployment.id);
        let mut symptoms = BTreeSet::from_iter(own.flat_map(|observed| observed.symptoms.clone()));
        if let Phase::Failed { last_lines, .. } = &deployment.phase {
            symptoms.extend(last_lines.iter().filter_map(|line| Symptom::in_output(line)));
        }
        symptoms
    }

    /// Without a `value`, a person has to supply it.
    fn set(&self, key: SettingKey, value: Option<&str>) -> Action {
        Action::SetSetting { app: self.app.name.clone(), key, value: value.map(str::to_owned) }
    }

    fn set_variable(&self, name: &str) -> Action {
        Action::SetVariable { app: self.app.name.clone(), name: name.to_owned(), value: None, retries: self.to_retry() }
    }

    fn to_retry(&self) -> Option<BuildId> {
        self.state.failed_deploy(&self.app.name).filter(|build| self.state.can_retry(build)).map(|build| build.id)
    }

    /// A name that none of the app's volumes has.
    fn add_volume(&self, path: Option<&str>) -> Action {
        let is_free = |name: &String| self.release().is_none_or(|release| !release.settings.volumes.contains_key(name));
        let mut names = std::iter::once("data".to_owned()).chain((2..).map(|number| format!("data-{number}")));
        self.set(SettingKey::Volume(names.find(is_free).unwrap_or_default()), path)
    }

    /// A command for this app that is no action, as it stands in a text.
    fn command(&self, words: &str) -> String {
        format!("`pontoon {words} --app {}`", self.app.name)
    }
}

/// `subject` is empty if an app has at most one finding with this code.
fn finding(code: FindingCode, subject: &str, evidence: String, fix: impl Into<Advice>) -> Finding {
    let id = if subject.is_empty() { code.to_string() } else { format!("{code}:{subject}") };
    let Advice { text: fix, actions } = fix.into();
    debug_assert!(
        actions.is_empty() || FindingCode::WITH_ACTION.contains(&code),
        "add {code} to FindingCode::WITH_ACTION, and a test that follows its advice"
    );
    Finding { id, code, evidence, fix, actions: actions.into_iter().map(Into::into).collect() }
}
