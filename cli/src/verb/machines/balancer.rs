//! `pontoon balancer`: lists the balancers, or runs one.

use clap::{Args, Subcommand};
use pontoon_api::{Balancer, call};

#[cfg(feature = "server")]
use super::roles;
use crate::args::GlobalArgs;
use crate::output::{self, or_none, table};
use crate::session::Session;

/// Either the options to run a balancer, or a subcommand.
#[derive(Debug, Args)]
#[cfg_attr(feature = "server", command(args_conflicts_with_subcommands = true))]
#[cfg_attr(not(feature = "server"), command(arg_required_else_help = true))]
pub struct BalancerArgs {
    #[cfg(feature = "server")]
    #[command(flatten)]
    role: crate::role::RoleArgs,
    /// Only accepted to be refused with an explanation.
    #[cfg(not(feature = "server"))]
    #[arg(long, hide = true)]
    config: Option<String>,
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the balancers
    List,
    #[cfg(feature = "server")]
    #[command(flatten)]
    Server(roles::BalancerVerb),
    /// Needs the full Pontoon; this binary is only the client
    #[cfg(not(feature = "server"))]
    #[command(name = "join", alias = "reload", hide = true)]
    ServerOnly(crate::args::ServerOnly),
}

pub fn run(args: BalancerArgs, global: &GlobalArgs) -> anyhow::Result<()> {
    #[cfg(not(feature = "server"))]
    if args.config.is_some() {
        return Err(crate::error::only_the_client());
    }
    match args.verb {
        Some(Verb::List) => Session::run(global, list),
        #[cfg(feature = "server")]
        Some(Verb::Server(verb)) => roles::change_balancer(verb, global.output),
        #[cfg(feature = "server")]
        None => roles::balancer(&args.role),
        #[cfg(not(feature = "server"))]
        Some(Verb::ServerOnly(_)) | None => Err(crate::error::only_the_client()),
    }
}

pub async fn list(session: &Session) -> anyhow::Result<()> {
    Ok(output::print(session.format, &session.client.send(call::list_balancers()).await?, |all| rows(all))?)
}

fn rows(balancers: &[Balancer]) -> String {
    let row = |one: &Balancer| {
        let (name, site) = (one.name.to_string(), one.site.to_string());
        let state = one.connected.map(|connected| if connected { "up" } else { "disconnected" });
        [name, site, one.listen.clone(), or_none(one.peer.as_ref()), or_none(one.applied), or_none(state)]
    };
    table(["NAME", "SITE", "LISTEN", "PEER", "APPLIED", "STATE"], balancers.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn balancers_show_the_routes_they_have() {
        let balancer = Balancer {
            name: "balancer-east".parse().unwrap(),
            site: "dev.east".parse().unwrap(),
            listen: "127.0.0.1:8000".into(),
            applied: Some(42),
            peer: Some("127.0.0.1:7720".into()),
            connected: Some(false),
        };
        expect![[r#"
            NAME            SITE       LISTEN           PEER             APPLIED   STATE
            balancer-east   dev.east   127.0.0.1:8000   127.0.0.1:7720   42        disconnected"#]]
        .assert_eq(&rows(&[balancer]));
    }
}
