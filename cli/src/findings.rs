//! Asks for the findings of an app, and prints them.

use std::time::Duration;

use pontoon_api::apps::findings::{Finding, Findings};
use pontoon_api::call;
use pontoon_api::states::FindingCode;
use pontoon_model::AppName;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use crate::client::Client;
use crate::output;

/// All that findings may add to another command.
const PATIENCE: Duration = Duration::from_millis(950);
const POLL: Duration = Duration::from_millis(50);

/// For `-o json`.
#[derive(Serialize)]
pub(crate) struct WithFindings<'a, T> {
    #[serde(flatten)]
    of: &'a T,
    findings: &'a [Finding],
    findings_pending: bool,
}

pub(crate) fn added_to<'a, T>(of: &'a T, found: &'a Findings) -> WithFindings<'a, T> {
    WithFindings { of, findings: &found.findings, findings_pending: found.pending }
}

/// Waits briefly for the first look at new servos. It never fails, since the command has done its work.
pub(crate) async fn soon(client: &Client, app: &AppName) -> Findings {
    let (mut found, deadline) = (Findings { pending: true, ..Findings::default() }, Instant::now() + PATIENCE);
    while let Ok(answer) = timeout_at(deadline, client.send(call::show_findings(app))).await {
        match answer {
            Ok(answer) => found = answer,
            // The app may be gone.
            Err(error) => return Findings { pending: !error.is_not_found(), ..found },
        }
        if !found.pending || timeout_at(deadline, sleep(POLL)).await.is_err() {
            break;
        }
    }
    found
}

/// Unlike its volumes, they do not outlive an app. `removed` is its name in the trash, or that of its project.
pub(crate) async fn note_files_outside_volumes(client: &Client, app: &AppName, removed: &str) {
    let found = soon(client, app).await.findings;
    let of_files = found.iter().filter(|finding| finding.code == FindingCode::NoVolume);
    let paths = Vec::from_iter(of_files.filter_map(|finding| Some(finding.id.split_once(':')?.1.to_owned())));
    if !paths.is_empty() {
        output::note(&format!(
            "note: {app} has written {} outside its volumes. These files go to the trash with it, and a new app of \
             this name does not get them. To keep them, run `pontoon volume adopt --app {app}` before it is removed, \
             or after `pontoon trash restore {removed}`",
            output::one_line(&pontoon_model::list_paths(&paths))
        ));
    }
}

pub(crate) fn describe(finding: &Finding) -> String {
    let [id, evidence, fix] = [&finding.id, &finding.evidence, &finding.fix].map(|text| output::one_line(text));
    format!("finding {id}\n  seen: {evidence}\n  fix:  {fix}")
}

/// Each paragraph begins with a line break, so that this can end any text.
pub(crate) fn paragraphs(app: &AppName, found: &Findings) -> String {
    let mut text = String::from_iter(found.findings.iter().map(|finding| format!("\n{}", describe(finding))));
    if found.pending {
        text += &format!("\nthe findings are not all known yet; `pontoon finding list --app {app}` asks again");
    }
    text
}

/// A sentence for each volume that files outside volumes have become.
pub(crate) fn adopted_volumes(app: &AppName, data: &pontoon_api::data::volumes::AppData) -> Vec<String> {
    let adopted = data.volumes.iter().filter(|volume| !volume.adopted.is_empty());
    Vec::from_iter(adopted.map(|volume| {
        let paths = pontoon_model::list_paths(&volume.adopted);
        format!("{app} keeps {} in the volume {} on {}", output::one_line(&paths), volume.name, volume.host)
    }))
}
