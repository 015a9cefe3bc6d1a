//! `pontoon pool`: cloud pools, whose machines the cluster launches and terminates.

use clap::{Args, Subcommand, ValueEnum};
use pontoon_api::call;
use pontoon_api::scaling::pools::{Pool, PutPool};
use pontoon_model::{CollectMap, MachineStage, MachineTemplate, Provider, SiteName};

use crate::aws;
use crate::error::Usage;
use crate::output::{self, age, table};
use crate::session::Session;
use crate::silent::read_secret;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a pool that launches machines when apps need capacity, and terminates unneeded ones
    Create(Box<CreateArgs>),
    /// Change the minimum or maximum size of a pool
    Resize {
        /// Name of the pool
        name: String,
        /// Minimum number of machines
        #[arg(long)]
        min: Option<u32>,
        /// Maximum number of machines
        #[arg(long)]
        max: Option<u32>,
    },
    /// List the pools with their machines
    List,
    /// Show a pool's scaling events and their reasons
    Logs {
        /// Name of the pool
        name: String,
    },
    /// Remove an empty pool
    Remove {
        /// Name of the pool
        name: String,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum ProviderArg {
    Ec2,
    Digitalocean,
    Hetzner,
}

/// Arguments of `pool create`.
#[derive(Debug, Args)]
#[command(after_help = "Run it again with the same name to update the pool. A new type, image or region replaces its \
        machines one at a time.\n\n\
                  For EC2, the keys come from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, if set, AWS_SESSION_TOKEN. For the others, the API \
                  token is asked for, or read from standard input with --token-stdin.")]
pub struct CreateArgs {
    /// Name of the pool; its machines are called NAME-1, NAME-2 …
    pub name: String,
    /// Cloud provider
    #[arg(long, value_enum)]
    pub provider: ProviderArg,
    /// Site of the machines
    #[arg(long)]
    pub site: SiteName,
    /// Region of the provider, e.g. eu-central-1, fra1 or fsn1
    #[arg(long)]
    pub region: String,
    /// Instance type, e.g. t3.small, s-2vcpu-4gb or cx23
    #[arg(long = "type", value_name = "TYPE")]
    pub kind: String,
    /// Image with Debian 12 or Ubuntu 22.04, or newer: an AMI, or the provider's image name
    #[arg(long)]
    pub image: String,
    /// Minimum number of machines
    #[arg(long, default_value_t = 0)]
    pub min: u32,
    /// Maximum number of machines
    #[arg(long)]
    pub max: u32,
    /// Provider-specific option: subnet, security_group, key, disk and public_ip (EC2); ssh_key and vpc (DigitalOcean); ssh_key,
    /// network and firewall (Hetzner); can be repeated
    #[arg(long = "option", value_name = "NAME=VALUE")]
    pub options: Vec<String>,
    /// Custom URL of the provider's API
    #[arg(long, value_name = "URL")]
    pub endpoint: Option<String>,
    /// Do not launch or terminate machines; `pontoon pool logs NAME` shows what would happen
    #[arg(long)]
    pub dry_run: bool,
    /// Read the provider's API token from standard input
    #[arg(long)]
    pub token_stdin: bool,
}

impl CreateArgs {
    fn pool(self) -> anyhow::Result<PutPool> {
        let provider = match self.provider {
            ProviderArg::Ec2 => Provider::Ec2,
            ProviderArg::Digitalocean => Provider::DigitalOcean,
            ProviderArg::Hetzner => Provider::Hetzner,
        };
        let pair = |text: &String| {
            let (name, value) = text.split_once('=').ok_or_else(|| Usage(format!("{text:?} is not NAME=VALUE")))?;
            Ok((name.to_owned(), value.to_owned()))
        };
        let options = self.options.iter().map(pair).try_collect_map::<_, _, Usage>()?;
        let (account, secret) = match provider {
            Provider::Ec2 => {
                let variable = |name: &str| {
                    std::env::var(name).map_err(|_| Usage(format!("an EC2 pool needs AWS credentials: set {name}")))
                };
                (Some(variable("AWS_ACCESS_KEY_ID")?), variable("AWS_SECRET_ACCESS_KEY")?)
            }
            _ => (None, read_secret("Token", self.token_stdin)?.trim().to_owned()),
        };
        let session_token = aws::session_token().filter(|_| provider == Provider::Ec2);
        let Self { site, region, kind, image, endpoint, min, max, dry_run, .. } = self;
        let template = MachineTemplate { provider, site, region, kind, image, options, endpoint };
        Ok(PutPool { template, min, max, account, secret: Some(secret), session_token, dry_run })
    }
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::Create(args) => {
            let name = args.name.clone();
            let pool = args.pool()?;
            let changed = client.send(call::put_pool(&name, &pool)).await?;
            changed.warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
            if pool.session_token.is_some() {
                output::note(
                    "warning: these keys are temporary (AWS_SESSION_TOKEN). Once they expire, the pool can neither launch nor \
                     terminate machines; run this command again with new ones before that, or use permanent keys",
                );
            }
            output::print(format, &changed, |_| {
                format!("saved the pool {name}; `pontoon pool list` shows its machines")
            })?;
        }
        Verb::Resize { name, min, max } => {
            let pool = find(session, &name).await?;
            let Pool { template, account, dry_run, .. } = pool;
            let (min, max) = (min.unwrap_or(pool.min), max.unwrap_or(pool.max));
            let new = PutPool { template, min, max, account, secret: None, session_token: None, dry_run };
            let changed = client.send(call::put_pool(&name, &new)).await?;
            output::print(format, &changed, |_| format!("{name} has {min} to {max} machines"))?;
        }
        Verb::List => output::print(format, &client.send(call::list_pools()).await?, |all| list(all))?,
        Verb::Logs { name } => {
            let events = find(session, &name).await?.events;
            output::print(format, &events, |all| {
                table(
                    ["WHEN", "WHAT"],
                    all.iter().map(|event| [format!("{} ago", age(event.at.0)), event.text.clone()]),
                )
            })?;
        }
        Verb::Remove { name } => {
            let changed = client.send(call::remove_pool(&name)).await?;
            output::print(format, &changed, |_| format!("removed the pool {name}"))?;
        }
    }
    Ok(())
}

