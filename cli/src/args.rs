//! The command line: global options, all subcommands, and parsers of shared values.

use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use pontoon_model::AppName;

use crate::verb;

/// Below the help of `pontoon` itself: how to get a cluster.
#[cfg(feature = "server")]
const FIRST_STEP: &str = "To start, run `pontoon dev`: it runs a whole cluster on this machine, in one process.";
/// Below the help of `pontoon` itself: how to get a cluster.
#[cfg(not(feature = "server"))]
const FIRST_STEP: &str =
    "This binary is only the client. To start, log in to a running cluster with `pontoon login URL`.";

/// Run applications on your own machines
#[derive(Debug, Parser)]
#[command(name = "pontoon", version, max_term_width = 100)]
#[command(after_help = FIRST_STEP)]
pub struct Cli {
    /// Output format: table or json
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table, hide_possible_values = true)]
    pub output: Format,
    /// Use this context from `pontoon context list` instead of the current one
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
    #[command(subcommand)]
    pub command: Command,
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people
    Table,
    /// For programs: the response of the REST API
    Json,
}

/// The option `--app`, for commands about one app.
#[derive(Debug, Clone, Default, Args)]
pub struct AppArg {
    /// Name of the app [default: the name in ./pontoon.toml]
    #[arg(short, long, value_name = "NAME")]
    pub app: Option<AppName>,
}

