//! Probe visits: resolves an app's name, and sends a request to where that leads, be it the isolated site.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::{join_all, select_ok, try_join_all};
use pontoon_core::State;
use pontoon_model::{AppName, Zone};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::requests::Entrance;
use crate::traffic::zone::query::addresses_at;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// After this time a resolver has turned to another name server.
const SERVER_TIMEOUT: Duration = Duration::from_secs(1);
const HTTP_PORT: u16 = 80;

pub(super) async fn visit(state: &State, app: &AppName, name: &str) -> Result<(), String> {
    let zone = state.edge().zone().filter(|zone| zone.answers_for(name));
    let addresses = match zone {
        Some(zone) => ask_name_servers(zone, name).await,
        None => ask_resolver(name).await,
    };
    if addresses.is_empty() {
        return Err("the leader cannot resolve this name".to_owned());
    }
    let requests = Vec::from_iter(addresses.into_iter().map(|ip| Box::pin(request(state, app, ip))));
    match zone {
        // The balancers promise to list only addresses that work.
        Some(_) => try_join_all(requests).await.map(drop),
        // Other name servers may keep a dead one, and a browser then tries the next.
        None => select_ok(requests).await.map(drop),
    }
}

/// A visitor's resolver may ask any of them.
async fn ask_name_servers(zone: &Zone, name: &str) -> BTreeSet<IpAddr> {
    let asking = zone.delegation.iter().map(|server| timeout(SERVER_TIMEOUT, addresses_at(*server, name)));
    let answers = join_all(Vec::from_iter(asking)).await.into_iter().filter_map(|answer| answer.ok()?.ok());
    answers.flatten().collect()
}

async fn ask_resolver(name: &str) -> BTreeSet<IpAddr> {
    let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, lookup_host((name, 0))).await else { return BTreeSet::new() };
    found.map(|address| address.ip()).collect()
}

async fn request(state: &State, app: &AppName, ip: IpAddr) -> Result<(), String> {
    let port = state.balancers().find(|row| row.listen.ip() == ip).map_or(HTTP_PORT, |row| row.listen.port());
    let entrance = Entrance::at(state, SocketAddr::new(ip, port), &[app]).await;
    entrance.ok_or_else(|| format!("it leads to {ip}, where no balancer is ready"))?.request(state, app).await
}
