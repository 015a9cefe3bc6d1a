//! `pontoon machine network`: who reaches whom.

use pontoon_api::call;
use pontoon_api::machines::network::{Network, NetworkMachine, NetworkPath};
use pontoon_api::states::NetworkWay;
use pontoon_model::MachineRole;

use crate::output::{self, table};
use crate::session::Session;

pub async fn run(session: &Session) -> anyhow::Result<()> {
    Ok(output::print(session.format, &session.client.send(call::show_network()).await?, text)?)
}

fn text(network: &Network) -> String {
    // One row for all controllers that a host or balancer dials.
    let is_to_controllers =
        |path: &NetworkPath| path.from.role != path.to.role && path.to.role == MachineRole::Controller;
    let rows =
        network.paths.chunk_by(|one, next| one.from == next.from && is_to_controllers(one) && is_to_controllers(next));
    let mut parts = vec![match network.paths.is_empty() {
        true => "no machine has reported a path yet".to_owned(),
        false => table(["FROM", "SITE", "TO", "WAY", "ROUND TRIP"], rows.map(row)),
    }];
    if !network.silent.is_empty() {
        let names: Vec<_> =
            network.silent.iter().map(|machine| format!("{} {}", kind(machine), machine.name)).collect();
        parts.push(format!(
            "no report from {}: down, cut off from the controllers, or not upgraded yet",
            names.join(", ")
        ));
    }
    parts.join("\n\n")
}

fn row(paths: &[NetworkPath]) -> [String; 5] {
    let NetworkPath { from, to, way, via, .. } = &paths[0];
    let way = match (way, via) {
        (_, Some(via)) => format!("relayed by {via}"),
        (NetworkWay::Reverse, _) => format!("direct, opened by {}", to.name),
        (NetworkWay::Plain, _) if from.site == to.site => "direct, plain text within the site".to_owned(),
        (NetworkWay::Plain, _) => "direct, NOT ENCRYPTED".to_owned(),
        (way, _) => way.to_string(),
    };
    let names: Vec<_> = paths.iter().map(|path| path.to.name.as_str()).collect();
    let times: Vec<_> =
        paths.iter().map(|path| path.round_trip_ms.map_or("-".to_owned(), |ms| format!("{ms:.1}"))).collect();
    let unit = if paths.iter().any(|path| path.round_trip_ms.is_some()) { " ms" } else { "" };
    let to = format!("{}{} {}", kind(to), if names.len() > 1 { "s" } else { "" }, names.join(", "));
    [format!("{} {}", kind(from), from.name), from.site.to_string(), to, way, times.join(", ") + unit]
}

fn kind(machine: &NetworkMachine) -> &'static str {
    if machine.role == MachineRole::Agent { "host" } else { machine.role.label() }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_model::MachineRole::{Agent, Balancer, Controller};

    use super::*;

    #[test]
    fn each_way_is_named_and_the_controllers_of_a_host_share_a_row() {
        let machine = |role, name: &str| NetworkMachine {
            role,
            name: name.into(),
            site: format!("site-{name}").parse().unwrap(),
        };
        let path = |(from_role, from), (to_role, to), way: &str, ms: Option<f64>| NetworkPath {
            from: machine(from_role, from),
            to: machine(to_role, to),
            way: way.into(),
            via: (way == "relayed").then(|| "a".to_owned()),
            round_trip_ms: ms,
        };
        let paths = vec![
            path((Controller, "a"), (Controller, "b"), "reverse", Some(12.34)),
            path((Controller, "a"), (Controller, "c"), "unreachable", None),
            path((Agent, "b"), (Controller, "a"), "direct", Some(12.0)),
            path((Agent, "b"), (Controller, "b"), "direct", Some(0.21)),
            path((Balancer, "b"), (Agent, "b"), "plain", Some(0.1)),
            path((Balancer, "b"), (Agent, "d"), "plain", Some(9.0)),
            path((Balancer, "b"), (Balancer, "c"), "relayed", Some(31.0)),
        ];
        expect![[r#"
            FROM           SITE     TO                 WAY                                  ROUND TRIP
            controller a   site-a   controller b       direct, opened by b                  12.3 ms
            controller a   site-a   controller c       unreachable                          -
            host b         site-b   controllers a, b   direct                               12.0, 0.2 ms
            balancer b     site-b   host b             direct, plain text within the site   0.1 ms
            balancer b     site-b   host d             direct, NOT ENCRYPTED                9.0 ms
            balancer b     site-b   balancer c         relayed by a                         31.0 ms

            no report from host c: down, cut off from the controllers, or not upgraded yet"#]]
        .assert_eq(&text(&Network { paths, silent: vec![machine(Agent, "c")], needed_controllers: Vec::new() }));
    }
}
