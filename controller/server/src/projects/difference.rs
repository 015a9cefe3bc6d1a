//! Why a service of a compose file is deployed again.

use std::fmt;

use pontoon_core::State;
use pontoon_model::{
    Completion, Deployed, Overrides, ProcessName, Release, ReleaseNumber, ReleaseSettings, Scale, Secret,
    ServiceChange, ServoStatus,
};
use pontoon_source::compose::Service;

use super::convert::has_finished;

/// A service without any is left as it is.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Difference {
    New {
        image: String,
    },
    /// Its app runs, but was not deployed as part of the project.
    Joins {
        image: String,
    },
    Image {
        from: String,
        to: String,
    },
    Source,
    /// Somebody has rolled back, or deployed another source.
    OtherRelease(ReleaseNumber),
    Variables(Vec<String>),
    Overrides,
    Scale {
        from: Scale,
        to: Scale,
    },
    RunsAgain,
    PulledAgain,
    RestartsWith(String),
}

impl Difference {
    pub(super) fn needs_build(&self, settings: &ReleaseSettings) -> bool {
        match self {
            Self::Variables(names) => settings.build_secrets.values().any(|secret| names.contains(secret)),
            // Only a single servo gets the volumes that its image declares.
            Self::Scale { from, to } => (from.count.total() > 1) != (to.count.total() > 1),
            Self::Overrides | Self::RunsAgain | Self::RestartsWith(_) => false,
            Self::New { .. }
            | Self::Joins { .. }
            | Self::Image { .. }
            | Self::Source
            | Self::OtherRelease(_)
            | Self::PulledAgain => true,
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |scale: &Scale| format!("{} x {}, {} CPUs", scale.count.total(), scale.size.memory, scale.size.cpu);
        match self {
            Self::New { image } => write!(f, "new: {image}"),
            Self::Joins { image } => write!(f, "joins the project: {image}"),
            Self::Image { from, to } => write!(f, "image: {from} -> {to}"),
            Self::Source => f.write_str("its files or settings"),
            Self::OtherRelease(number) => write!(f, "{number} is not what its last deploy has built"),
            Self::Variables(names) => write!(f, "variables: {}", names.join(", ")),
            Self::Overrides => f.write_str("its command, health check or variables"),
            Self::Scale { from, to } => write!(f, "scale: {} -> {}", shown(from), shown(to)),
            Self::RunsAgain => f.write_str("runs again"),
            Self::PulledAgain => f.write_str("its image is pulled again"),
            Self::RestartsWith(service) => write!(f, "restarts with {service}"),
        }
    }
}

/// What the last deploy of the project has recorded of the service.
pub(super) fn deployed<'a>(state: &'a State, service: &Service) -> Option<&'a Deployed> {
    state.project_of(&service.app)?.services.get(&service.name)?.deployed.as_ref()
}

/// Compares `change` with what runs. `overrides` is sealed like those of the live release if they are equal.
pub(super) fn find(
    state: &State,
    service: &Service,
    change: &ServiceChange,
    overrides: Option<&Secret>,
) -> Vec<Difference> {
    let new = &change.deployed;
    let (Some(app), Some(live)) = (state.app(&service.app), state.live_release(&service.app)) else {
        return vec![Difference::New { image: new.image.clone() }];
    };
    let Some(old) = deployed(state, service) else { return vec![Difference::Joins { image: new.image.clone() }] };
    let mut found = Vec::new();
    if old.image != new.image {
        found.push(Difference::Image { from: old.image.clone(), to: new.image.clone() });
    } else if old.fingerprint != new.fingerprint {
        found.push(Difference::Source);
    } else if old.bundle != Some(live.bundle.digest) && !is_image_update(state, old, live) {
        found.push(Difference::OtherRelease(live.number));
    }
    let differs = |name: &&String| [&app.env, &live.env].iter().any(|env| env.get(*name) != change.env.get(*name));
    let names = old.variables.union(&new.variables).filter(|name| *name != Overrides::VARIABLE);
    let names: Vec<String> = names.filter(differs).cloned().collect();
    if !names.is_empty() {
        found.push(Difference::Variables(names));
    }
    if live.overrides() != overrides {
        found.push(Difference::Overrides);
    }
    let scale = app.scale_of(&change.process);
    if scale != change.scale {
        found.push(Difference::Scale { from: scale, to: change.scale.clone() });
    }
    if found.is_empty() && is_finished_job(state, service) {
        found.push(Difference::RunsAgain);
    }
    found
}

/// Whether the live release differs from what the file has built only by a newer image of its tag.
fn is_image_update(state: &State, old: &Deployed, live: &Release) -> bool {
    let source_of = |bundle| state.build_of(&live.app, bundle).map(|build| build.source);
    let built = old.bundle.and_then(source_of);
    live.settings.image_tag.is_some() && built.is_some() && built == source_of(live.bundle.digest)
}

/// `docker compose up` runs these again, too.
fn is_finished_job(state: &State, service: &Service) -> bool {
    let has_exited = || state.servos_of(&service.app).any(|servo| matches!(servo.status, ServoStatus::Exited(_)));
    service.process == ProcessName::release()
        || has_finished(state, &service.app)
        || service.completion == Completion::Always && has_exited()
}
