//! `pontoon controller init` and `pontoon controller join`: the first controller of a new cluster, and further ones.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use pontoon_controller::access::first_token::{FIRST_LINK_LIFE, first_link_file};
use pontoon_enrol::Admitted;
use pontoon_kit::own_address::source_address;
use pontoon_kit::pki::{Fingerprint, LIFE, new_api_token};
use pontoon_kit::{Authority, Identity, IpOrName, Role, file};
use pontoon_model::{ControllerId, ControllerName, Digest, SiteName};
use serde_json::json;

use super::join::{JoinArgs, Joined, Kept, Place, check_text, folder_of, make_folder, name_or_host};
use super::start;
use crate::args::{Format, parse_advertised};
use crate::client::{GRPC_PORT, REST_PORT};
use crate::output;
use crate::role::check_controller;
use crate::role::files::{ControllerFile, FoundingFile, Member, toml_of};
use crate::verb::observability::dashboard;

/// Addresses reserved for documentation (RFC 5737, RFC 3849). Connecting a UDP socket to one sends nothing, but tells which
/// local address the machine would send from.
const UNUSED_IPV4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const UNUSED_IPV6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);

/// The options for a controller's addresses.
#[derive(Debug, Args)]
pub struct ListenArgs {
    /// IP address or host name at which other machines reach this one [default: its outbound address]
    #[arg(long, value_name = "HOST", value_parser = parse_advertised)]
    pub(crate) advertise: Option<IpOrName>,
    /// gRPC port, for controllers, agents and balancers
    #[arg(long, default_value_t = GRPC_PORT)]
    pub(crate) grpc_port: u16,
    /// Port of the REST API and the dashboard
    #[arg(long, default_value_t = REST_PORT)]
    rest_port: u16,
    /// Serve the REST API without TLS; tokens are then sent unencrypted
    #[arg(long)]
    pub(crate) plain_http: bool,
}

impl ListenArgs {
    /// The default ports, with TLS.
    pub(super) fn new(advertise: Option<IpOrName>) -> Self {
        Self { advertise, grpc_port: GRPC_PORT, rest_port: REST_PORT, plain_http: false }
    }

    /// Address of the REST API.
    pub(crate) fn rest(&self, ip: IpAddr) -> SocketAddr {
        SocketAddr::new(ip, self.rest_port)
    }
}

/// Arguments of `controller init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// Name of the controller [default: this machine's host name]
    #[arg(long)]
    pub(super) name: Option<String>,
    /// Site of this machine; a site is a failure domain, such as a data centre
    #[arg(long, default_value = "main")]
    pub(super) site: SiteName,
    /// Name of the cluster [default: a random one]
    #[arg(long, value_parser = parse_cluster)]
    pub(super) cluster: Option<String>,
    /// Base domain: each app is served at APP.DOMAIN
    #[arg(long, value_name = "DOMAIN", default_value = "localhost", value_parser = crate::args::parse_base_domain)]
    pub(super) base_domain: String,
    /// Folder for keys, configuration and data [default: /var/lib/pontoon/controller]
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) listen: ListenArgs,
}

/// Arguments of `controller join`.
#[derive(Debug, Args)]
pub struct ControllerJoin {
    #[command(flatten)]
    pub(super) join: JoinArgs,
    /// Join as a learner, which does not vote until you run `pontoon controller make-voter`
    #[arg(long)]
    pub(super) learner: bool,
    #[command(flatten)]
    pub(super) listen: ListenArgs,
}

/// Longest name of a cluster that an agent's configuration accepts: agents put it into container labels.
const MAX_CLUSTER: usize = 40;

/// Parses a cluster's name by the rules of agents, so that an invalid one is not found only when the first agent joins.
fn parse_cluster(text: &str) -> Result<String, String> {
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let begins = text.bytes().next().is_some_and(plain);
    if begins && text.len() <= MAX_CLUSTER && text.bytes().all(|byte| plain(byte) || byte == b'-') {
        return Ok(text.to_owned());
    }
    Err(format!(
        "a cluster's name is 1 to {MAX_CLUSTER} of a-z, 0-9 and -, and begins with a letter or a digit, for example home or eu-1"
    ))
}

/// A new cluster, whose controller has not started yet.
pub(super) struct Founded {
    cluster: String,
    own: Member,
    fingerprint: Fingerprint,
    /// The first admin token.
    pub(super) token: String,
    /// The token of the dashboard's sign-in link.
    link: String,
}

