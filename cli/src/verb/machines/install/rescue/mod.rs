//! `pontoon rescue`: rebuilds a cluster from its backup target on empty machines (docs/decisions/0053).
//!
//! This process only does what needs SSH. The first machine reads the target, and the new cluster restores the data.

mod dns;
mod report;
mod source;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use pontoon_api::call;
use pontoon_kit::IpOrName;
use pontoon_model::operations::rescue::Inventory;
use pontoon_model::{HostName, SiteName};
use serde_json::json;

use super::add::{self, AddArgs, Created};
use super::package::PackageArgs;
use super::ports::WebPorts;
use super::preflight::Flag;
use super::remote::Remote;
use super::{ALL_ROLES, CONTINUES, Login, Machine, MachineArgs, Roles};
use crate::args::{GlobalArgs, parse_duration};
use crate::client::Client;
use crate::confirm::YesArg;
use crate::context::{self, Contexts};
use crate::error::Usage;
use crate::progress::Progress;
use crate::runtime::block_on;
use crate::verb::machines::ssh::{Destination, Input, Ssh};
use crate::{operation, output, wait};
use source::SourceArgs;

#[derive(Debug, Args)]
pub struct RescueArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// SSH addresses of the empty machines, as for `pontoon machine add`
    #[arg(value_name = "[USER@]HOST[:PORT]", required = true)]
    machines: Vec<Destination>,
    /// Try it beside the real cluster: nothing is written to the target, and nothing reaches the outside
    #[arg(long)]
    rehearse: bool,
    /// If the old cluster still runs, stop it from writing to the target, and go on
    #[arg(long, conflicts_with = "rehearse")]
    fence: bool,
    /// Go on although something cannot be brought back
    #[arg(long)]
    partial: bool,
    /// Restore this scheduled backup instead of the latest state
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Whose backups to restore, if copies of the cluster have written to the target too: original, or restored-NUMBER
    #[arg(long, value_name = "NAME")]
    writer: Option<String>,
    /// Site of each machine, separated by commas [default: main]
    #[arg(long, value_name = "SITES", value_delimiter = ',')]
    site: Vec<SiteName>,
    /// Name of each machine, separated by commas [default: their host names]
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    name: Vec<HostName>,
    /// Timeout for each step on a machine
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
    timeout: Duration,
    /// Do not turn on the distribution's automatic security updates
    #[arg(long)]
    no_security_updates: bool,
    #[command(flatten)]
    package: PackageArgs,
    #[command(flatten)]
    ssh: Ssh,
    #[command(flatten)]
    yes: YesArg,
}

/// A machine that has passed the checks.
struct Candidate {
    remote: Remote,
    machine: Machine,
}

pub fn run(args: &RescueArgs, global: &GlobalArgs) -> anyhow::Result<()> {
    for (option, count) in [("--site", args.site.len()), ("--name", args.name.len())] {
        let wrong = Usage(format!("{option} needs one value for each machine, separated by commas"));
        ensure!(count == 0 || count == args.machines.len(), wrong);
    }
    global.context.as_deref().map(context::check_name).transpose().map_err(|error| Usage(error.to_string()))?;
    // Before there is a token to lose.
    Contexts::load(&Contexts::default_path()?)?;
    let (kit, started) = (args.source.kit()?, Instant::now());
    let (machines, request, inventory) = block_on(async {
        let machines = inspect(args).await?;
        let mut request = json!({
            "kit": kit, "writer": args.writer, "backup": args.backup, "is_rehearsal": args.rehearse, "fences_running": args.fence,
            "sites": BTreeSet::from_iter(machines.iter().map(|one| &one.machine.site)),
        });
        let inventory = survey(args, &machines, &request.to_string()).await?;
        request["silent_since"] = json!(inventory.silent_since);
        Ok((machines, request.to_string(), inventory))
    })?;
    let surveyed = started.elapsed();
    if !machines[0].remote.facts.has(Flag::Rescue) {
        let effect = match args.rehearse {
            true => "copies the cluster, with all its data and secrets, to these machines",
            false => "rebuilds the cluster on these machines, and stops the old one from writing to the backup target",
        };
        args.yes.confirm(&inventory.cluster, effect)?;
    }
    let started = Instant::now() - surveyed;
    block_on(async {
        let building = build_cluster(args, &machines, &request, global.context.as_deref());
        let (client, context) = wait::unless_interrupted(building, CONTINUES).await?;
        let id = operation::started(client.send(call::start_rescue()).await?.operation)?;
        let ended = wait::unless_interrupted(async { Ok(operation::follow(&client, id).await) }, CONTINUES).await?;
        // After a failure, too: the other apps need their DNS records.
        let outcome = report::Outcome::gather(&client, &machines, &inventory, context, started.elapsed()).await?;
        output::print(global.output, &outcome, |outcome| outcome.text(args.rehearse, ended.is_ok()))?;
        ended.map(drop)
    })
}

