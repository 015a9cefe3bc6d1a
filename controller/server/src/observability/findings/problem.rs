//! A severe finding of a live release is a problem too, so that somebody hears of it.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_api::states::FindingCode;
use pontoon_core::State;
use pontoon_model::AppName;
use pontoon_proto::ReportedUsage;
use pontoon_proto::observed::Symptom;

fn is_severe(symptom: &&Symptom) -> bool {
    use Symptom::{FileExposed, MissingModule, MissingTable, PageFails};

    matches!(symptom, FileExposed { .. } | MissingTable { .. } | MissingModule { .. } | PageFails { status: 500.., .. })
}

/// By app, without those that were dismissed.
pub(crate) fn severe(state: &State, reports: &[ReportedUsage]) -> BTreeMap<AppName, BTreeSet<FindingCode>> {
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for (id, observed) in reports.iter().flat_map(|report| &report.usage.observed) {
        let symptoms = BTreeSet::from_iter(observed.symptoms.iter().filter(is_severe).cloned());
        let servo = state.servo(*id).filter(|servo| servo.desired.is_run() && state.is_live(servo));
        // A database prints the errors of its clients.
        let servo = servo.filter(|servo| servo.one_off.is_none() && state.service(&servo.app).is_none());
        let Some(app) = servo.filter(|_| !symptoms.is_empty()).and_then(|servo| state.app(&servo.app)) else {
            continue;
        };
        for finding in super::describe(state, app, &symptoms) {
            found.entry(app.name.clone()).or_default().insert(finding.code);
        }
    }
    found
}

/// It leaves out the evidence, which may have secrets from the app's output.
pub(crate) fn of(app: &AppName, codes: &BTreeSet<FindingCode>) -> Problem {
    let severity = if codes.contains(&FindingCode::FileExposed) { Severity::Critical } else { Severity::Warning };
    let codes = Vec::from_iter(codes.iter().map(FindingCode::as_str)).join(", ");
    Problem::of_app(severity, ProblemKind::SevereFinding, app, format!("it has severe findings ({codes})"))
        .next_step(format!("`pontoon finding list --app {app}` says how to fix each"))
}
