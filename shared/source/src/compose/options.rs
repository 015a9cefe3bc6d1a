//! What a compose file is deployed with.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use pontoon_model::{AddressChoices, ComposeSettings, ProjectName};

use super::dialect::Route;
use super::{HostNames, Values, app_name};

#[derive(Clone)]
pub struct Options {
    pub name: ProjectName,
    /// Those of the user's shell. They come before those of the project.
    pub variables: Values,
    /// Those of the project. They come before those of `.env`.
    pub stored: Values,
    /// The names of those that the last deploy got from a shell or an env file.
    pub local_variables: BTreeSet<String>,
    /// A secret from elsewhere stays empty unless the file requires it, as nobody can be asked.
    pub leaves_secrets_empty: bool,
    /// Whether its services share a host, a network and volumes.
    pub is_group: bool,
    /// The folder with all that it can mount, if that is not the compose file's.
    pub root: Option<PathBuf>,
    pub hosts: Arc<dyn HostNames>,
    /// What the project has kept.
    pub compose: ComposeSettings,
    /// Those of this deploy.
    pub choices: AddressChoices,
    /// If the file gives no service an address, the one that visitors seem to come to gets one. Somebody must see that
    /// in a plan, since `expose` may also be meant for other services alone.
    pub proposes: bool,
    /// The services that a person has given a password or a sign-in.
    pub guarded: BTreeSet<String>,
    /// Whether the cluster can store passwords from labels, further ports and prefixes.
    pub has_level_8: bool,
    pub(crate) template: Option<Template>,
}

/// What a catalogue says about a template.
#[derive(Clone, Default)]
pub(crate) struct Template {
    pub(crate) is_of_coolify: bool,
    /// Of its main service.
    pub(crate) port: Option<u16>,
    pub(crate) routes: Vec<Route>,
}

impl Options {
    /// For a project that exists, and gets no help with its variables.
    pub fn new(name: ProjectName, variables: Values) -> Self {
        Self {
            name,
            variables,
            stored: Values::new(),
            local_variables: BTreeSet::new(),
            leaves_secrets_empty: false,
            is_group: true,
            root: None,
            hosts: Arc::new("localhost".to_owned()),
            compose: ComposeSettings::default(),
            choices: AddressChoices::default(),
            proposes: false,
            guarded: BTreeSet::new(),
            has_level_8: true,
            template: None,
        }
    }

    /// As for the plan of a first deploy.
    pub fn of_new_project(name: ProjectName, variables: Values) -> Self {
        let compose = ComposeSettings { fills_variables: true, ..ComposeSettings::default() };
        Self { compose, proposes: true, ..Self::new(name, variables) }
    }

    /// The name of a service in the base domain, or that of one of its other ports.
    pub(crate) fn default_host(&self, service: &str, port: Option<u16>) -> anyhow::Result<String> {
        let port = port.map(|port| format!("-{port}")).unwrap_or_default();
        Ok(format!("{}{port}.{}", app_name(&self.name, service)?, self.hosts.base_domain()))
    }

    /// The host names in the labels of a template are examples.
    pub(super) fn reads_routes(&self) -> bool {
        self.has_level_8 && self.template.is_none()
    }
}
