//! What hosts and servos use.

use axum::extract::State as Context;
use pontoon_api::observability::usage::{HostUsage, ServoUsage, Usage};
use pontoon_model::HostState;

use crate::apps::unkept::unkept_in;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::extract::{Json, Snapshot};

pub(crate) async fn show(Context(api): Context<Api>, caller: Caller, Snapshot(state): Snapshot) -> Json<Usage> {
    let mut shown = Usage::default();
    for report in api.usage.of_all(api.consensus.id(), &api.members.peers).await {
        // The last report of a lost host is out of date.
        let host = state.host(&report.host).filter(|host| host.state != HostState::Lost);
        let (Some(host), usage) = (host, report.usage) else { continue };
        shown.unkept_files.extend(unkept_in(&state, &usage).filter(|files| caller.can_read(&files.app)));
        if caller.can_read_all() {
            shown.hosts.push(HostUsage {
                host: host.name.clone(),
                site: host.site.clone(),
                cpu: usage.cpu,
                cores: usage.cores,
                memory: usage.memory,
                memory_total: usage.memory_total,
                disk_free: usage.disk_free,
                disk_total: usage.disk_total,
                pressure: usage.pressure,
            });
        }
        for used in usage.servos {
            let Some(servo) = state.servo(used.servo).filter(|servo| caller.can_read(&servo.app)) else { continue };
            shown.servos.push(ServoUsage {
                servo: servo.id,
                app: servo.app.clone(),
                process: servo.process.clone(),
                host: host.name.clone(),
                cpu: used.cpu,
                memory: used.memory,
                memory_limit: servo.size.memory,
                restarts: servo.restarts,
                received: used.received,
                sent: used.sent,
            });
        }
    }
    Json(shown)
}
