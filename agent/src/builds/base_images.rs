//! Builds the base images of the cluster's apps in the background, so that a servo that comes to this host starts in seconds.

use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::Backoff;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::runtime::Runtime;

/// How often to look whether somebody has removed an image.
const CHECK_EVERY: Duration = Duration::from_secs(10 * 60);
/// The longest pause after failures. Each try may download a lot.
const RETRY_MOST: Duration = Duration::from_secs(12 * 3600);

/// The runtimes that the controllers have named, the most used first.
pub(crate) type Wanted = Vec<pontoon_model::Runtime>;

pub(crate) async fn keep_ready(
    runtime: Arc<dyn Runtime>,
    mut wanted: watch::Receiver<Wanted>,
    low_disk: watch::Receiver<bool>,
    end: CancellationToken,
) {
    let mut backoff = Backoff::new(CHECK_EVERY, RETRY_MOST);
    let working = async {
        loop {
            let (all, mut has_failed) = (wanted.borrow_and_update().clone(), false);
            for of in all.into_iter().take_while(|_| !*low_disk.borrow()) {
                if let Err(error) = runtime.provide_base_image(of).await {
                    tracing::warn!(%error, "cannot build a base image in advance; trying again later");
                    has_failed = true;
                }
            }
            if !has_failed {
                backoff.reset();
            }
            tokio::select! {
                Ok(()) = wanted.changed() => {}
                () = tokio::time::sleep(if has_failed { backoff.wait() } else { CHECK_EVERY }) => {}
            }
        }
    };
    end.run_until_cancelled(working).await;
}
