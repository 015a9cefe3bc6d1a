//! Variables whose values a build has written into its files, so that a new value needs a new build.

use std::collections::BTreeSet;

use pontoon_model::{Build, Release, ReleaseReason};

use crate::outcome::Rejected;
use crate::state::State;

/// Only bundlers read these. They also count for releases that have no list.
const ALWAYS: [&str; 4] = ["NEXT_PUBLIC_*", "REACT_APP_*", "VITE_*", "VUE_APP_*"];

pub fn is_built_in(release: &Release, name: &str) -> bool {
    let settings = &release.settings;
    let is_image = settings.builder_of(release.language).is_image();
    let always = if is_image || settings.build_without_variables { &[][..] } else { &ALWAYS };
    let mut patterns = settings.built_in.iter().map(String::as_str).chain(always.iter().copied());
    patterns.any(|pattern| pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start)))
}

/// The variables of a preview are for it alone.
pub(crate) fn check_promotion(state: &State, preview: &Release) -> Result<(), Rejected> {
    let mut own = preview.settings.preview.iter().flat_map(|plan| &plan.own_variables);
    match own.find(|name| is_built_in(preview, name)) {
        Some(name) if !state.predates_build_plans() => Err(Rejected::conflict(format!(
            "{} was built with the preview's own {name}, which all visitors would get; deploy its source without \
             --preview instead",
            preview.number
        ))),
        _ => Ok(()),
    }
}

/// Those whose value in the release is not the one that it was built with.
pub(crate) fn outdated<'a>(state: &'a State, release: &'a Release) -> BTreeSet<&'a str> {
    let same_files = state.releases(&release.app).filter(|other| other.bundle == release.bundle);
    let same_files = Vec::from_iter(same_files.filter(|other| other.number <= release.number));
    let deployed = same_files.iter().rfind(|other| matches!(other.reason, ReleaseReason::Deploy { .. }));
    // A preview with variables of its own goes live as a second release of its build.
    let built = deployed.and_then(|last| same_files.iter().find(|other| other.reason == last.reason));
    let Some(built) = built.or(same_files.first()) else { return BTreeSet::new() };
    // Sealed values of two apps cannot be compared.
    let is_of_other_app = release.settings.promoted_from.is_some();
    let names = release.env.keys().chain(built.env.keys()).map(String::as_str);
    let differing = names.filter(|name| is_of_other_app || release.env.get(*name) != built.env.get(*name));
    differing.filter(|name| is_built_in(release, name)).collect()
}

/// The build that puts the release's variables into its files.
pub fn rebuild<'a>(state: &'a State, release: &Release) -> Option<&'a Build> {
    let ended = state.unsettled.ended_builds(&release.app);
    let mut all = ended.chain(state.unsettled.builds.iter().copied()).filter_map(|id| state.build(id));
    all.find(|build| build.app == release.app && build.settings.for_variables_of == Some(release.number))
        .map(|one| &**one)
}

pub fn warning(state: &State, release: &Release) -> Option<String> {
    let (app, names) = (&release.app, Vec::from_iter(outdated(state, release)).join(", "));
    if names.is_empty() {
        return None;
    }
    let problem = match &release.settings.promoted_from {
        Some((from, _)) => format!("the built files have {names} as {from} had it"),
        None => format!("the change of {names} has no effect on the built files yet"),
    };
    if let Some(build) = rebuild(state, release).filter(|build| state.unsettled.builds.contains(&build.id)) {
        return Some(format!("{problem}; build {} is making them again", build.id));
    }
    let next_step = match state.git_of(app) {
        Some(_) => "push a commit".to_owned(),
        None => format!("run `pontoon deploy --app {app}` in its folder"),
    };
    Some(format!("{problem}. To build them again, {next_step}"))
}
