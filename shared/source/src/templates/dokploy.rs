//! Dokploy's templates: a compose file, and a `template.toml` whose `[variables]` and helpers fill in its domains, its `.env` and the
//! files in `../files`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use serde_json::Value;

use super::{Rendered, Setting};
use crate::compose::dialect::{Route, random};
use crate::compose::references::references;
use crate::compose::upload::FOLDER;
use crate::compose::{Entry, Kind, Node, Template, Tree, Values};
use pontoon_kit::dotenv;

/// Of variables that refer to each other.
const MAX_DEPTH: usize = 16;
/// Of one value, in bytes: variables that refer to each other can double it with each line.
const MAX_VALUE: usize = 1 << 20;

pub(super) fn render(compose: &str, settings: &str, setting: &Setting, out: &mut Rendered) -> anyhow::Result<()> {
    let settings: Value = toml::from_str(settings.trim_start_matches('\u{feff}'))
        .map_err(|error: toml::de::Error| anyhow!("its template.toml is not valid: {}", error.message()))?;
    let (config, top) = (&settings["config"], Path::new(FOLDER));
    let variables = settings["variables"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.clone(), text(value)))
        .collect();
    let mut filler =
        Filler { setting, out, variables, domains: items(&config["domains"]).collect(), filled: BTreeMap::new() };
    for name in filler.variables.keys().cloned().collect::<Vec<_>>() {
        let (default, filled) = (filler.variables[&name].clone(), filler.variable(&name, 0)?);
        let is_generated = filled.is_secret && (filler.out.generated.contains_key(&name) || default.contains("${"));
        if !filled.has_domain {
            filler.out.add_input(&name, false, is_generated, (!is_generated).then_some(default));
        }
    }
    let routes = filler.routes()?;
    let env = filler.env(&config["env"])?;
    for (at, mount) in
        items(&config["mounts"]).enumerate().filter(|(_, mount)| mount.as_object().is_some_and(|keys| !keys.is_empty()))
    {
        let Some(name) = mount["filePath"].as_str() else {
            filler.out.notes.push("template.toml has a mount without a file, which Dokploy ignores, too".into());
            continue;
        };
        let name = filler.fill(name, &format!("mount-path-{at}"), 0)?.text;
        let Filled { text, is_secret, .. } = filler.fill(&text(&mount["content"]), &format!("mount-{at}"), 0)?;
        let kind = if name.ends_with('/') { Kind::Folder } else { Kind::File };
        let entry = Entry {
            is_secret: is_secret && kind == Kind::File,
            is_executable: text.starts_with("#!"),
            ..Entry::of(kind)
        };
        let path: PathBuf =
            <dyn Tree>::resolve(&filler.out.upload, &top.join("files").join(name.trim_start_matches('/')));
        filler.out.upload.add(&path, entry, text.as_bytes())?;
    }
    let mut used = references(&Node::parse_plain(compose)?.value);
    used.sort_by_key(|reference| !reference.is_required());
    let mut lines = String::new();
    for (name, default) in &env {
        let is_required = default.text.is_empty() && used.iter().any(|one| one.name == *name && one.is_required());
        out.add_input(name, is_required, default.is_secret, (!default.is_secret).then(|| default.text.clone()));
        // Compose expands the variables in it, but not in what a person has given.
        let value = setting.options.stored.get(name).map_or(default.text.clone(), |given| given.replace('$', "$$"));
        lines += &format!("{}\n", dotenv::line(name, &value));
    }
    for reference in used {
        let default = reference.default().map(str::to_owned);
        out.add_input(&reference.name, reference.is_required(), false, default);
    }
    out.upload.settings.file = top.join("code/docker-compose.yml");
    out.upload.add(&top.join("code/docker-compose.yml"), Entry::of(Kind::File), compose.as_bytes())?;
    out.upload.add(&top.join("code/.env"), Entry { is_secret: true, ..Entry::of(Kind::File) }, lines.as_bytes())?;
    (out.options.root, out.options.template) = (Some(top.to_owned()), Some(Template { routes, ..Template::default() }));
    Ok(())
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| if value.is_null() { String::new() } else { value.to_string() }, str::to_owned)
}

