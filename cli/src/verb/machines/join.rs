//! `pontoon agent join` and `pontoon balancer join`: join this machine to a cluster with a token. They write its key,
//! certificate and configuration, and print the command that starts it.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use pontoon_enrol::{Admitted, JoinError, Who, is_revoked, join};
use pontoon_kit::pki::JoinText;
use pontoon_kit::{Identity, IpOrName, PkiError, Role, file, network};
use pontoon_model::{BalancerName, HostName, SiteName};
use serde_json::json;

use super::init::{advertised_ip, all_addresses, own_address};
use super::start;
use crate::args::{Format, parse_advertised};
use crate::client::GRPC_PORT;
use crate::error::Usage;
use crate::output;
use crate::role::files::{AgentFile, BalancerFile, toml_of};
use crate::role::{check_agent, check_balancer};
use crate::runtime::block_on;
use crate::small_file::{self, MOST_TOML};

/// Timeout of the first connection to the controller.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const SERVO_PORTS: &str = "20000-29999";

/// The options that `join` has for every role.
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// gRPC address of any controller of the cluster, e.g. 10.0.0.5:7710
    #[arg(value_name = "ADDR")]
    pub address: String,
    /// Join token, from `pontoon token create --role ROLE`
    #[arg(long, env = "PONTOON_JOIN_TOKEN", hide_env_values = true)]
    pub token: String,
    /// Name of this machine in the cluster [default: its host name]
    #[arg(long)]
    pub name: Option<String>,
    /// Site of this machine; a site is a failure domain, such as a data centre
    #[arg(long, default_value = "main")]
    pub site: SiteName,
    /// Folder for key, certificate, configuration and data [default: /var/lib/pontoon/ROLE]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
}

/// Arguments of `agent join`.
#[derive(Debug, Args)]
pub struct AgentJoin {
    #[command(flatten)]
    join: JoinArgs,
    /// Address on which servos listen [default: the local address that reaches the controller]
    #[arg(long)]
    listen_ip: Option<IpAddr>,
    /// Range of ports for servos
    #[arg(long, default_value = SERVO_PORTS)]
    ports: String,
    /// Runtime of servos: docker, process (no isolation), or auto (Docker if it answers when the agent starts)
    #[arg(long, default_value = "docker")]
    runtime: String,
    /// Memory for servos, e.g. 2G [default: all memory of the machine]
    #[arg(long)]
    memory: Option<String>,
}

impl AgentJoin {
    /// An agent that waits for Docker, instead of running apps as processes without it.
    pub(super) fn with_docker(join: JoinArgs) -> Self {
        Self { join, listen_ip: None, ports: SERVO_PORTS.to_owned(), runtime: "docker".to_owned(), memory: None }
    }
}

/// Arguments of `balancer join`.
#[derive(Debug, Args)]
pub struct BalancerJoin {
    #[command(flatten)]
    join: JoinArgs,
    /// Address to listen on for HTTP
    #[arg(long, default_value = "0.0.0.0:80")]
    listen: SocketAddr,
    /// Address to listen on for HTTPS, e.g. 0.0.0.0:443 [default: no HTTPS]
    #[arg(long, value_name = "ADDR")]
    listen_tls: Option<SocketAddr>,
    /// Address to listen on for balancers of other sites, e.g. 0.0.0.0:7720 [default: none, it connects to them
    /// instead]
    #[arg(long, value_name = "ADDR", conflicts_with = "dial_out")]
    peer_listen: Option<SocketAddr>,
    /// Address at which balancers of other sites reach --peer-listen [default: the local address that reaches the
    /// controller]
    #[arg(long, value_name = "ADDR", requires = "peer_listen")]
    peer_advertised: Option<SocketAddr>,
    /// Open outbound connections to the balancers of other sites, for a machine behind NAT; `false` disables forwarding
    /// between sites
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    dial_out: Option<bool>,
    /// IP address or host name at which users and other balancers reach this machine [default: the local address that reaches
    /// the controller]
    #[arg(long, value_name = "HOST", value_parser = parse_advertised)]
    advertise: Option<IpOrName>,
}

