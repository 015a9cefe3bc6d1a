//! `pontoon settings`: how an app is built and started, where its pontoon.toml does not say.

use std::collections::BTreeSet;

use anyhow::bail;
use clap::{Args, Subcommand};
use pontoon_api::builds::settings::{AppSettings, ChangeSettings, DeployedCode};
use pontoon_api::call;
use pontoon_model::{AppName, SettingKey, StoredSettings, check_stored_settings};

use super::deploy_args::parse_setting;
use super::retry;
use crate::args::{AppArg, WaitArg};
use crate::client::Client;
use crate::error::Usage;
use crate::output::{self, or_none, table};
use crate::session::{Session, app_of};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Store settings, and deploy with them: the latest deploy if it has failed, or else the live code
    Set {
        /// start=COMMAND, build=COMMAND, release=COMMAND, port=NUMBER, health=PATH, health=tcp or volume.NAME=PATH
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_setting)]
        pairs: Vec<(SettingKey, String)>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Remove stored settings, and deploy without them; the files of a volume are kept
    #[command(visible_alias = "remove")]
    Unset {
        /// Settings to remove
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<SettingKey>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// List the stored settings, and the values in use with their origins
    List(AppArg),
}

#[derive(Debug, Args)]
pub struct ChangeArgs {
    #[command(flatten)]
    app: AppArg,
    #[command(flatten)]
    wait: WaitArg,
    /// Deploy nothing now; the change takes effect with the next deploy
    #[arg(long, conflicts_with_all = ["no_wait", "live"])]
    stage: bool,
    /// Deploy the live code, even if a later deploy has failed
    #[arg(long)]
    live: bool,
}

pub(super) fn collect(pairs: &[(SettingKey, String)]) -> anyhow::Result<StoredSettings> {
    Usage::unless_once(pairs.iter().map(|(key, _)| key))?;
    let settings = pairs.iter().cloned().collect();
    check_stored_settings(&settings).map_err(Usage)?;
    Ok(settings)
}

/// Stores settings for the next deploy.
pub(super) async fn stage(client: &Client, app: &AppName, set: StoredSettings) -> anyhow::Result<()> {
    if !set.is_empty() {
        let change = ChangeSettings { set, unset: Vec::new(), deploy: DeployedCode::Nothing };
        client.send(call::change_settings(app, &change)).await?;
    }
    Ok(())
}

pub(super) async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Set { pairs, change } => apply(session, &change, collect(&pairs)?, Vec::new()).await,
        Verb::Unset { keys, change } => {
            let app = app_of(&change.app)?;
            let stored = available(&session.client, &app).await?.stored;
            if let Some(key) = keys.iter().find(|key| !stored.contains_key(key)) {
                bail!(
                    "{app} has no stored setting {key}; `pontoon settings list --app {app}` shows each value's origin"
                );
            }
            apply(session, &change, StoredSettings::new(), keys).await
        }
        Verb::List(app) => Ok(output::print(session.format, &available(&session.client, &app_of(&app)?).await?, list)?),
    }
}

async fn available(client: &Client, app: &AppName) -> anyhow::Result<AppSettings> {
    match client.send(call::show_settings(app)).await? {
        AppSettings { unavailable: Some(why), .. } => bail!(why),
        settings => Ok(settings),
    }
}

async fn apply(
    session: &Session,
    args: &ChangeArgs,
    set: StoredSettings,
    unset: Vec<SettingKey>,
) -> anyhow::Result<()> {
    let app = app_of(&args.app)?;
    let deploy = match (args.stage, args.live) {
        (true, _) => DeployedCode::Nothing,
        (_, true) => DeployedCode::Live,
        _ => DeployedCode::Latest,
    };
    if deploy != DeployedCode::Nothing {
        crate::staged_env::note(&session.client, &app, |_| false).await;
    }
    let changed = session.client.send(call::change_settings(&app, &ChangeSettings { set, unset, deploy })).await?;
    let done = match (&changed.build, changed.repeats) {
        (Some(_), Some(build)) => format!("saved; retrying the latest deploy (build {build}) with these settings"),
        (Some(_), None) => "saved; deploying the live code with these settings".to_owned(),
        (None, _) if changed.is_live => "saved; the live release has these settings already".to_owned(),
        (None, _) => "saved; it takes effect with the next deploy".to_owned(),
    };
    match changed.build.clone() {
        Some(build) if !args.wait.no_wait => {
            output::note(&done);
            retry::follow(session, build, false).await
        }
        _ => Ok(output::print(session.format, &changed, |_| done)?),
    }
}

fn list(AppSettings { stored, live, failed, .. }: &AppSettings) -> String {
    let known = stored.keys().chain(live.keys()).chain(failed.iter().flat_map(|used| used.keys()));
    let keys = BTreeSet::from_iter(known.cloned().chain(SettingKey::FIXED));
    let row = |key: &SettingKey| [key.to_string(), or_none(stored.get(key)), or_none(live.get(key))];
    let Some(failed) = failed else { return table(["KEY", "STORED", "LIVE"], keys.iter().map(row)) };
    let with_failed = |key| {
        let [name, stored, live] = row(key);
        [name, stored, live, or_none(failed.get(key))]
    };
    table(["KEY", "STORED", "LIVE", "FAILED DEPLOY"], keys.iter().map(with_failed))
}
