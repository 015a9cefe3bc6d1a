//! The peer: Debian 13's Patroni and etcd on the lab's machines, in strict quorum mode, under the same clients.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::disk::Syncs;
use pontoon_testbed::lab::ledger::{self, Job, Ledger};
use pontoon_testbed::lab::{Hardware, Leader, Machines, Site, images};
use pontoon_testbed::{http, until};
use serde_json::{Value, json};

const PACKAGES: &str = "patroni python3-etcd python3-psycopg2 etcd-server etcd-client postgresql-17";
const CONFIG: &str = "/etc/patroni.json";
const APP_PORT: u16 = 8080;
const TIMEOUT: Duration = Duration::from_secs(180);

/// How long a primary holds its lock in etcd.
#[derive(Debug, Clone, Copy)]
pub enum Lease {
    /// 20 s, the least that Patroni accepts, checked every 2 s.
    Shortest,
    /// 30 s, checked every 10 s.
    Default,
}

pub struct Patroni {
    pub ledger: Ledger,
    machines: Machines,
}

impl Patroni {
    pub fn start(lease: Lease) -> Result<Self> {
        let install = "DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends";
        let dockerfile = format!("FROM {}\nRUN apt-get update && {install} {PACKAGES}\n", images::machine()?);
        let machines = Machines::start(&Hardware {
            image: images::build("patroni", &dockerfile)?,
            sites: Site::THREE.into(),
            volumes: vec![format!("{}:/app:ro", ledger::app().display())],
            data_folder: "/data",
            syncs: Syncs::ToDevice,
        })?;
        let patroni = Self { ledger: Ledger::default(), machines };
        patroni.start_etcd()?;
        Site::THREE.into_iter().try_for_each(|site| patroni.start_member(site, lease))?;
        patroni.until_healthy()?;
        patroni.ledger.create_table()?;
        patroni.ledger.start_clients(&[Job::Write, Job::ConnectAndWrite, Job::ReadPrimary]);
        Ok(patroni)
    }

    fn start_etcd(&self) -> Result<()> {
        let address = |site| self.machines.network().address(site);
        let peers = Site::THREE.map(|site| format!("{site}=http://{}:2380", address(site))).join(",");
        for site in Site::THREE {
            let own = address(site);
            let etcd = format!(
                "etcd --name {site} --data-dir /data/etcd --initial-cluster {peers} \
                 --listen-peer-urls http://{own}:2380 --initial-advertise-peer-urls http://{own}:2380 \
                 --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://{own}:2379"
            );
            self.machines.start_program(site, "etcd", &etcd)?;
        }
        // A new cluster calls itself 3.0 at first, and Patroni would stay with the paths of that version.
        until("etcd's version", TIMEOUT, || {
            Site::THREE.into_iter().try_for_each(|site| {
                let version = self.get(site, 2379, "version")?;
                ensure!(version["etcdcluster"] == "3.5.0", "{version}");
                Ok(())
            })
        })
    }

    fn get(&self, site: Site, port: u16, path: &str) -> Result<Value> {
        let url = format!("http://{}:{port}/{path}", self.machines.network().address(site));
        Ok(serde_json::from_str(&http::send(|client| client.get(&url))?.1)?)
    }

    fn start_member(&self, site: Site, lease: Lease) -> Result<()> {
        let machines = &self.machines;
        let address = |site| machines.network().address(site);
        machines.on(site, "chown postgres /data")?;
        machines.write(site, CONFIG, &self.config(site, lease).to_string())?;
        let as_postgres = "setpriv --reuid postgres --regid postgres --init-groups --reset-env";
        machines.start_program(site, "patroni", &format!("{as_postgres} patroni {CONFIG}"))?;

        // libpq finds the primary without the delay of a proxy's health checks, and gives up a dead host after half a second.
        let hosts: Vec<_> = [site].into_iter().chain(site.others()).map(|site| address(site).to_string()).collect();
        let options = "target_session_attrs=primary&connect_timeout=2&tcp_user_timeout=500";
        let url = format!("postgresql://postgres:lab@{}/postgres?{options}", hosts.join(","));
        machines.start_program(
            site,
            "ledger",
            &format!("env PORT={APP_PORT} 'DATABASE_URL={url}' python3 /app/ledger.py"),
        )?;
        self.ledger.set_app(site, SocketAddr::from((address(site), APP_PORT)));
        Ok(())
    }