impl BalancerJoin {
    /// A balancer that listens on all addresses for HTTP, HTTPS and peers.
    pub(super) fn with_ports(join: JoinArgs, [http, https, peer]: [u16; 3], advertise: Option<IpOrName>) -> Self {
        let everywhere = |port| SocketAddr::new(all_addresses(own_address()), port);
        Self {
            join,
            listen: everywhere(http),
            listen_tls: Some(everywhere(https)),
            peer_listen: Some(everywhere(peer)),
            peer_advertised: None,
            dial_out: None,
            advertise,
        }
    }
}

/// A role that has joined, and has not started yet.
pub struct Joined {
    role: Role,
    name: String,
    cluster: String,
    config: PathBuf,
    warning: Option<String>,
}

impl Joined {
    /// Prints the command that starts the role.
    pub(super) fn print(&self, format: Format) -> anyhow::Result<()> {
        let Self { role, name, cluster, config, warning } = self;
        let joined = json!({ "role": role.label(), "name": name, "cluster": cluster, "config": config });
        output::print(format, &joined, |_| {
            format!(
                "{role} {name} has joined cluster {cluster}; start it with\n\n    {}",
                start::command(*role, config)
            )
        })?;
        if let Some(warning) = warning {
            output::note(&format!("\nwarning: {warning}"));
        }
        Ok(())
    }
}

/// Joins this machine to a cluster as a host.
pub fn agent(args: &AgentJoin) -> anyhow::Result<Joined> {
    let place = Place::of(&args.join, Role::Agent)?;
    let name: HostName = place.name(&args.join)?;
    let listen_ip = args.listen_ip.unwrap_or(place.own_ip);
    let file = |admitted: &Admitted| {
        toml_of(&AgentFile {
            name: &name,
            site: &args.join.site,
            cluster: &admitted.cluster,
            data_dir: &place.folder.join("data"),
            tls_dir: place.folder.join("tls"),
            controllers: place.controllers(admitted),
            runtime: &args.runtime,
            listen_ip,
            ports: &args.ports,
            memory: args.memory.clone(),
            stop_servos_on_exit: false,
        })
    };
    let joined = place.join(name.as_str(), &args.join.site, file, check_agent)?;
    let warning = (place.kept.is_none() && is_public(listen_ip)).then(|| {
        format!(
            "apps on this host will listen on the public address {listen_ip}, ports {}, without TLS. The agent's firewall lets only \
             your balancers connect (`pontoon host list` warns if it cannot), but the traffic can be read in transit. If there is a \
             private network or VPN, set --listen-ip to an address in it",
            args.ports
        )
    });
    Ok(Joined { warning, ..joined })
}

/// Whether a listener on this address may be reachable from the internet. An unspecified one includes public addresses.
fn is_public(ip: IpAddr) -> bool {
    ip.is_unspecified() || network::is_public(ip)
}

/// Joins this machine to a cluster as a balancer.
pub fn balancer(args: &BalancerJoin) -> anyhow::Result<Joined> {
    let place = Place::of(&args.join, Role::Balancer)?;
    let name: BalancerName = place.name(&args.join)?;
    let everywhere = args.listen.ip().is_unspecified();
    let own_ip = advertised_ip(args.advertise.as_ref(), place.own_ip)?;
    // The default, 0.0.0.0, would not include this machine's address.
    let reachable = |listen: SocketAddr| match own_ip.is_ipv6() && listen.ip() == Ipv4Addr::UNSPECIFIED {
        true => SocketAddr::new(all_addresses(own_ip), listen.port()),
        false => listen,
    };
    let file = |admitted: &Admitted| {
        toml_of(&BalancerFile {
            name: &name,
            site: &args.join.site,
            data_dir: &place.folder.join("data"),
            tls_dir: place.folder.join("tls"),
            controllers: place.controllers(admitted),
            listen: reachable(args.listen),
            advertise: args.advertise.clone().filter(|advertised| advertised.name().is_some() || !everywhere),
            listen_tls: args.listen_tls.map(reachable),
            peer_listen: args.peer_listen.map(reachable),
            peer_advertised: args.peer_advertised.or_else(|| own_peer_address(args.peer_listen, own_ip)),
            dial_out: args.dial_out,
            listen_advertised: everywhere.then(|| SocketAddr::new(own_ip, args.listen.port())),
        })
    };
    place.join(name.as_str(), &args.join.site, file, check_balancer)
}

