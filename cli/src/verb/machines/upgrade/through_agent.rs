//! Upgrades a machine through its agent. The machine goes back by itself unless it is told that its roles have come back.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use pontoon_api::query::UpgradeQuery;
use pontoon_api::states::Role;
use pontoon_api::{Upgrade, call};
use pontoon_model::{HostName, UpgradeState};
use tokio::time::{Instant, sleep};

use super::files::Release;
use super::machines::POLL;
use crate::client::Client;

/// Returns the machine's new version. `missing` says what keeps the cluster from having the machine back.
pub(super) async fn upgrade(
    client: &Client,
    host: &HostName,
    release: Option<&Release>,
    patience: Duration,
    missing: &dyn Fn(&Upgrade) -> Option<String>,
) -> anyhow::Result<String> {
    let query =
        UpgradeQuery { previous: release.is_none(), seconds: patience.as_secs().try_into().unwrap_or(u32::MAX) };
    let call = call::upgrade_host(host, &query);
    match release {
        Some(Release { path, .. }) => {
            let size = std::fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?.len();
            client.upload(call, path, size, Arc::new(|_| ())).await?
        }
        None => client.send(call).await?,
    };
    // To install, to wait for this client, and to go back.
    let (until, mut why) = (Instant::now() + 3 * patience, "it is still installing".to_owned());
    while Instant::now() < until {
        sleep(POLL).await;
        let both = async {
            anyhow::Ok((
                client.send_once(call::show_installation(host)).await?,
                client.send(call::check_upgrade()).await?,
            ))
        };
        let (installed, now) = match both.await {
            Ok(both) => both,
            Err(error) => {
                why = error.to_string();
                continue;
            }
        };
        let (error, rest) = (installed.error.as_ref().unwrap_or(&why), "the remaining machines were not changed");
        match (installed.upgrade, missing(&now)) {
            (Some(UpgradeState::Installing), _) | (Some(UpgradeState::Undone), Some(_)) => {}
            (Some(UpgradeState::Waiting), Some(what)) => why = what,
            // The next look shows whether that has worked.
            (Some(UpgradeState::Waiting), None) => drop(client.send_once(call::keep_upgrade(host)).await),
            (Some(UpgradeState::Kept), _) => {
                let agent = now.running.into_iter().find(|one| one.role == Role::Agent && one.name == host.as_str());
                return Ok(format!("pontoon {}", agent.and_then(|one| one.version).unwrap_or_default()));
            }
            (Some(UpgradeState::Failed), _) => bail!("{host} could not install it, and {rest}: {error}"),
            (Some(UpgradeState::Undone), None) => {
                bail!("{host} has not come back: {error}. It was rolled back to its previous version, and {rest}")
            }
            (Some(UpgradeState::Interrupted) | None, _) => {
                bail!("the upgrade of {host} broke off, so it may have either version, and {rest}; run this again")
            }
        }
    }
    bail!("{host} has not come back, also not with its previous version, so repair it by hand: {why}")
}
