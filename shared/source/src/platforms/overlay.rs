//! What stays of another platform's file beside a `pontoon.toml`.

use pontoon_api::manifest::{BuildSection, Manifest, StaticSection, Variable};

/// Whether a `pontoon.toml` says only how the app is built and which folder is served. That is what errors advise to
/// write there, and it must not cost the app its variables, volumes and processes.
pub fn adds_to_file(own: &Manifest) -> bool {
    Manifest { build: BuildSection::default(), site: StaticSection::default(), ..own.clone() }.has_only_name()
}

/// For an `own` that [`adds_to_file`].
pub(crate) fn laid_over(own: &Manifest, mut theirs: Manifest) -> Manifest {
    let language = own.build.runtime.map(|chosen| chosen.language());
    // What the file says for the other way of building does not apply.
    if own.build.dockerfile.is_some() || language == Some("dockerfile") {
        (theirs.build.runtime, theirs.build.command, theirs.build.packages) = (None, None, Vec::new());
        theirs.site = StaticSection::default();
    } else if language.is_some() || own.site.root.is_some() {
        (theirs.build.runtime, theirs.build.dockerfile, theirs.container.port) = (None, None, None);
    }
    let (build, site) = (own.build.clone(), own.site.clone());
    Manifest {
        name: own.name.clone(),
        build: BuildSection {
            runtime: build.runtime.or(theirs.build.runtime),
            command: build.command.or(theirs.build.command),
            packages: [theirs.build.packages, build.packages].concat(),
            dockerfile: build.dockerfile.or(theirs.build.dockerfile),
            process: build.process.or(theirs.build.process),
            ..build
        },
        site: StaticSection { root: site.root.or(theirs.site.root), fallback: site.fallback.or(theirs.site.fallback) },
        ..theirs
    }
}

/// An `own` that replaces the file still gets the secrets that this generates: the app would start without them.
pub(crate) fn keep_secrets(own: &mut Manifest, theirs: Manifest) {
    for (name, variable) in theirs.env {
        if matches!(variable, Variable::Generate(_)) && !own.secrets.contains_key(&name) {
            own.env.entry(name).or_insert(variable);
        }
    }
}
