//! The variables that a source needs or generates.

use std::collections::{BTreeMap, BTreeSet};

use data_encoding::{BASE64, HEXLOWER};
use pontoon_api::manifest::{Encoding, Manifest, Variable};
use pontoon_api::{MissingVariable, PreviewSettings};
use pontoon_core::State;
use pontoon_model::{App, AppName, Secret, ServiceSettings};
use pontoon_source::Detected;

use crate::apps::env::place;
use crate::rest::Cluster;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::params::find_app;

/// Refuses a source that needs a variable which the app does not have.
pub(super) fn check(
    state: &State,
    app: &AppName,
    Detected { manifest, settings, .. }: &Detected,
    preview: Option<&PreviewSettings>,
) -> ApiResult<()> {
    let env = &find_app(state, app)?.env;
    if manifest.service.is_some() && !env.contains_key(ServiceSettings::PASSWORD) {
        return Err(ApiError::invalid(format!(
            "pontoon.toml has [service], but {app} is an ordinary app; create the service with `pontoon db create ./FOLDER NAME`"
        )));
    }
    let is_set = |name: &String| {
        env.contains_key(name)
            || settings.awaited_env.contains(name)
            || preview.is_some_and(|own| own.env.contains_key(name))
    };
    let unset = manifest.env.iter().filter(|(name, _)| !is_set(name));
    let (names, commands): (Vec<_>, Vec<_>) =
        unset.filter_map(|(name, one)| Some((name, one.command(name, app)?))).unzip();
    if !names.is_empty() {
        return Err(ApiError::invalid(format!(
            "{app} needs {}, so nothing was built. Do this, and deploy again:\n  {}",
            pontoon_source::listed(&names),
            commands.join("\n  ")
        )));
    }
    let of_files = manifest.files.values().map(|name| (name, "[files]"));
    let mut needed = of_files.chain(manifest.secrets.keys().map(|name| (name, "[secrets]")));
    match needed.find(|(name, _)| !env.contains_key(*name) && !manifest.env.contains_key(*name)) {
        None => Ok(()),
        Some((name, section)) => Err(ApiError::invalid(format!(
            "{section} of pontoon.toml needs the variable {name}, which {app} does not have; set it with `pontoon env import --as {name} \
             FILE --app {app}`, and deploy again"
        ))),
    }
}

/// Those for which [`check`] would refuse the source, if it were built as `app` or as a new one.
pub(super) fn missing(manifest: &Manifest, app: Option<&App>) -> Vec<MissingVariable> {
    let named = BTreeSet::from_iter(manifest.env.keys().chain(manifest.files.values()).chain(manifest.secrets.keys()));
    let unset = named.into_iter().filter(|name| app.is_none_or(|app| !app.env.contains_key(*name)));
    let missing = |name: &String| {
        let service = match manifest.env.get(name) {
            Some(Variable::Value(_) | Variable::Generate(_)) => return None,
            Some(Variable::Service(kind)) => Some(kind.clone()),
            Some(Variable::Required) | None => None,
        };
        Some(MissingVariable { name: name.clone(), service })
    };
    unset.filter_map(missing).collect()
}

/// The variables whose values are not in the source.
pub(super) fn required(manifest: &Manifest) -> BTreeSet<String> {
    let without_value = manifest.env.iter().filter(|(_, variable)| !matches!(variable, Variable::Value(_)));
    without_value.map(|(name, _)| name).chain(manifest.secrets.keys()).cloned().collect()
}

pub(super) fn generates(manifest: &Manifest) -> bool {
    manifest.env.values().any(|variable| matches!(variable, Variable::Generate(_)))
}

/// A new value for each generated variable. Only the state that applies them knows for sure which ones the app lacks.
pub(super) fn generate(
    cluster: &Cluster,
    state: &State,
    app: &AppName,
    manifest: &Manifest,
) -> ApiResult<BTreeMap<String, Secret>> {
    let mut values = BTreeMap::new();
    for (name, variable) in &manifest.env {
        let encoding = match variable {
            Variable::Generate(Encoding::Hex) => HEXLOWER,
            Variable::Generate(Encoding::Base64) => BASE64,
            _ => continue,
        };
        let value = encoding.encode(&rand::random::<[u8; 32]>());
        values.insert(name.clone(), cluster.sealing.seal(state.trust(), &place(app, name), &value)?);
    }
    Ok(values)
}
