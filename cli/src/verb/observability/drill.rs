//! `pontoon drill`: shows on the cluster itself that it survives the loss of a site.

use anyhow::bail;
use clap::Args;
use pontoon_api::call;
use pontoon_api::operations::{DrillPreview, DrillReport, Operation};
use pontoon_model::operations::drill::{Drill, Probe};
use pontoon_model::{OperationId, SiteName};

use super::status::show_outage;
use crate::confirm::YesArg;
use crate::output::{self, table};
use crate::session::Session;
use crate::{operation, wait};

#[derive(Debug, Args)]
pub struct DrillArgs {
    /// The site to isolate; `pontoon status --sites` lists them
    site: SiteName,
    #[command(flatten)]
    yes: YesArg,
}

pub async fn run(session: &Session, DrillArgs { site, yes }: DrillArgs) -> anyhow::Result<()> {
    let client = &session.client;
    let preview = client.send(call::preview_drill(&site).linearizable()).await;
    let DrillPreview { prediction, obstacles } = preview?;
    output::note(&show_outage(&prediction, None));
    for verdict in client.send(call::show_outages()).await?.verdicts {
        output::note(&output::one_line(&verdict.to_string()));
    }
    if !obstacles.is_empty() {
        let list: String = obstacles.iter().map(|obstacle| format!("\n  - {}", output::one_line(obstacle))).collect();
        bail!("a drill of {site} is not safe now, so nothing was changed. Fix this first:{list}");
    }
    let seconds = Drill::DURATION.as_secs();
    yes.confirm(&site, &format!("cuts {site} off from the other sites and from its visitors for {seconds} s"))?;
    let id = operation::started(client.send(call::start_drill(&site)).await?.operation)?;
    watch(session, id).await
}

/// Follows a drill to its end, and prints the report.
pub(super) async fn watch(session: &Session, id: OperationId) -> anyhow::Result<()> {
    let client = &session.client;
    let followed =
        wait::unless_interrupted(async { Ok(operation::follow(client, id).await) }, &operation::goes_on(id)).await?;
    // After a failure, too, the figures are what people want to see.
    if let Ok(ended) = operation::show(client, id).await {
        output::print(session.format, &ended, |ended| report(ended).unwrap_or_default())?;
    }
    followed.map(drop)
}

/// `None` if it is no drill.
pub(super) fn report(operation: &Operation) -> Option<String> {
    let DrillReport { site, predicted, isolated_secs, probes, unprobed } = operation.drill.as_ref()?;
    let row = |probe: &Probe| {
        [
            probe.to_string(),
            format!("{} of {}", probe.failed, probe.sent),
            format!("{:.1} s", probe.longest_pause_ms as f64 / 1000.0),
            format!("{} s", probe.allowed_pause_ms / 1000),
            probe.lost.map_or_else(|| "-".to_owned(), |lost| lost.to_string()),
        ]
    };
    let mut lines = vec![format!("{site} was isolated for {isolated_secs} s.")];
    lines.extend(predicted.iter().map(|gap| format!("predicted: {}", output::one_line(gap))));
    lines.extend(predicted.is_empty().then(|| "predicted: only requests in flight are lost".to_owned()));
    lines.push(format!(
        "\n{}",
        table(["PROBE", "FAILED", "LONGEST PAUSE", "EXPECTED AT MOST", "LOST WRITES"], probes.iter().map(row))
    ));
    lines.extend(unprobed.iter().map(|what| format!("not probed: {}", output::one_line(what))));
    lines.extend(operation.verdict().map(|verdict| format!("\n{verdict}")));
    Some(lines.join("\n"))
}
