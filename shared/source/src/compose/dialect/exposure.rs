//! The addresses that a service gets on a cluster.

use std::collections::BTreeSet;

use pontoon_model::{Admission, AppName, Domain, Forwarding};

/// What the cluster knows about host names.
pub trait HostNames: Send + Sync {
    fn base_domain(&self) -> &str;

    /// Without a slash at its end.
    fn url_of(&self, host: &str) -> String {
        format!("https://{host}")
    }

    /// Whether the project may take a name that its file has.
    fn is_free(&self, _host: &str) -> bool {
        true
    }

    /// A host name that the app has been given as a whole.
    fn domain_of(&self, _app: &AppName) -> Option<String> {
        None
    }
}

/// A base domain, where nothing else is known.
impl HostNames for String {
    fn base_domain(&self) -> &str {
        self
    }
}

/// How a service is reached from outside.
#[derive(Debug, Clone, Default)]
pub struct Exposure {
    /// Its main port. `None` leaves it to the image.
    pub port: Option<u16>,
    /// The main one comes first.
    pub addresses: Vec<Address>,
    pub admission: Admission,
}

#[derive(Debug, Clone)]
pub struct Address {
    pub domain: Domain,
    pub forwarding: Forwarding,
    pub url: String,
    /// The app is reached there without a domain.
    pub is_default: bool,
}

impl Exposure {
    pub fn other_ports(&self) -> BTreeSet<u16> {
        self.addresses.iter().filter_map(|address| address.forwarding.port).collect()
    }

    /// Who gets in, for people; `None` if all do.
    pub fn restriction(&self) -> Option<String> {
        let Admission { login, allow_from, paths } = &self.admission;
        let users = login.iter().flat_map(|login| login.users()).map(|(user, _)| user.clone()).collect();
        let networks = allow_from.iter().map(ToString::to_string).collect();
        let parts: [(_, Vec<String>); 3] =
            [("with the password of", users), ("only from", networks), ("only below", paths.clone())];
        let parts = parts.iter().filter(|(_, items)| !items.is_empty());
        let parts = Vec::from_iter(parts.map(|(what, items)| format!("{what} {}", items.join(", "))));
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}
