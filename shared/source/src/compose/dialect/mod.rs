//! Reads what a compose file or a template says to Coolify, Dokploy, Traefik and Caddy: which services get which
//! addresses, who may get in, and where the values of its variables come from (decision 0082).
//!
//! The file is read twice here: with its variables left as they are, to see how each is used, and with stand-ins for
//! host names, to read the labels.

mod addresses;
mod caddy;
pub(crate) mod coolify;
mod example;
mod exposure;
mod front;
mod labels;
mod own_address;
pub(crate) mod random;
mod route;
mod rule;
mod secrets;
mod stores;
mod survey;
#[cfg(test)]
mod tests;
mod traefik;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use pontoon_api::projects::PlannedValue;
use pontoon_model::AddressChoices;

pub use exposure::{Address, Exposure, HostNames};
pub(super) use labels::take_labels;
pub(crate) use route::Route;

use self::addresses::Hosts;
use self::survey::Survey;
use self::values::Fills;
use super::Values;
use super::document::Source;

/// What the dialects add to a compose file.
pub(super) struct Reading {
    /// For the variables that had no value.
    pub(super) filled: Values,
    /// Those of them that must be kept.
    pub(super) generated: Values,
    pub(super) values: Vec<PlannedValue>,
    /// The variables that the file asks for, each with whether it had a value without `filled`.
    pub(super) used: BTreeMap<String, bool>,
    /// What stands in for env files that are missing, and for the empty values in the others.
    pub(super) env_files: BTreeMap<PathBuf, Values>,
    /// By service: the keys of its `environment` that ask Coolify for an address.
    pub(super) declarations: BTreeSet<(String, String)>,
    pub(super) exposures: BTreeMap<String, Exposure>,
    /// The services that get no address whatever their `ports` say, each with the reason.
    pub(super) withheld: BTreeMap<String, String>,
    /// Labels, variables or a template give some service an address.
    pub(super) is_declared: bool,
    /// The private services that seem to serve HTTP.
    pub(super) listeners: BTreeSet<String>,
    pub(super) addresses: AddressChoices,
    pub(super) notes: Vec<String>,
}

pub(super) fn read(source: &Source) -> anyhow::Result<Reading> {
    let survey = Survey::of(source)?;
    let (mut fills, mut hosts) = (Fills::default(), Hosts::new(source));
    let declarations = coolify::read(&survey, &mut fills, &mut hosts);
    labels::find_host_variables(&survey, &mut fills, &mut hosts);
    fills.add_others(&survey);

    let stand_ins = fills.resolve(&survey, &hosts)?;
    let services = source.read(&source.variables(&stand_ins.all)?)?.services;
    let labels = labels::read(&services, source)?;
    let listeners = front::listeners(&services, &labels, &survey);
    let wanted = fills.called_by_browsers(&listeners);
    let mut notes = Vec::new();
    let assigned = hosts.assign(&services, labels, (&listeners, &wanted), &mut notes)?;

    let resolved = fills.resolve(&survey, &hosts)?;
    let is_free = |name: &String| assigned.withheld.get(name).is_none_or(|why| why == addresses::CHOSEN);
    let is_private = |name: &String| !assigned.exposures.contains_key(name) && is_free(name);
    notes.extend(resolved.note_about_other_hosts());
    let mut used = survey.variables.used();
    used.iter_mut().for_each(|(name, has_value)| *has_value &= !resolved.all.contains_key(name));
    Ok(Reading {
        used,
        env_files: survey.env_file_values(&resolved.all),
        listeners: listeners.into_iter().map(|listener| listener.service).filter(is_private).collect(),
        filled: resolved.all,
        generated: resolved.generated,
        values: resolved.shown,
        declarations,
        exposures: assigned.exposures,
        withheld: assigned.withheld,
        is_declared: assigned.is_declared,
        addresses: assigned.choices,
        notes,
    })
}

/// The parts of a name in upper case, as in `["JWT", "SECRET"]`.
fn words(name: &str) -> Vec<String> {
    let parts = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|part| !part.is_empty());
    parts.map(str::to_ascii_uppercase).collect()
}

/// `list` has words with spaces between.
fn is_among(word: &str, list: &str) -> bool {
    list.split_whitespace().any(|known| known.eq_ignore_ascii_case(word))
}

/// The last part of an image's name, without its tag.
fn product_of(image: &str) -> &str {
    let last = image.split('@').next().unwrap_or(image).rsplit('/').next().unwrap_or(image);
    last.split(':').next().unwrap_or(last)
}
