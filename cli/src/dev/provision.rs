//! Creates the configuration of a cluster on one machine, and reuses it at every later start. For `pontoon dev` and for
//! tests. The files are those for `pontoon controller|agent|balancer --config FILE`.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use pontoon_kit::pki::new_api_token;
use pontoon_kit::{Authority, Network, PkiError, Role, file};
use pontoon_model::{BalancerName, ControllerName, HostName, MemoryBytes, SiteName};
use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::role::files::{AgentFile, BalancerFile, ControllerFile, FoundingFile, Member, toml_of};
use crate::verb::machines::init::new_id;

/// Resolves to the machine itself everywhere.
pub const BASE_DOMAIN: &str = "localhost";

/// File with the names and ids that must never change.
const KEPT_FILE: &str = "cluster.toml";

/// The roles of a cluster on one machine, and their settings.
#[derive(Debug, Clone)]
pub struct Layout {
    /// Folder for everything; an absolute path.
    pub data_dir: PathBuf,
    /// Beginning of the cluster's name in Docker labels; the rest is random.
    pub cluster_prefix: String,
    pub controllers: Vec<ControllerLayout>,
    pub agents: Vec<AgentLayout>,
    pub balancers: Vec<BalancerLayout>,
    /// `auto`, `docker` or `process`.
    pub runtime: String,
    /// Default host names are `APP.BASE_DOMAIN`.
    pub base_domain: String,
    /// Whether an agent stops its servos when it stops.
    pub stop_servos_on_exit: bool,
    /// Private networks from which the controllers may fetch sources and templates.
    pub source_networks: Vec<Network>,
}

#[derive(Debug, Clone)]
pub struct ControllerLayout {
    pub name: ControllerName,
    pub site: SiteName,
    pub rest: SocketAddr,
    /// Must be the same at every start.
    pub grpc: SocketAddr,
}

#[derive(Debug, Clone)]
pub struct AgentLayout {
    pub name: HostName,
    pub site: SiteName,
    /// Ports for servos, e.g. `20000-20999`.
    pub ports: String,
    /// Memory for servos; by default all memory of the machine.
    pub memory: Option<MemoryBytes>,
}

#[derive(Debug, Clone)]
pub struct BalancerLayout {
    pub name: BalancerName,
    pub site: SiteName,
    /// For HTTP.
    pub listen: SocketAddr,
    /// For HTTPS.
    pub listen_tls: Option<SocketAddr>,
    /// For balancers of other sites.
    pub peer_listen: Option<SocketAddr>,
}

/// The configuration files that were written, in the order of the layout.
#[derive(Debug, Clone)]
pub struct ClusterFiles {
    pub controllers: Vec<RoleFile>,
    pub agents: Vec<RoleFile>,
    pub balancers: Vec<RoleFile>,
    /// The balancers' HTTP addresses.
    pub listen: Vec<SocketAddr>,
    /// For clients.
    pub context: Context,
    /// The cluster's name in Docker labels.
    pub cluster: String,
}

/// One role's configuration file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleFile {
    /// Name of the controller, host or balancer.
    pub name: String,
    pub config: PathBuf,
    pub data_dir: PathBuf,
}

/// Why a cluster's configuration cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    /// A file cannot be read or written.
    #[error("cannot use {}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// The file with names and ids is damaged.
    #[error("{} is not valid, and this cluster cannot start without it: start a new one with another data directory", path.display())]
    Kept { path: PathBuf, source: Box<toml::de::Error> },
    #[error("cannot create the cluster's certificates")]
    Pki(#[from] PkiError),
    /// The gRPC address of a controller has changed.
    #[error("the other controllers know {name} at {kept}, not at {wanted}: keep its address, or start a new cluster")]
    Moved {
        name: ControllerName,
        /// Its address at the first start.
        kept: SocketAddr,
        /// Its address in the layout.
        wanted: SocketAddr,
    },
}