/// Writes the keys and the configuration of a new cluster's first controller into `folder`.
pub(super) fn found(args: &InitArgs, folder: &Path) -> anyhow::Result<Founded> {
    let name: ControllerName = name_or_host(args.name.as_deref())?;
    let ip = advertised_ip(args.listen.advertise.as_ref(), own_address())?;
    let cluster = args.cluster.clone().unwrap_or_else(|| format!("pontoon-{:08x}", rand::random::<u32>()));
    let own = Member { id: new_id(), name: name.clone(), grpc: SocketAddr::new(ip, args.listen.grpc_port) };
    let text = toml_of(&ControllerFile {
        founding: Some(FoundingFile { ca_dir: "ca".into(), cluster: &cluster }),
        token_file: Some(Path::new("token")),
        base_domain: Some(&args.base_domain),
        ..controller_file(&own, &args.site, &args.listen, ip, std::slice::from_ref(&own))
    });
    // Before anything is written.
    check_text(&text, check_controller)?;
    make_folder(folder)?;
    make_folder(&folder.join("data"))?;
    let authority = Authority::load_or_create(&folder.join("ca"))?;
    let tls = folder.join("tls");
    if Identity::load(&tls).is_err() {
        authority.issue(Role::Controller, name.as_str())?.save(&tls)?;
    }
    let token_file = folder.join("token");
    let (token, link) = (make_token(&token_file)?, make_token(&first_link_file(&token_file))?);
    write(&folder.join("config.toml"), &text)?;
    Ok(Founded { cluster, own, fingerprint: authority.fingerprint()?, token, link })
}

/// Creates a cluster with one controller.
pub fn init(args: &InitArgs, format: Format) -> anyhow::Result<()> {
    let folder = folder_of(args.data_dir.as_deref(), Role::Controller)?;
    let path = folder.join("config.toml");
    if let Some(kept) = Kept::at(&path)? {
        kept.needs_certificate(Role::Controller, &folder)?;
        return reissue_certificate(&kept, &folder, format);
    }
    let Founded { cluster, own, fingerprint, token, link } = found(args, &folder)?;
    let (name, rest) = (&own.name, args.listen.rest(own.grpc.ip()));
    let (url, login) = match args.listen.plain_http {
        true => (format!("http://{rest}"), format!("pontoon login http://{rest} --plain-http")),
        false => (format!("https://{rest}"), format!("pontoon login https://{rest} --fingerprint {fingerprint}")),
    };
    let link = dashboard::link(&url, &link);
    let warning = match args.listen.plain_http {
        true => "",
        false => " The browser will warn about the cluster's private CA; `pontoon dashboard` avoids the warning.",
    };
    let made = json!({
        "dashboard": link, "cluster": cluster, "name": name, "token": token, "url": url, "grpc": own.grpc, "fingerprint": fingerprint.to_string(),
        "config": path, "authority_key": folder.join("ca/ca-key.pem"),
    });
    let text = format!(
        "created cluster {cluster} with controller {name} at {}\n\n    admin token (shown only now): {token}\n\nstart it with\n\n    \
         {}\n\nand then, here or on any machine that reaches it,\n\n    {login}\n    pontoon dashboard\n    pontoon token \
         create --role controller\n\nThis sign-in link for the dashboard works once, within {} minutes of the \
         start.{warning}\n\n    {link}\n\n\
         Keep {} secret: with this key anybody can add machines to the cluster. Once the cluster runs, \
         its controllers store the key encrypted, so move the file to a safe place. You need it only if the cluster's single \
         controller loses its certificate.",
        own.grpc,
        start::command(Role::Controller, &path),
        FIRST_LINK_LIFE.as_secs() / 60,
        folder.join("ca/ca-key.pem").display(),
    );
    Ok(output::print(format, &made, |_| text)?)
}

/// Only its hash is stored, so that nobody who reads the disk can use it.
fn make_token(path: &Path) -> anyhow::Result<String> {
    let token = new_api_token();
    write(path, &format!("sha256:{}\n", Digest::of(token.as_bytes())))?;
    Ok(token)
}

/// Issues a new certificate for a controller that has lost its own, signed by the cluster's first authority. If the
/// authority was rotated since, the controller renews the certificate itself as soon as it runs.
fn reissue_certificate(kept: &Kept, folder: &Path, format: Format) -> anyhow::Result<()> {
    let authority = Authority::load(&folder.join("ca")).context(
        "cannot issue a certificate here; get one from another controller with `pontoon controller join ADDR --token TOKEN` and \
         the same --data-dir",
    )?;
    let key = Identity::load_or_make_key(&kept.tls)?;
    let certificate = authority.certify(Role::Controller, &kept.name, &Identity::request(&key)?, LIFE)?;
    Identity { ca: authority.certificate().to_owned(), certificate, key }.save(&kept.tls)?;
    let config = folder.join("config.toml");
    let made = json!({ "name": kept.name, "config": config });
    Ok(output::print(format, &made, |_| {
        format!(
            "issued a new certificate for controller {}; start it with\n\n    {}",
            kept.name,
            start::command(Role::Controller, &config)
        )
    })?)
}

