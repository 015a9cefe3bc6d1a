//! Installs another version on one machine after the other: controllers first and their leader last of them, then
//! balancers, then hosts. A machine that does not come back gets its previous version again, and ends the upgrade.

use std::time::Duration;

use anyhow::{Context as _, bail};
use pontoon_api::states::{ControllerRole, Role};
use pontoon_api::{Controller, Host, RunningVersion, Upgrade, call};
use pontoon_model::{HostName, InstallKind, Installation};
use tokio::time::{Instant, sleep};

use super::download::Offer;
use super::files::{self, Release};
use super::{UpgradeArgs, level, through_agent};
use crate::client::Client;
use crate::error::Usage;
use crate::output::{self, counted};
use crate::progress::Progress;
use crate::publisher;
use crate::session::Session;
use crate::verb::machines::ssh::{self, Destination, Input, Ssh};
use crate::wait::unless_interrupted;

const SCRIPT: &str = Installation::SCRIPT;
/// Interval between two questions whether a machine is back.
pub(super) const POLL: Duration = Duration::from_secs(1);

/// A role and its name, for example a controller `north`.
type NamedRole = (Role, String);

struct Machine {
    /// The name of its first role.
    name: String,
    way: Way,
    roles: Vec<NamedRole>,
    installed: Installation,
    /// What it gets; `None` for its previous version.
    release: Option<Release>,
}

/// How a machine is reached.
#[derive(Clone)]
enum Way {
    Ssh(Destination),
    Agent(HostName),
}

pub async fn run(session: &Session, args: &UpgradeArgs) -> anyhow::Result<()> {
    let client = &session.client;
    let releases = args.files.iter().map(|path| files::open(path)).collect::<anyhow::Result<Vec<_>>>()?;
    let no_url = "this client is not from a release: name the files of the new version, or add --from URL";
    let url = match releases.is_empty() && !args.back {
        true => Some(args.from.clone().or_else(publisher::url).ok_or(Usage(no_url.into()))?),
        false => None,
    };
    let controllers = client.send(call::list_controllers()).await?;
    if ssh::is_dev_cluster(&controllers) {
        bail!("`pontoon dev` has no machines to upgrade; stop it with Ctrl-C, and start it with the other binary");
    }
    let before = client.send(call::check_upgrade()).await?;
    if let Some(obstacle) = level::obstacle(&before).filter(|_| !args.back) {
        bail!("nothing was changed: {obstacle}");
    }
    let offer = match url {
        Some(url) => Some(Offer::open(&url, &before).await?),
        None => None,
    };
    if let Some(offer) = offer.as_ref().filter(|offer| offer.runs_everywhere(&before)) {
        let done = format!("all machines already run {}, the version of this release", offer.release.version);
        return Ok(output::print(session.format, &[""; 0], |_| done.clone())?);
    }
    if !(before.obstacles.is_empty() || args.force) {
        let found = before.obstacles.join("\nblocker: ");
        bail!("nothing was changed.\nblocker: {found}\nadd --force to upgrade anyway");
    }
    let hosts = client.send(call::list_hosts()).await?;
    let mut machines = survey(client, &args.ssh, &hosts, in_order(&controllers, &before)).await?;
    if args.back && !args.force {
        let previous = machines.iter().map(|machine| (machine.name.as_str(), machine.installed.previous_level));
        level::check_way_back(before.feature_level, previous)?;
    }
    for Machine { name, installed, release, .. } in machines.iter_mut().filter(|_| !args.back) {
        *release = Some(match &offer {
            Some(offer) => offer.download(installed).await.context("nothing was changed")?,
            None => choose(&releases, name, &installed.architecture, installed.kind)?.clone(),
        });
    }
    for warning in &before.warnings {
        output::note(&format!("warning: {warning}"));
    }
    let progress = Progress::start();
    for machine in &machines {
        progress.now(&format!("upgrading {}", machine.name));
        let upgrading = upgrade(client, args, &before, machine);
        let stays = format!("{} may have either version; the same command upgrades the others", machine.name);
        let version = unless_interrupted(upgrading, &stays).await?;
        progress.step(&format!("{} runs {version}", machine.name));
    }
    drop(progress);
    let names: Vec<_> = machines.iter().map(|machine| &machine.name).collect();
    output::print(session.format, &names, |names| format!("upgraded {}", counted(names.len() as u64, "machine")))?;
    // Only a hint: the upgrade has succeeded.
    if let Some(pending) = client.send_once(call::check_upgrade()).await.ok().and_then(|now| level::pending(&now)) {
        output::note(&pending);
    }
    Ok(())
}

