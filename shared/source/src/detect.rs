//! Detects an app's runtime and start commands from its files. Pure.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::builds::runtimes::{self, Chosen, Known};
use pontoon_api::manifest::{Manifest, check_packages};
use pontoon_model::{
    DatabaseVariables, HealthCheck, Language, MemoryBytes, Process, ProcessName, ReleaseSettings, Runtime, Setting,
    SettingKey, SettingOrigin, StoredSettings,
};

use super::error::SourceError;
use super::evidence::Evidence;
use super::history::History;
use super::inspect::Inspection;
use super::note::Note;
use super::plan::{self, Plan};
use super::platforms::{self, Import, builders, overlay};
use crate::data_folders::{self, DataFolders};
use crate::languages::rules::Rules;
use crate::languages::{self, java, locks, node, own_image, versions};
use crate::{database, pitfalls, procfile, steps, stored, web};
use pontoon_api::apps::schedule::Schedule;

/// What was detected in a source.
#[derive(Debug, Clone, PartialEq)]
pub struct Detected {
    /// Its pontoon.toml, or the equivalent of another platform's file.
    pub manifest: Manifest,
    /// The most important first.
    pub notes: Vec<Note>,
    pub language: Language,
    /// What it is built with.
    pub builder: Runtime,
    /// The process types that its release will have.
    pub processes: BTreeMap<ProcessName, Process>,
    /// The check that tells when a servo is ready.
    pub health: HealthCheck,
    /// Its runtime, and other settings of pontoon.toml.
    pub settings: ReleaseSettings,
    /// As [`ReleaseSettings::data_folders`], without those of its image.
    pub data_folders: Option<BTreeSet<String>>,
    /// What names each of these.
    data_folders_from: DataFolders,
    /// The variables for Nixpacks or Railpack that it follows.
    pub builder_variables: Vec<&'static str>,
    /// Those that its Dockerfile declares, for people. Only the build knows those of the base image.
    pub dockerfile_volumes: Vec<String>,
    /// As [`ReleaseSettings::database_variables`].
    pub database_variables: BTreeSet<DatabaseVariables>,
    /// The files that decided it, e.g. `requirements.txt, Procfile`.
    pub because: String,
    pub plan: Plan,
    /// As [`ReleaseSettings::effective`].
    pub effective: BTreeMap<SettingKey, Setting>,
}

/// Detects runtime and commands. The precedence is that of [`SettingOrigin`].
pub fn detect(files: &Inspection, history: &History) -> Result<Detected, SourceError> {
    if files.only_folder().is_some() && history.stored.contains_key(&SettingKey::Start) {
        // With a start command anything is an app, so the folder around one would never be left out.
        detect(files, &History { stored: StoredSettings::new(), ..history.clone() })?;
    }
    let own = files.text("pontoon.toml").map(Manifest::parse).transpose().map_err(SourceError::Bad)?;
    let own = own.unwrap_or_default();
    let has_settings = !own.has_only_name();
    let import = match (history.ignores_platform_files, has_settings) {
        (false, false) => platforms::import(files, None)?,
        // The refusal of a file advises to write a pontoon.toml.
        (false, true) if !history.ignores_declarations => platforms::import(files, None).unwrap_or_default(),
        _ => None,
    };
    match import {
        Some(Import { files: read, manifest, notes, .. }) if overlay::adds_to_file(&own) => {
            let read = [&read[..], if has_settings { &["pontoon.toml"] } else { &[] }].concat().join(" and ");
            let manifest = overlay::laid_over(&own, manifest);
            with_manifest(files, history, (manifest, &own), Some(&read), notes).map_err(|error| {
                SourceError::Bad(format!(
                    "{error}. The settings come from {read}; to change them, write them to a pontoon.toml with \
                     `pontoon import`"
                ))
            })
        }
        replaced => {
            let why = if has_settings { "because there is a pontoon.toml" } else { steps::AS_BEFORE };
            let note = |file| {
                Note::warning(format!(
                    "{file} is not read, {why}; `pontoon import --dry-run --from {file}` shows its settings"
                ))
            };
            let mut manifest = own.clone();
            if let Some(import) = replaced {
                overlay::keep_secrets(&mut manifest, import.manifest);
            }
            with_manifest(
                files,
                history,
                (manifest, &own),
                None,
                platforms::found(files).into_iter().map(note).collect(),
            )
        }
    }
}