    fn config(&self, site: Site, lease: Lease) -> Value {
        let address = self.machines.network().address(site);
        let (ttl, loop_wait, retry_timeout) = match lease {
            Lease::Shortest => (20, 2, 3),
            Lease::Default => (30, 10, 10),
        };
        let account = |name| json!({ "username": name, "password": "lab" });
        json!({
            "scope": "lab",
            "name": site.to_string(),
            "restapi": { "listen": "0.0.0.0:8008", "connect_address": format!("{address}:8008") },
            // Only the local one, so that no time goes into trying the lost site's.
            "etcd3": { "hosts": "127.0.0.1:2379", "use_proxies": true },
            "bootstrap": {
                "initdb": ["data-checksums"],
                "dcs": {
                    "ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry_timeout,
                    "synchronous_mode": "quorum", "synchronous_mode_strict": true,
                    "postgresql": { "use_pg_rewind": true, "parameters": { "shared_buffers": "64MB" } },
                },
            },
            "postgresql": {
                "listen": "0.0.0.0:5432",
                "connect_address": format!("{address}:5432"),
                "data_dir": "/data/postgres",
                "bin_dir": "/usr/lib/postgresql/17/bin",
                "parameters": { "unix_socket_directories": "/tmp" },
                "authentication": { "superuser": account("postgres"), "replication": account("replicator") },
                "pg_hba": ["host all,replication all all scram-sha-256"],
            },
        })
    }

    /// Waits for a primary with two standbys in its quorum, and until all clients are served. Returns the primary's site.
    fn until_healthy(&self) -> Result<Site> {
        let primary = until("Patroni's three members", TIMEOUT, || {
            let cluster = self.get(Site::A, 8008, "cluster")?;
            let members = || cluster["members"].as_array().into_iter().flatten();
            let streams = |member: &&Value| member["role"] == "quorum_standby" && member["state"] == "streaming";
            ensure!(members().filter(streams).count() == 2, "{cluster}");
            let leader = members().find(|member| member["role"] == "leader").context("no leader")?;
            Ok(serde_json::from_value(leader["name"].clone())?)
        })?;
        let since = Instant::now();
        until("Patroni's clients", TIMEOUT, || self.ledger.all_served(&Site::THREE, since))?;
        Ok(primary)
    }

    fn move_etcd_leader(&self, to: Site) -> Result<()> {
        let endpoints = Site::THREE.map(|site| format!("{}:2379", self.machines.network().address(site))).join(",");
        let id = format!("$(etcdctl member list | awk -F', ' '$3 == \"{to}\" {{ print $1 }}')");
        let script = format!("etcdctl --endpoints {endpoints} move-leader {id}");
        until("etcd's leader to move", TIMEOUT, || self.machines.on(to, &script).map(drop))
    }

    /// Returns how long writes paused.
    pub fn lose_primary_site(&self, leader: Leader) -> Result<Duration> {
        let primary = self.until_healthy()?;
        self.move_etcd_leader(if leader == Leader::InThatSite { primary } else { primary.others()[0] })?;
        // The lease has a random age when a site fails.
        sleep(Duration::from_millis(rand::random_range(0..10_000)));
        let begun = Instant::now();
        self.machines.power_off(&[primary])?;
        self.ledger.until_commit(TIMEOUT)?;
        let pause = self.ledger.history().longest_pause(begun..Instant::now());
        self.machines.power_on(&[primary]).map(|()| pause)
    }

    /// Returns how long writes paused.
    pub fn switch_over(&self) -> Result<Duration> {
        let primary = self.until_healthy()?;
        let (begun, candidate) = (Instant::now(), primary.others()[0]);
        self.machines.on(primary, &format!("patronictl -c {CONFIG} switchover --candidate {candidate} --force"))?;
        ensure!(self.until_healthy()? == candidate, "Patroni did not switch over");
        Ok(self.ledger.history().longest_pause(begun..Instant::now()))
    }
}