/// The content of [`KEPT_FILE`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Kept {
    cluster: String,
    controllers: Vec<Member>,
}

/// The controllers' gRPC addresses from the first start with `data_dir`; `None` if this is the first.
pub fn kept_grpc(data_dir: &Path) -> Result<Option<Vec<SocketAddr>>, ProvisionError> {
    Ok(load_kept(data_dir)?.map(|kept| kept.controllers.iter().map(|member| member.grpc).collect()))
}

/// Creates what is missing (authority, certificates, ids, token), and writes the configuration file of every role.
pub fn provision(layout: &Layout) -> Result<ClusterFiles, ProvisionError> {
    make_folder(&layout.data_dir)?;
    let kept = load_or_create_kept(layout)?;
    let (token_file, token) = token(&layout.data_dir)?;
    let authority = Authority::load_or_create(&layout.data_dir.join("ca"))?;
    let writer = ConfigWriter { layout, kept: &kept, authority: &authority };
    let controllers =
        layout.controllers.iter().map(|one| writer.controller(one, &token_file)).collect::<Result<_, _>>()?;
    let agents = layout.agents.iter().map(|one| writer.agent(one)).collect::<Result<_, _>>()?;
    let balancers = layout.balancers.iter().map(|one| writer.balancer(one)).collect::<Result<_, _>>()?;
    Ok(ClusterFiles {
        controllers,
        agents,
        balancers,
        listen: layout.balancers.iter().map(|one| one.listen).collect(),
        context: Context {
            url: layout.controllers.iter().map(|one| format!("http://{}", one.rest)).collect(),
            token,
            ca: None,
            known: Vec::new(),
        },
        cluster: kept.cluster,
    })
}

/// Writes the configuration files and certificates of the roles.
struct ConfigWriter<'a> {
    layout: &'a Layout,
    kept: &'a Kept,
    authority: &'a Authority,
}

impl ConfigWriter<'_> {
    fn controller(&self, one: &ControllerLayout, token_file: &Path) -> Result<RoleFile, ProvisionError> {
        let member = self.kept.controllers.iter().find(|member| member.name == one.name);
        let id = member.map(|member| member.id).expect("each controller of the layout has an id");
        self.role(Role::Controller, one.name.as_str(), |data_dir, tls_dir| {
            toml_of(&ControllerFile {
                name: &one.name,
                id,
                site: &one.site,
                data_dir,
                rest: one.rest,
                rest_advertised: None,
                advertise: None,
                rest_tls: None,
                grpc: one.grpc,
                tls_dir,
                token_file: Some(token_file),
                base_domain: Some(&self.layout.base_domain),
                join: false,
                voter: true,
                source_networks: self.layout.source_networks.iter().map(Network::to_string).collect(),
                founding: Some(FoundingFile { ca_dir: self.layout.data_dir.join("ca"), cluster: &self.kept.cluster }),
                members: &self.kept.controllers,
            })
        })
    }

    fn agent(&self, one: &AgentLayout) -> Result<RoleFile, ProvisionError> {
        self.role(Role::Agent, one.name.as_str(), |data_dir, tls_dir| {
            toml_of(&AgentFile {
                name: &one.name,
                site: &one.site,
                cluster: &self.kept.cluster,
                data_dir,
                tls_dir,
                controllers: self.nearest_first(&one.site),
                runtime: &self.layout.runtime,
                listen_ip: Ipv4Addr::LOCALHOST.into(),
                ports: &one.ports,
                memory: one.memory.map(|memory| memory.0.to_string()),
                stop_servos_on_exit: self.layout.stop_servos_on_exit,
            })
        })
    }

    fn balancer(&self, one: &BalancerLayout) -> Result<RoleFile, ProvisionError> {
        self.role(Role::Balancer, one.name.as_str(), |data_dir, tls_dir| {
            toml_of(&BalancerFile {
                name: &one.name,
                site: &one.site,
                data_dir,
                tls_dir,
                controllers: self.nearest_first(&one.site),
                listen: one.listen,
                listen_advertised: None,
                advertise: None,
                listen_tls: one.listen_tls,
                peer_listen: one.peer_listen,
                peer_advertised: None,
                dial_out: None,
            })
        })
    }

    /// The controllers' addresses, beginning with that of the same site.
    fn nearest_first(&self, site: &SiteName) -> Vec<SocketAddr> {
        let (near, far): (Vec<_>, Vec<_>) = self.layout.controllers.iter().partition(|one| one.site == *site);
        near.into_iter().chain(far).map(|one| one.grpc).collect()
    }

    /// Writes `DATA_DIR/ROLE-NAME/config.toml`, and creates `tls/` and `data/` beside it.
    fn role(
        &self,
        role: Role,
        name: &str,
        config: impl FnOnce(&Path, PathBuf) -> String,
    ) -> Result<RoleFile, ProvisionError> {
        let folder = self.layout.data_dir.join(format!("{role}-{name}"));
        let (tls_dir, data_dir) = (folder.join("tls"), folder.join("data"));
        make_folder(&tls_dir)?;
        make_folder(&data_dir)?;
        if !tls_dir.join("key.pem").exists() {
            self.authority.issue(role, name)?.save(&tls_dir)?;
        }
        let path = folder.join("config.toml");
        write(&path, config(&data_dir, tls_dir).as_bytes(), 0o600)?;
        Ok(RoleFile { name: name.to_owned(), config: path, data_dir })
    }
}