/// The advertised address of a peer listener on all addresses: the local address that reaches the controller.
fn own_peer_address(listen: Option<SocketAddr>, own_ip: IpAddr) -> Option<SocketAddr> {
    let listen = listen.filter(|listen| listen.ip().is_unspecified())?;
    Some(SocketAddr::new(own_ip, listen.port()))
}

/// The name that was given, else this machine's host name.
pub(crate) fn name_or_host<N: std::str::FromStr<Err = pontoon_model::InvalidName>>(
    given: Option<&str>,
) -> anyhow::Result<N> {
    if let Some(given) = given {
        return given.parse().map_err(|error| Usage(format!("{error}")).into());
    }
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let short = host.trim().split('.').next().unwrap_or_default().to_ascii_lowercase();
    short.parse().map_err(|_| {
        Usage(format!("this machine's host name {short:?} is not a valid name in the cluster; choose one with --name"))
            .into()
    })
}

/// A checked request to join: the controller, the token, and this machine's folder.
pub(super) struct Place {
    role: Role,
    address: SocketAddr,
    token: JoinText,
    folder: PathBuf,
    /// The local address that reaches the controller.
    pub(super) own_ip: IpAddr,
    /// An earlier installation, which needs only a new key or certificate.
    kept: Option<Kept>,
}

/// An earlier installation in a role's folder, by `init` or `join`. Its configuration is never changed.
#[derive(Debug)]
pub(super) struct Kept {
    pub(super) name: String,
    site: SiteName,
    pub(super) tls: PathBuf,
    /// Why its key and certificate cannot be used, if they cannot.
    pub(super) broken: Option<PkiError>,
}

impl Kept {
    /// None if there is no configuration file.
    pub(super) fn at(config: &Path) -> anyhow::Result<Option<Self>> {
        if !config.exists() {
            return Ok(None);
        }
        let kept = Self::read(config)?;
        match Identity::load_usable(&kept.tls) {
            Ok(_) => Ok(Some(kept)),
            // Valid but readable by others: a new certificate would not help.
            Err(error @ PkiError::Exposed { .. }) => Err(error.into()),
            Err(error) => Ok(Some(Self { broken: Some(error), ..kept })),
        }
    }

    /// Fails if the certificate is usable: then there is nothing to do here.
    pub(super) fn needs_certificate(&self, role: Role, folder: &Path) -> anyhow::Result<()> {
        let Some(error) = &self.broken else {
            let (config, folder) = (folder.join("config.toml"), folder.display());
            let login = match role {
                Role::Controller => "; `pontoon controller fingerprint` prints the fingerprint for `pontoon login`",
                Role::Agent | Role::Balancer => "",
            };
            anyhow::bail!(
                "{0} already exists: start this {role} with `pontoon {role} --config {0}`, or, to set it up again, move its folder \
                 away with `mv {folder} {folder}.old` and repeat this command{login}",
                config.display()
            );
        };
        output::note(&format!(
            "this machine is already {role} {}, but {error}. It gets a new certificate; its configuration and data are kept",
            self.name
        ));
        Ok(())
    }

    /// Deletes a revoked key, so that the machine joins with a new one.
    fn replace_revoked_key(&self, role: Role, folder: &Path) -> anyhow::Result<()> {
        let folder = folder.display();
        if role == Role::Controller {
            // Its store and its configuration belong to a member id that the cluster never accepts again.
            anyhow::bail!(
                "controller {} was removed from this cluster or revoked, so its old data cannot be used: move the folder away with \
                 `mv {folder} {folder}.old` and repeat this command",
                self.name
            );
        }
        let key = self.tls.join("key.pem");
        fs::remove_file(&key).with_context(|| format!("cannot remove the revoked key {}", key.display()))?;
        output::note(&format!(
            "{role} {} was revoked: it joins again with a new key, and its configuration is kept",
            self.name
        ));
        Ok(())
    }

