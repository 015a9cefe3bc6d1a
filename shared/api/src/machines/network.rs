//! Who reaches whom.

use pontoon_model::{MachineRole, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::NetworkWay;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Network {
    /// As the machines last measured them: at most 5 s ago, between hosts 30 s, and to healthy servos 5 minutes.
    pub paths: Vec<NetworkPath>,
    /// Machines that report nothing: they are down, reach no controller, or run an earlier version.
    pub silent: Vec<NetworkMachine>,
    /// The controllers that other machines cannot do without.
    #[serde(default)]
    pub needed_controllers: Vec<NeededController>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NeededController {
    pub name: String,
    /// The roles of other machines that would be cut off from the remaining controllers if it were removed.
    pub needed_by: Vec<NetworkMachine>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkPath {
    pub from: NetworkMachine,
    /// From a balancer, an agent stands for the servos of its host.
    pub to: NetworkMachine,
    pub way: NetworkWay,
    /// The controller that relays.
    pub via: Option<String>,
    pub round_trip_ms: Option<f64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkMachine {
    pub role: MachineRole,
    pub name: String,
    pub site: SiteName,
}
