//! `pontoon top`: what hosts and servos use.

use std::cmp::Reverse;

use clap::Args;
use pontoon_api::call;
use pontoon_api::observability::usage::{HostUsage, ServoUsage, Usage};
use pontoon_model::{AppName, MemoryBytes, Pressure};

use crate::output::{self, or_none, table};
use crate::session::Session;

#[derive(Debug, Args)]
pub struct TopArgs {
    /// Show only the servos of this app
    #[arg(short, long)]
    pub app: Option<AppName>,
}

pub async fn run(session: &Session, args: TopArgs) -> anyhow::Result<()> {
    let mut usage = session.client.send(call::show_usage()).await?;
    if let Some(app) = &args.app {
        // Says if there is no such app.
        session.client.send(call::show_app(app)).await?;
        usage.hosts.clear();
        usage.servos.retain(|servo| servo.app == *app);
    }
    usage.servos.sort_by_key(|servo| (Reverse(servo.cpu), Reverse(servo.memory), servo.servo));
    Ok(output::print(session.format, &usage, show)?)
}

fn show(usage: &Usage) -> String {
    let hosts =
        table(["HOST", "SITE", "CPU", "MEMORY", "DISK", "WAITS FOR CPU/MEMORY/DISK"], usage.hosts.iter().map(host));
    let servos = usage.servos.iter().map(servo);
    let servos = table(["SERVO", "APP", "PROCESS", "HOST", "CPU", "MEMORY", "RECEIVED", "SENT", "RESTARTS"], servos);
    if usage.hosts.is_empty() { servos } else { format!("{hosts}\n\n{servos}") }
}

fn host(host: &HostUsage) -> [String; 6] {
    let disk = host.disk_total.saturating_sub(host.disk_free);
    [
        host.host.to_string(),
        host.site.to_string(),
        format!("{}/{}.0", host.cpu, host.cores),
        part(host.memory, host.memory_total),
        part(disk, host.disk_total),
        or_none(host.pressure.map(|Pressure { cpu, memory, io }| format!("{cpu}/{memory}/{io}%"))),
    ]
}

fn servo(servo: &ServoUsage) -> [String; 9] {
    let rate = |bytes: Option<u64>| bytes.map_or_else(|| "-".to_owned(), |bytes| format!("{}/s", MemoryBytes(bytes)));
    [
        servo.servo.to_string(),
        servo.app.to_string(),
        servo.process.to_string(),
        servo.host.to_string(),
        servo.cpu.to_string(),
        part(servo.memory, servo.memory_limit),
        rate(servo.received),
        rate(servo.sent),
        servo.restarts.to_string(),
    ]
}

fn part(used: MemoryBytes, whole: MemoryBytes) -> String {
    format!("{used}/{whole} ({}%)", used.0 * 100 / whole.0.max(1))
}