async fn inspect(args: &RescueArgs) -> anyhow::Result<Vec<Candidate>> {
    let mut all: Vec<Candidate> = Vec::new();
    for (position, address) in args.machines.iter().enumerate() {
        let mut remote = Remote::inspect(&args.ssh, address, &[], args.timeout).await?;
        remote.wants_security_updates = !args.no_security_updates;
        let facts = &remote.facts;
        facts.check_system()?;
        let mut machine = facts.machine(args.name.get(position), args.site.get(position))?;
        // A further machine's cluster is checked when it joins.
        let is_repeated = all.first().map_or(facts, |first| &first.remote.facts).has(Flag::Rescue);
        ensure!(
            machine.roles.is_empty() || is_repeated,
            "{address} already belongs to a cluster, as {}; a rescue needs empty machines",
            machine.name
        );
        ensure!(
            all.iter().all(|other| other.machine.name != machine.name),
            "two machines have the name {}; give each its own with --name",
            machine.name
        );
        machine.roles.extend(ALL_ROLES);
        facts.check_new_roles(&machine.roles, WebPorts::default())?;
        args.package.choose(&address.to_string(), facts, None)?;
        all.push(Candidate { remote, machine });
    }
    Ok(all)
}

impl Candidate {
    /// Runs a step of `pontoon setup --rescue` there.
    async fn step(&self, step: &str, request: &str, timeout: Duration) -> anyhow::Result<String> {
        let advertise = self.remote.dialled_ip().await.map(IpOrName::Ip);
        let mut options = add::setup_options(&self.machine, advertise, timeout);
        options.push(format!("--rescue={step}"));
        add::setup(&self.remote, "rescue", &options, Input::Text(request)).await
    }
}

/// Shows what would be restored, and refuses unless it fits the machines.
async fn survey(args: &RescueArgs, machines: &[Candidate], request: &str) -> anyhow::Result<Inventory> {
    let (first, progress) = (&machines[0], Progress::start());
    let package = args.package.choose(&first.remote.address.to_string(), &first.remote.facts, None)?;
    first
        .remote
        .install(package.as_ref(), &Machine { roles: Roles::new(), ..first.machine.clone() }, &progress)
        .await?;
    let is_repeated = first.remote.facts.has(Flag::Rescue);
    let left = || {
        format!(
            "Nothing was changed, except that {} has Pontoon's package, with which it reads the target",
            first.machine.name
        )
    };
    progress.now(match args.rehearse || args.fence {
        true => "reading the backup target",
        false => "reading the backup target, and watching it for 75 s to see whether the old cluster still runs",
    });
    let said = first.step("survey", request, args.timeout).await;
    let inventory: Inventory = add::read_report(&said.map_err(|why| anyhow::anyhow!("{why:#}. {}", left()))?)?;
    drop(progress);
    if is_repeated {
        return Ok(inventory);
    }
    let rooms = machines.iter().map(|one| one.remote.facts.room()).collect::<anyhow::Result<Vec<_>>>()?;
    output::note(&report::preview(&inventory, &rooms));
    let misfits = inventory.misfits(&rooms);
    if !misfits.is_empty() {
        bail!("the machines cannot take this cluster; use others, or add some:{}\n{}", report::list(&misfits), left());
    }
    if !inventory.gaps.is_empty() && !args.partial {
        bail!(
            "not everything can be brought back; add --partial to go on without it:{}\n{}",
            report::list(&inventory.gaps),
            left()
        );
    }
    Ok(inventory)
}

/// Returns a client of the new cluster, and the name of its context.
async fn build_cluster(
    args: &RescueArgs,
    machines: &[Candidate],
    request: &str,
    context: Option<&str>,
) -> anyhow::Result<(Client, String)> {
    let (first, progress) = (&machines[0], Progress::start());
    first.remote.install(None, &first.machine, &progress).await?;
    let fencing = if args.fence { "waiting up to four minutes for the old cluster to fall silent, then " } else { "" };
    progress.now(&format!("{fencing}restoring the controller on {}", first.machine.name));
    let said =
        first.step("restore", request, args.timeout).await.with_context(|| first.machine.unfinished_message())?;
    let Created { login } = add::read_report(&said)?;
    let context = save_login(&login, context, args.rehearse)?;
    let client = Client::new(&login.context())?;
    add::store_address(&client, &first.machine, &first.remote.address).await.with_context(|| {
        format!("the cluster runs, but cannot be reached from here at {}: open that port; {CONTINUES}", login.url)
    })?;
    progress.step(&first.machine.up_message());
    drop(progress);
    for Candidate { remote, machine } in &machines[1..] {
        let options = MachineArgs::of(machine, args.timeout);
        let (address, package, ssh) = (remote.address.clone(), args.package.clone(), args.ssh.clone());
        let no_security_updates = args.no_security_updates;
        let joining = AddArgs { address, package, machine: options, new_cluster: false, no_security_updates, ssh };
        output::note(&add::join(&client, &joining, &joining.address, Some(&joining.machine)).await?.0.up_message());
    }
    Ok((client, context))
}

/// After a rehearsal, commands still go to the real cluster.
fn save_login(login: &Login, name: Option<&str>, is_rehearsal: bool) -> anyhow::Result<String> {
    let path = Contexts::default_path()?;
    let mut contexts = Contexts::load(&path)?;
    let name = name
        .map_or_else(|| format!("{}{}", login.cluster, if is_rehearsal { "-rehearsal" } else { "" }), str::to_owned);
    let current = contexts.current().filter(|_| is_rehearsal).map(str::to_owned);
    // A repeated command replaces its own login. That of the former cluster is kept under another name.
    match contexts.find(&name).is_some_and(|known| known.url == [login.url.clone()]) {
        true => contexts.put(&name, login.context()),
        false => drop(contexts.put_and_rename_old(&name, login.context())),
    }
    current.map(|current| contexts.choose(&current)).transpose()?;
    contexts.save(&path)?;
    Ok(name)
}