/// The option `--no-wait`, for commands that start a deployment.
#[derive(Debug, Clone, Default, Args)]
pub struct WaitArg {
    /// Return immediately instead of waiting until the change has taken effect
    #[arg(long)]
    pub no_wait: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, show or destroy apps
    #[command(subcommand)]
    App(verb::app::Verb),
    /// Build an app from a directory and deploy it
    Deploy(Box<verb::deploy::DeployArgs>),
    /// Deploy with `git push`
    #[command(subcommand)]
    Git(verb::git::Verb),
    /// Log in to registries with private images
    #[command(subcommand)]
    Registry(verb::registry::Verb),
    /// List an app's deployments, or cancel one
    Deployments(verb::deployments::DeploymentsArgs),
    /// List or run commands that run on a schedule
    #[command(subcommand)]
    Cron(verb::cron::Verb),
    /// List builds, cancel one, or show its log
    Builds(verb::builds::BuildsArgs),
    /// List an app's releases, newest first
    Releases(AppArg),
    /// Roll back to an earlier release
    Rollback(verb::rollback::RollbackArgs),
    /// Send a share of an app's requests to another release
    #[command(subcommand)]
    Canary(verb::canary::Canary),
    /// Run a release beside the live one, at its own host name
    #[command(subcommand)]
    Preview(verb::canary::Preview),
    /// Make a preview or canary the live release
    Promote(verb::canary::PromoteArgs),
    /// List an app's servos, or show one
    Ps(verb::ps::PsArgs),
    /// Print the logs of an app's servos
    Logs(verb::logs::LogsArgs),
    /// Show or change the number, sites and size of an app's servos
    Scale(verb::scale::ScaleArgs),
    /// Show or change an app's environment variables
    #[command(subcommand)]
    Env(verb::env::Verb),
    /// List or change an app's labels
    Label(verb::label::LabelArgs),
    /// Add, remove or list the domains of apps
    #[command(subcommand)]
    Domain(verb::domain::Verb),
    /// Show or change an app's traffic settings, such as timeouts, retries and limits
    #[command(subcommand)]
    Http(verb::http::Verb),
    /// Redirect between example.org and www.example.org, or protect an app with a password
    #[command(subcommand)]
    Access(verb::access::Verb),
    /// Turn an app's maintenance page on or off
    Maintenance(verb::http::MaintenanceArgs),
    /// Expose TCP processes on balancer ports
    #[command(subcommand)]
    Port(verb::port::Verb),
    /// Upload, list or remove certificates for HTTPS
    #[command(subcommand)]
    Cert(verb::cert::Verb),
    /// Order and renew certificates automatically (ACME, e.g. Let's Encrypt)
    #[command(subcommand)]
    Acme(verb::acme::Verb),
    /// Run a one-off command in a new servo of the live release
    Run(verb::run::RunArgs),
    /// Run a command in a running servo, for example a shell
    Exec(verb::exec::ExecArgs),
    /// Replace an app's servos with new ones of the same release
    Restart(verb::restart::RestartArgs),
    /// Print changes in the cluster as they happen
    Events(verb::events::EventsArgs),
    /// Show what hosts and servos use: CPU, memory, disk and network
    Top(verb::top::TopArgs),
    /// Show what an app or a host did and used earlier
    History(verb::history::HistoryArgs),
    /// Send deployments, lost hosts and other events to URLs
    #[command(subcommand)]
    Webhook(verb::webhook::Verb),
    /// Send the output of apps to log servers
    #[command(subcommand)]
    LogDrain(verb::log_drain::Verb),
    /// Let the number of an app's servos follow its load
    #[command(subcommand)]
    Autoscale(verb::autoscale::Verb),
    /// Rent machines at EC2, DigitalOcean or Hetzner, and give them back
    #[command(subcommand)]
    Pool(verb::pool::Verb),
    /// List, snapshot, restore, move or remove the volumes of apps
    #[command(subcommand)]
    Volume(verb::volume::Verb),
    /// Create databases, attach them to apps, back them up and restore them
    #[command(subcommand)]
    Service(verb::service::Verb),
    /// Let an app reach another one at an internal name
    #[command(subcommand)]
    Link(verb::link::Verb),
    /// Create, list or revoke API tokens and join tokens
    #[command(subcommand)]
    Token(verb::token::Verb),
    /// Show the audit log: who changed what, and when
    Audit(verb::audit::AuditArgs),
    /// Back up the cluster's state to an encrypted file
    Backup(verb::backup::BackupArgs),
    /// Let the cluster make backups of itself, in a folder or an S3-compatible store
    #[command(subcommand)]
    Backups(verb::backups::Verb),
    /// Log in to a cluster and save its address and token
    Login(verb::login::LoginArgs),
    /// Remove a cluster's saved address and token
    Logout(verb::login::LogoutArgs),
    /// List, select or remove saved clusters
    #[command(subcommand)]
    Context(verb::context::Verb),
    /// List the hosts
    Hosts,
    /// Empty a host before you work on it, or remove it
    #[command(subcommand)]
    Host(verb::host::Verb),
    /// List the controllers
    Controllers(verb::controllers::ControllersArgs),
    /// List the balancers
    Balancers,
    /// List all machines of the cluster and their certificates
    Machines,
    /// Revoke a machine's certificate, which shuts it out of the cluster
    Revoke(verb::machines::RevokeArgs),
    /// Show or rotate the cluster's certificate authority
    #[command(subcommand)]
    Ca(verb::ca::Verb),
    /// List all routes: host names, the servos behind them, and their load
    Routes,
    /// Show an app's request rate, response statuses and latency
    Requests(verb::requests::RequestsArgs),
    /// Print an app's requests as they are answered, until Ctrl-C
    TailRequests(verb::requests::TailArgs),
    /// Show the status of the cluster
    Status,
    /// Print a link that signs a browser in to the dashboard
    Dashboard(verb::dashboard::DashboardArgs),
    /// Install another version of Pontoon on all machines, or check whether that can be done
    Upgrade(verb::upgrade::UpgradeArgs),
    #[cfg_attr(feature = "server", doc = "Run a controller, or add, remove and recover controllers")]
    #[cfg_attr(not(feature = "server"), doc = "Remove or promote controllers, or transfer leadership")]
    Controller(verb::controller::ControllerArgs),
    /// Commands that run or set up a part of a cluster.
    #[cfg(feature = "server")]
    #[command(flatten)]
    Server(crate::server::Command),
    /// Commands that the client-only binary lacks: hidden, and refused with an explanation.
    #[cfg(not(feature = "server"))]
    #[command(name = "dev", aliases = ["agent", "balancer", "images", "restore"], hide = true, disable_help_flag = true)]
    ServerOnly(ServerOnly),
    /// Print the version
    Version,
    /// Print the completion script for a shell
    Completions(verb::completions::CompletionsArgs),
}

/// Accepts any arguments after a command that the client-only binary lacks.
#[cfg(not(feature = "server"))]
#[derive(Debug, Args)]
pub struct ServerOnly {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub ignored: Vec<std::ffi::OsString>,
}

