//! The networks of containers: that of the cluster, those of groups and projects, and the firewall between them.

pub(super) mod bridge;
pub(super) mod own_networks;
pub(super) mod walls;
