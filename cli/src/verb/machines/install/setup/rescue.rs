//! What `pontoon rescue` runs on its first machine, with the request on standard input.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use pontoon_controller::Config;
use pontoon_controller::data::backup::Place;
use pontoon_controller::data::backup::rescue::{Request, Rescuer};
use pontoon_kit::file;
use pontoon_model::MachineRole;
use pontoon_model::operations::rescue::Inventory;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::super::preflight::Facts;
use super::super::{Machine, WILDCARD_DNS, wildcard_domain};
use super::{SetupArgs, create, install_docker, roles};
use crate::args::Format;
use crate::progress::Progress;
use crate::role::files::{Member, toml_of};
use crate::verb::machines::init::{ListenArgs, advertised_ip, controller_file, new_id, own_address};
use crate::{output, small_file};

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(super) enum Step {
    /// Prints the inventory.
    Survey,
    /// Restores the controller, starts all roles, and prints the login.
    Restore,
}

/// In the folder of the restored controller, for a command that is repeated. `inspect.sh` knows the name.
const RECORD: &str = "rescue.json";

#[derive(Serialize, Deserialize)]
struct Record {
    url: String,
    is_rehearsal: bool,
    inventory: Inventory,
}

pub(super) fn run(step: Step, args: &SetupArgs, facts: &Facts, progress: &Progress) -> anyhow::Result<()> {
    let text = small_file::read_or_stdin(Path::new("-"), small_file::MOST_SECRET)?;
    let request: Request = serde_json::from_str(&text).ok().context("this machine has another version of Pontoon")?;
    let folder = roles::folder(MachineRole::Controller)?;
    let mut machine = facts.machine(args.machine.name.as_ref(), args.machine.site.as_ref())?;
    machine.roles.extend(args.machine.roles_of_first()?);
    let inventory = match earlier(&folder.join(RECORD), &request)? {
        Some(inventory) => inventory,
        None => begin(step, request, args, &machine, folder)?,
    };
    let report = match step {
        Step::Survey => json!(inventory),
        Step::Restore => {
            install_docker(facts, &machine, args.machine.timeout, progress)?;
            json!({ "login": create::start(args, &machine, &inventory.cluster, None, progress)?.0 })
        }
    };
    Ok(output::print(Format::Json, &report, |_| String::new())?)
}

/// What an earlier run of the same command has restored here.
fn earlier(path: &Path, request: &Request) -> anyhow::Result<Option<Inventory>> {
    let Some(bytes) = file::read_if_there(path)? else { return Ok(None) };
    let record: Record = serde_json::from_slice(&bytes).with_context(|| format!("{} is damaged", path.display()))?;
    ensure!(
        record.url == request.kit.url
            && record.is_rehearsal == request.is_rehearsal
            && request.kit.cluster.as_ref().is_none_or(|cluster| *cluster == record.inventory.cluster),
        "this machine has {} of {} from {}; use an empty one",
        if record.is_rehearsal { "a rehearsal" } else { "the rescue" },
        record.inventory.cluster,
        record.url
    );
    Ok(Some(record.inventory))
}

fn begin(
    step: Step,
    request: Request,
    args: &SetupArgs,
    machine: &Machine,
    folder: PathBuf,
) -> anyhow::Result<Inventory> {
    let listen = ListenArgs::new(args.machine.advertise.clone());
    let ip = advertised_ip(listen.advertise.as_ref(), own_address())?;
    let (url, is_rehearsal) = (request.kit.url.clone(), request.is_rehearsal);
    // The real names lead to the real cluster, and those at the wildcard service to a lost address.
    let new_domain = move |former: &str| {
        (is_rehearsal || former.ends_with(WILDCARD_DNS)).then(|| wildcard_domain(ip)).filter(|new| new != former)
    };
    let rescuer = Rescuer::open(request, Box::new(new_domain))?;
    let record = Record { url, is_rehearsal, inventory: rescuer.survey()? };
    if let Step::Survey = step {
        return Ok(Inventory { silent_since: rescuer.check_former_cluster()?, ..record.inventory });
    }
    let own =
        Member { id: new_id(), name: machine.name.as_str().parse()?, grpc: SocketAddr::new(ip, listen.grpc_port) };
    let config = toml_of(&controller_file(&own, &machine.site, &listen, ip, std::slice::from_ref(&own)));
    let write = |made: &Path| -> io::Result<()> {
        file::replace(&made.join("config.toml"), config.as_bytes(), 0o600)?;
        file::replace(&made.join(RECORD), &serde_json::to_vec(&record)?, 0o600)?;
        Config::load(&made.join("config.toml")).map(drop).map_err(io::Error::other)
    };
    let own = pontoon_consensus::Member { id: own.id, name: own.name.clone(), grpc: own.grpc };
    rescuer.restore(&Place { folder: &folder, own }, &|made| write(made).map_err(|error| error.to_string()))?;
    Ok(record.inventory)
}