    fn read(config: &Path) -> anyhow::Result<Self> {
        /// The fields that the configurations of all roles share.
        #[derive(serde::Deserialize)]
        struct Own {
            name: String,
            site: SiteName,
            tls_dir: PathBuf,
        }
        let text = small_file::read(config, MOST_TOML).with_context(|| format!("cannot read {}", config.display()))?;
        let Own { name, site, tls_dir } =
            toml::from_str(&text).with_context(|| format!("{} is not valid; correct it first", config.display()))?;
        let folder = config.parent().unwrap_or(Path::new("."));
        Ok(Self { name, site, tls: folder.join(tls_dir), broken: None })
    }
}

impl Place {
    /// gRPC address of the controller.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Checks everything that can be checked before the token is used.
    pub(super) fn of(args: &JoinArgs, role: Role) -> anyhow::Result<Self> {
        let token: JoinText = args.token.parse().map_err(Usage)?;
        let folder = folder_of(args.data_dir.as_deref(), role)?;
        let config = folder.join("config.toml");
        let kept = Kept::at(&config)?;
        let address = address_of(&args.address)?;
        let own_ip = connect(address)?;
        if let Some(kept) = &kept {
            match block_on(async { is_revoked(address, &token, &kept.tls).await.map_err(explain) })? {
                true => kept.replace_revoked_key(role, &folder)?,
                false => kept.needs_certificate(role, &folder)?,
            }
        }
        Ok(Self { role, address, token, folder, own_ip, kept })
    }

    /// The name of the earlier installation, else the one given, else this machine's host name.
    pub(super) fn name<N: std::str::FromStr<Err = pontoon_model::InvalidName>>(
        &self,
        args: &JoinArgs,
    ) -> anyhow::Result<N> {
        match (&self.kept, &args.name) {
            (Some(kept), Some(given)) if *given != kept.name => Err(Usage(format!(
                "{0} belongs to {1} {2}: leave out --name to renew its certificate, or move the folder away with `mv {0} {0}.old` to \
                 join as {given}",
                self.folder.display(),
                self.role,
                kept.name
            ))
            .into()),
            (Some(kept), _) => name_or_host(Some(&kept.name)),
            (None, given) => name_or_host(given.as_deref()),
        }
    }

