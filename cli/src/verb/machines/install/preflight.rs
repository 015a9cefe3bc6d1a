//! Checks a machine before anything is changed on it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use data_encoding::BASE64;
use pontoon_kit::clock;
use pontoon_model::CollectMap;
use pontoon_model::operations::rescue::Room;
use pontoon_model::{Capacity, MemoryBytes};
use pontoon_model::{Digest, HostName, MachineRole, SiteName};

use super::ports::WebPorts;
use super::{Machine, Roles, default_site};
use crate::client::{GRPC_PORT, REST_PORT};
use crate::output;

pub(super) const INSPECT: &str = include_str!("inspect.sh");
/// The oldest C library that released binaries start with.
const GLIBC: (u32, u32) = (2, 34);
/// Docker, Pontoon and the smallest base images take about half of it.
const FREE_GIB: u64 = 2;
/// Far more than a clock without NTP drifts, and less than the time by which certificates are backdated.
const CLOCK_OFFSET: Duration = Duration::from_secs(3600);
const SUPPORTED: &str = "Pontoon needs 64-bit Linux with systemd, such as Debian 12, Ubuntu 22.04 or newer";

/// Something that a machine has or has not.
#[derive(Debug, Clone, Copy)]
pub(super) enum Flag {
    Systemd,
    Apt,
    Docker,
    /// Its Docker is a snap, which can mount only files in home folders.
    SnapDocker,
    /// Its Docker enforces SELinux labels, which our mounts lack.
    SelinuxDocker,
    /// A version that has `pontoon setup`, with its systemd units.
    Pontoon,
    /// The key of a role, which it creates before it joins.
    Key,
    /// It has created its cluster.
    Founding,
    /// `machine add` has created a cluster on it, and has not logged in yet.
    AwaitsLogin,
    /// `pontoon rescue` has restored a controller on it.
    Rescue,
    /// Its controller is configured not to vote.
    Learner,
    /// It reaches none of the controllers.
    NoRoute,
    /// It has a route to the internet for IPv6, and none for IPv4.
    OnlyIpv6,
    /// It lacks `/dev/fuse`, as do some servers that are containers.
    NoFuse,
}

/// The output of `inspect.sh`. Other lines, as from a shell's profile, are ignored.
pub(super) struct Facts {
    /// What messages call the machine.
    label: String,
    text: String,
}

impl Facts {
    pub(super) fn new(label: &str, text: String) -> Self {
        Self { label: label.to_owned(), text }
    }

    fn all<'a>(&'a self, word: &'a str) -> impl Iterator<Item = &'a str> {
        self.text.lines().filter_map(move |line| line.strip_prefix(word)?.strip_prefix(' '))
    }

    fn one<'a>(&'a self, word: &'a str) -> &'a str {
        self.all(word).next().unwrap_or("unknown")
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        let word = match flag {
            Flag::Systemd => "systemd",
            Flag::Apt => "apt",
            Flag::Docker => "docker",
            Flag::SnapDocker => "snap-docker",
            Flag::SelinuxDocker => "selinux-docker",
            Flag::Pontoon => "pontoon",
            Flag::Key => "key",
            Flag::Founding => "founding",
            Flag::AwaitsLogin => "awaits-login",
            Flag::Rescue => "rescue",
            Flag::Learner => "learner",
            Flag::NoRoute => "no-route",
            Flag::OnlyIpv6 => "only-ipv6",
            Flag::NoFuse => "no-fuse",
        };
        self.all("has").any(|found| found == word)
    }

    /// How long a connection to a controller took.
    pub(super) fn round_trip_ms(&self) -> Option<u32> {
        self.one("round-trip-us").parse::<u32>().ok().map(|micros| micros.div_ceil(1000))
    }

    /// As Debian calls it.
    pub(super) fn architecture(&self) -> &str {
        match self.one("architecture") {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        }
    }

    /// The name and site in the configuration of each role.
    fn configured(&self) -> BTreeMap<MachineRole, (&str, &str)> {
        let roles = self.all("role").filter_map(|line| {
            let (role, rest) = line.split_once(' ')?;
            Some((role.parse().ok()?, rest.split_once(' ')?))
        });
        roles.collect_map()
    }

    /// The roles that are set up already.
    pub(super) fn roles(&self) -> Roles {
        self.configured().into_keys().collect()
    }

