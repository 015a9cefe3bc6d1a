//! Coolify's templates: a compose file whose `SERVICE_…` variables stand for addresses and generated values, and whose mounts can have
//! the `content` of their file. All services share the variables, so the default in one place is also the value in the others.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context;
use serde_json::{Value, json};

use super::{Reference, Rendered, Route, Setting, random, references};
use crate::compose::upload::FOLDER;
use crate::compose::{Entry, Kind, Node, Tree, Values, Variables, variable_part};

pub(super) fn render(text: &str, port: Option<u16>, setting: &Setting, out: &mut Rendered) -> anyhow::Result<()> {
    let mut top = Node::parse_plain(text)?.value;
    let services = top.get_mut("services").and_then(Value::as_object_mut).context("it has no services")?;
    let (mut declared, mut used) = (Vec::new(), Vec::new());
    for (name, service) in services.iter_mut().filter(|(_, service)| service.is_object()) {
        take_contents(service, out)?;
        // It marks jobs, but also workers that Coolify restarts. Without `restart`, a job that ends well is not restarted here either.
        service.as_object_mut().map(|keys| keys.remove("exclude_from_hc"));
        let mut environment = json!({});
        for (key, value) in
            (Node { path: format!("services.{name}.environment"), value: service["environment"].take() }).entries()?
        {
            let (text, is_address) = (value.text()?.unwrap_or_default(), Address::named(&key).is_some());
            let declares = is_address && (text.is_empty() || text.starts_with('/') || text.contains(&key));
            declared.extend(
                declares.then(|| (name.clone(), key.clone(), if text.starts_with('/') { text } else { String::new() })),
            );
            used.extend(
                (declares || !value.is_set()).then(|| (name.clone(), Reference { name: key.clone(), rule: None })),
            );
            environment[&key] = if declares { Value::Null } else { value.value };
        }
        service["environment"] = environment;
        used.extend(references(service).into_iter().map(|reference| (name.clone(), reference)));
    }
    let names: Vec<String> = services.keys().cloned().collect();
    let mut variables = addresses(&declared, &used, &names, port, setting, out)?;
    variables.extend(names.iter().map(|name| (format!("SERVICE_NAME_{}", variable_part(name)), name.clone())));
    for (_, Reference { name, .. }) in &used {
        let secret = name
            .starts_with("SERVICE_SUPABASE")
            .then(|| out.generate("SERVICE_PASSWORD_JWT", setting, || random::text(random::LETTERS, 32)));
        if let Some(value) = generated(name, secret.as_deref()) {
            variables.insert(name.clone(), out.generate(name, setting, || value));
            out.add_input(name, false, true, None);
        }
    }
    let known: Vec<String> = variables.keys().cloned().collect();
    variables.extend(setting.values.clone());
    // `${NAME:?word}` has `word` filled in.
    let open = || used.iter().map(|(_, reference)| reference).filter(|reference| !known.contains(&reference.name));
    for (name, (_, word)) in open()
        .filter_map(|reference| Some((&reference.name, reference.rule.as_ref()?)))
        .filter(|(_, (_, word))| !word.is_empty())
    {
        out.add_input(name, false, false, Some(word.clone()));
        let default = Variables::new(variables.clone()).expand(word, &Values::new())?;
        variables.entry(name.clone()).or_insert(default);
    }
    let is_required = |name: &str| open().any(|reference| reference.name == name && reference.is_required());
    for Reference { name, .. } in open() {
        out.add_input(name, is_required(name), false, None);
    }
    out.upload.settings.file = Path::new(FOLDER).join("compose.yaml");
    out.upload.add(&out.upload.settings.file.clone(), Entry::of(Kind::File), top.to_string().as_bytes())?;
    out.options.variables = variables;
    Ok(())
}

/// Makes files and folders of `content` and `is_directory`.
fn take_contents(service: &mut Value, out: &mut Rendered) -> anyhow::Result<()> {
    let mounts = service.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten();
    for mount in mounts.filter_map(Value::as_object_mut) {
        let is_folder = ["is_directory", "isDirectory"].map(|key| mount.remove(key)).contains(&Some(true.into()));
        let content =
            mount.remove("content").map(|content| content.as_str().map_or_else(|| content.to_string(), str::to_owned));
        let Some(source) = mount.get("source").and_then(Value::as_str).filter(|_| is_folder || content.is_some())
        else {
            continue;
        };
        if source.starts_with('/') && content.is_none() {
            continue;
        }
        let source = format!("./{}", source.trim_start_matches(['/', '~']));
        let entry =
            Entry { is_executable: true, ..Entry::of(if content.is_some() { Kind::File } else { Kind::Folder }) };
        let path = <dyn Tree>::resolve(&out.upload, &Path::new(FOLDER).join(&source));
        out.upload.add(&path, entry, content.unwrap_or_default().as_bytes())?;
        mount.extend([("type".into(), "bind".into()), ("source".into(), source.into())]);
    }
    Ok(())
}

