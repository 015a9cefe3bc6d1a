//! Chooses the app that a folder is deployed to, and whether it may be created.

use std::io::{self};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use pontoon_api::builds::source::MAX_TEXT;
use pontoon_api::call;
use pontoon_kit::file;
use pontoon_model::AppName;

use super::deploy_args::DeployArgs;
use crate::client::Client;
use crate::error::Usage;
use crate::manifest::Manifest;
use crate::{output, small_file};

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Chosen {
    pub(super) name: AppName,
    /// Whether to create the app if it is missing. Not if the name was typed on the command line, as it may be
    /// misspelled.
    pub(super) may_create: bool,
    /// The `pontoon.toml` to write the name to after the upload.
    remember: Option<PathBuf>,
}

impl Chosen {
    fn new(name: AppName, may_create: bool) -> Self {
        Self { name, may_create, remember: None }
    }
}

/// The app given with `--app`, or named in `pontoon.toml`. Without either, offers to use an app named after the folder.
pub(super) async fn choose(client: &Client, args: &DeployArgs, manifest: &Manifest) -> anyhow::Result<Chosen> {
    if let Some(name) = &args.app.app {
        return from_argument(client, name, args, manifest).await;
    }
    if let Some(name) = &manifest.name {
        return Ok(Chosen::new(name.clone(), true));
    }
    let file = args.manifest_file();
    let Some(name) = name_from_folder(&args.path) else { return Err(unnamed(&file, "...")) };
    if args.take_folder_name {
        return Ok(Chosen::new(name, true));
    }
    if !args.shows_plan() {
        if let Some(file) = crate::compose::find_in(&args.path).files.first().filter(|_| !args.no_compose) {
            let compose = args.path.join(file);
            let both = format!(
                "run `pontoon deploy {}`, or give --app NAME to deploy the folder as one app",
                compose.display()
            );
            return Err(Usage(both).into());
        }
        return Err(unnamed(&file, name.as_str()));
    }
    let exists = match client.send(call::show_app(&name)).await {
        Ok(_) => true,
        Err(error) if error.is_not_found() => false,
        Err(error) => return Err(error.into()),
    };
    if exists && args.yes {
        return Err(Usage(format!(
            "the app {name} exists already; give --app {name} to replace its code, or another name"
        ))
        .into());
    }
    // Pressing Enter must not replace an app that may be somebody else's.
    if exists && !confirm(&format!("The app {name} already exists. Deploy this folder to it?"), false)? {
        return Err(unnamed(&file, "..."));
    }
    Ok(Chosen { remember: Some(file), ..Chosen::new(name, true) })
}

async fn from_argument(
    client: &Client,
    name: &AppName,
    args: &DeployArgs,
    manifest: &Manifest,
) -> anyhow::Result<Chosen> {
    let is_missing =
        args.shows_plan() && client.send(call::show_app(name)).await.is_err_and(|error| error.is_not_found());
    // Only a controller sees what a URL has, so there is no plan to agree to.
    let needs_question = args.archive_url.is_some() && !args.yes;
    let may_create = is_missing && (!needs_question || confirm(&format!("There is no app {name}. Create it?"), false)?);
    let is_unnamed_folder = manifest.name.is_none() && !args.is_archive() && args.image.is_none();
    Ok(Chosen {
        name: name.clone(),
        may_create,
        remember: (may_create && is_unnamed_folder).then(|| args.manifest_file()),
    })
}

/// Writes the name into `pontoon.toml`, so that the next deploy does not ask.
pub(super) fn remember(chosen: &Chosen, say: impl FnOnce(&str)) -> anyhow::Result<()> {
    let Some(path) = &chosen.remember else { return Ok(()) };
    let line = format!("name = \"{}\"\n", chosen.name);
    let text = match small_file::read(path, MAX_TEXT.0) {
        // At the beginning, as TOML needs it before the first table, but after a byte-order mark.
        Ok(text) => match text.strip_prefix('\u{feff}') {
            Some(text) => format!("\u{feff}{line}{text}"),
            None => format!("{line}{text}"),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => line.clone(),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    match file::replace(path, text.as_bytes(), 0o644) {
        Ok(()) => say(&format!("wrote {} into {}", line.trim_end(), path.display())),
        Err(error) => {
            say(&format!("cannot write {} ({error}); use --app {} for the next deploy", path.display(), chosen.name))
        }
    }
    Ok(())
}

fn unnamed(file: &Path, name: &str) -> anyhow::Error {
    Usage(format!("no app is named: give --app NAME, or write name = \"{name}\" into {}", file.display())).into()
}

/// An app's name made from the folder's: `My Shop_2` gives `my-shop-2`.
pub(super) fn name_from_folder(path: &Path) -> Option<AppName> {
    let folder = path.canonicalize().ok()?;
    let name = pontoon_model::slug(folder.file_name()?.to_str()?);
    let name = name.get(..AppName::MAX_LEN).unwrap_or(&name);
    name.trim_end_matches('-').parse().ok()
}

/// `default` is the answer if the user only presses Enter.
pub(crate) fn confirm(question: &str, default: bool) -> anyhow::Result<bool> {
    output::prompt(&format!("{question} [{}] ", if default { "Y/n" } else { "y/N" }))?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    Ok(match answer.trim().to_ascii_lowercase().as_str() {
        // End of input without a line end.
        "" if answer.is_empty() => false,
        "" => default,
        "y" | "yes" => true,
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_app_is_named_after_its_folder() {
        let place = tempfile::tempdir().unwrap();
        for (folder, name) in [("shop", "shop"), ("My Shop_2", "my-shop-2"), (".site.", "site"), ("Ünder", "nder")] {
            let path = place.path().join(folder);
            std::fs::create_dir(&path).unwrap();
            assert_eq!(name_from_folder(&path).unwrap().as_str(), name, "{folder}");
        }
        let long = place.path().join("x".repeat(60));
        std::fs::create_dir(&long).unwrap();
        assert_eq!(name_from_folder(&long).unwrap().as_str(), "x".repeat(AppName::MAX_LEN));
        assert_eq!(name_from_folder(Path::new("/")), None);
    }

    #[test]
    fn the_written_name_can_be_read_again() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join(crate::manifest::FILE);
        let chosen = Chosen { remember: Some(path.clone()), ..Chosen::new("shop".parse().unwrap(), true) };
        for before in [None, Some("[health]\npath = \"/up\"\n"), Some("\u{feff}[health]\r\npath = \"/up\"\r\n")] {
            match before {
                Some(text) => std::fs::write(&path, text).unwrap(),
                None => drop(std::fs::remove_file(&path)),
            }
            remember(&chosen, |_| ()).unwrap();
            let after = std::fs::read_to_string(&path).unwrap();
            assert!(before.is_none_or(|before| after.ends_with(before.trim_start_matches('\u{feff}'))), "{after}");
            let named = Manifest::load(place.path()).unwrap().and_then(|manifest| manifest.name);
            assert_eq!(named.as_ref(), Some(&chosen.name), "{after:?}");
        }
    }
}