    /// Joins the cluster, and writes the configuration that `file` makes. The configuration is
    /// checked before joining as well, so that an invalid option does not use up the token.
    pub(super) fn join(
        &self,
        name: &str,
        site: &SiteName,
        file: impl Fn(&Admitted) -> String,
        check: impl Fn(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<Joined> {
        if let Some(kept) = &self.kept {
            let admitted = self.enrol(name, &kept.site, &kept.tls)?;
            return self.finish(name, None, &admitted, check);
        }
        let placeholder = Admitted {
            certificate: String::new(),
            roots: String::new(),
            cluster: "pontoon".to_owned(),
            controllers: Vec::new(),
        };
        check_text(&file(&placeholder), &check)?;
        make_folder(&self.folder)?;
        let admitted = self.enrol(name, site, &self.folder.join("tls"))?;
        let text = file(&admitted);
        // Check again, as the list of controllers is known only now: another one may have the same address.
        if let Some(problem) = problem_in(&text, &check)? {
            // Without its certificate, the next try gets a new one with the same key; with it, this would count as
            // installed.
            let certificate = self.folder.join("tls/cert.pem");
            fs::remove_file(&certificate).with_context(|| format!("cannot remove {}", certificate.display()))?;
            return Err(Usage(format!(
                "this machine has joined the cluster as {name}, but its configuration is not valid: {problem}. Run this again with \
                 the same --data-dir and other options; the token is not used a second time"
            ))
            .into());
        }
        self.finish(name, Some(&text), &admitted, check)
    }

    fn enrol(&self, name: &str, site: &SiteName, tls: &Path) -> anyhow::Result<Admitted> {
        let who = Who { role: self.role, name, site: Some(site) };
        block_on(async { join(self.address, &self.token, &who, tls).await.map_err(explain) })
    }

    /// The addresses of all controllers. The one that has just answered is first, as it can certainly be reached.
    fn controllers(&self, admitted: &Admitted) -> Vec<SocketAddr> {
        let others = admitted.controllers.iter().map(|contact| contact.grpc).filter(|grpc| *grpc != self.address);
        std::iter::once(self.address).chain(others).collect()
    }

    fn finish(
        &self,
        name: &str,
        config: Option<&str>,
        admitted: &Admitted,
        check: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<Joined> {
        let Self { role, folder, .. } = self;
        if config.is_some() {
            make_folder(&folder.join("data"))?;
        }
        let path = folder.join("config.toml");
        if let Some(config) = config {
            let written = file::replace(&path, config.as_bytes(), 0o600);
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        check(&path)
            .with_context(|| format!("{} is not valid; correct it before you start the {role}", path.display()))?;
        Ok(Joined {
            role: *role,
            name: name.to_owned(),
            cluster: admitted.cluster.clone(),
            config: path,
            warning: None,
        })
    }
}

/// Checks that something listens at a controller's address, and returns the local address that reaches it.
pub(super) fn connect(address: SocketAddr) -> anyhow::Result<IpAddr> {
    let connection = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT);
    let connection = connection.map_err(|error| unreachable(address, &error))?;
    Ok(connection.local_addr().with_context(|| format!("cannot connect to {address}"))?.ip())
}

/// Resolves `HOST:PORT` to its first address.
pub(super) fn address_of(text: &str) -> anyhow::Result<SocketAddr> {
    if let Some((_, rest)) = text.split_once("://") {
        let host = rest.trim_end_matches('/').rsplit_once(':').map_or(rest, |(host, _)| host);
        return Err(Usage(format!(
            "{text} is a URL of the REST API, but machines join at the gRPC port: write {host}:{GRPC_PORT}, or the address that \
             `pontoon controller list` shows as GRPC"
        ))
        .into());
    }
    let (host, port) =
        text.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']')).ok_or_else(|| {
            let host = if text.contains(':') { format!("[{text}]") } else { text.to_owned() };
            Usage(format!(
                "{text} has no port: write {host}:{GRPC_PORT}, or the address that `pontoon controller list` shows as GRPC"
            ))
        })?;
    if port.parse::<u16>().is_err() {
        return Err(
            Usage(format!("{port} is not a port: write a number up to 65535, for example {host}:{GRPC_PORT}")).into()
        );
    }
    let unknown = |why: String| {
        anyhow::anyhow!("cannot resolve {host} ({why}): check its spelling, or write the controller's IP address")
    };
    let mut found = text.to_socket_addrs().map_err(|error| unknown(error.to_string()))?;
    found.next().ok_or_else(|| unknown("it has no address".into()))
}

fn unreachable(address: SocketAddr, error: &io::Error) -> anyhow::Error {
    let why = match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            "the machine answers, but nothing listens on this port. Check that the controller runs, and that this is the port that \
             `pontoon controller list` shows as GRPC"
                .to_owned()
        }
        io::ErrorKind::TimedOut => format!(
            "no answer within {} s. Check the address, and that no firewall blocks this port",
            CONNECT_TIMEOUT.as_secs()
        ),
        _ => error.to_string(),
    };
    anyhow::anyhow!("cannot reach a controller at {address}: {why}")
}

/// Adds what to do next, most of all if the address is that of a controller's REST port.
fn explain(error: JoinError) -> anyhow::Error {
    match &error {
        JoinError::NotGrpc { address, .. } => anyhow::anyhow!(
            "{address} is the port of the REST API, but machines join at the gRPC port: write {}:{GRPC_PORT}, or the address that \
             `pontoon controller list` shows as GRPC",
            host_of(address)
        ),
        JoinError::NotTls { address } => anyhow::anyhow!(
            "{address} does not speak TLS; it may be the REST port of a controller without `rest_tls`. Machines join at the gRPC \
             port: write {}:{GRPC_PORT}, or the address that `pontoon controller list` shows as GRPC",
            host_of(address)
        ),
        JoinError::Role { .. } => Usage(error.to_string()).into(),
        _ => error.into(),
    }
}

