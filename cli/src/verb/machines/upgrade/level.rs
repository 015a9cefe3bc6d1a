//! The last step of an upgrade: the feature level rises.

use anyhow::bail;
use pontoon_api::{Upgrade, call};

use crate::output;
use crate::session::Session;

pub(super) async fn finalize(session: &Session) -> anyhow::Result<()> {
    let before = session.client.send(call::check_upgrade()).await?.feature_level;
    match session.client.send(call::finalize_upgrade()).await {
        Err(error) if error.is_not_found() => {
            bail!(
                "a controller is older than 1.0, so the feature level stays {before}; `pontoon upgrade --check` shows which"
            )
        }
        sent => sent?,
    };
    let after = session.client.send(call::check_upgrade()).await?;
    let text = |after: &Upgrade| match after.feature_level {
        level if level == before => format!("the feature level is already {level}"),
        level => format!("raised the feature level from {before} to {level}"),
    };
    Ok(output::print(session.format, &after, text)?)
}

/// What is left to do, if all controllers support a higher level than the cluster has.
pub(super) fn pending(cluster: &Upgrade) -> Option<String> {
    let (now, supported) = (cluster.feature_level, cluster.running.iter().filter_map(|one| one.feature_level).min()?);
    (supported > now).then(|| {
        format!(
            "For a day, `pontoon upgrade --back` can undo this, and what needs feature level {supported} is refused; \
             the changelog lists it. `pontoon upgrade --finalize` ends that day now."
        )
    })
}
