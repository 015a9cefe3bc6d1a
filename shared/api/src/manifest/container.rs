//! `[container]`

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use pontoon_model::{Completion, ContainerSettings, HostAccess, ImageMount, VolumeUse};
use schemars::JsonSchema;
use serde::Deserialize;

use super::secrets::is_free_path;

/// Of each list. All are part of every assignment.
const MOST: usize = 100;
/// Not those for priorities, with which a servo could starve its host.
const ULIMITS: &str = "core cpu data fsize locks memlock msgqueue nofile nproc rss sigpending stack";
const TMPFS_OPTIONS: &str = "size mode uid gid nr_inodes rw ro exec noexec nosuid nodev noatime";
/// In seconds. A move of volumes waits three minutes for its servos to stop.
pub const LONGEST_STOP_GRACE: u32 = 120;
/// Docker replaces it with the address of the host.
const HOST_GATEWAY: &str = "host-gateway";

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ContainerSection {
    hostname: Option<String>,
    init: Option<bool>,
    pub port: Option<std::num::NonZeroU16>,
    port_variable: Option<bool>,
    other_ports: BTreeSet<std::num::NonZeroU16>,
    memory_limit: Option<bool>,
    read_only: bool,
    shm_size: Option<String>,
    tmpfs: BTreeMap<String, String>,
    ulimits: BTreeMap<String, (i64, i64)>,
    extra_hosts: Vec<String>,
    mounts: BTreeMap<String, ImageMount>,
    volume_mounts: BTreeMap<String, VolumeUse>,
    cpu_limit: Option<bool>,
    new_privileges: bool,
    stdin_open: bool,
    cap_drop: BTreeSet<String>,
    sysctls: BTreeMap<String, String>,
    dns: Vec<IpAddr>,
    group_add: Vec<String>,
    stop_grace: Option<u32>,
    completion: Completion,
    pub image_volumes: Option<bool>,
    image_health_check: bool,
    host: HostAccess,
}

impl ContainerSection {
    /// The error follows the name of the section.
    pub(super) fn settings(&self) -> Result<ContainerSettings, String> {
        self.check_sizes()?;
        self.host.check().map_err(|why| format!("host: {why}"))?;
        // Docker refuses the others, too, but only at the start.
        let is_own = |name: &&String| {
            ["net.", "kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."].iter().any(|start| name.starts_with(start))
        };
        if let Some(name) = self.sysctls.keys().find(|name| !is_own(name)) {
            return Err(format!("sysctls has {name}, which applies to the whole machine; set it there"));
        }
        if let Some(name) = self.hostname.as_ref().filter(|name| name.len() > 64 || !is_host_name(name)) {
            return Err(format!("hostname is {name:?}; use up to 64 letters, digits and . _ -"));
        }
        let tmpfs_paths = self.tmpfs.keys().filter(|path| *path != "/dev/shm");
        if let Some(path) =
            tmpfs_paths.chain(self.mounts.keys()).chain(self.volume_mounts.keys()).find(|path| !is_free_path(path))
        {
            return Err(format!("cannot mount at {path:?}; use an absolute path outside /proc, /sys and /dev"));
        }
        let is_among = |name: &str, all: &str| all.split(' ').any(|known| known == name);
        let mut options = self.tmpfs.values().flat_map(|options| options.split_terminator(','));
        if let Some(option) = options.find(|one| !is_among(one.split('=').next().unwrap_or_default(), TMPFS_OPTIONS)) {
            return Err(format!("tmpfs has the option {option:?}; these are allowed: {TMPFS_OPTIONS}"));
        }
        for (name, (soft, hard)) in &self.ulimits {
            if !is_among(name, ULIMITS) {
                return Err(format!("ulimits has {name:?}; these are allowed: {ULIMITS}"));
            }
            if *soft < -1 || *hard < -1 || soft.cast_unsigned() > hard.cast_unsigned() {
                return Err(format!(
                    "ulimits {name} must be a soft and a hard limit that is not lower; -1 is no limit"
                ));
            }
        }
        let is_entry =
            |(name, to): (&str, &str)| is_host_name(name) && (to == HOST_GATEWAY || to.parse::<IpAddr>().is_ok());
        if let Some(entry) = self.extra_hosts.iter().find(|entry| !entry.split_once(':').is_some_and(is_entry)) {
            return Err(format!("extra_hosts has {entry:?}; write a name and an address, as in \"nas:192.168.1.5\""));
        }
        Ok(ContainerSettings {
            hostname: self.hostname.clone(),
            init: self.init,
            port: self.port.map(u16::from),
            leaves_port: self.port_variable == Some(false),
            has_no_memory_limit: self.memory_limit == Some(false),
            read_only: self.read_only,
            shm_size: self.shm_size.as_deref().map(str::parse).transpose().map_err(|why| format!("shm_size: {why}"))?,
            tmpfs: self.tmpfs.clone(),
            ulimits: self.ulimits.clone(),
            extra_hosts: self.extra_hosts.clone(),
            mounts: self.mounts.clone(),
            volume_mounts: self.volume_mounts.clone(),
            has_no_cpu_limit: self.cpu_limit == Some(false),
            allows_new_privileges: self.new_privileges,
            keeps_stdin_open: self.stdin_open,
            cap_drop: self.cap_drop.clone(),
            sysctls: self.sysctls.clone(),
            dns: self.dns.iter().map(IpAddr::to_string).collect(),
            group_add: self.group_add.clone(),
            stop_grace_secs: self.stop_grace,
            completion: self.completion,
            uses_image_volumes: self.image_volumes == Some(true),
            uses_image_health_check: self.image_health_check,
            host: self.host.clone(),
            other_ports: self.other_ports.iter().map(|port| port.get()).collect(),
        })
    }

