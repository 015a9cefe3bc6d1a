//! The balancer: sends each request to a servo of the app that its host name belongs to.
//!
//! It receives route tables from a controller ([`session`]), keeps the newest in memory ([`table`]) and on disk
//! ([`store`]), and continues to serve when no controller can be reached. [`proxy`] carries requests, [`health`] checks
//! servos that have failed, [`secrets`] holds certificates and keys, [`peers`] the balancers of other sites,
//! [`names`] answers DNS queries, and [`handover`] replaces the process without refusing a connection.

mod access_log;
mod active;
mod admin;
mod balancer;
mod config;
mod deaths;
mod error;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod handover;
mod health;
mod hosts;
mod listen;
mod millis;
mod names;
pub mod peers;
mod proxy;
mod readiness;
mod report;
mod secrets;
mod session;
mod sources;
mod status;
mod store;
pub mod table;
mod tail;

pub use access_log::{AccessLogConfig, Format};
pub use balancer::{Balancer, check};
pub use config::{Config, ConfigError, Http1};
pub use error::{BalancerError, HandoverError};
pub use handover::{ReloadError, Respawn, reload};
pub use proxy::client::trusted::TrustedProxies;

pontoon_model::kinds!(Balancer);

use futures_util::future::BoxFuture;
use pontoon_kit::CancellationToken;

/// Runs a balancer until `shutdown`, until another process has taken over, or until the balancer was revoked, which is
/// an error. Then waits for requests in flight. `respawn`: how to start a successor, unless the balancer is part of
/// another program.
///
/// In a box, since the code of an `async fn` would be compiled in the crate that awaits it.
pub fn run(
    config: Config,
    respawn: Option<Respawn>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, Result<(), BalancerError>> {
    Box::pin(serve(config, respawn, shutdown))
}

async fn serve(config: Config, respawn: Option<Respawn>, shutdown: CancellationToken) -> Result<(), BalancerError> {
    let balancer = Balancer::start_as(config, respawn).await?;
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Ready]) {
        tracing::warn!(%error, "cannot notify systemd that the balancer is ready");
    }
    tokio::select! {
        biased;
        () = balancer.handed_over() => balancer.stop().await,
        () = shutdown.cancelled() => {
            tracing::info!("the balancer is stopping: it accepts no more connections and finishes requests in flight");
            balancer.stop().await
        }
        () = balancer.revoked() => Err(balancer.leave().await),
        error = balancer.failed() => Err(error),
    }
}
