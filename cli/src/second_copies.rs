//! What commands that create or deploy something say about the copies of its data. They work without these notes.

use std::collections::BTreeSet;

use pontoon_api::call;
use pontoon_api::problems::ProblemKind;
use pontoon_model::{AppName, ProjectName};

use crate::client::Client;
use crate::output;

/// `None` if the new app gets no second copy.
pub(crate) async fn cost_of_new_app(client: &Client, project: Option<&ProjectName>, standbys: u64) -> Option<String> {
    let project = project.cloned().unwrap_or_else(ProjectName::of_other_apps);
    client.send(call::show_second_copies()).await.ok()?.cost_of_new_app(&project, standbys)
}

/// Names the data of these apps, and of their databases, that is on only one machine.
pub(crate) async fn warn_of_only_copies(client: &Client, apps: &[AppName]) {
    let Ok(status) = client.send(call::show_status()).await else { return };
    let single = Vec::from_iter(status.problem_details.iter().filter(|one| one.kind == ProblemKind::NoRemoteSnapshot));
    if single.is_empty() {
        return;
    }
    let mut needed = BTreeSet::from_iter(apps.iter().cloned());
    for app in apps {
        needed.extend(client.send(call::list_links(app)).await.unwrap_or_default().into_values().map(|link| link.app));
    }
    let is_needed = |name: &str| needed.iter().any(|app| app.as_str() == name);
    for problem in single {
        if is_needed(&problem.subject) || problem.app.as_ref().is_some_and(|app| needed.contains(app)) {
            output::note(&format!("warning: {}", output::one_line(&problem.to_string())));
        }
    }
}
