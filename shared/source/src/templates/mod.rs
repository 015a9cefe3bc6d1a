//! Reads the catalogues of Coolify and Dokploy as they are, and makes a compose file with its variables and files from a template. A
//! template only gets the values that were given for it, and those that it generates.

mod coolify;
mod dokploy;
mod random;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use pontoon_api::projects::{Template, TemplateInput};
use pontoon_model::{Digest, Domain, ProjectName};
use serde_json::Value;

use crate::compose::{self, Options, Upload, Values, app_name};

/// A template in the list of its catalogue.
#[derive(Debug, Clone)]
pub struct Listed {
    pub template: Template,
    /// `None` if it is in the files of [`Listed::files`].
    pub definition: Option<Definition>,
}

impl Listed {
    /// Its compose file and its `template.toml`, relative to the catalogue.
    pub fn files(&self) -> [String; 2] {
        ["docker-compose.yml", "template.toml"].map(|file| format!("blueprints/{}/{file}", self.template.name))
    }

    /// Whether each of the words is in its name, description or tags.
    pub fn matches(&self, words: &str) -> bool {
        let Template { name, description, tags, .. } = &self.template;
        let text = format!("{name} {description} {}", tags.join(" ")).to_lowercase();
        words.to_lowercase().split_whitespace().all(|word| text.contains(word))
    }
}

/// Coolify's catalogue is an object, and Dokploy's a list. An entry that cannot be read is an error when it is used, not before.
pub fn catalogue(source: &str, text: &str) -> anyhow::Result<Vec<Listed>> {
    let listed = |name: &str, entry: &Value, description: &Value, documentation: &Value, definition| {
        let tags =
            entry["tags"].as_array().into_iter().flatten().filter_map(|tag| Some(tag.as_str()?.to_owned())).collect();
        let (description, documentation) =
            (description.as_str().unwrap_or_default().into(), documentation.as_str().map(str::to_owned));
        let is_name =
            name.starts_with(|c: char| c.is_ascii_alphanumeric()) && !name.contains(['/', '\\', '?', '#', '%']);
        is_name.then(|| Listed {
            template: Template { source: source.into(), name: name.into(), description, tags, documentation },
            definition,
        })
    };
    let all: Vec<Listed> = match serde_json::from_str(text.trim_start_matches('\u{feff}')).context("it is not JSON")? {
        Value::Object(entries) => (entries.iter())
            .filter_map(|(name, entry)| {
                let port = entry["port"].as_str().and_then(|port| port.parse().ok()).or(entry["port"].as_u64());
                let definition = Definition::Coolify {
                    base64: entry["compose"].as_str()?.into(),
                    port: port.and_then(|port| port.try_into().ok()),
                };
                listed(name, entry, &entry["slogan"], &entry["documentation"], Some(definition))
            })
            .collect(),
        Value::Array(entries) => (entries.iter())
            .filter_map(|entry| {
                listed(entry["id"].as_str()?, entry, &entry["description"], &entry["links"]["docs"], None)
            })
            .collect(),
        _ => Vec::new(),
    };
    ensure!(
        !all.is_empty(),
        "it lists no templates; give the URL of Coolify's service-templates-latest.json or of Dokploy's meta.json"
    );
    Ok(all)
}

#[derive(Debug, Clone)]
pub enum Definition {
    Coolify { base64: String, port: Option<u16> },
    Dokploy { compose: String, settings: String },
}

/// What a template is deployed with.
pub struct Setting<'a> {
    pub project: &'a ProjectName,
    /// What was given or generated, now or for an earlier deploy.
    pub values: &'a Values,
    /// Host names instead of the default ones, by service; with the key `""` for the first one that has an address.
    pub domains: &'a BTreeMap<String, String>,
    pub base_domain: &'a str,
    /// The URL of a host name, without a slash at its end.
    pub url_of: &'a dyn Fn(&str) -> String,
    /// The folder for temporary files.
    pub temporary: &'a Path,
}

impl Setting<'_> {
    fn default_host(&self, service: &str) -> anyhow::Result<String> {
        Ok(format!("{}.{}", app_name(self.project, service)?, self.base_domain))
    }

    fn host(&self, service: &str, is_first: bool) -> anyhow::Result<String> {
        let chosen = self.domains.get(service).or(self.domains.get("").filter(|_| is_first));
        chosen.cloned().map_or_else(|| self.default_host(service), Ok)
    }
}

/// Requests for a host name and a path go to a port of a service.
struct Route {
    service: String,
    host: String,
    path: String,
    port: Option<u16>,
}

/// A template with its values filled in.
pub struct Rendered {
    pub upload: Upload,
    pub options: Options,
    /// To be kept for later deploys.
    pub generated: Values,
    /// Besides their default host names, by service.
    pub domains: BTreeMap<String, Vec<Domain>>,
    pub inputs: Vec<TemplateInput>,
    pub notes: Vec<String>,
    routes: Vec<Route>,
}

impl Definition {
    pub fn compose(&self) -> anyhow::Result<String> {
        match self {
            Self::Dokploy { compose, .. } => Ok(compose.clone()),
            Self::Coolify { base64, .. } => {
                let bytes =
                    data_encoding::BASE64.decode(base64.as_bytes()).context("its compose file is not in Base64")?;
                Ok(pontoon_kit::text::decode(&bytes)?)
            }
        }
    }