/// The cluster's name and the controllers' ids from the first start, with new ids for new controllers.
fn load_or_create_kept(layout: &Layout) -> Result<Kept, ProvisionError> {
    let mut kept = load_kept(&layout.data_dir)?.unwrap_or_else(|| Kept {
        cluster: format!("{}-{:08x}", layout.cluster_prefix, rand::random::<u32>()),
        controllers: Vec::new(),
    });
    for one in &layout.controllers {
        match kept.controllers.iter().find(|member| member.name == one.name) {
            Some(member) if member.grpc != one.grpc => {
                return Err(ProvisionError::Moved { name: one.name.clone(), kept: member.grpc, wanted: one.grpc });
            }
            Some(_) => {}
            None => kept.controllers.push(Member { id: new_id(), name: one.name.clone(), grpc: one.grpc }),
        }
    }
    write(&layout.data_dir.join(KEPT_FILE), toml_of(&kept).as_bytes(), 0o600)?;
    Ok(kept)
}

fn load_kept(data_dir: &Path) -> Result<Option<Kept>, ProvisionError> {
    let path = data_dir.join(KEPT_FILE);
    let bytes = file::read_if_there(&path).map_err(|source| ProvisionError::File { path: path.clone(), source })?;
    let parse = |bytes: Vec<u8>| toml::from_str(&String::from_utf8_lossy(&bytes));
    bytes.map(parse).transpose().map_err(|source| ProvisionError::Kept { path, source: Box::new(source) })
}

/// The file with the API token, and the token.
fn token(data_dir: &Path) -> Result<(PathBuf, String), ProvisionError> {
    let path = data_dir.join("token");
    let kept = file::read_if_there(&path).map_err(|source| ProvisionError::File { path: path.clone(), source })?;
    if let Some(kept) = kept {
        return Ok((path, String::from_utf8_lossy(&kept).trim().to_owned()));
    }
    let token = new_api_token();
    write(&path, format!("{token}\n").as_bytes(), 0o600)?;
    Ok((path, token))
}

fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<(), ProvisionError> {
    file::replace(path, bytes, mode).map_err(|source| ProvisionError::File { path: path.to_owned(), source })
}

fn make_folder(path: &Path) -> Result<(), ProvisionError> {
    fs::create_dir_all(path).map_err(|source| ProvisionError::File { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests;
