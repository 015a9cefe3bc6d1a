//! An ACME authority for tests: Debian's `pebble` and its DNS server, both on loopback.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};

use crate::ports::free_ports;
use crate::until::until;

const PATIENCE: Duration = Duration::from_secs(20);

/// Configuration of the authority.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The port on loopback at which it validates HTTP-01.
    pub http: u16,
    /// The port at which it validates TLS-ALPN-01.
    pub tls: u16,
    /// Validity of its certificates.
    pub life: Duration,
    /// Whether it requires external account binding with [`Pebble::KID`] and [`Pebble::HMAC`].
    pub external: bool,
    /// Longest delay before a validation, in seconds; the delay is random.
    pub slow: Option<u32>,
}

/// The authority and its DNS server; both are ended when dropped.
pub struct Pebble {
    address: SocketAddr,
    management: SocketAddr,
    dns: SocketAddr,
    /// The DNS server's address for setting records.
    records: SocketAddr,
    options: Options,
    /// The authority that signed its own TLS certificate, as PEM.
    pub ca_file: PathBuf,
    folder: PathBuf,
    processes: Vec<Child>,
}

impl Pebble {
    /// Key id for external account binding.
    pub const KID: &str = "kid-1";
    /// Key for external account binding.
    pub const HMAC: &str = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W";

    /// Whether the programs are installed.
    pub fn usable() -> Result<()> {
        for program in ["pebble", "pebble-challtestsrv"] {
            let found = Command::new(program).arg("-h").stdout(Stdio::null()).stderr(Stdio::null()).status();
            found.with_context(|| format!("{program} is not there; the package pebble has it"))?;
        }
        Ok(())
    }

    /// Starts both programs, with their files in `folder`.
    pub fn start(folder: &Path, options: Options) -> Result<Self> {
        let ports = free_ports(4)?;
        let ca_file = folder.join("directory-ca.pem");
        let (authority, certificate, key) = certificates_for("127.0.0.1")?;
        fs::write(&ca_file, authority)?;
        fs::write(folder.join("pebble-cert.pem"), certificate)?;
        fs::write(folder.join("pebble-key.pem"), key)?;
        let mut pebble = Self {
            address: ports[0],
            management: ports[1],
            dns: ports[2],
            records: ports[3],
            options,
            ca_file,
            folder: folder.to_owned(),
            processes: Vec::new(),
        };
        // It answers every query with 127.0.0.1; its other services are switched off.
        let dns = pebble.dns.to_string();
        let off = ["-http01", "", "-https01", "", "-tlsalpn01", "", "-defaultIPv6", ""];
        let management = pebble.records.to_string();
        pebble.spawn("pebble-challtestsrv", &[&["-dns01", &dns, "-management", &management][..], &off].concat())?;
        pebble.serve()?;
        Ok(pebble)
    }

    fn serve(&mut self) -> Result<()> {
        let Options { http, tls, life, external, .. } = self.options;
        let path = |name: &str| self.folder.join(name);
        let config = json!({ "pebble": {
            "listenAddress": self.address.to_string(),
            "managementListenAddress": self.management.to_string(),
            "certificate": path("pebble-cert.pem"),
            "privateKey": path("pebble-key.pem"),
            "httpPort": http,
            "tlsPort": tls,
            "ocspResponderURL": "",
            "externalAccountBindingRequired": external,
            "externalAccountMACKeys": { Self::KID: Self::HMAC },
            "certificateValidityPeriod": life.as_secs(),
        }});
        let file = path("pebble.json");
        fs::write(&file, config.to_string())?;
        let (file, dns) = (file.to_string_lossy().into_owned(), self.dns.to_string());
        self.spawn("pebble", &["-config", &file, "-dnsserver", &dns, "-strict"])?;
        until("the ACME directory", PATIENCE, || {
            self.get(&format!("{}/roots/0", self.management))?;
            let directory: Value = serde_json::from_str(&self.get(&format!("{}/dir", self.address))?)?;
            ensure!(directory["newOrder"].is_string(), "{directory}");
            Ok(())
        })
    }

    fn spawn(&mut self, program: &str, args: &[&str]) -> Result<()> {
        let log = File::create(self.folder.join(format!("{program}.log")))?;
        let mut command = Command::new(program);
        match self.options.slow {
            Some(seconds) => command.env("PEBBLE_VA_SLEEPTIME", seconds.to_string()),
            None => command.env("PEBBLE_VA_NOSLEEP", "1"),
        };
        // An authorization is valid for one order only, so that each order is validated. Nonces are still rejected now
        // and then.
        command.env("PEBBLE_AUTHZREUSE", "0").args(args);
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        self.processes.push(child.with_context(|| format!("{program} does not start"))?);
        Ok(())
    }

