//! `pontoon import`: writes the `pontoon.toml` that means the same as another platform's file. It needs no cluster.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use pontoon_api::manifest::Manifest;
use pontoon_kit::file;
use pontoon_source::platforms::{self, Import};
use pontoon_source::{History, Inspection};
use serde_json::json;

use super::which_app;
use crate::args::{AppArg, Format};
use crate::error::Usage;
use crate::pack::{self, Limits};
use crate::{manifest, output};

#[derive(Debug, Args)]
#[command(mut_arg("app", |app| app.help("Name of the app [default: that of the directory]")))]
pub struct ImportArgs {
    /// Directory with the app's source
    #[arg(default_value = ".")]
    path: PathBuf,
    /// The file to read, if there are several
    #[arg(long, value_name = "FILE")]
    from: Option<String>,
    #[command(flatten)]
    app: AppArg,
    /// Print the pontoon.toml instead of writing it
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn run(format: Format, args: &ImportArgs) -> anyhow::Result<()> {
    let packed = pack::pack(&args.path, Limits::default())?;
    packed.warnings.iter().for_each(|warning| output::note(warning));
    let mut files = pontoon_source::inspect_file(packed.file.path())?;
    let path = args.path.join(manifest::FILE);
    let existing = files.text(manifest::FILE).map(Manifest::parse);
    let is_replaceable =
        existing.as_ref().map_or(!path.exists(), |own| own.as_ref().is_ok_and(Manifest::has_only_name));
    if !is_replaceable && !args.dry_run {
        bail!(
            "{} exists already; `pontoon import --dry-run` prints the settings that you can add to it",
            path.display()
        );
    }
    let named = args.app.app.clone().or_else(|| existing?.ok()?.name);
    let app = named.or_else(|| which_app::name_from_folder(&args.path));
    let app = app.ok_or_else(|| Usage("the name of this folder is not a valid app name: use --app NAME".into()))?;

    let Import { files: read, text, manifest: imported, mut notes } = read(&files, args)?;
    let text = format!("name = \"{app}\"\n\n{text}");
    let mut steps: Vec<_> = imported.env.iter().filter_map(|(name, variable)| variable.command(name, &app)).collect();
    steps.splice(..0, (!steps.is_empty()).then(|| format!("pontoon app create {app}")));
    steps.push("pontoon deploy".into());

    files.replace_settings(&text);
    let checked = pontoon_source::detect(&files, &History::default());
    notes.extend(checked.iter().flat_map(|detected| detected.notes.clone()));
    notes.sort();
    let mut notes: Vec<_> = notes.iter().map(ToString::to_string).collect();
    notes.splice(..0, checked.err().map(|error| format!("warning: the app cannot be deployed yet: {error}")));

    if !args.dry_run {
        file::replace(&path, text.as_bytes(), 0o644).with_context(|| format!("cannot write {}", path.display()))?;
    }
    let value = json!({ "from": read, "manifest": text, "notes": notes, "steps": steps });
    let read = read.join(" and ");
    output::print(format, &value, |_| match args.dry_run {
        true => text.trim_end().to_owned(),
        false if platforms::adds_to_file(&imported) => format!("wrote {} from {read}", path.display()),
        false => format!("wrote {} from {read}, which Pontoon no longer reads", path.display()),
    })?;
    if format == Format::Table {
        notes.iter().for_each(|note| output::note(note));
        output::note(&format!("\nremaining steps:\n  {}", steps.join("\n  ")));
    }
    Ok(())
}

fn read(files: &Inspection, args: &ImportArgs) -> anyhow::Result<Import> {
    let chosen = args.from.as_deref().map(|name| name.trim_start_matches("./"));
    if let Some(import) = platforms::import(files, chosen)? {
        return Ok(import);
    }
    match (chosen, &platforms::found(files)[..]) {
        (Some(chosen), found @ [_, ..]) => {
            bail!("{chosen} is not a file that can be imported; choose {}", found.join(" or "))
        }
        _ => bail!(
            "{} has no app.json, fly.toml, render.yaml, railway.json, railway.toml or nixpacks.toml with settings, or an ignore file leaves it \
             out. A Procfile needs no import",
            args.path.display()
        ),
    }
}