    /// Whether Pontoon can run here at all.
    pub(super) fn check_system(&self) -> anyhow::Result<()> {
        let (label, kernel, architecture) = (&self.label, self.one("kernel"), self.architecture());
        ensure!(kernel == "Linux", "{label} runs {kernel}; {SUPPORTED}");
        ensure!(["amd64", "arm64"].contains(&architecture), "{label} has the architecture {architecture}; {SUPPORTED}");
        ensure!(self.has(Flag::Systemd), "{label} does not run systemd; {SUPPORTED}");
        let glibc = self.all("glibc").next().with_context(|| format!("{label} has no glibc; {SUPPORTED}"))?;
        let mut numbers = glibc.split('.').map(|number| number.parse().unwrap_or(0));
        let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        ensure!(
            version >= GLIBC,
            "{label} has glibc {glibc}, which is older than {}.{}; {SUPPORTED}",
            GLIBC.0,
            GLIBC.1
        );
        ensure!(self.one("user") == "0", "only root can set up {label}: run this with sudo");
        let offset = self.one("time").parse().map_or(0, |time: u64| time.abs_diff(clock::unix_millis() / 1000));
        ensure!(
            offset <= CLOCK_OFFSET.as_secs(),
            "the clocks of {label} and this machine differ by {}, so certificates may not be valid: correct the wrong one, for \
             example with `timedatectl set-ntp true`",
            output::short(Duration::from_secs(offset))
        );
        Ok(())
    }

    /// Refuses a machine with a role that trusts none of the cluster's `authorities`.
    pub(super) fn check_cluster(&self, authorities: &[Digest]) -> anyhow::Result<()> {
        for (role, (name, _)) in self.configured() {
            let own = self.all("authority").filter_map(|line| line.strip_prefix(role.label()));
            let mut own = own.filter_map(|text| BASE64.decode(text.trim().as_bytes()).ok());
            ensure!(
                own.any(|certificate| authorities.contains(&Digest::of(&certificate))),
                "{} is {role} {name} of another cluster: log in to that cluster and run `pontoon machine remove {name}` first. If \
                 that cluster is gone, stop the machine's roles and move /var/lib/pontoon away",
                self.label
            );
        }
        Ok(())
    }

    /// The machine as it is set up already; else with the name and site that were given, or their defaults.
    pub(super) fn machine(&self, name: Option<&HostName>, site: Option<&SiteName>) -> anyhow::Result<Machine> {
        let (label, configured) = (&self.label, self.configured());
        let Some(&(own_name, own_site)) = configured.values().next() else {
            let host = self.one("hostname").split('.').next().unwrap_or_default().to_ascii_lowercase();
            let name = name.cloned().or_else(|| host.parse().ok()).with_context(|| {
                format!("the host name {host:?} of {label} is not a valid name in the cluster; choose one with --name")
            })?;
            return Ok(Machine { name, site: site.cloned().unwrap_or_else(default_site), roles: Roles::new() });
        };
        ensure!(
            configured.values().all(|other| *other == (own_name, own_site)),
            "the roles of {label} have different names or sites: manage them one by one, with `pontoon ROLE join` and `pontoon \
             machine revoke`"
        );
        ensure!(
            name.is_none_or(|name| name.as_str() == own_name) && site.is_none_or(|site| site.as_str() == own_site),
            "{label} is already set up as {own_name} in site {own_site}: use that name and site, or run `pontoon machine remove \
             {own_name}` first"
        );
        Ok(Machine { name: own_name.parse()?, site: own_site.parse()?, roles: self.roles() })
    }

    /// Those of its balancer, if it has one.
    pub(super) fn web_ports(&self) -> WebPorts {
        let mut ports = self.one("web-ports").split(' ').map(|address| address.rsplit_once(':')?.1.parse().ok());
        WebPorts { http_port: ports.next().flatten(), https_port: ports.next().flatten() }
    }