    pub fn digest(&self) -> Digest {
        Digest::of(format!("{self:?}").as_bytes())
    }

    pub fn render(&self, setting: &Setting) -> anyhow::Result<Rendered> {
        let mut rendered = Rendered {
            upload: Upload::empty(setting.temporary)?,
            options: Options::new(setting.project.clone(), Values::new()),
            generated: Values::new(),
            domains: BTreeMap::new(),
            inputs: Vec::new(),
            routes: Vec::new(),
            notes: Vec::new(),
        };
        match self {
            Self::Coolify { port, .. } => coolify::render(&self.compose()?, *port, setting, &mut rendered)?,
            Self::Dokploy { compose, settings } => dokploy::render(compose, settings, setting, &mut rendered)?,
        }
        rendered.inputs.sort_by(|one, other| (!one.required, &one.name).cmp(&(!other.required, &other.name)));
        Ok(rendered)
    }
}

impl Rendered {
    /// Checks the values, and gives the services their addresses. `given` has the names of the values that were just set.
    pub fn complete<'a>(
        &mut self,
        setting: &Setting,
        given: impl IntoIterator<Item = &'a String>,
    ) -> anyhow::Result<()> {
        if let Some(name) = given.into_iter().find(|name| self.inputs.iter().all(|input| input.name != **name)) {
            bail!("it has no variable {name}; `pontoon template show` lists them");
        }
        let is_missing =
            |input: &&TemplateInput| input.required && setting.values.get(&input.name).is_none_or(String::is_empty);
        let missing: Vec<_> =
            self.inputs.iter().filter(is_missing).map(|input| format!("--set {}=VALUE", input.name)).collect();
        ensure!(missing.is_empty(), "it needs values; add {}", missing.join(" "));
        self.add_routes(setting)
    }

    fn add_routes(&mut self, setting: &Setting) -> anyhow::Result<()> {
        let known: BTreeSet<&str> = self.routes.iter().map(|route| route.service.as_str()).collect();
        if let Some(name) =
            setting.domains.keys().find(|name| known.is_empty() || !name.is_empty() && !known.contains(name.as_str()))
        {
            bail!("there is no service {name:?} with an address; these have one: {}", Vec::from_iter(known).join(", "));
        }
        (self.options.public, self.domains) = Default::default();
        for Route { service, host, path, port } in &self.routes {
            let public = self.options.public.entry(service.clone()).or_insert(*port);
            *public = public.or(*port);
            if let Some(port) = port.filter(|port| Some(*port) != *public) {
                self.notes
                    .push(format!("port {port} of {service} gets no address, because an app has one public port"));
                continue;
            }
            if *host == setting.default_host(service)? {
                continue;
            }
            if let Some(owner) = known.iter().find(|other| setting.default_host(other).is_ok_and(|own| own == *host)) {
                bail!(
                    "{service} and {owner} share one host name, which must be one of your own; add --domain {owner}=HOST"
                );
            }
            let domain: Domain = format!("{host}{path}").parse()?;
            if !self.domains.values().flatten().any(|known| *known == domain) {
                self.domains.entry(service.clone()).or_default().push(domain);
            }
        }
        Ok(())
    }

    /// The value that is known, or else a new one.
    fn generate(&mut self, name: &str, setting: &Setting, make: impl FnOnce() -> String) -> String {
        setting
            .values
            .get(name)
            .cloned()
            .unwrap_or_else(|| self.generated.entry(name.to_owned()).or_insert_with(make).clone())
    }

    /// The first description of a variable counts.
    fn add_input(&mut self, name: &str, required: bool, generated: bool, default: Option<String>) {
        if self.inputs.iter().all(|input| input.name != name) {
            self.inputs.push(TemplateInput { name: name.to_owned(), required, generated, default });
        }
    }
}

/// A use of a variable in a compose file.
struct Reference {
    name: String,
    /// After `-` or `?`, with or without a colon.
    rule: Option<(char, String)>,
}

impl Reference {
    fn is_required(&self) -> bool {
        matches!(self.rule, Some(('?', _)))
    }
}

/// In all texts of a document.
fn references(value: &Value) -> Vec<Reference> {
    let text = match value {
        Value::String(text) => text.replace("$$", ""),
        Value::Array(items) => return items.iter().flat_map(references).collect(),
        Value::Object(entries) => return entries.values().flat_map(references).collect(),
        _ => return Vec::new(),
    };
    let reference = |(at, _): (usize, &str)| {
        let after = &text[at + 1..];
        let inner = after.strip_prefix('{').unwrap_or(after);
        let (name, rest) =
            inner.split_at(inner.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(inner.len()));
        let mut rule = rest.strip_prefix(':').unwrap_or(rest).chars();
        let sign = rule.next().filter(|sign| after.starts_with('{') && "-?".contains(*sign));
        let word = || Some(rule.as_str()[..compose::closing_brace(rule.as_str()).ok()?].to_owned());
        let is_name = name.starts_with(|c: char| !c.is_ascii_digit());
        is_name.then(|| Reference { name: name.to_owned(), rule: sign.and_then(|sign| Some((sign, word()?))) })
    };
    text.match_indices('$').filter_map(reference).collect()
}