/// Parses a duration: `90s`, `45m`, `12h`, `30d`, `2w`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let invalid = || format!("{text:?} is not a time; write for example 12h or 30d");
    let (number, unit) = text.split_at_checked(text.len().saturating_sub(1)).ok_or_else(invalid)?;
    let seconds = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        "d" => 86_400,
        "w" => 7 * 86_400,
        _ => return Err(invalid()),
    };
    let digits = !number.is_empty() && number.bytes().all(|c| c.is_ascii_digit());
    let number: u64 = digits.then(|| number.parse().ok()).flatten().ok_or_else(invalid)?;
    number.checked_mul(seconds).map(Duration::from_secs).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use clap::error::ErrorKind;

    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(std::iter::once("pontoon").chain(line.split_whitespace()))
    }

    #[test]
    fn the_clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn valid_command_lines_are_parsed() {
        for line in [
            "app create guestbook",
            "app list -o json",
            "app destroy guestbook --yes",
            "app show --app guestbook",
            "deploy",
            "deploy examples/guestbook --app guestbook",
            "deploy guestbook.zip -a guestbook",
            "git remote",
            "git remote production --app guestbook",
            "releases -a guestbook",
            "rollback",
            "rollback v2",
            "rollback 2 --no-wait",
            "rollback 1.1.0 --keep-env",
            "ps",
            "ps s12 -a shop",
            "logs -f --tail 20",
            "scale 3 --memory 256M --cpu 0.5",
            "scale web=2 worker=1 --site home.attic=1 --site do.nyc3=2",
            "scale --memory 1G",
            "env set A=1 B=x=y",
            "env set A=1 --stage",
            "backups set s3://mine/home --endpoint https://s3.a.example --every 12h --bundles",
            "backups now",
            "log-drain add papertrail syslog+tls://logs.a.example:6514 -a shop --requests",
            "autoscale set --max 9 --requests 20 --at-least mon-fri=6 -a shop",
            "autoscale report queue=7 -a shop",
            "pool create p --provider ec2 --site ec2 --region eu-central-1 --type t3.small --image ami-1 --max 3 --option subnet=s",
            "pool resize p --min 1",
            "webhook add ops https://a.example/x --event host.lost --event host.back",
            "webhook add shop https://a.example/x -a shop",
            "webhook list",
            "webhook test ops",
            "deploy --preview --env A=1 --with worker --with clock=2",
            "deploy --canary 5,20%,50%",
            "run --release v7 bash",
            "host drain pi1 --timeout 5m",
            "host undrain pi1",
            "top",
            "top -a shop",
            "history",
            "history --host pi1 --since 30d --lines 60",
            "host remove pi1",
            "host balance",
            "host label pi1 disk=ssd old-",
            "app limit shop --servos 10 --memory 4G",
            "app limit --none",
            "env import .env",
            "env import - --app guestbook --no-wait",
            "env import --as TLS_KEY key.pem",
            "env unset A B",
            "env list --show",
            "env get A",
            "domain add shop.example.org --app guestbook",
            "domain remove *.example.org/shop -a guestbook",
            "domain list",
            "domain list --app guestbook",
            "http show guestbook",
            "http set guestbook affinity=on hold=10s body=10MiB",
            "maintenance on",
            "maintenance off --app guestbook",
            "deploy . --preview",
            "deploy --canary 10% --servos 2",
            "canary start v2 --share 10% --servos 2 --app shop",
            "canary set 50",
            "canary status",
            "canary promote --no-wait",
            "canary stop -a shop",
            "preview start 3",
            "preview list -o json",
            "preview stop v3",
            "promote",
            "promote v3 --app shop",
            "promote 1.1.0-rc1 --as 1.1.0",
            "deploy --preview --version 1.1.0-rc1",
            "deploy --canary auto",
            "port add mq",
            "port add mq --process tcp-mqtt --port 1883 --proxy-protocol v2 --idle 10m --connections 50",
            "port list",
            "port list --app mq -o json",
            "port remove 1883",
            "cert add chain.pem key.pem",
            "cert list -o json",
            "cert remove 0a1b2c",
            "acme set --email you@example.org --agree-tos",
            "acme set --email you@example.org --staging --except a.example.org --except b.example.org --agree-tos",
            "acme set --email a@b.c --directory https://a/dir --ca-file ca.pem --eab-kid k --eab-hmac @f --agree-tos",
            "acme show -o json",
            "acme retry",
            "acme retry shop.example.org",
            "acme off",
            "balancer join 10.0.0.5:7710 --token T --listen-tls 0.0.0.0:443",
            "balancer reload --config /etc/pontoon/balancer.toml",
            "tail-requests guestbook --status 5xx",
            "requests guestbook -o json",
            "label guestbook",
            "label guestbook team=blue note= old-",
            "run -- python manage.py migrate --no-input",
            "run ls -l",
            "run --detach python manage.py migrate",
            "run --no-input -a shop ls",
            "exec bash",
            "exec -a shop s12 -- ls -l",
            "restart",
            "restart s12 -a shop",
            "events",
            "events --from 12 -o json",
            "token create --scope read",
            "token create --scope deploy:shop --scope read --ttl 30d --name CI",
            "token list",
            "token list --join",
            "token create --role agent --site home.attic --uses 3 --ttl 2h",
            "token revoke 0a1b2c3d4e5f",
            "token revoke t7",
            "audit --since 1h -n 20 -o json",
            "audit --since 30d --until 7d --all -o json",
            "backup today.age --bundles --passphrase-file p",
            "restore today.age --data-dir /tmp/c --name north --advertise 10.0.0.5",
            "login http://127.0.0.1:7700 --token-stdin --name home",
            "login https://10.0.0.5:7700 --ca ca.pem",
            "logout",
            "logout home",
            "context list",
            "context use home",
            "context remove home",
            "status --context home",
            "hosts",
            "controllers",
            "controllers --wide",
            "balancers",
            "routes",
            "status --output json",
            "dev --runtime process --port 9000 --data-dir /tmp/x",
            "dev --deploy .",
            "controller --config c.toml",
            "controller --config c.toml --check",
            "controller recover --from-this-copy --config c.toml --yes",
            "controller fingerprint --data-dir /tmp/c",
            "controller reconnect 10.0.0.5 10.0.0.6:7710 --config c.toml",
            "controller remove north",
            "controller remove north --force",
            "controller promote north -o json",
            "controller transfer-leader",
            "controller transfer-leader north",
            "agent --config a.toml",
            "balancer --config b.toml",
            "agent join 10.0.0.5:7710 --token T --name a --site home --memory 2G",
            "balancer join c1.example.org:7710 --token T --listen 0.0.0.0:8080",
            "machines",
            "upgrade --check",
            "revoke agent attic-1",
            "ca status",
            "ca rotate",
            "ca retire --force",
            "images build --runtime python --runtime node",
            "version",
            "completions bash",
        ] {
            assert!(parse(line).is_ok(), "{line}: {}", parse(line).unwrap_err());
        }
    }

    #[test]
    fn invalid_command_lines_are_refused_with_exit_code_2() {
        for line in [
            "",
            "app",
            "app create",
            "app create My_App",
            "rollback latest",
            "scale -- -1",
            "scale web=two",
            "scale 3 --memory much",
            "scale 3 --site home.attic",
            "env set",
            "env set A",
            "env set =x",
            "env import",
            "env import --as A",
            "domain",
            "domain add",
            "http show",
            "http set guestbook",
            "maintenance",
            "maintenance maybe",
            "deploy --preview --canary 10%",
            "deploy --canary 100%",
            "deploy --servos 2",
            "canary start v2",
            "canary start --share 10%",
            "canary set",
            "canary set 0%",
            "preview start",
            "promote latest",
            "port add",
            "port add mq --port 0",
            "port add mq --port 65536",
            "port add mq --proxy-protocol v3",
            "port remove",
            "cert add chain.pem",
            "cert remove",
            "acme",
            "acme set --agree-tos",
            "acme set --email a@b.c --staging --directory https://a/dir --agree-tos",
            "acme set --email a@b.c --eab-kid k --agree-tos",
            "label",
            "label guestbook team",
            "label guestbook =x",
            "label guestbook -team",
            "run",
            "run --detach --no-input ls",
            "deploy --env A=1",
            "deploy --preview --with worker=0",
            "env set A=1 --stage --no-wait",
            "exec",
            "controller --check",
            "controller init --cluster=",
            "controller init --advertise 0.0.0.0",
            "balancer reload --config b.toml --check",
            "agent --config a.toml join 10.0.0.5:7710 --token T",
            "agent join 10.0.0.5:7710",
            "token create",
            "token create --role agent --scope read",
            "token create --scope read --uses 2",
            "token create --role king",
            "token create --role agent --uses 0",
            "login https://a --fingerprint zz",
            "revoke king x",
            "revoke agent",
            "ca",
            "controller remove",
            "controller recover --config c.toml",
            "controller reconnect --config c.toml",
            "controller --config c.toml promote north",
            "dev --runtime podman",
            "status -o yaml",
            "token create",
            "token create --scope write",
            "token create --scope read --ttl long",
            "token revoke seven",
            "audit --since yesterday",
            "audit -n 1001",
            "audit --all -n 5",
            "backup",
            "restore",
            "login",
            "login https://a --ca x --fingerprint y",
            "context use",
        ] {
            let error = parse(line).expect_err(line);
            assert_eq!(error.exit_code(), 2, "{line}");
            assert_ne!(error.kind(), ErrorKind::DisplayHelp, "{line}");
        }
    }

    #[test]
    fn times_are_a_number_and_a_unit() {
        for (text, seconds) in [("90s", 90), ("45m", 2_700), ("12h", 43_200), ("30d", 2_592_000), ("2w", 1_209_600)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for bad in ["", "s", "30", "1.5h", "-1d", "1y", "1é", "99999999999999999w"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }
}
