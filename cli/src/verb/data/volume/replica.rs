//! The replica of an app's volumes: `pontoon volume failover`, and how it is shown and waited for.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::Args;
use pontoon_api::call;
use pontoon_api::data::volumes::{AppData, Replica, StreamState};
use pontoon_model::{AppName, Takeover, VolumeAction};

use super::ranges::utc;
use super::{ago, task};
use crate::args::AppArg;
use crate::confirm::YesArg;
use crate::progress::Progress;
use crate::session::{Session, app_of};
use crate::{output, wait};

/// For the first copy, and for one that keeps failing.
const COPY_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
const PATIENCE: Duration = Duration::from_secs(45);

#[derive(Debug, Args)]
pub struct FailoverArgs {
    /// Use the replica as it is, although the host of the volumes is up
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub yes: YesArg,
}

pub(super) async fn fail_over(session: &Session, FailoverArgs { force, app, yes }: FailoverArgs) -> anyhow::Result<()> {
    let app = app_of(&app)?;
    let data = session.client.send(call::show_data(&app)).await?;
    let (old, mut how) = (task::host(&data), Takeover::Planned);
    // Without a whole replica, the cluster says what is missing.
    if let Some(Replica { loses_nothing: true, source_up, .. }) = data.replica
        && (force || !source_up)
        && !data.went_back
    {
        yes.confirm(&app, &format!("continues {app} on its replica, which has every answered write to its volumes"))?;
        how = Takeover::Forced;
    } else if let Some(Replica { synced_at: Some(at), source_up, .. }) = data.replica
        && (force || !source_up)
    {
        let condition =
            if source_up { String::new() } else { format!(". Make sure that {old} is off, or both may write") };
        yes.confirm(
            &app,
            &format!(
                "continues {app} on its replica of {} ({}), which may lack later writes{condition}",
                utc(at),
                ago(Some(at))
            ),
        )?;
        how = Takeover::Forced;
    }
    let data = task::run(session, &app, VolumeAction::UseReplica { how, synced_at: None }).await?;
    let lost = match data
        .ended
        .iter()
        .rfind(|task| matches!(task.action, VolumeAction::UseReplica { .. }))
        .map(|task| &task.action)
    {
        Some(VolumeAction::UseReplica { synced_at: Some(at), .. }) => {
            format!(
                "Writes after {} may be missing; {old} keeps its files until `pontoon volume prune --app {app}`",
                utc(*at)
            )
        }
        _ if how == Takeover::Forced => "Its volumes have every answered write".to_owned(),
        _ => "No write was lost".to_owned(),
    };
    Ok(output::print(session.format, &data, |data| format!("{app} now runs on {}. {lost}", task::host(data)))?)
}

pub(crate) fn summary(data: &AppData) -> Option<String> {
    let Replica { failover, host, synced_at, interval_secs, error, stream, stream_error, source_up, loses_nothing } =
        data.replica.as_ref()?;
    let state = match (host, synced_at) {
        (None, _) => "none yet".to_owned(),
        (Some(host), None) => format!("on {host}, making its first copy"),
        (Some(host), _) if *stream == StreamState::InSync && !source_up && !loses_nothing => {
            format!("on {host}, with every answered write, unless {} is only cut off and goes on", task::host(data))
        }
        (Some(host), _) if *stream == StreamState::InSync => {
            format!("on {host}, in sync; it has every answered write to the volumes")
        }
        (Some(host), _) if *stream == StreamState::Starting => format!("on {host}, catching up"),
        (Some(host), at) if *stream == StreamState::Alone => {
            format!("on {host}, last in sync {}; a failover loses what was written since", ago(*at))
        }
        (Some(host), at) => {
            format!("on {host}, updated {}, every {interval_secs} s; a failover loses what was written since", ago(*at))
        }
    };
    let error = error.as_ref().map(|why| format!("\nit is not being updated: {why}")).unwrap_or_default();
    let stream = stream_error.as_ref().map(|why| format!("\nanswers do not wait for it: {why}")).unwrap_or_default();
    Some(format!("replica ({failover} failover): {state}{error}{stream}"))
}

/// Returns when the app has a replica that it could continue on.
pub(crate) async fn until_synced(session: &Session, app: &AppName) -> anyhow::Result<AppData> {
    let (progress, began, mut last_fine) = (Progress::start(), Instant::now(), Instant::now());
    let continues = format!("the cluster continues to make the replica; see `pontoon volume show --app {app}`");
    let waiting = async {
        loop {
            let data = session.client.send(call::show_data(app)).await?;
            let replica = data.replica.as_ref().context("somebody has removed the replica again")?;
            match &replica.error {
                None if replica.synced_at.is_some() && replica.stream != StreamState::Starting => return Ok(data),
                None => last_fine = Instant::now(),
                Some(_) => {}
            }
            if last_fine.elapsed() > PATIENCE || began.elapsed() > COPY_TIMEOUT {
                bail!(
                    "{app} has no replica yet: {}; {continues}",
                    replica.error.as_deref().unwrap_or("its copy takes long")
                );
            }
            progress.now(&match (&replica.error, &replica.host) {
                (Some(why), _) => format!("waiting: {why}"),
                (None, Some(host)) => format!("copying to the replica on {host}"),
                (None, None) => "choosing a host for the replica".to_owned(),
            });
            tokio::time::sleep(wait::POLL * 3).await;
        }
    };
    wait::unless_interrupted(waiting, &continues).await
}
