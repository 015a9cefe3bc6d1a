//! Merges an app's stored settings with what its source says, and tells where each value comes from.

use std::collections::BTreeMap;

use pontoon_api::manifest::{CheckKind, Manifest};
use pontoon_model::{ProcessName, Runtime, Setting, SettingKey, SettingOrigin, StoredSettings, VolumeSettings};

use crate::error::SourceError;
use crate::history::History;
use crate::inspect::Inspection;
use crate::note::Note;
use crate::procfile::Commands;

pub(crate) type Effective = BTreeMap<SettingKey, Setting>;

fn main_process(manifest: &Manifest) -> ProcessName {
    manifest.build.process.clone().unwrap_or_else(ProcessName::web)
}

fn declared(manifest: &Manifest) -> StoredSettings {
    let (health, processes) = (&manifest.health, &manifest.processes);
    let tcp = (health.kind == CheckKind::Tcp).then(|| SettingKey::TCP.to_owned());
    let fixed = [
        (SettingKey::Start, processes.get(&main_process(manifest)).cloned()),
        (SettingKey::Build, manifest.build.command.clone()),
        (SettingKey::Release, manifest.deploy.release.as_ref().or(processes.get(&ProcessName::release())).cloned()),
        (SettingKey::Port, manifest.container.port.map(|port| port.to_string())),
        (SettingKey::Health, health.path.clone().or(health.command.clone()).or(tcp)),
    ];
    let volumes = manifest.volumes.all.iter().map(|(name, one)| (SettingKey::Volume(name.clone()), one.path.clone()));
    fixed.into_iter().filter_map(|(key, value)| Some((key, value?))).chain(volumes).collect()
}

fn write(manifest: &mut Manifest, key: &SettingKey, value: String) {
    match key {
        SettingKey::Start => drop(manifest.processes.insert(main_process(manifest), value)),
        SettingKey::Build => manifest.build.command = Some(value),
        SettingKey::Release => manifest.deploy.release = Some(value),
        SettingKey::Port => manifest.container.port = value.parse().ok(),
        SettingKey::Health => {
            let health = &mut manifest.health;
            health.command = None;
            (health.kind, health.path) =
                if value == SettingKey::TCP { (CheckKind::Tcp, None) } else { (CheckKind::Http, Some(value)) };
        }
        SettingKey::Volume(name) => {
            manifest.volumes.all.retain(|_, other| other.path != value);
            manifest.volumes.all.insert(name.clone(), VolumeSettings { path: value, size: None });
        }
    }
}

fn takes_settings(files: &Inspection, manifest: &Manifest) -> bool {
    manifest.service.is_none() && !files.has_file(Runtime::COMPOSE_DOCKERFILE)
}

/// Writes the stored settings into a manifest, and returns all values that it has then. `own` is the part of it that
/// comes from pontoon.toml.
pub(crate) fn merge(
    files: &Inspection,
    stored: &StoredSettings,
    (manifest, own): (&mut Manifest, &Manifest),
    notes: &mut Vec<Note>,
) -> Result<Effective, SourceError> {
    let (own_keys, mut used) = (declared(own), Vec::new());
    let none = StoredSettings::new();
    for (key, value) in if takes_settings(files, manifest) { stored } else { &none } {
        let has_path = own.volumes.all.values().any(|volume| volume.path == *value);
        if own_keys.contains_key(key) || (matches!(key, SettingKey::Volume(_)) && has_path) {
            notes.push(Note::info(format!("the stored setting {key} is not used, because pontoon.toml sets that")));
            continue;
        }
        write(manifest, key, value.clone());
        used.push(key);
    }
    if !used.is_empty() {
        let refused = |why| SourceError::Bad(format!("the stored settings do not fit those of the source: {why}"));
        manifest.check().map_err(refused)?;
    }
    let with_origin = |(key, value)| {
        let of_source = if own_keys.contains_key(&key) { SettingOrigin::Manifest } else { SettingOrigin::PlatformFile };
        let origin = if used.contains(&&key) { SettingOrigin::Stored } else { of_source };
        (key, Setting { value, origin })
    };
    Ok(declared(manifest).into_iter().map(with_origin).collect())
}