    fn check_ports(&self, roles: &Roles, given: WebPorts) -> anyhow::Result<()> {
        let (label, configured, current) = (&self.label, self.roles(), self.web_ports());
        let has_balancer = roles.union(&configured).any(|role| *role == MachineRole::Balancer);
        ensure!(
            has_balancer || !given.is_given(),
            "{label} gets no balancer, so --http-port and --https-port would have no effect: leave them out, or add it with --roles"
        );
        given.or(current).check()?;
        for role in roles.union(&configured) {
            let (mut ports, way_out) = match role {
                MachineRole::Controller => (vec![REST_PORT, GRPC_PORT], ""),
                MachineRole::Balancer => {
                    (given.or(current).all().into(), ", choose others with --http-port and --https-port")
                }
                MachineRole::Agent => continue,
            };
            if configured.contains(role) {
                ports.retain(|port| *role == MachineRole::Balancer && !current.all().contains(port));
            }
            let is_used = |port: &&u16| self.all("listening").any(|hex| u16::from_str_radix(hex, 16) == Ok(**port));
            if let Some(port) = ports.iter().find(is_used) {
                let user = self.all("listener").find_map(|line| line.strip_prefix(&format!("{port} ")));
                bail!(
                    "port {port} of {label} is in use by {}, and the {role} needs it: stop that program{way_out}, or leave the \
                     {role} out with --roles",
                    user.unwrap_or("another program")
                );
            }
        }
        Ok(())
    }

    /// Whether those of `roles` that are not set up yet could start, and its balancer could have `ports`.
    pub(super) fn check_new_roles(&self, roles: &Roles, ports: WebPorts) -> anyhow::Result<()> {
        let (label, configured) = (&self.label, self.roles());
        self.check_ports(roles, ports)?;
        ensure!(
            !self.needs_docker(roles) || self.has(Flag::Apt),
            "{label} has no Docker, and no apt to install it with: install Docker 20.10 or later there"
        );
        if roles.contains(&MachineRole::Agent) && !configured.contains(&MachineRole::Agent) {
            self.check_docker()?;
            self.firewall_warning().iter().chain(&self.fuse_warning()).for_each(|warning| output::note(warning));
        }
        let free = self.one("free-kib").parse().unwrap_or(u64::MAX) / 1024;
        ensure!(
            !configured.is_empty() || free >= FREE_GIB * 1024,
            "{label} has only {free} MiB of free disk space in /var/lib: it needs at least {FREE_GIB} GiB"
        );
        Ok(())
    }

    fn check_docker(&self) -> anyhow::Result<()> {
        let label = &self.label;
        ensure!(
            !self.has(Flag::SnapDocker),
            "the Docker of {label} is a snap, which cannot mount the files of apps: run `snap remove docker`, which also deletes its \
             containers and volumes, and repeat this command to install another"
        );
        ensure!(
            !self.has(Flag::SelinuxDocker),
            "the Docker of {label} enforces SELinux labels, so apps could not read their files: start it without --selinux-enabled, \
             or install the packages of docker.com"
        );
        ensure!(
            !self.has(Flag::OnlyIpv6),
            "{label} has no IPv4 route to the internet, and containers have no IPv6, so builds and apps would reach no \
             other server: give it IPv4, which may be behind NAT, or leave the agent out with \
             --roles controller,balancer"
        );
        Ok(())
    }

    fn firewall_warning(&self) -> Option<String> {
        let (label, chain) = (&self.label, self.all("drops-input").next()?);
        Some(format!(
            "warning: the nftables firewall of {label} would drop the connections of apps to databases on other hosts. Run `nft insert rule \
             {chain} ct status dnat accept` there, and add that rule to /etc/nftables.conf"
        ))
    }

    fn fuse_warning(&self) -> Option<String> {
        self.has(Flag::NoFuse).then(|| {
            format!(
                "warning: {} has no /dev/fuse, so the replicas of its volumes are only updated every minute, and do \
                 not take over by themselves. Run `modprobe fuse` there, or ask its provider to enable FUSE",
                self.label
            )
        })
    }

    /// What it would offer as a host.
    pub(super) fn room(&self) -> anyhow::Result<Room> {
        let bytes = |word| MemoryBytes(self.one(word).parse().unwrap_or(0) * 1024);
        Ok(Room {
            architecture: self.architecture().parse().map_err(anyhow::Error::msg)?,
            memory: Capacity::memory_of_machine(bytes("memory-kib")),
            disk: bytes("free-kib").saturating_sub(MemoryBytes::mib(FREE_GIB * 1024)),
        })
    }

    pub(super) fn needs_docker(&self, roles: &Roles) -> bool {
        roles.contains(&MachineRole::Agent) && !self.roles().contains(&MachineRole::Agent) && !self.has(Flag::Docker)
    }
}

#[cfg(test)]
mod tests {
    use super::super::ALL_ROLES;
    use super::*;