    /// A script that adds and removes DNS records for controllers, and logs its calls in `calls` beside it. It refuses
    /// the zone `refused.test`.
    pub fn dns_hook(&self) -> Result<PathBuf> {
        let (program, records) = (self.folder.join("dns-hook"), self.records);
        let script = format!(
            "#!/bin/sh\nset -e\ncase $2 in *.refused.test) echo 'no such zone' >&2; exit 1 ;; esac\n\
             case $1 in\nadd) curl -sSf -d \"{{\\\"host\\\": \\\"$2.\\\", \\\"value\\\": \\\"$3\\\"}}\" http://{records}/set-txt ;;\n\
             remove) curl -sSf -d \"{{\\\"host\\\": \\\"$2.\\\"}}\" http://{records}/clear-txt ;;\nesac\n\
             echo \"$1 $2\" >>\"$(dirname \"$0\")/calls\"\n"
        );
        fs::write(&program, script)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
        Ok(program)
    }

    /// Starts `tests/acme_proxy.py` in front of it. From then on, [`Pebble::directory`] is that of the proxy.
    pub fn add_faults(&mut self) -> Result<()> {
        let proxy = free_ports(1)?[0];
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/acme_proxy.py");
        let mut command = Command::new("python3");
        command.arg(script).args([proxy.port().to_string(), self.address.to_string()]);
        command.args(["pebble-cert.pem", "pebble-key.pem"].map(|name| self.folder.join(name))).arg(&self.ca_file);
        // Pebble stays the last process.
        self.processes.insert(0, command.stdin(Stdio::null()).spawn().context("python3 does not start")?);
        self.address = proxy;
        until("the proxy of the ACME directory", PATIENCE, || self.get(&format!("{proxy}/dir")).map(drop))
    }

    /// With [`Pebble::add_faults`]: whether an order has named the certificate that was to be renewed early.
    pub fn has_replaced(&self) -> Result<bool> {
        Ok(self.get(&format!("{}/replaced", self.address))? == "true")
    }

    pub fn directory(&self) -> String {
        format!("https://{}/dir", self.address)
    }

    /// The root certificate of the certificates that it issues, as PEM.
    pub fn root(&self) -> Result<String> {
        self.get(&format!("{}/roots/0", self.management))
    }

    /// Number of orders it has received.
    pub fn orders(&self) -> usize {
        self.log().lines().filter(|line| line.contains("Added order ")).count()
    }

    /// Number of accounts it has created.
    pub fn accounts(&self) -> usize {
        self.log().lines().filter(|line| line.contains("accounts in memory")).count()
    }

    /// Stops it with SIGSTOP: it answers nobody until [`Pebble::resume`].
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::SIGSTOP)
    }

    /// SIGCONT.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::SIGCONT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pebble = self.processes.last().context("it does not run")?;
        kill(Pid::from_raw(pebble.id() as i32), signal).with_context(|| format!("{signal} to pebble"))
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.join("pebble.log")).unwrap_or_default()
    }

    fn get(&self, place: &str) -> Result<String> {
        let ca = reqwest::Certificate::from_pem(&fs::read(&self.ca_file)?)?;
        let client = pontoon_kit::tls::http_client().no_proxy().tls_certs_only([ca]).timeout(PATIENCE).build()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let answer = client.get(format!("https://{place}")).send().await?.error_for_status()?;
            Ok(answer.text().await?)
        })
    }
}

/// A new authority, a certificate for 127.0.0.1 that it signed, and the key, as PEM.
pub(crate) fn certificates_for(address: &str) -> Result<(String, String, String)> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    // OpenSSL takes a certificate with its issuer's name for self-signed.
    params.distinguished_name.push(DnType::CommonName, "authority of the directory");
    let (ca_key, key) = (KeyPair::generate()?, KeyPair::generate()?);
    let authority = params.self_signed(&ca_key)?.pem();
    let leaf = CertificateParams::new([address.to_owned()])?.signed_by(&key, &Issuer::new(params, ca_key))?;
    Ok((authority, leaf.pem(), key.serialize_pem()))
}

impl Drop for Pebble {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // It may have ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
