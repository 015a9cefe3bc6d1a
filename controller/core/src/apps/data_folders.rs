//! Folders in which an app means to keep files, although its settings name no volume for them.

use pontoon_model::{App, ImageFacts, Release, ReleaseSettings, VolumeSettings};

use crate::placement::has_place_for_volumes;
use crate::state::State;

/// Adds the `VOLUME`s of its image to the data folders of a release.
pub(crate) fn add_declared(settings: &mut ReleaseSettings, declared: &[String]) {
    let lasting =
        declared.iter().map(|path| path.trim_end_matches('/')).filter(|path| !VolumeSettings::is_temporary(path));
    if let Some(folders) = &mut settings.data_folders {
        folders.extend(lasting.map(str::to_owned));
    }
}

/// Gives each data folder the volume that the live release has there, or a new one if the app is new and has one servo. Other apps get
/// none, since a volume ties all servos to one host and ends rolling deploys.
pub(crate) fn add_volumes(state: &State, app: &App, release: &mut Release) {
    let servos: u32 = release.processes.keys().map(|process| app.scale_of(process).count.total()).sum();
    let settings = &mut release.settings;
    let is_single = servos <= 1 && settings.autoscale.is_empty() && settings.in_place != Some(false);
    let has_place = state.hosts_that_belong().any(|host| has_place_for_volumes(state, host, &app.name));
    let takes_new = is_single && has_place && app.live.is_none();
    for path in without_mount(settings) {
        let mut of_live = state.live_release(&app.name).into_iter().flat_map(|live| &live.settings.volumes);
        let known =
            of_live.find(|(_, volume)| volume.path == path).map(|(name, volume)| (name.clone(), volume.clone()));
        let Some((name, volume)) = known.or_else(|| takes_new.then(|| new_volume(&path))) else { continue };
        if volume.check(&name).is_ok() && settings.volumes.len() < VolumeSettings::MOST {
            settings.volumes.entry(name).or_insert(volume);
            settings.in_place = Some(true);
        }
    }
}

/// Gives a service the volumes and the health check that its image declares, as Docker Compose does.
pub(crate) fn follow_image(settings: &mut ReleaseSettings, service: &str, image: Option<&ImageFacts>, is_single: bool) {
    let image = image.cloned().unwrap_or_default();
    if settings.container.uses_image_volumes && is_single {
        add_image_volumes(settings, service, &image.volumes);
    }
    if settings.container.uses_image_health_check {
        settings.health_command = image.health_command;
    }
}

/// Each gets the name that an anonymous volume at its path would have.
fn add_image_volumes(settings: &mut ReleaseSettings, service: &str, paths: &[String]) {
    for path in paths {
        let name = VolumeSettings::anonymous_name(service, path);
        let volume = VolumeSettings { path: path.trim_end_matches('/').to_owned(), size: None };
        let is_free = !settings.has_mount_at(&volume.path);
        if is_free && volume.check(&name).is_ok() && settings.volumes.len() < VolumeSettings::MOST {
            settings.volumes.entry(name).or_insert(volume);
        }
    }
}

/// Whether the next release would take over a volume of this one.
pub(crate) fn has_volume(settings: &ReleaseSettings) -> bool {
    settings.data_folders.iter().flatten().any(|path| settings.volumes.values().any(|volume| volume.path == *path))
}

/// What became of the data folders of `release`, which was built with `wanted`, and of the app's volumes.
pub fn notes(state: &State, wanted: &ReleaseSettings, release: &Release) -> Vec<String> {
    let added = release.settings.volumes.iter().filter(|(name, _)| !wanted.volumes.contains_key(*name));
    let added = added.filter(|(name, _)| !release.settings.adopted.contains_key(*name));
    let kept = added.filter(|_| wanted.data_folders.is_some()).map(|(name, VolumeSettings { path, .. })| {
        format!("note: the app keeps files in {path}, so that is the volume {name}; the app stays on one host, and is deployed in place")
    });
    let is_adopted = state.adopts_automatically(&release.app);
    let lost = without_mount(&release.settings).into_iter().filter(|_| !is_adopted).map(|path| {
        let (name, volume) = new_volume(&path);
        let remedy = match volume.check(&name) {
            Ok(()) if release.settings.source.is_some() => {
                format!("To keep them, run `pontoon settings set volume.{name}={path} --app {}`", release.app)
            }
            Ok(()) => format!("To keep them, add {name} = {{ path = {path:?} }} under [volumes] in pontoon.toml"),
            Err(_) => "That path cannot be a volume; let the app write to another one, and add it under [volumes] in pontoon.toml".into(),
        };
        format!(
            "warning: the app keeps files in {path}, which is not a volume, so every deploy and restart begins without them. {remedy}. If they do \
             not matter, write image_volumes = false under [container]"
        )
    });
    let app = &release.app;
    let stored = state.volumes_of(app).into_iter().flat_map(|row| &row.volumes).filter(|(_, volume)| volume.has_files);
    let unused = stored.filter(|(name, _)| !release.settings.volumes.contains_key(*name)).map(|(name, _)| {
        // Any release gets these on its way to visitors.
        if state.live_release(app).is_some_and(|live| live.settings.adopted.contains_key(name)) {
            return format!("note: this release runs without the files in the volume {name} until it goes live");
        }
        format!(
            "warning: this release does not mount the volume {name}, so the app runs without the files in it. They are kept; name it \
             under [volumes] in pontoon.toml, or run `pontoon volume remove {name} --app {app}`"
        )
    });
    kept.chain(lost).chain(unused).collect()
}

/// The data folders whose files are deleted with each servo.
pub fn without_mount(settings: &ReleaseSettings) -> Vec<String> {
    settings.data_folders.iter().flatten().filter(|path| !settings.has_mount_at(path)).cloned().collect()
}

fn new_volume(path: &str) -> (String, VolumeSettings) {
    (VolumeSettings::name_for(path), VolumeSettings { path: path.to_owned(), size: None })
}
