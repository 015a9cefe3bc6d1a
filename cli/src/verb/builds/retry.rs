//! `pontoon deploy --retry`: deploys the source of a failed deploy again, without an upload.

use anyhow::{anyhow, bail};
use pontoon_api::query::{AppQuery, RetryQuery};
use pontoon_api::{Build, call};
use pontoon_model::AppName;

use super::canary;
use super::deploy_args::DeployArgs;
use crate::client::{Client, ClientError};
use crate::progress::Progress;
use crate::session::{Session, app_of};
use crate::{output, wait};

const ROLLBACK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

pub(super) async fn run(session: &Session, args: &DeployArgs) -> anyhow::Result<()> {
    let (client, app) = (&session.client, app_of(&args.app)?);
    let deadline = tokio::time::Instant::now() + ROLLBACK_TIMEOUT;
    // The failed deploy may still be rolling back.
    while let Some(deployment) = client.send(call::show_app(&app).linearizable()).await?.deployment {
        if tokio::time::Instant::now() > deadline {
            bail!("the deployment {deployment} of {app} is still running; try again when it has ended");
        }
        tokio::time::sleep(wait::POLL).await;
    }
    let builds = client.send(call::list_builds(&AppQuery::of(&app))).await?;
    let Some(failed) = builds.iter().find(|build| build.can_retry) else {
        bail!(
            "{app} has no failed deploy that can be retried now; see `pontoon build list --app {app}`. Databases, \
             compose files, and live apps below feature level 7 must be deployed anew"
        );
    };
    let build = client.send(call::retry_build(&app, failed.id, &RetryQuery { force: args.force })).await?;
    output::note(&format!("deploying the source of build {} again", failed.id));
    follow(session, build, args.watch).await
}

/// Follows a build until its release serves, and prints the URL.
pub(super) async fn follow(session: &Session, build: Build, watch: bool) -> anyhow::Result<()> {
    let (client, app, progress) = (&session.client, build.app.clone(), Progress::start());
    let rolling_out = async {
        let id = wait::build(client, &app, build, &progress).await?;
        let deployment = wait::deployment(client, &app, id, &progress).await?;
        if watch { wait::watched(client, &app, deployment, &progress).await } else { Ok(deployment) }
    };
    let on_interrupt = format!("the deployment continues in the cluster; `pontoon ps --app {app}` shows its progress");
    let offering = async { offer(client, &app, rolling_out.await).await };
    let deployment = wait::unless_interrupted(offering, &on_interrupt).await?;
    let is_live = client.send(call::show_app(&app)).await?.live == Some(deployment.release);
    if is_live {
        wait::live(session, &app, &deployment, progress).await
    } else {
        canary::print_running(session, &app, &deployment, progress).await
    }
}

/// Adds to the error of a failed deploy how it can be mended.
pub(super) async fn offer<T>(client: &Client, app: &AppName, deployed: anyhow::Result<T>) -> anyhow::Result<T> {
    let Err(error) = deployed else { return deployed };
    if error.is::<ClientError>() {
        return Err(error);
    }
    let settings = client.send(call::show_settings(app)).await;
    if !settings.is_ok_and(|settings| settings.failed.is_some() && settings.unavailable.is_none()) {
        return Err(error);
    }
    Err(anyhow!(
        "{error:#}\nTo retry without an upload:\n  \
         pontoon deploy --retry --app {app}\n\
         If it needs a variable or a setting:\n  \
         pontoon env set NAME=VALUE --stage --app {app} && pontoon deploy --retry --app {app}\n  \
         pontoon settings set start='COMMAND' --app {app}    # or build, release, port, health, volume.NAME"
    ))
}
