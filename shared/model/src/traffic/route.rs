//! The route table: which servos serve which host names.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{AppName, ProcessName, ReleaseNumber, RouteVersion, ServoId, SiteName, Traffic, wire};

/// All routes at one version.
#[wire(kind = 10, level = 1)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteTable {
    /// Raft index of the last change of any route.
    pub version: RouteVersion,
    /// Ordered by host name; each host name occurs at most once.
    pub routes: Vec<Arc<Route>>,
}

/// A host name and the servos that answer for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The host name in lower case, without a port; or [`Route::name_of_process`].
    pub host: String,
    pub app: AppName,
    /// The release that answers; `None` if nothing was deployed yet.
    pub release: Option<ReleaseNumber>,
    /// If empty, balancers answer 503 with `reason`.
    pub servos: Vec<RouteServo>,
    /// Why there is no servo, for the 503 page; otherwise empty.
    pub reason: String,
}

impl Route {
    /// The `reason` if servos may be ready soon. Balancers then hold requests for a while instead of answering 503 at once.
    pub const NOT_READY: &str = "none of its servos is ready";

    /// The `reason` while a servo ends and another one starts in its place. Balancers hold requests for as long as they can.
    pub const REPLACED: &str = "its new release is starting";

    /// The `reason` while an app without requests has no servos. Balancers hold a request for as long as they can, and ask for a
    /// servo.
    pub const SLEEPING: &str = "it sleeps until somebody needs it";

    /// Takes the place of the host name in the route of a process type with a TCP port. No HTTP request can ask for it, because
    /// a host name contains no `:`.
    pub fn name_of_process(app: &AppName, process: &ProcessName) -> String {
        format!("{process}:{app}")
    }

    /// Likewise for one of [`crate::ContainerSettings::other_ports`]. No process type has a colon in its name.
    pub fn name_of_port(app: &AppName, port: u16) -> String {
        format!("web:{port}:{app}")
    }
}

/// Why a route has no servo. The released format has only [`Route::reason`], which a balancer parses when it loads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoServo {
    NotReady,
    Replaced,
    Sleeping,
    /// Waiting is of no use.
    Lasting,
}

impl NoServo {
    pub fn from_reason(reason: &str) -> Self {
        match reason {
            Route::NOT_READY => Self::NotReady,
            Route::REPLACED => Self::Replaced,
            Route::SLEEPING => Self::Sleeping,
            _ => Self::Lasting,
        }
    }

    /// How long a request may wait for a servo. `hold` is the setting of the app.
    pub fn hold_for(self, hold: Duration) -> Duration {
        match self {
            Self::NotReady => hold,
            Self::Replaced | Self::Sleeping if !hold.is_zero() => {
                hold.max(Duration::from_millis((*Traffic::HOLD_MS.end()).into()))
            }
            _ => Duration::ZERO,
        }
    }
}

/// One servo that takes traffic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteServo {
    pub id: ServoId,
    pub site: SiteName,
    pub address: SocketAddr,
    /// Its host is silent: balancers try it after the others.
    pub suspect: bool,
}
