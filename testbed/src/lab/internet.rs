//! The DNS and a certificate authority, on the router: NSD for the root and `example.org`, Unbound and BIND as resolvers, and pebble.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use tempfile::TempDir;

use super::{Machines, Site, images};
use crate::cluster::PATIENCE;
use crate::docker::docker;
use crate::{pebble, until};

const PACKAGES: &str = "bind9 bind9-dnsutils curl nsd pebble unbound zonemaster-cli";

/// The last byte of its address.
#[derive(Debug, Clone, Copy)]
pub enum Resolver {
    /// Also that of the machines and of pebble.
    Unbound = 2,
    Bind = 3,
}

pub struct Internet<'a> {
    machines: &'a Machines,
    container: String,
    /// The first three bytes of its addresses.
    prefix: String,
    folder: TempDir,
}

impl<'a> Internet<'a> {
    pub fn start(machines: &'a Machines) -> Result<Self> {
        let install = format!("apt-get update && apt-get install --yes --no-install-recommends {PACKAGES}");
        let dockerfile = format!("FROM {}\nRUN export DEBIAN_FRONTEND=noninteractive; {install}\n", images::machine()?);
        let (image, network, folder) =
            (images::build("internet", &dockerfile)?, machines.network(), tempfile::tempdir()?);
        let [first, second, ..] = network.address(Site::A).octets();
        let prefix = format!("{first}.{second}.8");
        let (authority, certificate, key) = pebble::certificates_for(&format!("{prefix}.4"))?;
        for (name, text) in
            [("ca.pem", authority), ("cert.pem", certificate), ("key.pem", key), ("records", String::new())]
        {
            fs::write(folder.path().join(name), text)?;
        }
        let options = [
            format!("--label={}", machines.label()),
            format!("--network=container:{}", network.router()),
            format!("--volume={}:/lab:ro", images::scripts().display()),
            format!("--volume={}:/dns", folder.path().display()),
        ];
        let routers = Vec::from_iter(machines.sites().iter().map(|site| network.router_address(*site).to_string()));
        let mut args = vec!["run", "--detach", "--init", "--cap-add=NET_ADMIN", "--workdir=/dns"];
        args.extend(options.iter().map(String::as_str).chain([image.as_str(), "sh", "/lab/internet.sh", &prefix]));
        args.extend(routers.iter().map(String::as_str));
        let internet = Self { machines, container: docker(&args)?.trim().to_owned(), prefix, folder };
        until("the resolvers and pebble", PATIENCE, || {
            internet.run(&format!("curl -sSk https://{}.4:15000/roots/0 >root.pem", internet.prefix))?;
            [Resolver::Unbound, Resolver::Bind]
                .into_iter()
                .try_for_each(|one| internet.resolve(one, "ns.example.org").map(drop))
        })?;
        Ok(internet)
    }

    /// The file `hints` names the root server.
    pub fn run(&self, script: &str) -> Result<String> {
        docker(&["exec", &self.container, "timeout", "180", "sh", "-ec", script])
    }

    /// For `pontoon acme set`: the directory, and the file of its authority.
    pub fn acme(&self) -> (String, PathBuf) {
        (format!("https://{}.4:14000/dir", self.prefix), self.folder.path().join("ca.pem"))
    }

    /// Adds a record to `example.org`, as a DNS provider would.
    pub fn add_record(&self, name: &str, kind: &str, value: &str) -> Result<()> {
        let dot = if matches!(kind, "NS" | "CNAME") { "." } else { "" };
        self.run(&format!(
            "echo '{name}. 86400 {kind} {value}{dot}' >>records; touch example; kill -HUP $(cat nsd.pid)"
        ))
        .map(drop)
    }

    /// Fails unless there is an address.
    pub fn resolve(&self, resolver: Resolver, name: &str) -> Result<BTreeSet<Ipv4Addr>> {
        let printed = self.run(&format!("dig +short +tries=1 +time=5 @{}.{} {name}", self.prefix, resolver as u8))?;
        let addresses = BTreeSet::from_iter(printed.lines().filter_map(|line| line.parse().ok()));
        ensure!(!addresses.is_empty(), "{resolver:?} has no address for {name}: {printed}");
        Ok(addresses)
    }

    /// Fails unless each address that the resolver gives serves `name`, with a valid certificate.
    pub fn visit(&self, resolver: Resolver, name: &str) -> Result<()> {
        self.resolve(resolver, name)?.into_iter().try_for_each(|ip| {
            self.run(&format!("curl -sSf -m 2 --cacert root.pem --resolve {name}:443:{ip} -d x https://{name}/"))
                .map(drop)
        })
    }

    /// Packets for the site vanish without an error, as they do on the internet.
    pub fn power_off(&self, site: Site) -> Result<()> {
        let ip = self.machines.network().address(site);
        self.machines.power_off(&[site])?;
        self.run(&format!(
            "ip neighbour replace {ip} lladdr 02:00:00:00:00:01 $(ip route get {ip} | grep -o 'dev [^ ]*')"
        ))
        .map(drop)
    }

    pub fn power_on(&self, site: Site) -> Result<()> {
        self.run(&format!("ip neighbour flush to {} nud permanent", self.machines.network().address(site)))?;
        self.machines.power_on(&[site])
    }
}
