//! Balancers and their routes.

use pontoon_model::{AppName, BalancerName, ReleaseNumber, ServoId, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Balancer {
    pub name: BalancerName,
    pub site: SiteName,
    /// Where it accepts requests of users.
    pub listen: String,
    /// The route version that it has acknowledged, if the answering controller knows it.
    pub applied: Option<u64>,
    /// How balancers of other sites reach it: an address, or `dials-out` if it connects to them. Null: they cannot.
    #[serde(default)]
    pub peer: Option<String>,
    /// Whether it is connected to a controller. Null: the answering controller is too old to say.
    #[serde(default)]
    pub connected: Option<bool>,
}

impl Balancer {
    /// Whether the other balancers cannot dial it, as behind NAT.
    pub fn dials_out(&self) -> bool {
        self.peer.as_deref().is_some_and(|peer| peer.parse() == Ok(pontoon_model::Reach::DialsOut))
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Route {
    /// The host name.
    pub host: String,
    pub app: AppName,
    pub release: Option<ReleaseNumber>,
    pub servos: Vec<RouteTarget>,
    /// Requests per second of the app in the last ten seconds, for all its host names including previews. Only with
    /// `?load=true`, and only in routes of the live release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// Requests in flight of the app, under the same conditions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u64>,
}

/// A servo of a route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteTarget {
    pub id: ServoId,
    pub site: SiteName,
    pub address: String,
    /// Whether its host is silent, so that balancers try it after the others.
    #[serde(default)]
    pub suspect: bool,
    /// Requests in flight from all balancers. Only with `?load=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u64>,
    /// Number of balancers that try it after the others because it failed. Only with `?load=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ejected_by: Option<u32>,
}
