//! `pontoon rollback`: deploys an earlier release again, as a new one.

use clap::Args;
use pontoon_api::apps::releases::RollBackWithData;
use pontoon_api::{Rollback, call};
use pontoon_kit::clock;
use pontoon_model::{AppName, DeploymentId, Downgrade};

use crate::args::{AppArg, WaitArg};
use crate::confirm::YesArg;
use crate::release_ref::ReleaseRef;
use crate::session::{Session, app_of};
use crate::wait;
use crate::{operation, output};

#[derive(Debug, Args)]
pub struct RollbackArgs {
    /// Release to go back to, e.g. v2 or 1.1.0 [default: the previously live one]
    pub to: Option<ReleaseRef>,
    /// Leave the app's variables as they are, which is the default
    #[arg(long)]
    pub keep_env: bool,
    /// Also bring back the variables of that release, including secrets that were replaced since
    #[arg(long, conflicts_with = "keep_env")]
    pub with_env: bool,
    /// Also take the app's PostgreSQL databases back to just before the release command that followed that release
    #[arg(long)]
    pub with_data: bool,
    /// The deployment whose release command is undone, e.g. d12; needed if several can be meant
    #[arg(long, value_name = "ID", requires = "with_data")]
    pub before: Option<DeploymentId>,
    #[command(flatten)]
    pub yes: YesArg,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

pub async fn run(session: &Session, args: RollbackArgs) -> anyhow::Result<()> {
    let app = app_of(&args.app)?;
    let to = match args.to {
        Some(release) => Some(release.find(session, &app).await?),
        None => None,
    };
    let keep_env = !args.with_env;
    if args.with_data {
        return with_data(
            session,
            &app,
            RollBackWithData { to, keep_env, before: args.before, ..Default::default() },
            &args.yes,
        )
        .await;
    }
    if keep_env {
        crate::staged_env::note(&session.client, &app, |_| false).await;
    }
    let changed = session.client.send(call::rollback(&app, &Rollback { to, keep_env })).await?;
    let what = match keep_env {
        true => "rolling back; the variables stay as they are",
        false => "rolling back, with the variables of that release; database URLs and shared variables stay",
    };
    if !args.wait.no_wait {
        output::note(what);
    }
    changed.notes.iter().for_each(|note| output::note(note));
    wait::change(session, &app, changed, &args.wait, what).await
}

async fn with_data(session: &Session, app: &AppName, request: RollBackWithData, yes: &YesArg) -> anyhow::Result<()> {
    let client = &session.client;
    let planned = client.send(call::roll_back_with_data(app, &request)).await?;
    let names = |all: &[AppName]| Vec::from_iter(all.iter().map(AppName::as_str)).join(", ");
    let (to, at, databases) = (planned.to, planned.restore_point, names(&planned.databases));
    let discarded = format!("all writes to {databases} since {} ({} ago)", clock::rfc3339(at / 1000), output::age(at));
    let others = match planned.shared_with {
        0 => String::new(),
        count => format!(", also those of {}", output::counted(count as u64, "other app")),
    };
    if !planned.unchanged.is_empty() {
        output::note(&format!(
            "note: {} cannot go back to a point in time, and stays as it is",
            names(&planned.unchanged)
        ));
    }
    for service in &planned.out_of_reach {
        output::note(&format!("note: that release command could not write to {service}, which stays as it is"));
    }
    if planned.live != Some(to) {
        wait::warn_before_restart(client, std::slice::from_ref(app)).await;
    }
    let undone = planned.undone();
    let effect = format!("undoes {undone}, leaves {app} on the code of {to}, and discards {discarded}{others}");
    yes.confirm(app, &Downgrade::added_to(effect, &planned.downgrades))?;
    let started = client.send(call::roll_back_with_data(app, &planned.confirmation(request.keep_env))).await?;
    let undo = operation::until_done(client, operation::started(started.operation)?).await?.undo;
    let mut done = format!("undid {undone}: {app} runs the code of {to}, without {discarded}{others}.");
    done.extend(planned.downgrades.iter().map(|downgrade| format!(" {}.", downgrade.as_result())));
    let way_back = undo.join("\n");
    Ok(output::print(session.format, &started, |_| format!("{done}\n{way_back}"))?)
}
