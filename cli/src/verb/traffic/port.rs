//! `pontoon port`: balancer ports for TCP processes.

use std::ops::RangeInclusive;
use std::time::Duration;

use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::query::AppQuery;
use pontoon_api::traffic::ports::{AddPort, Port, PortAt};
use pontoon_model::{AppName, PortSettings, ProcessName, ProxyHeader};

use crate::args::{AppArg, Format, parse_duration};
use crate::error::Usage;
use crate::output::{self, age, table};
use crate::scale;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Expose a TCP process on a port of every balancer, or change the port's settings
    #[command(visible_alias = "add")]
    Create(CreateArgs),
    /// Close a port on all balancers
    Remove {
        /// Port to close
        port: u16,
    },
    /// List the ports of all apps, or of one, and how many balancers listen on them
    #[command(mut_arg("app", |app| app.help("List only the ports of this app")))]
    List {
        #[command(flatten)]
        app: AppArg,
    },
}

/// Arguments of `port create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Name of the app
    pub app: AppName,
    /// Process type to expose: tcp, or tcp-NAME
    #[arg(long, value_name = "NAME", default_value = "tcp")]
    pub process: ProcessName,
    /// Port to open [default: a free one of the controllers' range, 10000 to 10999]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// Send the client's address to servos with this version of the PROXY protocol: v1 or v2
    #[arg(long, value_name = "VERSION", default_value = "off")]
    pub proxy_protocol: ProxyHeader,
    /// Close connections that were idle for this long, e.g. 10m [default: never]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub idle: Option<Duration>,
    /// Maximum number of concurrent connections per balancer
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(connections()))]
    pub connections: u32,
}

fn connections() -> RangeInclusive<i64> {
    let (least, most) = PortSettings::CONNECTIONS.into_inner();
    least.into()..=most.into()
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Create(args) => add(session, args).await,
        Verb::Remove { port } => {
            let ports = session.client.send(call::list_ports(&AppQuery::ALL)).await?;
            let row = ports.iter().find(|row| row.port == port);
            let row =
                row.ok_or_else(|| anyhow::anyhow!("no app has port {port}; `pontoon port list` shows all ports"))?;
            let changed = session.client.send(call::remove_port(&row.app, port)).await?;
            let message = format!("port {port} no longer forwards to {} of {}", row.process, row.app);
            Ok(output::print(session.format, &changed, |_| message)?)
        }
        Verb::List { app } => {
            let ports = session.client.send(call::list_ports(&AppQuery { app: app.app.clone() })).await?;
            Ok(output::print(session.format, &ports, |all| list(all))?)
        }
    }
}

async fn add(session: &Session, args: CreateArgs) -> anyhow::Result<()> {
    let idle = args.idle.unwrap_or_default().as_millis();
    let idle_ms = u32::try_from(idle).map_err(|_| Usage("--idle must be at most 24h".into()))?;
    let request = AddPort {
        process: Some(args.process.clone()),
        port: args.port,
        proxy_protocol: args.proxy_protocol,
        idle_ms,
        connections: Some(args.connections),
    };
    let port = session.client.send(call::add_port(&args.app, &request)).await?;
    output::print(session.format, &port, |row| {
        format!("{} of {} is exposed on port {} of every balancer", row.process, row.app, row.port)
    })?;
    if session.format == Format::Table {
        let app = session.client.send(call::show_app(&args.app)).await?;
        if app.live.is_some() && app.scale.get(&args.process).is_none_or(|scale| scale::total(scale) == 0) {
            output::note(&format!(
                "it has no servos yet, as {0} is scaled to 0; `pontoon scale {0}=1 --app {1}` starts one",
                args.process, args.app
            ));
        }
    }
    Ok(())
}

fn list(ports: &[Port]) -> String {
    let row = |one: &Port| {
        [
            one.port.to_string(),
            one.app.to_string(),
            one.process.to_string(),
            listening(&one.balancers),
            one.proxy_protocol.to_string(),
            one.connections.to_string(),
            age(one.added_at),
        ]
    };
    let head = ["PORT", "APP", "PROCESS", "BALANCERS", "PROXY", "CONNECTIONS", "AGE"];
    let problems = ports.iter().flat_map(|port| &port.balancers).filter_map(|at| {
        let problem = at.problem.as_ref()?;
        Some(format!("{}: {problem}\n", at.balancer))
    });
    let problems: String = problems.collect();
    match problems.is_empty() {
        true => table(head, ports.iter().map(row)),
        false => format!("{}\n\n{}", table(head, ports.iter().map(row)).trim_end(), problems.trim_end()),
    }
}

/// How many balancers listen, of those that have reported.
fn listening(balancers: &[PortAt]) -> String {
    let listening = balancers.iter().filter(|at| at.listening).count();
    match balancers.len() {
        0 => "-".to_owned(),
        all => format!("{listening} of {all}"),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn the_list_shows_why_a_balancer_does_not_listen() {
        let port = |port, balancers| Port {
            port,
            app: "mq".parse().unwrap(),
            process: ProcessName::tcp(),
            proxy_protocol: ProxyHeader::Off,
            idle_ms: 0,
            connections: 1_000,
            added_at: u64::MAX,
            balancers,
        };
        let status = |balancer: &str, problem: Option<&str>| PortAt {
            balancer: balancer.parse().unwrap(),
            listening: problem.is_none(),
            problem: problem.map(str::to_owned),
        };
        let all = [
            port(1883, vec![status("lb-1", None), status("lb-2", Some("cannot listen on 0.0.0.0:1883: in use"))]),
            port(10_000, vec![]),
        ];
        expect![[r#"
            PORT    APP   PROCESS   BALANCERS   PROXY   CONNECTIONS   AGE
            1883    mq    tcp       1 of 2      off     1000          0s
            10000   mq    tcp       -           off     1000          0s

            lb-2: cannot listen on 0.0.0.0:1883: in use"#]]
        .assert_eq(&list(&all));
    }
}
