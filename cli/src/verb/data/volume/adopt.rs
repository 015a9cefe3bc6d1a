//! `pontoon volume adopt`: moves what an app has written outside its volumes into volumes.

use std::time::Duration;

use anyhow::bail;
use pontoon_api::call;
use pontoon_api::data::volumes::{Adopt, AppData};
use pontoon_api::states::ServoState;
use pontoon_model::{AppName, Fate};

use crate::findings::adopted_volumes;
use crate::session::Session;
use crate::{operation, output, wait};

/// The longest health check of an app that is not unusually slow, and the start of its container.
const START_TIMEOUT: Duration = Duration::from_secs(5 * 60);

pub(super) async fn run(session: &Session, app: &AppName, prefer: Option<String>) -> anyhow::Result<()> {
    let client = &session.client;
    let changed = client.send(call::adopt_files(app, &Adopt { prefer })).await?;
    operation::until_done(client, operation::started(changed.operation)?).await?;
    until_running(session, app).await?;
    let servos = client.send(call::list_servos(app)).await?;
    if let Some(failed) = servos.iter().find(|servo| servo.one_off.is_none() && servo.state == ServoState::Exited) {
        bail!("the files of {app} are in its volumes, but {} has exited; see `pontoon ps --app {app}`", failed.id);
    }
    let data = client.send(call::show_data(app)).await?;
    Ok(output::print(session.format, &data, |data| describe(app, data))?)
}

/// After its servos were stopped for a change of its volumes.
pub(super) async fn until_running(session: &Session, app: &AppName) -> anyhow::Result<()> {
    let deadline = tokio::time::Instant::now() + START_TIMEOUT;
    while session.client.send(call::show_data(app)).await?.is_restarting {
        if tokio::time::Instant::now() > deadline {
            bail!("the volumes of {app} have changed, but it has not started again; see `pontoon ps --app {app}`");
        }
        tokio::time::sleep(wait::POLL).await;
    }
    Ok(())
}

fn describe(app: &AppName, data: &AppData) -> String {
    let mut lines = adopted_volumes(app, data);
    if lines.is_empty() {
        lines.push(format!("{app} has no files outside its volumes"));
    }
    for copy in data.leftovers.iter().filter_map(|leftover| leftover.written.as_ref()) {
        let (name, paths) = (copy.name(), copy.describe_paths());
        let paths = output::one_line(&paths);
        lines.push(match copy.fate {
            Fate::Conflicting | Fate::Replaced => format!(
                "other versions of files in {paths} are set aside; `pontoon volume adopt --prefer {name} --app {app}` \
                 uses those instead"
            ),
            Fate::Waiting | Fate::Undecided => format!("what servo {} wrote to {paths} stays set aside", copy.servo),
        });
    }
    lines.join("\n")
}
