//! The variables of a project.

use std::collections::BTreeMap;

use pontoon_core::State;
use pontoon_model::{CollectMap, ProjectName, Secret, SecretPlace};

use crate::rest::Cluster;
use crate::rest::error::ApiResult;

/// Empty if there is no such project.
pub(crate) fn variables(
    cluster: &Cluster,
    state: &State,
    project: &ProjectName,
) -> ApiResult<BTreeMap<String, String>> {
    let all = state.project(project).into_iter().flat_map(|row| &row.variables);
    all.map(|(name, value)| Ok((name.clone(), cluster.sealing.open_one(&place(project, name), value)?)))
        .try_collect_map()
}

pub(crate) fn sealed(
    cluster: &Cluster,
    state: &State,
    project: &ProjectName,
    values: &BTreeMap<String, String>,
) -> ApiResult<BTreeMap<String, Secret>> {
    let seal = |(name, value): (&String, &String)| {
        Ok((name.clone(), cluster.sealing.seal(state.trust(), &place(project, name), value)?))
    };
    values.iter().map(seal).try_collect_map()
}

pub(crate) fn place(project: &ProjectName, name: &str) -> SecretPlace {
    SecretPlace::Project { project: project.clone(), name: name.to_owned() }
}
