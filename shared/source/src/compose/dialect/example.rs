//! The example of an env file, which lists the variables that an app needs.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;

use pontoon_kit::dotenv;

use super::{is_among, words};
use crate::compose::Tree;

/// Of `.env`. The first that exists counts.
const OF_MAIN_FILE: [&str; 10] = [
    ".env.coolify.example",
    ".env.dokploy.example",
    ".env.coolify",
    ".env.dokploy",
    ".env.production.example",
    ".env.prod.example",
    ".env.docker.example",
    ".env.example",
    "env.example",
    "example.env",
];
const ENDINGS: [&str; 4] = ["example", "sample", "template", "dist"];
/// Words that stand for a value that somebody must choose.
const PLACEHOLDERS: &str = "your yours yourdomain mydomain example examples changeme changethis change replace \
    replaceme placeholder todo here localhost ejemplo exemplo exemple seu sua votre seudominio tudominio meudominio";
/// Variables with these words turn off a check, or show internals.
const FOR_DEVELOPMENT: &str = "debug dev disable disabled skip bypass mock insecure demo test";

#[derive(Default)]
pub(super) struct Example(BTreeMap<String, Sample>);

pub(super) struct Sample {
    /// It may refer to other variables.
    pub(super) value: String,
    /// Its line, and the comment above it.
    pub(super) hint: String,
    pub(super) file: String,
}

pub(super) fn of_env_file(tree: &dyn Tree, path: &Path) -> Example {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let of_main = OF_MAIN_FILE.into_iter().filter(|_| name == ".env").map(str::to_owned);
    let mut files = of_main.chain(ENDINGS.map(|end| format!("{name}.{end}")));
    let found = files.find_map(|file| Some(Example::parse(&tree.read(&path.with_file_name(&file)).ok()?, &file)));
    found.unwrap_or_default()
}

impl Example {
    /// Nothing has ever run this file, so a line that is not valid is left out.
    fn parse(text: &str, file: &str) -> Self {
        let (mut all, mut comment) = (BTreeMap::new(), String::new());
        for line in text.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty()) {
            comment.extend([line, "\n"]);
            if line.starts_with('#') {
                continue;
            }
            let hint = std::mem::take(&mut comment);
            if let Some((name, value)) = dotenv::variables(line, "$$").ok().and_then(|mut lines| lines.pop()) {
                all.insert(name, Sample { value, hint, file: file.to_owned() });
            }
        }
        Self(all)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Sample> {
        self.0.get(name)
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }
}

impl Sample {
    /// Whether a server can run with it.
    pub(super) fn is_usable(&self, name: &str) -> bool {
        let is_off = is_among(&self.value, "false 0 no off");
        let is_switch = words(name).iter().any(|word| is_among(word, FOR_DEVELOPMENT));
        let is_for_development = is_switch && !is_off || is_among(&self.value, "dev development local test debug");
        let login = self.value.split_once("://").and_then(|(_, rest)| rest.split_once('@'));
        let has_password = login.is_some_and(|(login, _)| login.contains(':') && !login.contains('$'));
        !self.value.is_empty() && !is_placeholder(&self.value) && !is_for_development && !has_password
    }
}

/// Whether a value is only an example, or only works on a developer's machine.
pub(super) fn is_placeholder(value: &str) -> bool {
    let is_marked = value.starts_with('<') && value.ends_with('>') || value.contains("...");
    let is_example = |word: &String| is_among(word, PLACEHOLDERS) || word.starts_with("XXX");
    is_marked || value.contains("127.0.0.1") || words(value).iter().any(is_example)
}

/// The port of a URL that leads to its author's machine or server, as `http://localhost:3000/api` does.
pub(super) fn port_of_machine(url: &str) -> Option<u16> {
    let (host, port) = url.split_once("://")?.1.split(['/', ',']).next()?.split_once(':')?;
    port.parse().ok().filter(|_| host == "localhost" || host.parse::<Ipv4Addr>().is_ok())
}

/// Whether no balancer could be reached at this host name.
pub(super) fn is_placeholder_host(host: &str) -> bool {
    let is_reserved = is_among(host.rsplit('.').next().unwrap_or(host), "invalid test local lan internal");
    let is_of_other_server = ["sslip.io", "nip.io", "traefik.me"].iter().any(|service| host.ends_with(service));
    let is_generic = ["domain.com", "domain.tld", "dominio.com"].iter().any(|name| host.ends_with(name));
    let is_example = |word: &String| is_among(word, PLACEHOLDERS) && !is_among(word, "change here") || word == "XXX";
    is_reserved || is_of_other_server || is_generic || words(host).iter().any(is_example)
}
