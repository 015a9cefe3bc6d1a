//! The rest of the internet, on the router: NSD for the root and `example.org`, Unbound and BIND as resolvers, pebble
//! as a certificate authority, and an image registry.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use pontoon_api::traffic::dns::BaseDomain;
use tempfile::TempDir;

use super::{Lab, Machines, Site, images};
use crate::cluster::PATIENCE;
use crate::docker::docker;
use crate::{pebble, until};

const PACKAGES: &str = "bind9 bind9-dnsutils curl docker-registry nsd pebble unbound zonemaster-cli";

/// The last byte of its address.
#[derive(Debug, Clone, Copy)]
pub enum Resolver {
    /// Also that of the machines and of pebble.
    Unbound = 2,
    Bind = 3,
}

pub struct Internet {
    container: String,
    /// The first three bytes of its addresses.
    prefix: String,
    folder: TempDir,
}

impl Internet {
    pub const BASE: &str = "apps.example.org";

    pub fn start(machines: &Machines) -> Result<Self> {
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
        let internet = Self { container: docker(&args)?.trim().to_owned(), prefix, folder };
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

    /// Machines use it without TLS.
    pub fn registry(&self) -> String {
        format!("{}.4:5000", self.prefix)
    }

    /// Makes the balancers the name servers of [`Self::BASE`], as the manual says.
    pub fn turn_name_servers_on(&self, lab: &Lab) -> Result<()> {
        let directory = format!("--directory=https://{}.4:14000/dir", self.prefix);
        let authority = format!("--ca-file={}", self.folder.path().join("ca.pem").display());
        lab.ok(&["acme", "set", "--email=you@example.org", "--agree-tos", &directory, &authority])?;
        lab.ok(&["domain", "base", Self::BASE, "--name-servers=on"]).map(drop)
    }

    /// Creates the records that the cluster asks for, which must be those of this many name servers.
    pub fn delegate(&self, lab: &Lab, servers: usize) -> Result<()> {
        let records = until("the records of all name servers", PATIENCE, || {
            let base: BaseDomain = serde_json::from_str(&lab.run(&["domain", "base", "-o", "json"])?.stdout)?;
            ensure!(base.records.len() == 2 * servers, "{base:?}");
            Ok(base.records)
        })?;
        records.iter().try_for_each(|one| self.add_record(&one.name, &one.kind.to_string(), &one.value))?;
        until("the delegation", PATIENCE, || {
            let said = lab.run(&["domain", "base"])?.stdout;
            ensure!(said.contains("is delegated to the balancers"), "{said}");
            Ok(())
        })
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
        let get = |ip| format!("curl -sSf -m 2 --cacert root.pem --resolve {name}:443:{ip} -d x https://{name}/;");
        self.run(&String::from_iter(self.resolve(resolver, name)?.into_iter().map(get))).map(drop)
    }

    /// Packets for the site vanish without an error, as they do on the internet.
    pub fn power_off(&self, machines: &Machines, site: Site) -> Result<()> {
        let ip = machines.network().address(site);
        machines.power_off(&[site])?;
        self.run(&format!(
            "ip neighbour replace {ip} lladdr 02:00:00:00:00:01 $(ip route get {ip} | grep -o 'dev [^ ]*')"
        ))
        .map(drop)
    }

    pub fn power_on(&self, machines: &Machines, site: Site) -> Result<()> {
        self.run(&format!("ip neighbour flush to {} nud permanent", machines.network().address(site)))?;
        machines.power_on(&[site])
    }
}