/// A single table counts as a list of one.
fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter(|item| !item.is_null())
}

#[derive(Clone, Default)]
struct Filled {
    text: String,
    /// It has a value that was generated or given.
    is_secret: bool,
    has_domain: bool,
}

struct Filler<'a> {
    setting: &'a Setting<'a>,
    out: &'a mut Rendered,
    variables: Values,
    domains: Vec<&'a Value>,
    filled: BTreeMap<String, Filled>,
}

impl Filler<'_> {
    fn variable(&mut self, name: &str, depth: usize) -> anyhow::Result<Filled> {
        ensure!(depth < MAX_DEPTH, "the variable {name} of its template.toml refers to itself");
        let filled = match (self.filled.get(name), self.setting.options.stored.get(name)) {
            (Some(known), _) => return Ok(known.clone()),
            (None, Some(given)) => Filled { text: given.clone(), is_secret: true, has_domain: false },
            (None, None) => self.fill(&self.variables[name].clone(), name, depth + 1)?,
        };
        self.filled.insert(name.to_owned(), filled.clone());
        Ok(filled)
    }

    /// Generated values are kept under the name of their `place`. What is neither a variable nor a helper is left for Compose.
    fn fill(&mut self, text: &str, place: &str, depth: usize) -> anyhow::Result<Filled> {
        let (mut all, mut rest, mut count) = (Filled::default(), text, 0);
        while let Some((before, (word, after))) =
            rest.split_once("${").and_then(|(before, more)| Some((before, more.split_once('}')?)))
        {
            count += 1;
            let key = if text.len() == word.len() + 3 { place.to_owned() } else { format!("{place}.{count}") };
            let part = if word != place && self.variables.contains_key(word) {
                self.variable(word, depth)?
            } else if word == "domain" {
                Filled { text: self.host_of(place)?, is_secret: false, has_domain: true }
            } else if let Some(value) = self.helper(word, place, depth)? {
                Filled { text: self.out.generate(&key, self.setting, || value), is_secret: true, has_domain: false }
            } else {
                Filled { text: format!("${{{word}}}"), ..Filled::default() }
            };
            all.text.extend([before, &part.text]);
            (all.is_secret, all.has_domain, rest) =
                (all.is_secret || part.is_secret, all.has_domain || part.has_domain, after);
            ensure!(all.text.len() <= MAX_VALUE, "{place} of its template.toml has more than {MAX_VALUE} bytes");
        }
        all.text.push_str(rest);
        Ok(all)
    }

    /// A new value; `None` if `word` is no helper.
    fn helper(&mut self, word: &str, place: &str, depth: usize) -> anyhow::Result<Option<String>> {
        let (name, argument) = word.split_once(':').unwrap_or((word, ""));
        let number = argument.parse::<usize>().ok();
        let length = |usual| {
            Some(number.unwrap_or(usual))
                .filter(|length| *length <= random::LONGEST)
                .with_context(|| format!("${{{word}}} is too long"))
        };
        let millis = || match argument {
            "" => Ok(jiff::Timestamp::now().as_millisecond()),
            time => time
                .parse()
                .map(|time: jiff::Timestamp| time.as_millisecond())
                .with_context(|| format!("${{{word}}} has no time")),
        };
        Ok(Some(match name {
            "password" => random::text(random::LOWERCASE, length(16)?),
            "base64" => random::base64(length(32)?),
            "hash" => random::text(random::HEX, length(8)?),
            "uuid" => random::uuid(),
            "randomPort" => rand::random_range(30_000..32_768).to_string(),
            "email" => format!("{}@example.com", random::name(random::LOWERCASE, 10)),
            "username" => random::name(random::LOWERCASE, 12),
            "timestamp" | "timestampms" => millis()?.to_string(),
            "timestamps" => (millis()? / 1000).to_string(),
            "jwt" if number.is_some() => random::text(random::HEX, 2 * length(0)?),
            "jwt" => {
                let (secret, claims) = argument.split_once(':').unwrap_or((argument, ""));
                let mut value = |name| {
                    (name != place && self.variables.contains_key(name))
                        .then(|| Ok::<_, anyhow::Error>(self.variable(name, depth)?.text))
                        .transpose()
                };
                let secret = value(secret)?.unwrap_or_else(|| random::text(random::HEX, 64));
                let claims = value(claims)?.map(|claims| serde_json::from_str(&claims)).transpose();
                random::jwt(
                    &secret,
                    "dokploy",
                    claims.with_context(|| format!("the payload of ${{{word}}} is not JSON"))?.unwrap_or_default(),
                )
            }
            _ => return Ok(None),
        }))
    }

    /// The host name of the service whose domain uses a variable; by default that of the first one.
    fn host_of(&self, variable: &str) -> anyhow::Result<String> {
        let reference = format!("${{{variable}}}");
        let uses = self.domains.iter().filter(|domain| text(&domain["host"]).contains(&reference));
        let best = uses.min_by_key(|domain| (text(&domain["host"]) != reference, text(&domain["path"]).len() > 1));
        match best.or(self.domains.first()) {
            Some(domain) => self.own_host(domain),
            None => Ok(format!("{}.{}", self.setting.options.name, self.setting.options.hosts.base_domain())),
        }
    }

    /// The first domain of a service has its main port.
    fn own_host(&self, domain: &Value) -> anyhow::Result<String> {
        let service = &domain["serviceName"];
        let main = self.domains.iter().find(|other| other["serviceName"] == *service);
        let is_main = main.is_none_or(|main| main["port"] == domain["port"]);
        let port = text(&domain["port"]).parse().ok().filter(|_| !is_main);
        self.setting.host(&text(service), port, self.domains[0]["serviceName"] == *service)
    }

    fn routes(&mut self) -> anyhow::Result<Vec<Route>> {
        let mut routes = Vec::new();
        for (at, domain) in self.domains.clone().into_iter().enumerate() {
            let (service, host) = (text(&domain["serviceName"]), text(&domain["host"]));
            let filled = self.fill(&host, "", 0)?;
            // Otherwise it is an example, such as `example.com`.
            let host = if filled.has_domain && host != "${domain}" { filled.text } else { self.own_host(domain)? };
            let port = self.fill(&text(&domain["port"]), &format!("port-{at}"), 0)?.text.parse().ok();
            let differs = |other: &Value| ["serviceName", "port"].iter().any(|key| other[key] != domain[key]);
            let is_shared = self.domains.iter().any(|other| other["host"] == domain["host"] && differs(other));
            let strips_prefix = domain["stripPath"] == true;
            let path = if is_shared || strips_prefix { text(&domain["path"]) } else { String::new() };
            routes.push(Route { port, strips_prefix, is_final: true, ..Route::new(&service, &host, &path) });
        }
        Ok(routes)
    }

    /// `env` is a table, or a list of lines.
    fn env(&mut self, env: &Value) -> anyhow::Result<Vec<(String, Filled)>> {
        let line = |item: &Value| match item.as_object() {
            Some(table) => table.iter().map(|(name, value)| (name.clone(), text(value))).collect(),
            None => Vec::from_iter(
                text(item).split_once('=').map(|(name, value)| (name.trim().to_owned(), value.to_owned())),
            ),
        };
        let mut all = Vec::new();
        for (name, value) in items(env).flat_map(line).filter(|(name, _)| !name.starts_with('#') && !name.is_empty()) {
            let mut filled = match self.variables.contains_key(&name) && value == format!("${{{name}}}") {
                true => self.variable(&name, 0)?,
                false => self.fill(&value, &name, 0)?,
            };
            // Dokploy writes it into `.env` as it is, so it can have quotes.
            let parsed = dotenv::variables(&format!("V={}", filled.text), "$$").ok().filter(|lines| lines.len() == 1);
            if let Some(mut lines) = parsed {
                filled.text = lines.remove(0).1;
            }
            all.push((name, filled));
        }
        Ok(all)
    }
}
