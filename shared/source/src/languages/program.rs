//! Chooses the program that `web` runs, of those that the build of a compiled language puts into `bin/`.

use pontoon_api::manifest::Manifest;

use crate::error::SourceError;
use crate::languages::rules::Web;

/// Chooses the only program, else the one with the name of the app's package, else the one named like the app.
pub(crate) fn choose(programs: &[String], package: Option<&str>, manifest: &Manifest) -> Result<Web, SourceError> {
    let app = manifest.name.as_ref().map(|name| name.as_str());
    let named = |wanted: Option<&str>| programs.iter().find(|name| Some(name.as_str()) == wanted);
    let chosen = match programs {
        [only] => Some(only),
        _ => named(package).or_else(|| named(app)),
    };
    let likeliest = ["web", "server", "api", "app"].into_iter().find_map(|name| named(Some(name)));
    match (chosen, likeliest.or(programs.first())) {
        (Some(name), _) => Ok(Web {
            command: format!("bin/{name}"),
            because: format!("program {name}").into(),
            is_site: false,
            build: Vec::new(),
        }),
        (None, Some(first)) => Err(SourceError::Bad(format!(
            "this app has several programs, and none is named like the app: {}. Choose the one that serves requests \
             in pontoon.toml, under [processes]: web = \"bin/{first}\"",
            programs.join(", ")
        ))),
        (None, None) => Err(SourceError::Bad(
            "this source has no program to start, only a library. Deploy the folder that has the program, or name another kind of \
             app in pontoon.toml, with [build] runtime"
                .into(),
        )),
    }
}
