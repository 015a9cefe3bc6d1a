//! Metrics of the whole cluster, for Prometheus: any controller has those of all hosts and servos.

use std::sync::Arc;

use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use http::header::CONTENT_TYPE;
use pontoon_api::problems::Problem;
use pontoon_api::states::MemberRole;
use pontoon_core::State;
use pontoon_kit::metrics::{self, Kind, Labels, Metrics};
use pontoon_model::{CpuMillis, HostState, Pressure, ProcessName, Servo, Timestamp};
use pontoon_proto::ReportedUsage;

use super::problems::ProblemTimes;
use super::status;
use crate::data::replication::describe;
use crate::rest::Api;
use crate::rest::extract::Snapshot;

pub(crate) async fn show(
    Context(api): Context<Api>,
    Context(times): Context<ProblemTimes>,
    Snapshot(state): Snapshot,
) -> Response {
    let (usage, problems) =
        tokio::join!(api.usage.of_all(api.consensus.id(), &api.members.peers), status::problems(&api, &times));
    let leads = api.leadership.borrow().leading;
    let mut all = Metrics::default();
    all.add("pontoon_controller_leads", Kind::Gauge, &[("controller", &api.name)], u8::from(leads));
    all.add("pontoon_controller_applied_index", Kind::Gauge, &[("controller", &api.name)], state.index());
    for Problem { kind, subject, severity, .. } in &problems {
        all.add("pontoon_problem", Kind::Gauge, &[("kind", kind), ("subject", subject), ("severity", severity)], 1);
    }
    add_hosts(&mut all, &state);
    add_apps(&mut all, &state);
    add_replication(&mut all, &state, &usage);
    add_volumes(&mut all, &state, api.cluster.feed.now());
    usage.iter().for_each(|report| add_usage(&mut all, &state, report));
    ([(CONTENT_TYPE, metrics::CONTENT_TYPE)], all.into_text()).into_response()
}

fn add_hosts(all: &mut Metrics, state: &State) {
    for host in state.hosts_that_belong() {
        let labels: Labels<'_> = &[("host", &host.name), ("site", &host.site)];
        all.add("pontoon_host_up", Kind::Gauge, labels, u8::from(host.state == HostState::Up));
        all.add("pontoon_host_memory_reserved_bytes", Kind::Gauge, labels, state.reserved_memory(&host.name).0);
        all.add("pontoon_host_memory_offered_bytes", Kind::Gauge, labels, host.capacity.memory.0);
    }
}

fn add_apps(all: &mut Metrics, state: &State) {
    let web = ProcessName::web();
    for app in state.apps().filter(|app| app.live.is_some()) {
        let labels: Labels<'_> = &[("app", &app.name)];
        // Not those of previews, which take none of the app's own requests.
        let serves = |servo: &&Arc<Servo>| {
            servo.process == web && servo.takes_requests() && state.is_ready(servo) && state.is_live_of(app, servo)
        };
        let ready = state.servos_of(&app.name).filter(serves).count();
        all.add("pontoon_app_servos_ready", Kind::Gauge, labels, ready);
        all.add("pontoon_app_servos_wanted", Kind::Gauge, labels, app.scale_of(&web).count.total());
    }
}

fn add_volumes(all: &mut Metrics, state: &State, now: Timestamp) {
    for row in state.copies() {
        let replica =
            pontoon_core::data::volume_replica::current(state, &row.app).and_then(|replica| replica.synced_at);
        let snapshot = row.copies.snapshots.last().map(|snapshot| snapshot.at);
        for (name, at) in
            [("pontoon_volume_replica_age_seconds", replica), ("pontoon_volume_snapshot_age_seconds", snapshot)]
        {
            at.into_iter().for_each(|at| all.add(name, Kind::Gauge, &[("app", &row.app)], now.since(at).as_secs()));
        }
    }
}

fn add_replication(all: &mut Metrics, state: &State, usage: &[ReportedUsage]) {
    for row in state.replications() {
        let Some(service) = describe::replication(state, &row.app, usage) else { continue };
        let labels: Labels<'_> = &[("app", &row.app)];
        all.add("pontoon_service_serving", Kind::Gauge, labels, u8::from(service.serving));
        all.add("pontoon_service_failover_possible", Kind::Gauge, labels, u8::from(service.failover_possible));
        for member in service.members {
            let labels: Labels<'_> = &[("app", &row.app), ("member", &member.id), ("host", &member.host)];
            all.add("pontoon_member_primary", Kind::Gauge, labels, u8::from(member.role == MemberRole::Primary));
            if let Some(lag) = member.lag_bytes {
                all.add("pontoon_member_lag_bytes", Kind::Gauge, labels, lag);
            }
        }
    }
}

fn add_usage(all: &mut Metrics, state: &State, report: &ReportedUsage) {
    let Some(host) = state.host(&report.host) else { return };
    let (usage, labels): (_, Labels<'_>) = (&report.usage, &[("host", &host.name), ("site", &host.site)]);
    all.add("pontoon_host_cpu_used_cores", Kind::Gauge, labels, cores(usage.cpu));
    all.add("pontoon_host_cpu_cores", Kind::Gauge, labels, usage.cores);
    all.add("pontoon_host_memory_used_bytes", Kind::Gauge, labels, usage.memory.0);
    all.add("pontoon_host_memory_bytes", Kind::Gauge, labels, usage.memory_total.0);
    all.add("pontoon_host_disk_free_bytes", Kind::Gauge, labels, usage.disk_free.0);
    all.add("pontoon_host_disk_bytes", Kind::Gauge, labels, usage.disk_total.0);
    if let Some(Pressure { cpu, memory, io }) = usage.pressure {
        for (resource, percent) in [("cpu", cpu), ("memory", memory), ("io", io)] {
            let labels: Labels<'_> = &[("host", &host.name), ("site", &host.site), ("resource", &resource)];
            all.add("pontoon_host_pressure_ratio", Kind::Gauge, labels, f64::from(percent) / 100.0);
        }
    }
    for used in &usage.servos {
        let Some(servo) = state.servo(used.servo) else { continue };
        let labels: Labels<'_> =
            &[("app", &servo.app), ("process", &servo.process), ("servo", &servo.id), ("host", &host.name)];
        all.add("pontoon_servo_cpu_used_cores", Kind::Gauge, labels, cores(used.cpu));
        all.add("pontoon_servo_memory_used_bytes", Kind::Gauge, labels, used.memory.0);
        all.add("pontoon_servo_memory_limit_bytes", Kind::Gauge, labels, servo.size.memory.0);
        all.add("pontoon_servo_restarts_total", Kind::Counter, labels, servo.restarts);
    }
}

fn cores(cpu: CpuMillis) -> f64 {
    f64::from(cpu.0) / 1000.0
}
