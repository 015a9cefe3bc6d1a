//! `/healthz`, `/healthz/site` and `/metrics`, on a listener of their own so that they take no path from apps.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use pontoon_kit::CancellationToken;
use pontoon_kit::metrics::{self, Kind, Labels, Metrics};
use pontoon_model::AppName;
use serde::Serialize;
use tokio::net::TcpListener;

use crate::handover::{Progress, Purpose};
use crate::listen::{self, Inherited};
use crate::proxy::ports::PortStatuses;
use crate::proxy::request::health;
use crate::readiness::Readiness;
use crate::status::Link;
use crate::table::{LATENCY_BOUNDS, Route, Table};

/// Timeout for a request's head, and for idle connections.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The response of `/healthz`.
#[derive(Debug, Serialize)]
struct Health {
    /// Version of the route table; 0: none yet.
    version: u64,
    /// The newest version whose removed servos have no request in flight.
    drained: u64,
    /// The controller of the current session.
    controller: Option<SocketAddr>,
    /// Number of routed host names.
    routes: usize,
    /// TCP ports of apps.
    ports: Vec<Port>,
    /// There is no session, so the table may be out of date. Requests are served anyway.
    stale: bool,
}

#[derive(Debug, Serialize)]
struct Port {
    port: u16,
    app: AppName,
    listening: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

#[derive(Clone)]
pub(crate) struct Admin {
    pub(crate) table: Arc<Table>,
    pub(crate) link: Arc<Link>,
    pub(crate) ports: PortStatuses,
    pub(crate) progress: Arc<Progress>,
    pub(crate) readiness: Arc<Readiness>,
}

impl Admin {
    /// Serves requests on `listener` until `shutdown`.
    pub(crate) async fn run(self, listener: TcpListener, shutdown: CancellationToken) {
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = shutdown.cancelled() => return,
            };
            match accepted {
                Ok((stream, _)) => self.clone().serve(stream, shutdown.clone()),
                Err(error) => {
                    tracing::debug!(%error, "cannot accept on the admin address");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn serve(self, stream: tokio::net::TcpStream, shutdown: CancellationToken) {
        let service = service_fn(move |request: Request<Incoming>| {
            let answer = self.answer(request.uri());
            async move { Ok::<_, Infallible>(answer) }
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .serve_connection(TokioIo::new(stream), service);
        pontoon_kit::spawn(async move {
            tokio::select! {
                // Errors of clients that read metrics do not matter.
                _ = connection => {}
                () = shutdown.cancelled() => {}
            }
        });
    }

    fn answer(&self, uri: &Uri) -> Response<Full<Bytes>> {
        let (status, kind, text) = match uri.path() {
            "/healthz" => match serde_json::to_string(&self.health()) {
                Ok(text) => (StatusCode::OK, "application/json", text + "\n"),
                Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, "text/plain", error.to_string()),
            },
            "/healthz/site" => {
                let (status, text) = health::status_and_text(&self.readiness, uri.query());
                (status, "text/plain", text)
            }
            "/metrics" => (StatusCode::OK, metrics::CONTENT_TYPE, self.metrics()),
            _ => (
                StatusCode::NOT_FOUND,
                "text/plain",
                "available paths: /healthz, /healthz/site and /metrics\n".to_owned(),
            ),
        };
        let mut response = Response::new(Full::from(text));
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }

    fn health(&self) -> Health {
        let progress = self.progress.now();
        let controller = self.link.controller();
        Health {
            version: progress.applied.0,
            drained: progress.drained.0,
            controller,
            routes: self.table.len(),
            ports: self
                .ports
                .all()
                .iter()
                .map(|status| Port {
                    port: status.port,
                    app: status.app.clone(),
                    listening: status.problem.is_none(),
                    problem: status.problem.clone(),
                })
                .collect(),
            stale: controller.is_none(),
        }
    }

    fn metrics(&self) -> String {
        let health = self.health();
        let mut metrics = Metrics::default();
        for (name, value) in [
            ("pontoon_balancer_route_version", health.version),
            ("pontoon_balancer_drained_version", health.drained),
            ("pontoon_balancer_routes", health.routes as u64),
            ("pontoon_balancer_stale", health.stale.into()),
            ("pontoon_balancer_certificates", self.table.secrets().certificates() as u64),
        ] {
            metrics.add(name, Kind::Gauge, &[], value);
        }
        for peer in self.table.peers().all() {
            let labels: Labels<'_> = &[("peer", &peer.name), ("site", &peer.site)];
            metrics.add("pontoon_balancer_peer_up", Kind::Gauge, labels, u8::from(peer.is_up()));
            if let Some(took) = peer.round_trip() {
                metrics.add("pontoon_balancer_peer_round_trip_seconds", Kind::Gauge, labels, took.as_secs_f64());
            }
        }
        self.add_ports(&mut metrics);
        self.add_splits(&mut metrics);
        // Most routes of a large table are asleep and have no counts.
        self.table.awake().iter().for_each(|route| add_route(&mut metrics, route));
        metrics.into_text()
    }

    fn add_ports(&self, metrics: &mut Metrics) {
        for status in self.ports.all() {
            let labels: Labels<'_> = &[("port", &status.port), ("app", &status.app)];
            let (open, refused, received, sent) = status.counts.read();
            for (name, kind, count) in [
                ("pontoon_balancer_port_listening", Kind::Gauge, u64::from(status.problem.is_none())),
                ("pontoon_balancer_port_connections", Kind::Gauge, open.into()),
                ("pontoon_balancer_port_refused_total", Kind::Counter, refused),
                ("pontoon_balancer_port_received_bytes_total", Kind::Counter, received),
                ("pontoon_balancer_port_sent_bytes_total", Kind::Counter, sent),
            ] {
                metrics.add(name, kind, labels, count);
            }
        }
    }

    fn add_splits(&self, metrics: &mut Metrics) {
        for (host, split) in self.table.splits() {
            let (Some(live), Some(side)) = (self.table.route(&host), self.table.route(&split.side_route)) else {
                continue;
            };
            let app = &live.app.name;
            metrics.add("pontoon_balancer_split_share", Kind::Gauge, &[("app", app), ("host", &host)], split.share());
            for (of, route) in [(false, &live), (true, &side)] {
                let release = route.release().map_or_else(String::new, |release| release.to_string());
                for (class, count) in (1..).zip(split.statistics(of).answers()) {
                    let status = format!("{class}xx");
                    let labels: Labels<'_> =
                        &[("app", app), ("host", &host), ("release", &release), ("status", &status)];
                    metrics.add("pontoon_balancer_release_answers_total", Kind::Counter, labels, count);
                }
            }
        }
    }
}

fn add_route(metrics: &mut Metrics, route: &Route) {
    let (host, app, counts) = (&route.host, &route.app.name, route.statistics());
    let labels: Labels<'_> = &[("app", app), ("host", host)];
    metrics.add("pontoon_balancer_requests_total", Kind::Counter, labels, counts.requests());
    metrics.add("pontoon_balancer_errors_total", Kind::Counter, labels, counts.errors());
    metrics.add("pontoon_balancer_in_flight", Kind::Gauge, labels, counts.in_flight());
    for (class, count) in (1..).zip(counts.answers()) {
        let status = format!("{class}xx");
        let labels: Labels<'_> = &[("app", app), ("host", host), ("status", &status)];
        metrics.add("pontoon_balancer_answers_total", Kind::Counter, labels, count);
    }
    let Some((buckets, all, sum)) = counts.latency() else { return };
    let mut add = |suffix, labels: Labels<'_>, value: f64| {
        metrics.add_part("pontoon_balancer_first_byte_seconds", suffix, Kind::Histogram, labels, value);
    };
    for (bound, count) in LATENCY_BOUNDS.iter().zip(buckets) {
        add("_bucket", &[("app", app), ("host", host), ("le", &(*bound as f64 / 1e6))], count as f64);
    }
    add("_bucket", &[("app", app), ("host", host), ("le", &"+Inf")], all as f64);
    add("_sum", labels, sum as f64 / 1e6);
    add("_count", labels, all as f64);
}

/// Opens the socket for [`Admin::run`], or reuses an inherited one.
pub(crate) fn listen(address: SocketAddr, inherited: &mut Inherited) -> io::Result<std::net::TcpListener> {
    match inherited.take(Purpose::Admin, address).pop() {
        Some(listener) => Ok(listener),
        None => listen::bind(address, false),
    }
}
