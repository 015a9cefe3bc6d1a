//! Reads the catalogues of Coolify and Dokploy as they are, and makes a compose file with its variables and files from a template. A
//! template only gets the values that were given for it, and those that it generates.

mod coolify;
mod dokploy;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use pontoon_api::projects::{Template, TemplateInput};
use pontoon_model::{Digest, PublicService};
use serde_json::Value;

use crate::compose::{Options, Upload, Values};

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
    /// Its `stored` has what was given or generated, now or for an earlier deploy.
    pub options: &'a Options,
    /// Host names instead of the default ones, by `SERVICE` or `SERVICE:PORT`; with the key `""` for the first service
    /// that has an address.
    pub domains: &'a BTreeMap<String, String>,
    /// The folder for temporary files.
    pub temporary: &'a Path,
}

impl Setting<'_> {
    /// `port` is `None` for the service's main one.
    fn host(&self, service: &str, port: Option<u16>, is_first: bool) -> anyhow::Result<String> {
        let port = port.filter(|_| self.options.has_level_8);
        let key = PublicService { port, ..PublicService::named(service) }.to_string();
        let chosen = self.domains.get(&key).or(self.domains.get("").filter(|_| is_first && port.is_none()));
        chosen.cloned().map_or_else(|| self.options.default_host(service, port), Ok)
    }
}

/// A template with its values filled in.
pub struct Rendered {
    pub upload: Upload,
    pub options: Options,
    /// To be kept for later deploys, beside what its compose file generates.
    pub generated: Values,
    pub inputs: Vec<TemplateInput>,
    pub notes: Vec<String>,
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
            options: Options { leaves_secrets_empty: true, ..setting.options.clone() },
            generated: Values::new(),
            inputs: Vec::new(),
            notes: Vec::new(),
        };
        match self {
            Self::Coolify { port, .. } => coolify::render(&self.compose()?, *port, &mut rendered)?,
            Self::Dokploy { compose, settings } => dokploy::render(compose, settings, setting, &mut rendered)?,
        }
        rendered.inputs.sort_by(|one, other| (!one.required, &one.name).cmp(&(!other.required, &other.name)));
        Ok(rendered)
    }
}

impl Rendered {
    /// Checks the values and the host names. `given` has the names of the values that were just set.
    pub fn complete<'a>(
        &mut self,
        setting: &Setting,
        given: impl IntoIterator<Item = &'a String>,
    ) -> anyhow::Result<()> {
        if let Some(name) = given.into_iter().find(|name| self.inputs.iter().all(|input| input.name != **name)) {
            bail!("it has no variable {name}; `pontoon template show` lists them");
        }
        let is_missing = |input: &&TemplateInput| {
            input.required && setting.options.stored.get(&input.name).is_none_or(String::is_empty)
        };
        let missing: Vec<_> =
            self.inputs.iter().filter(is_missing).map(|input| format!("--set {}=VALUE", input.name)).collect();
        ensure!(missing.is_empty(), "it needs values; add {}", missing.join(" "));
        let choice = |(key, host)| format!("{key}={host}").parse().map_err(anyhow::Error::msg);
        self.options.choices.public = setting.domains.iter().map(choice).collect::<anyhow::Result<_>>()?;
        Ok(())
    }

    /// The value that is known, or else a new one.
    fn generate(&mut self, name: &str, setting: &Setting, make: impl FnOnce() -> String) -> String {
        (setting.options.stored)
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
