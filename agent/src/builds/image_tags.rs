//! Asks registries whether the tags of this host's images have moved (docs/decisions/0058).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::clock;
use pontoon_model::{Assignment, BuildSpec, CollectMap, DeploymentId, Timestamp};
use pontoon_proto::TagCheck;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::host::lines;
use crate::runtime::Runtime;

/// Docker Hub may count a check as a pull, and allows 100 in six hours without a login.
const CHECK_EVERY: Duration = Duration::from_hours(12);
const RETRY_AFTER: Duration = Duration::from_hours(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Tag {
    name: String,
    logins: Option<String>,
}

pub(crate) type Tags = Arc<BTreeMap<DeploymentId, Tag>>;

pub(crate) fn of(assignment: &Assignment) -> Tags {
    let tags = assignment.servos.iter().filter(|servo| !servo.one_off).filter_map(|servo| {
        let logins = servo.env.get(BuildSpec::REGISTRY_LOGINS).cloned();
        Some((servo.deployment, Tag { name: servo.image_tag.clone()?, logins }))
    });
    Arc::new(tags.collect_map())
}

/// A new deployment is checked at once.
pub(crate) async fn check(
    runtime: Arc<dyn Runtime>,
    mut assigned: watch::Receiver<Tags>,
    checks: watch::Sender<Vec<TagCheck>>,
    end: CancellationToken,
) {
    let working = async {
        loop {
            let tags = assigned.borrow_and_update().clone();
            checks.send_modify(|all| all.retain(|check| tags.contains_key(&check.deployment)));
            for (deployment, Tag { name, logins }) in tags.iter() {
                let at = Timestamp(clock::unix_millis());
                if checks.borrow().iter().any(|check| check.deployment == *deployment && is_fresh(check, at)) {
                    continue;
                }
                let answer = timeout(CHECK_TIMEOUT, runtime.digest_of_tag(name, logins.as_deref())).await;
                let digest = answer.unwrap_or_else(|_| Err("the registry did not answer within a minute".to_owned()));
                checks.send_modify(|all| {
                    all.retain(|check| check.deployment != *deployment);
                    all.push(TagCheck { deployment: *deployment, at, digest: digest.map_err(|why| lines::clip(&why)) });
                });
            }
            tokio::select! {
                Ok(()) = assigned.changed() => {}
                () = sleep(RETRY_AFTER) => {}
            }
        }
    };
    end.run_until_cancelled(working).await;
}

fn is_fresh(check: &TagCheck, now: Timestamp) -> bool {
    now.since(check.at) < if check.digest.is_ok() { CHECK_EVERY } else { RETRY_AFTER }
}