/// The processes of a source.
struct Processes {
    commands: procfile::Commands,
    /// The files that they come from.
    because: Vec<Evidence>,
    /// Of the detected `web`, as in [`crate::languages::rules::Web`].
    is_site: bool,
    build: Vec<(&'static str, String)>,
}

fn with_manifest(
    files: &Inspection,
    history: &History,
    (mut manifest, own): (Manifest, &Manifest),
    imported: Option<&str>,
    mut notes: Vec<Note>,
) -> Result<Detected, SourceError> {
    let last = history.runtime.as_ref();
    let procfile = files.procfile().map(procfile::parse).transpose()?.unwrap_or_default();
    let for_builders = builders::App {
        files,
        history,
        // Railway gives its file to the builder as options, which beat variables.
        stronger: if imported.is_some_and(|read| read.starts_with("railway.")) {
            manifest.clone()
        } else {
            own.clone()
        },
        language: languages::detect(files, &manifest, &procfile, last).ok().map(|(rules, _)| rules.language),
        procfile_has_web: procfile.contains_key(&ProcessName::web()),
    };
    let mut followed = builders::follow(for_builders, &mut manifest, &mut notes)?;
    let mut effective = stored::merge(files, &history.stored, (&mut manifest, own), &mut notes)?;
    stored::add_commands(&mut effective, &manifest, &procfile, SettingOrigin::Procfile);
    let (rules, language_from) = languages::detect(files, &manifest, &procfile, last)?;
    let wanted = followed.versions.get(rules.language).cloned().or_else(|| (rules.version)(files));
    let version = version(files, history, &manifest, (rules.language, wanted.as_ref()), &mut notes)?;
    let builder = builder(files, history, &manifest, &version)?;
    if builder.is_image() && stored::is_stored(&effective, &SettingKey::Build) {
        return Err(SourceError::Bad(
            "the setting build cannot run in an image; add the command to the Dockerfile with RUN. If the setting is \
             stored already, `pontoon settings unset build --stage` removes it"
                .into(),
        ));
    }
    if builder.name() == "dockerfile" {
        notes.extend(own_image::check_entrypoint(files, &manifest, &procfile, last.is_none())?);
    }
    let Processes { mut commands, because: commands_from, is_site, build } =
        processes(files, history, &manifest, (rules, &language_from), procfile)?;
    stored::add_commands(&mut effective, &manifest, &commands, SettingOrigin::Detected);
    let default_build = build.iter().find(|(name, _)| *name == "PONTOON_BUILD").map(|(_, command)| command.as_str());
    let app = plan::App {
        files,
        manifest: &manifest,
        history,
        runtime: version,
        commands: &commands,
        is_site,
        default_build,
        wanted_node: followed.versions.remove("node"),
    };
    let plan = Plan::new(&app, &mut notes)?;
    commands.entry(ProcessName::web()).and_modify(|web| *web = plan.web(web));
    plan.defaults.iter().for_each(|defaults| defaults.add_to(&mut manifest));

    let mut settings = manifest.settings();
    if rules.language == "node" && !is_site {
        settings.env = node::variables_of_npm(files).into_iter().chain(settings.env).collect();
    }
    for (name, job) in &settings.jobs {
        Schedule::of(job).map_err(|why| SourceError::Bad(format!("pontoon.toml: [cron.{name}] {why}")))?;
    }
    let steps = steps::of(files, &manifest, rules.language, !history.ignores_platform_files)?;
    let build_script = (rules.language == "procfile" && manifest.build.command.is_none()).then_some("bin/build");
    check_line_ends(files, commands.values().map(String::as_str).chain(build_script).chain(steps.commands))?;
    notes.extend(steps.notes.into_iter().chain(platforms::unread::notes(files, rules.language, is_site)));
    notes.extend(pitfalls::notes(files, &manifest, rules.language, &commands, &plan));
    notes.extend(pitfalls::first_deploy::notes(&pitfalls::first_deploy::NewApp {
        files,
        manifest: &manifest,
        history,
        language: if is_site { "static" } else { rules.language },
    }));
    notes.sort();

    let runtime = if is_site { Language::Static.into() } else { builder.clone() };
    let language = runtime.language();
    // Left out where the language says the same, so that such apps can be deployed while a cluster is being upgraded.
    settings.builder = Some(&builder).filter(|builder| **builder != runtime).cloned();
    settings.runtime = Some(runtime).filter(|runtime| *runtime != language.into() || settings.builder.is_some());
    settings.architecture = own_image::architecture(files).filter(|_| builder.name() == "image");
    settings.build_without_variables = manifest.build.variables == Some(false);
    settings.build_env =
        build.into_iter().chain(steps.variables).map(|(name, value)| (name.to_owned(), value)).collect();

    let mut because = vec![language_from];
    because.extend(wanted.filter(|_| manifest.build.runtime.is_none()).map(|wanted| wanted.from.into()));
    because.extend(commands_from);
    if stored::is_stored(&effective, &SettingKey::Start) {
        because.retain(|evidence| *evidence != Evidence::Setting("[processes]"));
        because.push("the setting start".into());
    }
    for evidence in because.iter_mut().filter(|_| !followed.names.is_empty()) {
        let is_of_variable = match evidence {
            Evidence::Setting("[processes]") => own.processes.is_empty(),
            Evidence::Setting("[static] root") => own.site.root.is_none(),
            _ => false,
        };
        if is_of_variable {
            *evidence = "its variables".into();
        }
    }
    let keeps_folders = manifest.container.image_volumes != Some(false);
    let folders = keeps_folders
        .then(|| data_folders::of(files, &manifest, history, if is_site { "static" } else { rules.language }));
    let of_framework = plan.defaults.iter().flat_map(|defaults| defaults.database).cloned();
    let is_for_mariadb = database::needs_mariadb_scheme(files);
    let of_framework = of_framework.chain(is_for_mariadb.then_some(DatabaseVariables::MariaDbDriver));
    Ok(Detected {
        data_folders: folders.as_ref().map(|folders| folders.keys().cloned().collect()),
        data_folders_from: folders.unwrap_or_default(),
        builder_variables: followed.names,
        dockerfile_volumes: if builder.name() == "dockerfile" {
            own_image::volumes(files, &manifest)
        } else {
            Vec::new()
        },
        database_variables: database::variables(files, &manifest, history).into_iter().chain(of_framework).collect(),
        language,
        builder,
        processes: commands.into_iter().map(|(name, command)| (name, Process { command })).collect(),
        health: manifest.health_check(),
        settings,
        because: Evidence::describe(because, imported),
        notes,
        manifest,
        plan,
        effective,
    })
}

fn version(
    files: &Inspection,
    history: &History,
    manifest: &Manifest,
    (language, wanted): (&'static str, Option<&versions::Wanted>),
    notes: &mut Vec<Note>,
) -> Result<Known, SourceError> {
    let last = history.runtime.as_ref();
    let mut ranges = locks::of(language, files);
    let mut version = match manifest.build.runtime {
        Some(Chosen::Version(known)) => known,
        _ => versions::choose_locked(language, wanted, &ranges, last)?,
    };
    ranges.extend(wanted.cloned());
    let is_open = last.is_none() && manifest.build.runtime != Some(Chosen::Version(version));
    if language == "python"
        && is_open
        && let Some((older, pin)) = crate::languages::python_wheels::older_python(files, &version, &ranges)
    {
        let (used, usual) = (older.label(), version.label());
        notes.push(Note::info(format!(
            "{pin} is too old for {usual}, so {used} is used; .python-version overrides that"
        )));
        version = older;
    }
    if language == "java" && is_open && java::needs_version_8(files) {
        version = runtimes::with_version(language, "8").unwrap_or(version);
    }
    if language == "java" && manifest.build.runtime != Some(Chosen::Version(version)) {
        notes.extend(java::other_version(files, version.version.major));
    }
    notes.extend(history.now.and_then(|now| versions::end_of_life(&version, now)));
    Ok(version)
}

fn builder(
    files: &Inspection,
    history: &History,
    manifest: &Manifest,
    version: &Known,
) -> Result<Runtime, SourceError> {
    let is_image = Runtime::new(&version.name(), &[]).is_image();
    if is_image && !manifest.build.packages.is_empty() {
        return Err(SourceError::Bad(
            "pontoon.toml: [build] packages cannot be added to a custom image; install them in its Dockerfile".into(),
        ));
    }
    let packages = if is_image { Vec::new() } else { packages(files, history, manifest, version)? };
    let refresh = manifest.build.refresh.as_deref().filter(|_| is_image || !packages.is_empty());
    Ok(Runtime::new(&version.name(), &packages).refreshed(refresh))
}

fn processes(
    files: &Inspection,
    history: &History,
    manifest: &Manifest,
    (rules, language_from): (&Rules, &Evidence),
    mut commands: procfile::Commands,
) -> Result<Processes, SourceError> {
    // The app's name chooses among several programs.
    let named = Manifest { name: manifest.name.clone().or(history.app.clone()), ..manifest.clone() };
    let from = if manifest.processes.is_empty() { "Procfile".into() } else { Evidence::Setting("[processes]") };
    commands.extend(manifest.processes.clone());
    let (mut because, mut is_site, mut build) = (vec![from], false, Vec::new());
    let is_image = Runtime::new(rules.language, &[]).is_image();
    // An image has a command of its own, which others may replace.
    if commands.is_empty() || is_image {
        let web = (rules.web)(files, &named)
            .map_err(|error| if is_image { error } else { stored::offer_start(error, files, history) })?;
        let names_web = commands.contains_key(&ProcessName::web()) || manifest.turns_web_off();
        let is_private = manifest.service.is_some() && !names_web && history.live_has_web != Some(true);
        let usual = if is_private { ProcessName::server() } else { ProcessName::web() };
        commands.entry(manifest.build.process.clone().unwrap_or(usual)).or_insert(web.command);
        (because, is_site, build) = (vec![web.because], web.is_site, web.build);
    } else if let Some(web) = web::to_add(rules, files, manifest, &commands, history) {
        commands.insert(ProcessName::web(), web.command);
        if web.because != *language_from {
            because.insert(0, web.because);
        }
        (is_site, build) = (web.is_site, web.build);
    } else if let ("python", Some(web)) = (rules.language, commands.get(&ProcessName::web())) {
        build.extend(
            crate::languages::python::unlisted_server(files, web).map(|server| ("PONTOON_SERVER", server.to_owned())),
        );
    }
    if let Some(command) = &manifest.deploy.release {
        commands.insert(ProcessName::release(), command.clone());
    }
    let mut scaled = manifest.scaled().filter(|name| *name != "web" || !manifest.turns_web_off());
    if let Some(name) = scaled.find(|name| !commands.keys().any(|process| process.as_str() == *name)) {
        return Err(SourceError::Bad(format!(
            "pontoon.toml: [scale] names the process type {name}, which has no command; its other keys are memory and cpu"
        )));
    }
    Ok(Processes { commands, because, is_site, build })
}

fn check_line_ends<'a>(files: &'a Inspection, commands: impl Iterator<Item = &'a str>) -> Result<(), SourceError> {
    let Some(script) = files.windows_script(commands) else { return Ok(()) };
    Err(SourceError::Bad(format!(
        "{script} has Windows line endings (CRLF), so Linux cannot run it. Convert it, for example with `sed -i \
         's/\\r$//' {script}`, and add `{script} text eol=lf` to .gitattributes, so that git keeps the LF endings"
    )))
}

/// Extra Debian packages: those of pontoon.toml, of an Aptfile as Heroku has it, and those that follow from the app's own packages.
fn packages(
    files: &Inspection,
    history: &History,
    manifest: &Manifest,
    version: &Known,
) -> Result<Vec<String>, SourceError> {
    let lines = files.text("Aptfile").unwrap_or_default().lines().map(str::trim);
    let mut packages = manifest.build.packages.clone();
    packages.extend(lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned));
    packages.extend(languages::packages(files, version));
    if version.language == "python" && !history.keeps_former_defaults {
        packages.extend(crate::languages::python_packages::debian_packages(files));
    }
    packages.sort();
    packages.dedup();
    check_packages(&packages).map_err(|why| SourceError::Bad(format!("Aptfile: the list of packages {why}")))?;
    Ok(packages)
}