    fn check_sizes(&self) -> Result<(), String> {
        let maps =
            [self.tmpfs.len(), self.ulimits.len(), self.mounts.len(), self.volume_mounts.len(), self.sysctls.len()];
        let lists = [self.extra_hosts.len(), self.cap_drop.len(), self.dns.len(), self.group_add.len()];
        if maps.iter().chain(&lists).chain([&self.host.privileges().count()]).any(|n| *n > MOST) {
            return Err(format!("has a list of more than {MOST}"));
        }
        if self.other_ports.len() > ContainerSettings::MOST_OTHER_PORTS.into() {
            return Err(format!("other_ports may have up to {}", ContainerSettings::MOST_OTHER_PORTS));
        }
        match self.stop_grace.filter(|secs| *secs > LONGEST_STOP_GRACE) {
            None => Ok(()),
            Some(_) => Err(format!("stop_grace must be from 0 to {LONGEST_STOP_GRACE} seconds")),
        }
    }
}

fn is_host_name(name: &str) -> bool {
    (1..=253).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use crate::manifest::Manifest;

    #[test]
    fn options_that_are_wrong_or_reach_the_host_are_refused() {
        for (line, why) in [
            ("hostname = 'a b'", "up to 64 letters"),
            ("tmpfs = { '/run' = 'size=1m,rbind' }", "\"rbind\""),
            ("tmpfs = { '/proc/sys' = '' }", "cannot mount"),
            ("mounts = { '/.pontoon/init' = { source = 0 } }", "cannot mount"),
            ("ulimits = { rtprio = [99, 99] }", "these are allowed"),
            ("ulimits = { nofile = [-1, 10] }", "not lower"),
            ("extra_hosts = ['nas:a b']", "a name and an address"),
            ("shm_size = 'large'", "shm_size: "),
            ("init = false\n[volumes]\nreplicas = 2\nfailover = 'auto'\nd = { path = '/d' }", "automatic failover"),
        ] {
            let error = Manifest::parse(&format!("[container]\n{line}")).unwrap_err();
            assert!(error.contains("[container] ") && error.contains(why), "{line}: {error}");
        }
        let good = "[container]\nulimits = { memlock = [-1, -1] }\ntmpfs = { '/run' = '' }\nextra_hosts = ['a:::1']";
        assert_eq!(Manifest::parse(good).unwrap().settings().container.ulimits["memlock"], (-1, -1));
    }
}
