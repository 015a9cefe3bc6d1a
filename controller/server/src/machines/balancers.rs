//! Balancers, and their routes to servos.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use axum::extract::State as Context;
use axum::response::Response;
use pontoon_api::query::RoutesQuery;
use pontoon_api::{Balancer, Route};
use pontoon_core::{State, view};
use pontoon_model::{AppName, MachineRole, Reach, ServoId};
use pontoon_proto::RequestsRow;

use super::convert;
use super::network::Graph;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Query, Snapshot};
use crate::rest::large_response::json_on_worker;
use crate::rest::paging::{Paged, Paging};
use crate::sessions::requests::{WINDOWS, rate};

pub(crate) async fn list(
    Context(api): Context<Api>,
    paging: Paging<Balancer>,
    Snapshot(state): Snapshot,
) -> Paged<Balancer> {
    let (connected, graph) = tokio::join!(connected(&api), Graph::gather(&api));
    let dialable = graph.dialable_balancers();
    let shown = |balancer: &Arc<pontoon_model::Balancer>| {
        let name = &balancer.name;
        let reach = match dialable.get(name.as_str()) {
            Some(false) => Some(Reach::DialsOut),
            _ => state.edge().peer(name).map(|row| row.reach),
        };
        convert::balancer(balancer, api.heartbeats.last_ack(name), reach, connected.contains(name.as_str()))
    };
    paging.page(state.balancers().map(shown))
}

/// The names of those with a session at any controller.
async fn connected(api: &Api) -> BTreeSet<String> {
    sessions(api).await.into_iter().map(|machine| machine.name).collect()
}

/// The same, with what they have said.
pub(crate) async fn sessions(api: &Api) -> Vec<pontoon_proto::ConnectedMachine> {
    let machines = api.cluster.connected_machines().await;
    machines.into_iter().filter(|machine| machine.role == MachineRole::Balancer).collect()
}

pub(crate) async fn routes(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<RoutesQuery>,
    paging: Paging<Route>,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    let load = if query.load { Some(api.requests.of_all(&api.consensus, None).await.0) } else { None };
    json_on_worker(move || {
        let table = view::route_table(&state);
        let visible = table.routes.iter().filter(|route| caller.can_read(&route.app));
        let mut routes: Vec<Route> = visible.map(|route| convert::route(route)).collect();
        if let Some(load) = load {
            add_load(&state, &mut routes, &load);
        }
        paging.page(routes)
    })
    .await
}

/// Adds request rates and in-flight requests to routes.
fn add_load(state: &State, routes: &mut [Route], rows: &[RequestsRow]) {
    let mut apps: HashMap<&AppName, (f64, u64)> = HashMap::new();
    let mut servos: HashMap<ServoId, (u64, u32)> = HashMap::new();
    for row in rows {
        let app = apps.entry(&row.app).or_default();
        app.0 += rate(WINDOWS[0], &row.windows[0]);
        app.1 += row.in_flight;
        for load in &row.servos {
            let servo = servos.entry(load.servo).or_default();
            servo.0 += u64::from(load.in_flight);
            servo.1 += u32::from(load.ejected);
        }
    }
    for route in routes {
        // Balancers count by app, not by release: the numbers of side releases are included in those of the live one.
        let live = state.app(&route.app).and_then(|app| app.live.as_ref()).map(|live| live.release);
        if route.release == live {
            let (rate, in_flight) = apps.get(&route.app).copied().unwrap_or_default();
            (route.rate, route.in_flight) = (Some(rate), Some(in_flight));
        }
        for servo in &mut route.servos {
            let (in_flight, ejected_by) = servos.get(&servo.id).copied().unwrap_or_default();
            (servo.in_flight, servo.ejected_by) = (Some(in_flight), Some(ejected_by));
        }
    }
}
