//! Reconnects controllers that have all moved, so that none knows another's address: one of them is given an address of
//! another, connects to it and tells it its own. The others then connect to it, which gives it their addresses.

use std::net::SocketAddr;

use pontoon_consensus::joining::{Told, announce_address};
use pontoon_consensus::own_id;
use pontoon_kit::{Credentials, Identity};

use super::Advertising;
use crate::config::Config;
use crate::error::ControllerError;

/// Tells the controllers at `others` the current address of the controller of `config`. Returns that address and the
/// results. `others` may include it.
pub async fn reconnect(config: &Config, others: &[SocketAddr]) -> Result<(SocketAddr, Vec<Told>), ControllerError> {
    let credentials = Credentials::new(Identity::load(&config.tls_dir)?)?;
    let own = Advertising::new(config).find(others).grpc;
    let id = own_id(&config.data_dir, config.id);
    let others: Vec<SocketAddr> = others.iter().copied().filter(|other| *other != own).collect();
    Ok((own, announce_address(&credentials, id, own, &others).await))
}
