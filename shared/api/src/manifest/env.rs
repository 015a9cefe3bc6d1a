//! `[env]`: the variables that an app gets or needs. Those set with `pontoon env` take precedence.

use std::collections::BTreeMap;

use pontoon_model::AppName;
use serde::Deserialize;

use super::secrets::is_variable;

/// Of all names and values, in bytes. Every release stores them.
const MAX_TOTAL: usize = 32 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub enum Variable {
    Value(String),
    /// 256 random bits, which the first deploy stores as a variable of the app.
    Generate(Encoding),
    /// Somebody must set it before a deploy.
    Required,
    /// Like `Required`: the URL of a service of this kind.
    Service(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    Hex,
    Base64,
}

impl TryFrom<toml::Value> for Variable {
    type Error = &'static str;

    fn try_from(value: toml::Value) -> Result<Self, Self::Error> {
        use toml::Value::{Boolean, Integer, String as Text, Table};
        let only = match &value {
            Text(text) => return Ok(Self::Value(text.clone())),
            Integer(_) | Boolean(_) => return Ok(Self::Value(value.to_string())),
            Table(table) if table.len() == 1 => table.iter().next().map(|(key, value)| (key.as_str(), value)),
            _ => None,
        };
        match only {
            Some(("generate", Text(encoding))) if encoding == "hex" => Ok(Self::Generate(Encoding::Hex)),
            Some(("generate", Text(encoding))) if encoding == "base64" => Ok(Self::Generate(Encoding::Base64)),
            Some(("required", Boolean(true))) => Ok(Self::Required),
            Some(("service", Text(kind))) if kind.parse::<AppName>().is_ok() => Ok(Self::Service(kind.clone())),
            _ => Err(
                "write a text in quotes, { generate = \"hex\" }, { generate = \"base64\" }, { required = true } or { service = \"postgres\" }",
            ),
        }
    }
}

impl Variable {
    pub fn value(&self) -> Option<&str> {
        match self {
            Self::Value(value) => Some(value),
            _ => None,
        }
    }

    /// The command that gives `app` this variable, if somebody must run one.
    pub fn command(&self, name: &str, app: &AppName) -> Option<String> {
        match self {
            Self::Value(_) | Self::Generate(_) => None,
            Self::Required => Some(format!("pontoon env set {name}=VALUE --stage --app {app}")),
            Self::Service(kind) => {
                let own = &app.as_str()[..app.as_str().len().min(AppName::MAX_LEN.saturating_sub(kind.len() + 1))];
                let service = format!("{}-{kind}", own.trim_end_matches('-'));
                Some(format!(
                    "pontoon db create {kind} {service} && pontoon db attach {service} --as {name} --app {app}"
                ))
            }
        }
    }
}

pub(super) fn check(env: &BTreeMap<String, Variable>) -> Result<(), String> {
    for (name, variable) in env {
        if !is_variable(name) || name.len() > 128 {
            return Err(format!("has {name:?}, which is not a variable name; use letters, digits and _"));
        }
        if name == "PORT" || name.starts_with("PONTOON_") {
            return Err(format!("has {name}, which Pontoon sets; remove it"));
        }
        if variable.value().is_some_and(|value| value.contains('\0')) {
            return Err(format!("has a NUL byte in {name}"));
        }
    }
    let size =
        |(name, variable): (&String, &Variable)| (name.len() + variable.value().map_or(0, str::len), name.clone());
    let total: usize = env.iter().map(|one| size(one).0).sum();
    match env.iter().map(size).max() {
        Some((_, largest)) if total > MAX_TOTAL => Err(format!(
            "has {total} bytes, but the limit is {MAX_TOTAL}; set large values, such as {largest}, with `pontoon env import`"
        )),
        _ => Ok(()),
    }
}
