//! Builds the base images of the cluster's apps in the background, so that a servo that comes to this host starts in seconds, and keeps
//! them current.

use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::Backoff;
use pontoon_model::ServoSpec;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::runtime::{Runtime, RuntimesInUse, logins_in};

/// How often to look whether somebody has removed an image.
const CHECK_EVERY: Duration = Duration::from_secs(10 * 60);
/// The longest pause after failures. Each try may download a lot.
const RETRY_MOST: Duration = Duration::from_secs(12 * 3600);

/// The runtimes that the controllers have named, the most used first.
pub(crate) type Wanted = Vec<pontoon_model::Runtime>;

/// The runtimes of the servos that this host should run.
pub(crate) type Assigned = RuntimesInUse;

pub(crate) fn assigned(servos: &[ServoSpec]) -> Assigned {
    let mut runtimes = Assigned::new();
    for servo in servos.iter().filter(|servo| !servo.runtime().is_image()) {
        let logins = runtimes.entry(servo.runtime()).or_default();
        *logins = logins.take().or_else(|| logins_in(&servo.env).map(str::to_owned));
    }
    runtimes
}

/// The first look is a while after the start, when the host knows its servos and has started them.
pub(crate) async fn keep_current(
    runtime: Arc<dyn Runtime>,
    wanted: watch::Receiver<Wanted>,
    assigned: watch::Receiver<Option<Assigned>>,
    mut low_disk: watch::Receiver<bool>,
    end: CancellationToken,
) {
    let (mut backoff, mut pause) = (Backoff::new(CHECK_EVERY, RETRY_MOST), CHECK_EVERY);
    let working = async {
        loop {
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                Ok(()) = low_disk.changed() => {}
            }
            // Without a controller, images that are in use would look unused.
            let Some(mut in_use) = assigned.borrow().clone() else { continue };
            for of in wanted.borrow().iter() {
                in_use.entry(of.clone()).or_default();
            }
            let is_low = *low_disk.borrow();
            pause = match runtime.maintain_base_images(in_use, is_low).await {
                Ok(()) => {
                    backoff.reset();
                    CHECK_EVERY
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot keep the base images current; trying again later");
                    backoff.wait()
                }
            };
        }
    };
    end.run_until_cancelled(working).await;
}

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
                if let Err(error) = runtime.provide_base_image(of, None).await {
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