    const EMPTY: &str = "Welcome!\nuser 0\nkernel Linux\nhostname Attic.example.org\narchitecture aarch64\nglibc 2.36\n\
                         free-kib 9000000\nhas systemd\nhas apt\nlistening 0016\n";
    /// The certificate of its authority is `abc`.
    const BALANCER: &str = "role balancer pi home\nauthority balancer YWJj\nlistening 0050\n";

    fn facts(text: &str) -> Facts {
        Facts::new("root@pi", text.to_owned())
    }

    fn check(facts: &Facts) -> anyhow::Result<Machine> {
        facts.check_system()?;
        facts.check_cluster(&[Digest::of(b"abc")])?;
        facts.check_new_roles(&ALL_ROLES.into(), WebPorts::default())?;
        facts.machine(None, None)
    }

    #[test]
    fn an_empty_machine_gets_its_host_name_and_a_known_one_keeps_its_own() {
        assert_eq!(check(&facts(EMPTY)).unwrap().up_message(), "attic is up in site main: ");
        let known = facts(&format!("{EMPTY}{BALANCER}"));
        assert_eq!(check(&known).unwrap().up_message(), "pi is up in site home: balancer");
        let moved = known.machine(None, Some(&default_site())).unwrap_err().to_string();
        assert!(moved.contains("already set up as pi in site home"), "{moved}");
    }

    #[test]
    fn a_machine_without_fuse_gets_a_warning() {
        assert_eq!(facts(EMPTY).fuse_warning(), None);
        assert!(facts(&format!("{EMPTY}has no-fuse\n")).fuse_warning().unwrap().contains("modprobe fuse"));
    }

    #[test]
    fn a_balancer_starts_beside_a_proxy_and_takes_its_ports_once_they_are_free() {
        let check = |text: &str, http, https| {
            let ports = WebPorts { http_port: http, https_port: https };
            facts(&format!("{EMPTY}{text}"))
                .check_new_roles(&ALL_ROLES.into(), ports)
                .map_err(|error| error.to_string())
        };
        let (proxy, beside) =
            ("listening 0050\n", "role balancer pi home\nweb-ports [::]:8080 [::]:8443\nlistening 1F90\n");
        assert!(check(proxy, None, None).unwrap_err().contains("choose others with --http-port"));
        assert_eq!(check(proxy, Some(8080), Some(8443)), Ok(()));
        assert_eq!(check(&format!("{proxy}{beside}"), None, None), Ok(()));
        assert!(check(&format!("{proxy}{beside}"), Some(80), None).unwrap_err().contains("port 80 of"));
        assert_eq!(check(beside, Some(80), Some(443)), Ok(()));
        assert!(check(beside, Some(8443), None).unwrap_err().contains("must differ"));
    }

    #[test]
    fn each_obstacle_has_its_own_error() {
        let other_cluster = BALANCER.replace("YWJj", "eHl6");
        let two_names = format!("{BALANCER}role agent other home\nauthority agent YWJj\n");
        for (good, bad, error) in [
            ("kernel Linux", "kernel Darwin", "runs Darwin"),
            ("aarch64", "armhf", "has the architecture armhf"),
            ("has systemd", "", "does not run systemd"),
            ("glibc 2.36", "glibc 2.4", "older than 2.34"),
            ("glibc 2.36", "", "has no glibc"),
            ("user 0", "user 1000", "with sudo"),
            ("Welcome!", "time 86400", "the clocks of root@pi and this machine differ"),
            ("has apt", "", "has no Docker"),
            ("has apt", "has docker\nhas snap-docker", "is a snap"),
            ("has apt", "has docker\nhas selinux-docker", "enforces SELinux labels"),
            ("Welcome!", "has only-ipv6", "has no IPv4 route"),
            ("9000000", "900000", "only 878 MiB"),
            ("Attic.example.org", "my_pi", "choose one with --name"),
            ("0016", "01BB\nlistener 4430 other\nlistener 443 nginx", "port 443 of root@pi is in use by nginx"),
            ("0016", "1E1E", "port 7710 of root@pi is in use by another program"),
            ("Welcome!", &other_cluster, "is balancer pi of another cluster"),
            ("Welcome!", "role agent pi home", "is agent pi of another cluster"),
            ("Welcome!", &two_names, "different names or sites"),
        ] {
            let said = check(&facts(&EMPTY.replace(good, bad))).unwrap_err().to_string();
            assert!(said.contains(error), "{bad}: {said}");
        }
    }
}
