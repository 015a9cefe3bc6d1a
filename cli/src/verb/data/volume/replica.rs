//! The replica of an app's volumes: `pontoon volume failover`, and how it is shown and waited for.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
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
/// For two more attempts to catch up.
const ALONE_PATIENCE: Duration = Duration::from_secs(150);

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
    if let Some(Replica { synced_at: Some(at), source_up, loses_nothing, stream, .. }) = data.replica
        && (force || !source_up)
    {
        let condition =
            if source_up { String::new() } else { format!(". Make sure that {old} is off, or both may write") };
        let which = match loses_nothing && !data.went_back {
            true => ", which has every answered write to its volumes".to_owned(),
            false if stream == StreamState::InSync && !source_up && !data.went_back => {
                format!(", which has every answered write, unless {old} is only cut off and has gone on{condition}")
            }
            false => format!(" of {} ({}), which may lack later writes{condition}", utc(at), ago(Some(at))),
        };
        yes.confirm(&app, &format!("continues {app} on its replica{which}"))?;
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
    let Replica {
        failover, host, synced_at, interval_secs, error, stream, stream_error, source_up, loses_nothing, ..
    } = data.replica.as_ref()?;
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

/// How far a new replica has got.
#[derive(Debug, PartialEq, Eq)]
enum Readiness<'a> {
    Ready,
    UnderWay,
    Hindered { why: &'a str, patience: Duration },
}

fn readiness(replica: &Replica) -> Readiness<'_> {
    match (&replica.error, replica.stream) {
        (Some(why), _) => Readiness::Hindered { why, patience: PATIENCE },
        (None, _) if replica.synced_at.is_none() => Readiness::UnderWay,
        (None, StreamState::Starting) => Readiness::UnderWay,
        (None, StreamState::Alone) => {
            Readiness::Hindered { why: replica.stream_error.as_deref().unwrap_or_default(), patience: ALONE_PATIENCE }
        }
        (None, StreamState::InSync | StreamState::Off) => Readiness::Ready,
    }
}

/// Returns when the app has a replica that is in sync, or that is updated if its host can do no more.
pub(crate) async fn until_synced(session: &Session, app: &AppName) -> anyhow::Result<AppData> {
    let (progress, began, mut hindered_since) = (Progress::start(), Instant::now(), None);
    let continues = format!("the cluster continues to make the replica; see `pontoon volume show --app {app}`");
    let waiting = async {
        while began.elapsed() < COPY_TIMEOUT {
            let data = session.client.send(call::show_data(app)).await?;
            let replica = data.replica.as_ref().context("somebody has removed the replica again")?;
            progress.now(&match (readiness(replica), &replica.host) {
                (Readiness::Ready, _) => return Ok(data),
                (Readiness::Hindered { why, patience }, _) => {
                    let is_in_time = hindered_since.get_or_insert_with(Instant::now).elapsed() < patience;
                    ensure!(is_in_time, "{app} has no replica that is in sync yet: {why}; {continues}");
                    format!("waiting: {why}")
                }
                (Readiness::UnderWay, Some(host)) => format!("copying to the replica on {host}"),
                (Readiness::UnderWay, None) => "choosing a host for the replica".to_owned(),
            });
            // Later attempts to catch up do not count, since they may fail for ever.
            hindered_since.take_if(|_| replica.synced_at.is_none() && replica.error.is_none());
            tokio::time::sleep(wait::POLL * 3).await;
        }
        bail!("{app} has no replica yet: its copy takes long; {continues}")
    };
    wait::unless_interrupted(waiting, &continues).await
}

#[cfg(test)]
mod tests {
    use pontoon_model::{Failover, Timestamp};

    use super::*;

    #[test]
    fn a_replica_that_the_app_has_left_behind_is_not_ready() {
        let copied = |stream| Replica {
            failover: Failover::Auto,
            is_default: false,
            host: "west".parse().ok(),
            synced_at: Some(Timestamp(1)),
            interval_secs: 60,
            error: None,
            stream,
            stream_error: Some("the line is too slow".into()),
            source_up: true,
            loses_nothing: false,
        };
        let hindered = Readiness::Hindered { why: "the line is too slow", patience: ALONE_PATIENCE };
        assert_eq!(readiness(&copied(StreamState::Alone)), hindered);
        assert_eq!(readiness(&copied(StreamState::Starting)), Readiness::UnderWay);
        assert_eq!(readiness(&copied(StreamState::InSync)), Readiness::Ready);
    }
}
