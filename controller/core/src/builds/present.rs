//! A rollback brings back code and its settings, and leaves the app's present as it is (docs/decisions/0061).
//!
//! All that a release does not hold is the present: scale, domains, links and so on. A release also holds copies of
//! some of it, for its servos: [`Storage`], and the variables that Pontoon manages.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{
    App, AppName, Capability, Failover, PostgresVersion, Release, ReleaseNumber, ReleaseReason, ReleaseSettings,
    Secret, ServiceSettings, SnapshotSchedule, VolumeSettings, VolumeUse,
};

use crate::apps::built_in;
use crate::apps::side_release::has_own_variables;
use crate::outcome::Rejected;
use crate::state::State;

/// The settings of the live release that say how the app's data is kept.
struct Storage<'a> {
    volumes: &'a BTreeMap<String, VolumeSettings>,
    mounts: &'a BTreeMap<String, VolumeUse>,
    adopted: &'a BTreeMap<String, BTreeSet<String>>,
    snapshots: Option<SnapshotSchedule>,
    replica: Option<Failover>,
    declines_replica: bool,
    /// Keeps an old and a new servo from using the volumes at once.
    in_place: Option<bool>,
}

impl<'a> Storage<'a> {
    /// Names every setting, so that a new one does not compile until it has its place.
    fn of(settings: &'a ReleaseSettings) -> Self {
        let ReleaseSettings {
            // The present. Of `container`, only the mounts of volumes.
            volumes,
            adopted,
            container,
            snapshots,
            replica,
            declines_replica,
            in_place,
            // The release: how its code runs.
            tcp_check: _,
            health_command: _,
            image_check: _,
            stop_signals: _,
            placement: _,
            files: _,
            service: _,
            max_tasks: _,
            max_disk: _,
            runtime: _,
            jobs: _,
            env: _,
            required_env: _,
            data_folders: _,
            overrides: _,
            database_variables: _,
            // The release: how it is deployed.
            watch_secs: _,
            release_timeout_secs: _,
            drain_secs: _,
            canary: _,
            preview: _,
            postdeploy: _,
            start_retries: _,
            is_forced: _,
            for_variables_of: _,
            // The release: where it comes from.
            version: _,
            builder: _,
            build_env: _,
            build_without_variables: _,
            build_secrets: _,
            build_memory: _,
            architecture: _,
            other_bundles: _,
            parts: _,
            rebuilds: _,
            build_log: _,
            reads_platform_files: _,
            commit: _,
            promoted_from: _,
            user: _,
            image_tag: _,
            has_framework_defaults: _,
            follows_declarations: _,
            toolchains: _,
            built_in: _,
            source: _,
            effective: _,
            purpose: _,
            awaited_env: _,
            // A deploy has copied these into the app, and a rollback does not do so again.
            initial_scale: _,
            autoscale: _,
            generated_env: _,
        } = settings;
        Self {
            volumes,
            adopted,
            mounts: &container.volume_mounts,
            snapshots: *snapshots,
            replica: *replica,
            declines_replica: *declines_replica,
            in_place: *in_place,
        }
    }

    /// A volume that the older code knows stays at the path where that code looks for it.
    fn carry_into(self, older: &mut ReleaseSettings) -> Result<(), Rejected> {
        let Self { volumes, adopted, mounts, snapshots, replica, declines_replica, in_place } = self;
        crate::data::adoption::releases::forget(older, |_| true);
        older.adopted.clone_from(adopted);
        if volumes.is_empty() {
            return Ok(());
        }
        (older.snapshots, older.replica, older.in_place) = (snapshots, replica, in_place);
        older.declines_replica = declines_replica;
        // Those that a newer volume has replaced.
        older
            .volumes
            .retain(|name, old| volumes.contains_key(name) || volumes.values().all(|volume| volume.path != old.path));
        older.container.volume_mounts.retain(|_, mount| older.volumes.contains_key(&mount.volume));
        for (name, volume) in volumes {
            if let Some(known) = older.volumes.get_mut(name) {
                known.size.clone_from(&volume.size);
                continue;
            }
            if older.has_mount_at(&volume.path) {
                return Err(Rejected::conflict(format!(
                    "that release mounts something else at {}, where the volume {name} is now; deploy its source \
                     with the volumes that it should have",
                    volume.path
                )));
            }
            older.volumes.insert(name.clone(), volume.clone());
            for (path, mount) in mounts.iter().filter(|(_, mount)| mount.volume == *name) {
                older.container.volume_mounts.entry(path.clone()).or_insert_with(|| mount.clone());
            }
        }
        Ok(())
    }
}

pub(super) fn have_same_code(one: &Release, other: &Release) -> bool {
    one.bundle == other.bundle || one.settings.source.is_some_and(|source| other.settings.source == Some(source))
}

impl State {
    /// Gives the copy of an older release the app's present storage, and checks it as a deploy would.
    pub(super) fn fit_to_present(&self, app: &App, release: &mut Release) -> Result<(), Rejected> {
        if let Some(live) = self.live_release(&app.name) {
            Storage::of(&live.settings).carry_into(&mut release.settings)?;
        }
        self.check_settings(app, &release.settings)?;
        let Some(feature) = self.unsupported_feature(app, &release.settings) else { return Ok(()) };
        Err(Rejected::conflict(format!(
            "{} of {} cannot run with {feature}, which it has now; choose a later release from `pontoon release list`",
            release.number, app.name
        )))
    }

