//! Proves that all controllers see the same backup target. Any of them may lead next, and a folder on a drive that is not mounted looks
//! like a good one.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use pontoon_consensus::Peer;
use pontoon_model::{CollectMap, ControllerId, ControllerName, Secret};
use pontoon_proto::backups::{ProbeReply, ProbeRequest};
use tokio::time::timeout;

use super::{Access, Target, TargetError};

/// For a controller's own requests to the target.
const PROBE_TIMEOUT: Duration = Duration::from_secs(6);
/// For its answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(7);

/// The controllers that cannot use the target as this one does, and why. Those that are down or too old to answer are left out.
pub(super) async fn ask(
    from: ControllerId,
    others: &[Peer],
    url: &str,
    access: &Access,
) -> Result<BTreeMap<ControllerName, String>, TargetError> {
    if others.is_empty() {
        return Ok(BTreeMap::new());
    }
    let target = Target::open(url, access)?;
    let file = format!("pontoon-{:016x}.tmp", rand::random::<u64>());
    target.put(&file, Bytes::from_static(b"pontoon")).await?;
    let Access { endpoint, region, access_key, secret_key, session_token, host_key } = access.clone();
    let request = ProbeRequest {
        from,
        url: url.to_owned(),
        endpoint,
        region,
        access_key,
        secret_key: secret_key.map(Secret),
        session_token: session_token.map(Secret),
        host_key,
        file: file.clone(),
    };
    let ask = async |peer: &Peer| {
        let reply = timeout(ANSWER_TIMEOUT, peer.client().probe_target(request.clone())).await.ok()?.ok()?;
        Some((peer.name().clone(), reply.into_inner().error?))
    };
    let errors = join_all(others.iter().map(ask)).await;
    target.remove(&file).await?;
    Ok(errors.into_iter().flatten().collect_map())
}

pub(crate) async fn answer(request: ProbeRequest) -> ProbeReply {
    let ProbeRequest { url, endpoint, region, access_key, secret_key, session_token, host_key, file, .. } = request;
    let access = Access {
        endpoint,
        region,
        access_key,
        secret_key: secret_key.map(|key| key.0),
        session_token: session_token.map(|token| token.0),
        host_key,
    };
    let probing = async {
        let target = Target::open(&url, &access)?;
        if target.get(&file).await?.is_none() {
            return Err(TargetError::Content(format!(
                "its {url} is not the same as that of the others; mount the shared drive there, or use a bucket"
            )));
        }
        target.check().await.map(drop)
    };
    let error = match timeout(PROBE_TIMEOUT, probing).await {
        Ok(probed) => probed.err().map(|error| error.to_string()),
        Err(_) => Some(format!("{url} did not respond within {} s", PROBE_TIMEOUT.as_secs())),
    };
    ProbeReply { error }
}

/// One sentence for what [`ask`] has found.
pub(super) fn describe(errors: &BTreeMap<ControllerName, String>) -> Option<String> {
    let (first, why) = errors.first_key_value()?;
    let others: Vec<&str> = errors.keys().skip(1).map(ControllerName::as_str).collect();
    let others = if others.is_empty() { String::new() } else { format!(" (nor can {})", others.join(" or ")) };
    Some(format!("controller {first} cannot use the backup target{others}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_folder_of_the_same_name_is_not_the_same_target() {
        let folder = tempfile::tempdir().unwrap();
        let request = ProbeRequest {
            from: ControllerId(1),
            url: folder.path().to_str().unwrap().to_owned(),
            endpoint: None,
            region: None,
            access_key: None,
            secret_key: None,
            session_token: None,
            host_key: None,
            file: "pontoon-1.tmp".into(),
        };
        assert!(answer(request.clone()).await.error.unwrap().contains("is not the same as that of the others"));
        std::fs::write(folder.path().join(&request.file), "pontoon").unwrap();
        assert_eq!(answer(request).await.error, None);
    }
}