/// Adds the commands that nothing with a higher precedence has set.
pub(crate) fn add_commands(effective: &mut Effective, manifest: &Manifest, commands: &Commands, origin: SettingOrigin) {
    for (key, process) in [(SettingKey::Start, main_process(manifest)), (SettingKey::Release, ProcessName::release())] {
        if let Some(command) = commands.get(&process).filter(|command| !command.is_empty()) {
            effective.entry(key).or_insert_with(|| Setting { value: command.clone(), origin });
        }
    }
}

pub(crate) fn is_stored(effective: &Effective, key: &SettingKey) -> bool {
    effective.get(key).is_some_and(|setting| setting.origin == SettingOrigin::Stored)
}

/// Continues an error that a start command would mend.
pub(crate) fn offer_start(error: SourceError, files: &Inspection, history: &History) -> SourceError {
    let is_invalid = |text| serde_json::from_str::<serde_json::Value>(text).is_err();
    // The only program of a Go module needs no command, so something else is wrong.
    let is_about_module = files.has_file("go.mod") && crate::languages::go::programs(files).len() < 2;
    if is_about_module || files.text("package.json").is_some_and(is_invalid) {
        return error;
    }
    let app = history.app.as_ref().map_or("APP", |app| app.as_str());
    SourceError::Bad(format!(
        "{error}. To give the command without changing the source, run `pontoon deploy --set start='COMMAND'`, or \
         for an existing app `pontoon settings set start='COMMAND' --stage --app {app}` before the next deploy; \
         build='COMMAND' works the same way"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detect::Detected;
    use crate::inspect::Files;

    const PYTHON: (&str, &str) = ("requirements.txt", "");

    fn detect(files: Files, stored: &[(&str, &str)]) -> Result<Detected, SourceError> {
        let stored = stored.iter().map(|(key, value)| (key.parse().unwrap(), value.to_string())).collect();
        crate::detect(&Inspection::from_files(files), &History { stored, ..History::default() })
    }

    #[test]
    fn only_the_manifest_beats_a_stored_setting() {
        for (file, expected) in [
            (("pontoon.toml", "[processes]\nweb = 'own'"), "own (pontoon.toml)"),
            (("pontoon.toml", "[processes]\nworker = 'own'"), "mine (stored setting)"),
            (("railway.json", r#"{"deploy": {"startCommand": "theirs"}}"#), "mine (stored setting)"),
            (("Procfile", "web: theirs"), "mine (stored setting)"),
            (("Dockerfile", "FROM debian"), "mine (stored setting)"),
        ] {
            let detected = detect(&[PYTHON, file], &[("start", "mine")]).unwrap();
            let start = &detected.effective[&SettingKey::Start];
            assert_eq!(start.to_string(), expected);
            assert_eq!(detected.processes[&ProcessName::web()].command, start.value);
        }
    }

    #[test]
    fn each_setting_reaches_the_release() {
        let stored =
            [("build", "make"), ("release", "migrate"), ("port", "3000"), ("health", "/up"), ("volume.a", "/a")];
        let Detected { settings, processes, health, .. } = detect(&[PYTHON, ("Procfile", "web: a")], &stored).unwrap();
        assert_eq!(settings.build_env[Runtime::COMMAND], "make");
        assert_eq!(processes[&ProcessName::release()].command, "migrate");
        assert_eq!((settings.container.port, health.path.as_deref()), (Some(3000), Some("/up")));
        assert_eq!((settings.volumes["a"].path.as_str(), settings.in_place), ("/a", Some(true)));
    }

    #[test]
    fn refusals_name_the_setting() {
        let why = |files: Files, stored: &[(&str, &str)]| detect(files, stored).unwrap_err().to_string();
        assert!(why(&[PYTHON], &[]).contains("pontoon settings set start="));
        assert!(why(&[("Dockerfile", "FROM a")], &[("build", "make")]).contains("the setting build"));
        assert!(!why(&[("package.json", "{")], &[]).contains("settings set"));
        let rolling = [("index.html", ""), ("pontoon.toml", "[deploy]\nstrategy = 'rolling'")];
        assert!(why(&rolling, &[("volume.a", "/a")]).contains("the stored settings do not fit"));
        assert!(why(&[("top/requirements.txt", "")], &[("start", "a")]).contains("The folder top"));
    }
}