/// `SERVICE_URL_NAME` or `SERVICE_FQDN_NAME`, with or without `_PORT`.
struct Address<'a> {
    name: &'a str,
    port: Option<u16>,
    is_url: bool,
}

impl<'a> Address<'a> {
    fn named(variable: &'a str) -> Option<Self> {
        let rest = variable.strip_prefix("SERVICE_URL_").or(variable.strip_prefix("SERVICE_FQDN_"))?;
        let with_port = rest.rsplit_once('_').and_then(|(name, port)| Some((name, Some(port.parse().ok()?))));
        let (name, port) = with_port.unwrap_or((rest, None));
        Some(Self { name, port, is_url: variable.starts_with("SERVICE_URL_") })
    }
}

/// `declared` has a service, a variable and a path for each address. One that is only used belongs to the service of its name, or else to
/// the first that uses it.
fn addresses(
    declared: &[(String, String, String)],
    used: &[(String, Reference)],
    services: &[String],
    port: Option<u16>,
    setting: &Setting,
    out: &mut Rendered,
) -> anyhow::Result<Values> {
    let named =
        |address: &Address| services.iter().find(|service| variable_part(service) == variable_part(address.name));
    let mut all: Vec<(&String, Address, &str)> = Vec::new();
    all.extend(
        declared.iter().filter_map(|(service, variable, path)| Some((service, Address::named(variable)?, &**path))),
    );
    for (service, address) in
        used.iter().filter_map(|(service, reference)| Some((service, Address::named(&reference.name)?)))
    {
        if all.iter().all(|(_, known, _)| known.name != address.name) {
            all.push((named(&address).unwrap_or(service), address, ""));
        }
    }
    // The service with the port of the template is its main one, and that with the shortest path owns a shared host name.
    all.sort_by_key(|(service, address, path)| {
        (path.len() > 1, address.port.is_some() && address.port != port, named(address) != Some(*service))
    });
    let mut hosts: BTreeMap<&str, (String, &str)> = BTreeMap::new();
    for (service, address, path) in &all {
        let is_first = all[0].0 == *service;
        let own = (setting.host(service, is_first)?, path.trim_end_matches('/'));
        let host = hosts.entry(address.name).or_insert(own).0.clone();
        let has_other = out.routes.iter().any(|route| route.host == host && route.service != **service);
        // Another service that merely repeats the variable wants its value.
        if !has_other || path.len() > 1 {
            let is_alone = all.iter().all(|(other, address, _)| other == service && address.port.is_none());
            let (port, path) = (address.port.or(port.filter(|_| is_alone)), if has_other { *path } else { "" });
            out.routes.push(Route { service: (*service).clone(), host, path: path.to_owned(), port });
        }
    }
    let value = |variable: &String| {
        let address = Address::named(variable)?;
        let (host, path) = hosts.get(address.name)?;
        Some((
            variable.clone(),
            format!("{}{path}", if address.is_url { (setting.url_of)(host) } else { host.clone() }),
        ))
    };
    Ok(used.iter().filter_map(|(_, reference)| value(&reference.name)).collect())
}

/// A new value for `SERVICE_KIND_ID` or `SERVICE_KIND_LENGTH_ID`. `secret` signs tokens.
fn generated(variable: &str, secret: Option<&str>) -> Option<String> {
    let (kind, rest) = variable.strip_prefix("SERVICE_")?.split_once('_')?;
    let length = rest
        .split_once('_')
        .and_then(|(length, _)| length.parse().ok())
        .filter(|length| [32, 64, 128].contains(length));
    let length = length.unwrap_or(32);
    Some(match kind {
        // Despite its name, BASE64 is only random characters.
        "PASSWORD" | "BASE64" => random::text(random::LETTERS, length),
        "PASSWORDWITHSYMBOLS" => random::with_symbols(length),
        "REALBASE64" => random::base64(length),
        "HEX" => random::text(random::HEX, length),
        "USER" => random::name(random::LETTERS, 16),
        "LOWERCASEUSER" => random::name(random::LOWERCASE, 16),
        "SUPABASEANON" => random::jwt(secret?, "supabase", json!({ "role": "anon" })),
        "SUPABASESERVICE" => random::jwt(secret?, "supabase", json!({ "role": "service_role" })),
        _ => return None,
    })
}