async fn find(session: &Session, name: &str) -> anyhow::Result<Pool> {
    let pool = session.client.send(call::list_pools()).await?.into_iter().find(|pool| pool.name == name);
    pool.ok_or_else(|| anyhow::anyhow!("there is no pool {name}; `pontoon pool list` lists the pools"))
}

fn list(pools: &[Pool]) -> String {
    let mut rows = Vec::new();
    for pool in pools {
        let bounds = format!("{} to {}{}", pool.min, pool.max, if pool.dry_run { " (dry run)" } else { "" });
        let first = [pool.name.clone(), bounds, pool.template.kind.clone(), pool.template.site.to_string()];
        let machines = pool.machines.iter().map(|machine| {
            let stage = match machine.stage {
                MachineStage::Wanted => "wanted",
                MachineStage::Starting => "starting",
                MachineStage::Joined => "joined",
                MachineStage::Leaving => "leaving",
            };
            format!("{} {stage} for {}", machine.name, age(machine.since.0))
        });
        let mut machines: Vec<String> = machines.chain(pool.error.clone()).collect();
        if machines.is_empty() {
            machines.push("none".to_owned());
        }
        for (at, machine) in machines.into_iter().enumerate() {
            let [name, bounds, kind, site] = if at == 0 { first.clone() } else { Default::default() };
            rows.push([name, bounds, kind, site, machine]);
        }
    }
    table(["POOL", "SIZE", "TYPE", "SITE", "MACHINES"], rows)
}