fn host_of(address: &SocketAddr) -> String {
    match address.ip() {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}

/// Checks a configuration before it is written.
pub(super) fn check_text(text: &str, check: impl Fn(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
    match problem_in(text, check)? {
        Some(problem) => Err(Usage(format!("these options are not valid, and nothing was done: {problem}")).into()),
        None => Ok(()),
    }
}

/// Why a configuration cannot be used, if so. It is checked as a temporary file.
fn problem_in(text: &str, check: impl Fn(&Path) -> anyhow::Result<()>) -> anyhow::Result<Option<String>> {
    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    let path = folder.path().join("config.toml");
    fs::write(&path, text).context("cannot write a temporary file")?;
    Ok(check(&path).err().map(|error| {
        let sentences: Vec<_> = error.chain().map(ToString::to_string).collect();
        // The temporary path would only confuse.
        sentences.join(": ").replace(&path.display().to_string(), "config.toml")
    }))
}

/// The absolute path of the folder given, else `/var/lib/pontoon/ROLE`.
pub(crate) fn folder_of(given: Option<&Path>, role: Role) -> anyhow::Result<PathBuf> {
    let folder = given.map_or_else(|| Path::new("/var/lib/pontoon").join(role.label()), Path::to_owned);
    std::path::absolute(&folder).with_context(|| format!("cannot use the folder {}", folder.display()))
}

/// Creates a folder that only its owner can read.
pub(super) fn make_folder(folder: &Path) -> anyhow::Result<()> {
    file::make_private_folder(folder).with_context(|| format!("cannot create the folder {}", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_a_warning_only_for_public_addresses() {
        for (ip, public) in [
            ("203.0.113.5", true),
            ("0.0.0.0", true),
            ("2001:db8::1", true),
            ("::", true),
            ("10.0.0.5", false),
            ("192.168.1.5", false),
            ("100.64.0.1", false),
            ("100.128.0.1", true),
            ("127.0.0.1", false),
            ("::ffff:10.0.0.5", false),
            ("fd00::1", false),
        ] {
            assert_eq!(is_public(ip.parse().unwrap()), public, "{ip}");
        }
    }

    #[test]
    fn an_invalid_address_is_refused_with_a_valid_example() {
        for (text, expected) in [
            ("c1.example.org", "c1.example.org has no port: write c1.example.org:7710"),
            ("10.0.0.5", "write 10.0.0.5:7710"),
            ("fd00::5", "write [fd00::5]:7710"),
            ("10.0.0.5:70000", "70000 is not a port"),
            ("10.0.0.5:grpc", "grpc is not a port"),
            ("https://10.0.0.5:7700", "write 10.0.0.5:7710"),
        ] {
            let error = address_of(text).unwrap_err();
            assert!(error.is::<Usage>() && error.to_string().contains(expected), "{text}: {error}");
        }
        assert_eq!(address_of("[::1]:7710").unwrap().port(), 7710);
        // Names in `.invalid` never exist (RFC 6761).
        let error = address_of("nobody.invalid:7710").unwrap_err();
        assert!(!error.is::<Usage>() && error.to_string().contains("cannot resolve nobody.invalid"), "{error}");
        let refused = unreachable(([127, 0, 0, 1], 1).into(), &io::ErrorKind::ConnectionRefused.into()).to_string();
        assert!(refused.contains("nothing listens"), "{refused}");
    }
    #[test]
    fn the_rest_port_of_a_controller_is_recognized() {
        let address: SocketAddr = "[fd00::5]:7700".parse().unwrap();
        let text = explain(JoinError::NotGrpc { address, why: "protocol error".into() }).to_string();
        assert!(text.contains("is the port of the REST API") && text.contains("write [fd00::5]:7710"), "{text}");
        let text = explain(JoinError::NotTls { address: "10.0.0.5:7700".parse().unwrap() }).to_string();
        assert!(text.contains("does not speak TLS") && text.contains("write 10.0.0.5:7710"), "{text}");
        let text = explain(JoinError::Unreachable { address, why: "connection reset".into() }).to_string();
        assert!(text.contains("connection reset"), "{text}");
    }
}