impl Detected {
    /// How much memory its build needs at least. It may use more if the host has it.
    pub fn build_memory(&self) -> MemoryBytes {
        MemoryBytes::mib(match self.builder.name().split('-').next() {
            Some("static") if Runtime::has_own_steps(&self.settings.build_env) => 256,
            // Nothing to build.
            Some("static" | "image") => 32,
            Some("node" | "go") => 384,
            Some("java" | "dotnet" | "dockerfile") => 512,
            Some("rust") => 768,
            _ if self.plan.variables().contains_key(Runtime::NODE) => 384,
            _ => 256,
        })
    }

    /// The plan, for people.
    pub fn plan_lines(&self) -> Vec<String> {
        let mut lines = self.plan.lines();
        if self.effective.values().any(|setting| setting.origin == SettingOrigin::Stored) {
            lines.extend(self.effective.iter().map(|(key, setting)| format!("setting {key}: {setting}")));
        }
        if self.plan.defaults.is_some() {
            let names = Vec::from_iter(self.database_variables.iter().filter_map(DatabaseVariables::names));
            lines.push(format!("an attached database is in: DATABASE_URL, {}", names.join(", ")));
        }
        lines.extend(self.database_variables.iter().filter_map(|one| match one {
            DatabaseVariables::Scheme { variable, scheme, .. } => {
                Some(format!("the URL of a database in {variable} begins with: {scheme}://"))
            }
            _ => None,
        }));
        lines.extend(self.data_folders_from.iter().map(|(path, from)| format!("data folder: {path}, by {from}")));
        if !self.builder_variables.is_empty() {
            lines.push(format!("follows: {}", self.builder_variables.join(", ")));
        }
        lines
    }

    /// Whether the source is an archive of `docker save`.
    pub fn is_saved_image(&self) -> bool {
        self.builder.name() == "image"
    }

    /// As users know what it is built with, for example `python-3.13`.
    pub fn label(&self) -> String {
        runtimes::label(&self.builder)
    }
}

#[cfg(test)]
mod tests;