/// The connected roles, in the order of their upgrade.
fn in_order(controllers: &[Controller], now: &Upgrade) -> Vec<NamedRole> {
    let leader = controllers.iter().find(|row| row.role == ControllerRole::Leader).map(|row| row.name.as_str());
    let rank = |one: &RunningVersion| match one.role {
        Role::Controller => usize::from(Some(one.name.as_str()) == leader),
        Role::Balancer => 2,
        _ => 3,
    };
    let (mut there, away): (Vec<_>, Vec<_>) = now.running.iter().partition(|one| one.connected);
    for RunningVersion { role, name, .. } in away {
        output::note(&format!("{role} {name} is not connected, and keeps its version"));
    }
    there.sort_by_key(|one| rank(one));
    there.into_iter().map(|one| (one.role.clone(), one.name.clone())).collect()
}

/// Looks at every machine before anything is changed.
async fn survey(client: &Client, ssh: &Ssh, hosts: &[Host], roles: Vec<NamedRole>) -> anyhow::Result<Vec<Machine>> {
    let mut machines: Vec<Machine> = Vec::new();
    for role in roles {
        let name = role.1.clone();
        // SSH may take long to fail again.
        let without_ssh = machines.iter().find(|known| known.name == name && matches!(known.way, Way::Agent(_)));
        let (way, installed) = match without_ssh {
            Some(known) => (known.way.clone(), known.installed.clone()),
            None => reach(client, ssh, hosts, &role).await?,
        };
        if let Some(known) = machines.iter_mut().find(|known| known.installed.machine == installed.machine) {
            known.roles.push(role);
            continue;
        }
        machines.push(Machine { name, way, roles: vec![role], installed, release: None });
    }
    Ok(machines)
}

/// Over SSH if that works, which can also repair a machine whose agent does not come back.
async fn reach(
    client: &Client,
    ssh: &Ssh,
    hosts: &[Host],
    (role, name): &NamedRole,
) -> anyhow::Result<(Way, Installation)> {
    let address = Destination::of(name, hosts)?;
    let no_ssh = match ssh.run_script(&address, &ssh::as_root(SCRIPT, &["about", role.as_str()])).await {
        Ok(said) => {
            let unexpected = || format!("{name} sent an unexpected description of itself: {said}");
            return Ok((Way::Ssh(address), Installation::parse(&said).with_context(unexpected)?));
        }
        Err(error) => error,
    };
    let Some(Host { name: host, .. }) = hosts.iter().find(|host| host.name.as_str() == name) else {
        return Err(no_ssh);
    };
    match client.send(call::show_installation(host)).await {
        Ok(installed) => {
            output::note(&format!("{name} is upgraded through its agent, since SSH does not work: {no_ssh:#}"));
            Ok((Way::Agent(host.clone()), installed))
        }
        Err(error) => bail!("{no_ssh:#}\nIts agent cannot upgrade it either ({error}), so nothing was changed"),
    }
}

fn choose<'a>(
    releases: &'a [Release],
    name: &str,
    architecture: &str,
    kind: InstallKind,
) -> anyhow::Result<&'a Release> {
    let what = match kind {
        InstallKind::Package => "was installed from the Debian package, and needs a package",
        InstallKind::Program => "was installed from the archive, and needs its bin/pontoon",
    };
    let fits = |release: &&Release| release.kind == kind && release.architecture == architecture;
    releases.iter().find(fits).with_context(|| format!("{name} {what} for {architecture}; nothing was changed"))
}

/// Returns the machine's new version.
async fn upgrade(client: &Client, args: &UpgradeArgs, before: &Upgrade, machine: &Machine) -> anyhow::Result<String> {
    let host = match &machine.way {
        Way::Ssh(address) => return over_ssh(client, args, before, machine, address).await,
        Way::Agent(host) => host,
    };
    through_agent::upgrade(client, host, machine.release.as_ref(), args.timeout, &|now| {
        missing(before, now, &machine.roles)
    })
    .await
}