    fn unsupported_feature(&self, app: &App, settings: &ReleaseSettings) -> Option<&'static str> {
        let lacks = |what| {
            let both = settings.service.as_ref().zip(self.service(&app.name));
            both.is_some_and(|(older, live)| live.supports.contains(&what) && !older.supports.contains(&what))
        };
        let has_old_scripts = settings.service.as_ref().is_some_and(|older| !older.is_current());
        if settings.replica == Some(Failover::Auto) && settings.container.init == Some(false) {
            Some("automatic failover")
        } else if self.replication_of(&app.name).is_some() && lacks(Capability::Replicas) {
            Some("replicas")
        } else if app.env.contains_key(ServiceSettings::USER) && lacks(Capability::AlternateUser) {
            Some("a rotated password")
        } else if has_old_scripts
            && self.version_to_record(&app.name).is_some_and(|own| own != PostgresVersion::DEFAULT)
        {
            Some("another version of PostgreSQL")
        } else if has_old_scripts && self.links_to(&app.name).any(|(_, _, link)| link.read_only) {
            Some("a read-only attachment")
        } else {
            None
        }
    }

    /// Refuses a rollback without a target, which keeps the variables, if the last release changed nothing else.
    pub fn check_plain_rollback(&self, app: &App) -> Result<(), Rejected> {
        let name = &app.name;
        let Some(live) = self.live_release(name) else { return Ok(()) };
        let earlier = || app.been_live.range(..live.number).rev().filter_map(|number| self.release(name, *number));
        let Some(last) = earlier().next() else { return Ok(()) };
        let is_deploy = matches!(live.reason, ReleaseReason::Deploy { .. });
        let is_change = !is_deploy && last.bundle == live.bundle && last.env != live.env;
        // The files of such a release have the values from before the change, which the live one was built to replace.
        let is_outdated = |release| have_same_code(release, live) && !built_in::outdated(self, release).is_empty();
        let is_rebuild = is_deploy && is_outdated(last);
        if !is_change && !is_rebuild {
            return Ok(());
        }
        let last = earlier().find(|release| is_change || !is_outdated(release)).unwrap_or(last);
        let code = earlier().find(|release| !have_same_code(release, live)).map(|release| {
            let number = release.number;
            format!("For the previous code with today's variables, run `pontoon rollback {number} --app {name}`")
        });
        let variables = (self.with_present_variables(app, last) != live.env).then(|| {
            format!("To undo the change of variables, run `pontoon rollback {} --with-env --app {name}`", last.number)
        });
        let refusal = format!("{} of {name} changed only variables, so nothing was rolled back", live.number);
        Err(Rejected::conflict(Vec::from_iter([Some(refusal), code, variables].into_iter().flatten()).join(". ")))
    }

    /// The variables that the servos have after a rollback to `older` with its variables.
    pub fn env_after_rollback(&self, app: &App, older: &Release) -> BTreeMap<String, Secret> {
        if has_own_variables(older) { app.env.clone() } else { self.with_present_variables(app, older) }
    }

    /// The variables of an older release, with today's credentials, attachments and shared variables.
    pub(crate) fn with_present_variables(&self, app: &App, older: &Release) -> BTreeMap<String, Secret> {
        let (mut env, mut present) = (older.env.clone(), BTreeSet::new());
        if !self.predates_rules() {
            // A later release has the same sealed value if it is a copy, as for a new image.
            let has_former_value = |name: &String, last: ReleaseNumber| {
                let former = self.releases(&app.name).filter(|release| release.number <= last);
                former.filter_map(|release| release.env.get(name)).any(|value| older.env.get(name) == Some(value))
            };
            let changed_since =
                app.managed_env.iter().filter(|(name, last)| older.number <= **last || has_former_value(name, **last));
            present.extend(changed_since.map(|(name, _)| name).chain(&app.shared_env).map(String::as_str));
            present.extend(self.own_credentials(&app.name));
            env.retain(|name, _| !present.contains(name.as_str()));
        }
        // One that somebody has unset does come back.
        present.extend(self.attached_variables(&app.name));
        env.extend(app.env.clone().into_iter().filter(|(name, _)| present.contains(name.as_str())));
        env
    }

    /// Adds to [`App::managed_env`], and forgets the variables that neither the app nor a release has any more.
    pub(crate) fn note_managed_env<'a>(&mut self, name: &AppName, variables: impl Iterator<Item = &'a String>) {
        if self.predates_rules() {
            return;
        }
        let Some(app) = self.app(name).cloned() else { return };
        let mut managed_env = app.managed_env.clone();
        managed_env.extend(variables.map(|variable| (variable.clone(), ReleaseNumber(app.releases_made))));
        managed_env.retain(|variable, _| {
            app.env.contains_key(variable) || self.releases(name).any(|release| release.env.contains_key(variable))
        });
        if managed_env != app.managed_env {
            self.put_app(App { managed_env, ..App::clone(&app) });
        }
    }
}