/// Joins this machine to a cluster as a controller.
pub fn join(args: &ControllerJoin) -> anyhow::Result<Joined> {
    let place = Place::of(&args.join, Role::Controller)?;
    let name: ControllerName = place.name(&args.join)?;
    let ip = advertised_ip(args.listen.advertise.as_ref(), place.own_ip)?;
    let own = Member { id: new_id(), name: name.clone(), grpc: SocketAddr::new(ip, args.listen.grpc_port) };
    let file = |admitted: &Admitted| {
        let known = admitted.controllers.iter().filter(|contact| contact.name != name);
        let taken: Vec<_> = known.clone().map(|contact| contact.grpc).collect();
        let own = Member { grpc: unique_address(own.grpc, &taken), ..own.clone() };
        let known = known.map(|contact| Member { id: contact.id, name: contact.name.clone(), grpc: contact.grpc });
        let mut members: Vec<Member> = std::iter::once(own.clone()).chain(known).collect();
        if members.len() == 1 {
            // The dry run before joining: a placeholder for the controller that it joins through.
            members.push(Member { id: new_id(), name: other_name(&name), grpc: place.address() });
        }
        toml_of(&ControllerFile {
            join: true,
            voter: !args.learner,
            ..controller_file(&own, &args.join.site, &args.listen, ip, &members)
        })
    };
    place.join(name.as_str(), &args.join.site, file, check_controller)
}

/// Controllers in two homes may have the same private address, so the default port gives way to the next free one.
fn unique_address(wanted: SocketAddr, taken: &[SocketAddr]) -> SocketAddr {
    let mut addresses = (GRPC_PORT..=u16::MAX).map(|port| SocketAddr::new(wanted.ip(), port));
    let may_change = wanted.port() == GRPC_PORT && !wanted.ip().is_loopback();
    addresses.find(|address| !taken.contains(address)).filter(|_| may_change).unwrap_or(wanted)
}

/// Any valid name but `name`.
fn other_name(name: &ControllerName) -> ControllerName {
    let other = if name.as_str() == "contact" { "another" } else { "contact" };
    other.parse().unwrap_or_else(|_| name.clone())
}

pub(crate) fn controller_file<'a>(
    own: &'a Member,
    site: &'a SiteName,
    listen: &ListenArgs,
    ip: IpAddr,
    members: &'a [Member],
) -> ControllerFile<'a> {
    // Listen on all addresses, unless the cluster is for this machine only.
    let listen_ip = if ip.is_loopback() { ip } else { all_addresses(ip) };
    ControllerFile {
        name: &own.name,
        id: own.id,
        site,
        data_dir: Path::new("data"),
        rest: SocketAddr::new(listen_ip, listen.rest_port),
        rest_advertised: (listen_ip != ip).then(|| SocketAddr::new(ip, listen.rest_port)),
        rest_tls: (!listen.plain_http).then_some("cluster"),
        grpc: SocketAddr::new(listen_ip, own.grpc.port()),
        advertise: listen.advertise.clone().filter(|advertised| advertised.name().is_some()),
        tls_dir: "tls".into(),
        token_file: None,
        base_domain: None,
        join: false,
        voter: true,
        source_networks: Vec::new(),
        members,
        founding: None,
    }
}

/// A random id, so that a store that is created again never has the id of the old one. 63 bits, as TOML's integers are
/// signed.
pub(crate) fn new_id() -> ControllerId {
    ControllerId(rand::random_range(1..=i64::MAX as u64))
}

/// The address this machine sends from, IPv4 if there is a choice; loopback if it has no other.
pub(crate) fn own_address() -> IpAddr {
    let unused = [UNUSED_IPV4.into(), UNUSED_IPV6.into()].map(|ip| SocketAddr::new(ip, 9));
    source_address(&unused).unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// What to listen on, for a machine that others reach at `ip`. `::` includes IPv4.
pub(super) fn all_addresses(ip: IpAddr) -> IpAddr {
    let has_ipv6 = ip.is_ipv6() || source_address(&[(UNUSED_IPV6, 9).into()]).is_some();
    if has_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
}

/// The address of `--advertise`, or else `own`. Of a name's addresses, one of the same family as `own` is preferred.
pub(crate) fn advertised_ip(advertise: Option<&IpOrName>, own: IpAddr) -> anyhow::Result<IpAddr> {
    let Some(advertised) = advertise else { return Ok(own) };
    let found = advertised.resolve().context("cannot use --advertise; check its spelling, or write an IP address")?;
    Ok(found.into_iter().min_by_key(|ip| (ip.is_ipv4() != own.is_ipv4(), *ip)).unwrap_or(own))
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    file::replace(path, text.as_bytes(), 0o600).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clusters_name_must_be_valid_for_agents() {
        let longest = "a".repeat(MAX_CLUSTER);
        for good in ["home", "eu-1", "7", longest.as_str()] {
            assert_eq!(parse_cluster(good).unwrap(), good);
        }
        let longer = "a".repeat(MAX_CLUSTER + 1);
        for bad in ["", "-a", "a b", "a\nb", "\x1b[31ma", "Home", "a_b", "a.b", "\u{e4}", longer.as_str()] {
            let error = parse_cluster(bad).unwrap_err();
            assert!(error.contains("1 to 40 of a-z, 0-9 and -"), "{bad:?}: {error}");
        }
    }
}