async fn over_ssh(
    client: &Client,
    args: &UpgradeArgs,
    before: &Upgrade,
    machine: &Machine,
    address: &Destination,
) -> anyhow::Result<String> {
    let Machine { name, installed: Installation { program, .. }, release, .. } = machine;
    let swap = ssh::as_root(SCRIPT, &["swap", program]);
    // What fails here leaves the program as it is.
    match release {
        Some(release) => {
            let install = ssh::as_root(SCRIPT, &["install", release.kind.word(), program]);
            args.ssh.feed_script(address, &install, Input::File(&release.path), args.timeout).await?;
        }
        None => drop(args.ssh.run_script(address, &swap).await?),
    }
    let Err(why) = restart(client, args, before, machine, address).await else {
        return args.ssh.run(address, &format!("{program} --version")).await;
    };
    let again = async {
        args.ssh.run_script(address, &swap).await?;
        restart(client, args, before, machine, address).await
    };
    match again.await {
        Ok(()) => bail!(
            "{why:#}. {name} was rolled back to its previous version, and the remaining machines were not changed"
        ),
        Err(error) => {
            bail!("{why:#}. The rollback to its previous version failed too, so repair {name} by hand: {error:#}")
        }
    }
}

/// Restarts the machine's roles, and waits until the cluster has them again.
async fn restart(
    client: &Client,
    args: &UpgradeArgs,
    before: &Upgrade,
    machine: &Machine,
    address: &Destination,
) -> anyhow::Result<()> {
    let (name, until) = (&machine.name, Instant::now() + args.timeout);
    args.ssh
        .feed_script(
            address,
            &ssh::as_root(SCRIPT, &["restart", &machine.installed.program]),
            Input::None,
            args.timeout,
        )
        .await?;
    loop {
        let missing = match client.send(call::check_upgrade()).await {
            Ok(now) => missing(before, &now, &machine.roles),
            Err(error) => Some(error.to_string()),
        };
        let Some(missing) = missing else { return Ok(()) };
        if Instant::now() >= until {
            bail!("{name} has not come back within {} s: {missing}", args.timeout.as_secs());
        }
        sleep(POLL).await;
    }
}

/// Why the next machine must wait.
fn missing(before: &Upgrade, now: &Upgrade, roles: &[NamedRole]) -> Option<String> {
    let is_back = |(role, name): &&NamedRole| {
        now.running.iter().any(|one| one.connected && one.role == *role && one.name == *name)
    };
    let away = roles.iter().find(|role| !is_back(role)).map(|(role, name)| format!("{role} {name} is not connected"));
    away.or_else(|| now.obstacles.iter().find(|obstacle| !before.obstacles.contains(obstacle)).cloned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(role: &str, name: &str, connected: bool) -> RunningVersion {
        let (role, name) = (Role::from(role), name.to_owned());
        RunningVersion { role, name, version: None, connected, feature_level: None }
    }

    #[test]
    fn the_next_machine_waits_for_all_roles_and_for_new_obstacles() {
        let at = |connected, obstacles: &[&str]| Upgrade {
            feature_level: 4,
            running: vec![running("controller", "north", true), running("agent", "north", connected)],
            obstacles: obstacles.iter().map(|&text| text.to_owned()).collect(),
            warnings: Vec::new(),
            release_key: None,
        };
        let roles =
            [("controller", "north"), ("agent", "north")].map(|(role, name)| (Role::from(role), name.to_owned()));
        let before = at(true, &["only 1 votes"]);
        assert_eq!(missing(&before, &at(true, &["only 1 votes"]), &roles), None);
        assert_eq!(missing(&before, &at(false, &[]), &roles).as_deref(), Some("agent north is not connected"));
        assert_eq!(
            missing(&before, &at(true, &["north lacks 7 entries"]), &roles).as_deref(),
            Some("north lacks 7 entries")
        );
    }

    #[test]
    fn a_machine_gets_what_it_was_installed_from_and_can_run() {
        let release = |path: &str, kind, architecture| Release { path: path.into(), kind, architecture };
        let releases =
            [release("amd64.deb", InstallKind::Package, "x86_64"), release("pontoon", InstallKind::Program, "aarch64")];
        let chosen = |architecture, kind| choose(&releases, "attic", architecture, kind).map(|one| one.path.clone());
        assert_eq!(chosen("x86_64", InstallKind::Package).unwrap(), std::path::Path::new("amd64.deb"));
        assert_eq!(chosen("aarch64", InstallKind::Program).unwrap(), std::path::Path::new("pontoon"));
        let refused = chosen("x86_64", InstallKind::Program).unwrap_err().to_string();
        assert_eq!(
            refused,
            "attic was installed from the archive, and needs its bin/pontoon for x86_64; nothing was changed"
        );
    }
}
