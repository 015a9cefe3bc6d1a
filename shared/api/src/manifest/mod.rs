//! The manifest `pontoon.toml` in the source folder.

mod container;
mod env;
mod scale;
mod schema;
mod secrets;
mod spaces;
mod volumes;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use pontoon_model::labels::check_name;
use pontoon_model::{
    AppName, AutoscaleRules, Failover, HealthCheck, Job, MemoryBytes, PlacementRules, ProcessName, ReleaseSettings,
    ServiceSettings, SnapshotSchedule,
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};

use crate::builds::runtimes::Chosen;

pub use container::LONGEST_STOP_GRACE;
pub use env::{Encoding, Variable};
pub use scale::{default_size, initial_scale};
pub use secrets::is_variable;
pub use spaces::odd_space;

/// Limit of `[deploy] release_timeout`: a running release command blocks other deploys of the app.
const MAX_RELEASE_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// Limit of `[deploy] drain`: a draining servo keeps its memory reserved.
const MAX_DRAIN: Duration = Duration::from_secs(24 * 60 * 60);
/// Limit of `[deploy] watch`: after this time users notice a failure themselves.
const MAX_WATCH: Duration = Duration::from_secs(15 * 60);
/// Limit of `[build] packages`; what they need is installed with them.
const MAX_PACKAGES: usize = 50;
/// Limit of `[health] timeout`: a servo that needs longer never becomes ready.
pub const MAX_HEALTH_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The signals that servers end at.
const SIGNALS: [&str; 7] = ["SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH"];

/// `[limits] disk`: programs write at least some temporary files.
const MIN_DISK: u64 = 10 * 1024 * 1024;
/// `[limits] tasks`: with fewer, not even a shell works. By default, a host has 32,768 process ids for everything.
const MAX_TASKS: RangeInclusive<u32> = 16..=32_768;

/// The manifest of an app.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Manifest {
    /// The app's name; `--app` overrides it.
    pub name: Option<AppName>,
    /// Commands by process type. They add to those of the Procfile and the detected `web`, and replace those of the same name.
    pub processes: BTreeMap<ProcessName, String>,
    #[schemars(with = "BTreeMap<String, schema::Variable>")]
    pub env: BTreeMap<String, Variable>,
    pub health: Health,
    pub deploy: DeploySection,
    pub build: BuildSection,
    #[serde(rename = "static")]
    pub site: StaticSection,
    pub limits: Limits,
    pub container: container::ContainerSection,
    /// What process types get to end, if that is not SIGTERM.
    pub stop_signals: BTreeMap<ProcessName, String>,
    /// Which hosts its servos use.
    pub placement: PlacementRules,
    /// Variables that the client sets at each deploy: the output of these commands.
    pub secrets: BTreeMap<String, String>,
    /// Variables that servos get as files in memory, by path.
    pub files: BTreeMap<String, String>,
    /// Folders that outlive its servos, by name.
    #[schemars(with = "BTreeMap<String, schema::VolumeEntry>")]
    pub volumes: volumes::VolumesSection,
    pub snapshots: SnapshotsSection,
    /// Makes the app a service that others can attach.
    pub service: Option<ServiceSettings>,
    /// Commands that run on a schedule, by name.
    pub cron: BTreeMap<ProcessName, CronSection>,
    /// Rules by which the number of servos follows the load, by process type.
    pub autoscale: BTreeMap<ProcessName, AutoscaleRules>,
    /// Initial number and size of the servos, by process type. `memory` and `cpu` apply to all of them.
    #[schemars(with = "BTreeMap<String, schema::ScaleEntry>")]
    pub scale: toml::Table,
}

/// `[health]`
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Health {
    #[serde(rename = "type")]
    pub kind: CheckKind,
    /// A servo is ready when `GET path` answers with a status from 200 to 399.
    pub path: Option<String>,
    /// A servo is ready when this command succeeds in it.
    pub command: Option<String>,
    /// How long a new servo may take to become ready: `60`, `"60s"` or `"2m"`.
    #[serde(deserialize_with = "seconds")]
    #[schemars(with = "Option<schema::Time>")]
    pub timeout: Option<Duration>,
}

/// `[health] type`
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CheckKind {
    /// A servo is ready when it answers a `GET`.
    #[default]
    Http,
    /// A servo is ready when it accepts a TCP connection.
    Tcp,
}

/// `[deploy]`
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DeploySection {
    /// A command that runs once before the servos of a new release start, like the `release:` line of a Procfile.
    pub release: Option<String>,
    /// A command that runs once when the servos of a new release are ready, and must succeed before traffic moves to them.
    pub postdeploy: Option<String>,
    /// How long the release command and the postdeploy command may run.
    #[serde(deserialize_with = "seconds")]
    #[schemars(with = "Option<schema::Time>")]
    pub release_timeout: Option<Duration>,
    /// How long a new release is watched. If its servos end in that time, the previous release goes live again.
    #[serde(deserialize_with = "seconds")]
    #[schemars(with = "Option<schema::Time>")]
    pub watch: Option<Duration>,
    /// How long requests in flight may continue after their servo was replaced.
    #[serde(deserialize_with = "seconds")]
    #[schemars(with = "Option<schema::Time>")]
    pub drain: Option<Duration>,
    /// How new servos replace the old ones.
    pub strategy: Option<Strategy>,
}

/// `[deploy] strategy`
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Strategy {
    /// New servos start beside the old ones.
    Rolling,
    /// Each new servo starts when an old one on the same host has ended.
    InPlace,
}

/// `[build]`
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BuildSection {
    /// A language or one of its versions; detected if absent.
    #[schemars(with = "Option<String>")]
    pub runtime: Option<Chosen>,
    /// Runs after the app's packages are installed, instead of the runtime's own build step.
    pub command: Option<String>,
    /// Whether `bin/pre_compile` and `bin/post_compile` run.
    pub hooks: Option<bool>,
    /// Whether the `package.json` of an app in another language is built.
    pub assets: Option<bool>,
    /// Whether a release leaves out what its commands do not need: development packages, or all but the build's output.
    pub prune: Option<bool>,
    /// Extra Debian packages, in the build and in the servos.
    pub packages: Vec<String>,
    /// A label, such as a date. When it changes, hosts install `packages` anew, or pull the images of a Dockerfile.
    pub refresh: Option<String>,
    /// The Dockerfile, if it has another name or is not in the top folder.
    pub dockerfile: Option<String>,
    /// The process type that runs the image's own command, if that is not `web`.
    pub process: Option<ProcessName>,
    /// `false` keeps the app's variables out of the build.
    pub variables: Option<bool>,
    /// Variables that only the build gets, by the id of their secret mount.
    pub secrets: BTreeMap<String, String>,
}

/// `[static]`
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StaticSection {
    /// The folder to serve.
    pub root: Option<String>,
    /// The page of that folder for paths that it does not have.
    pub fallback: Option<String>,
}

impl StaticSection {
    /// Checks the paths, which become part of a command.
    pub fn check(&self) -> Result<(), String> {
        let is_inside = |path: &&String| {
            !path.starts_with('/')
                && path.split('/').all(|part| part != "..")
                && path.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c))
        };
        if let Some(root) = self.root.as_ref().filter(|root| !is_inside(root)) {
            return Err(format!(
                "[static] root is {root:?}; it must be a folder of the source, with only letters, digits and . _ - /, as in \"public\""
            ));
        }
        if let Some(page) = self.fallback.as_ref().filter(|page| !is_inside(page) || page.is_empty()) {
            return Err(format!(
                "[static] fallback is {page:?}; it must be a file below root, with only letters, digits and . _ - /, as in \"index.html\""
            ));
        }
        Ok(())
    }
}

/// `[limits]`
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Processes and threads of a servo together.
    pub tasks: Option<u32>,
    /// What a servo may write into its container, as in `"2G"`.
    pub disk: Option<String>,
}

/// `[snapshots]`
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SnapshotsSection {
    /// The interval between snapshots of the volumes; 0 for none.
    #[serde(deserialize_with = "seconds")]
    #[schemars(with = "Option<schema::Time>")]
    pub every: Option<Duration>,
    pub keep: Option<u32>,
    pub keep_days: Option<u32>,
    pub dumps: Option<bool>,
}

/// `[cron.NAME]`
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CronSection {
    /// As in crontab(5).
    pub schedule: String,
    pub command: String,
    /// The time zone of the schedule; UTC if absent.
    pub timezone: Option<String>,
    /// How long a run may take.
    #[serde(default, deserialize_with = "seconds")]
    #[schemars(with = "Option<schema::Time>")]
    pub timeout: Option<Duration>,
}

impl Manifest {
    /// Parses and validates a manifest. The error is a sentence for the user.
    pub fn parse(text: &str) -> Result<Self, String> {
        let why = |error: toml::de::Error| odd_space(text).unwrap_or_else(|| error.to_string());
        let manifest: Self = toml::from_str(text).map_err(|error| wrong(why(error).trim_end()))?;
        manifest.check().map_err(|why| wrong(&why))?;
        Ok(manifest)
    }

    /// For a text that no user has written: the error names neither the file nor a line.
    pub fn parse_unnamed(text: &str) -> Result<Self, String> {
        let manifest: Self = toml::from_str(text).map_err(|error| error.message().trim_end().to_owned())?;
        manifest.check().map(|()| manifest)
    }

    /// Whether it says nothing but the app's name, which `pontoon deploy` writes by itself.
    pub fn has_only_name(&self) -> bool {
        *self == Self { name: self.name.clone(), ..Self::default() }
    }

    /// The process types in `[scale]`.
    pub fn scaled(&self) -> impl Iterator<Item = &str> {
        self.scale.keys().map(String::as_str).filter(|key| !matches!(*key, "memory" | "cpu"))
    }

    /// Whether `[scale]` asks for no `web` servos, which is how a source says that it has no `web` on purpose.
    pub fn turns_web_off(&self) -> bool {
        initial_scale(&self.scale).unwrap_or_default().iter().any(|scale| {
            let in_sites = scale.sites.iter().flatten().any(|(_, count)| *count > 0);
            scale.process == Some(ProcessName::web()) && scale.count == Some(0) && !in_sites
        })
    }

    pub fn health_check(&self) -> HealthCheck {
        let usual = HealthCheck::default();
        HealthCheck { path: self.health.path.clone(), timeout: self.health.timeout.unwrap_or(usual.timeout) }
    }

    /// The other settings.
    pub fn settings(&self) -> ReleaseSettings {
        let seconds = |duration: Duration| u32::try_from(duration.as_secs()).unwrap_or(u32::MAX);
        let usual = SnapshotSchedule::default();
        let snapshots = SnapshotSchedule {
            every_secs: self.snapshots.every.map_or(usual.every_secs, seconds),
            keep: self.snapshots.keep.unwrap_or(usual.keep),
            keep_days: self.snapshots.keep_days,
            without_dumps: self.snapshots.dumps == Some(false),
        };
        ReleaseSettings {
            tcp_check: self.health.kind == CheckKind::Tcp,
            watch_secs: self.deploy.watch.map(seconds),
            drain_secs: self.deploy.drain.map(seconds),
            release_timeout_secs: self.deploy.release_timeout.map(seconds),
            postdeploy: self.deploy.postdeploy.clone(),
            in_place: self.strategy().map(|strategy| strategy == Strategy::InPlace),
            volumes: self.volumes.all.clone(),
            replica: self.volumes.replica(),
            declines_replica: self.volumes.declines_replica(),
            snapshots: (snapshots != usual || self.snapshots.every.is_some()).then_some(snapshots),
            service: self.service.clone(),
            health_command: self.health.command.clone(),
            stop_signals: self.stop_signals.iter().map(|(name, signal)| (name.to_string(), signal.clone())).collect(),
            placement: self.placement.clone(),
            files: self.files.clone(),
            env: self.env.iter().filter_map(|(name, one)| Some((name.clone(), one.value()?.to_owned()))).collect(),
            build_secrets: self.build.secrets.clone(),
            max_tasks: self.limits.tasks,
            container: self.container.settings().unwrap_or_default(),
            max_disk: self.limits.disk.as_ref().and_then(|size| size.parse().ok()),
            jobs: self.cron.iter().map(|(name, section)| (name.to_string(), job(section))).collect(),
            ..ReleaseSettings::default()
        }
    }

    /// Two servos must not write to the files of a volume at the same time, so an app with volumes is replaced in place.
    fn strategy(&self) -> Option<Strategy> {
        self.deploy.strategy.or_else(|| (!self.volumes.all.is_empty()).then_some(Strategy::InPlace))
    }

    fn check_volumes(&self) -> Result<(), String> {
        if self.snapshots.every.is_some_and(|every| !every.is_zero() && every.as_secs() < 60) {
            return Err("[snapshots] every must be at least \"1m\", or 0 for no scheduled snapshots".into());
        }
        if self.snapshots.keep.is_some_and(|keep| !(1..=100).contains(&keep)) {
            return Err("[snapshots] keep must be from 1 to 100".into());
        }
        if self.snapshots.keep_days.is_some_and(|days| days > 3650) {
            return Err("[snapshots] keep_days must be from 0 to 3650".into());
        }
        self.volumes.check().map_err(|why| format!("[volumes] {why}"))?;
        let container = self.container.settings().map_err(|why| format!("[container] {why}"))?;
        if let Some(used) = container.volume_mounts.values().find(|used| !self.volumes.all.contains_key(&used.volume)) {
            return Err(format!(
                "[container] volume_mounts has the volume {}, which is not under [volumes]",
                used.volume
            ));
        }
        if container.init == Some(false) && self.volumes.replica() == Some(Failover::Auto) {
            return Err(
                "[container] init = false rules out automatic failover, which needs Pontoon's init to stop the app; \
                        remove one of them"
                    .into(),
            );
        }
        if !self.volumes.all.is_empty() && self.deploy.strategy == Some(Strategy::Rolling) {
            return Err("[deploy] strategy = \"rolling\" starts new servos beside the old ones, which cannot share \
                        [volumes]; remove one of them"
                .into());
        }
        Ok(())
    }

    /// The error names the key, but not the file.
    pub fn check(&self) -> Result<(), String> {
        if let Some((name, _)) = self.processes.iter().find(|(_, command)| command.trim().is_empty()) {
            return Err(format!("[processes] {name} is empty; write the command that starts it"));
        }
        initial_scale(&self.scale).map_err(|why| format!("[scale] {why}"))?;
        for (process, rules) in &self.autoscale {
            rules.check().map_err(|why| format!("[autoscale.{process}] {why}"))?;
        }
        check_packages(&self.build.packages).map_err(|why| format!("[build] packages {why}"))?;
        let is_label = |label: &str| {
            (1..=32).contains(&label.len()) && label.bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte))
        };
        if self.build.refresh.as_deref().is_some_and(|label| !is_label(label)) {
            return Err("[build] refresh must be a date or a number, as in \"2026-12-24\"".into());
        }
        if self.build.command.as_ref().is_some_and(|line| line.trim().is_empty() || line.contains('\0')) {
            return Err("[build] command is empty, or has a NUL byte; write the command that builds the app".into());
        }
        env::check(&self.env).map_err(|why| format!("[env] {why}"))?;
        self.check_dockerfile()?;
        self.check_volumes()?;
        self.service.iter().try_for_each(ServiceSettings::check).map_err(|why| format!("[service] {why}"))?;
        if self.health.command.as_ref().is_some_and(|command| command.trim().is_empty() || self.health.path.is_some()) {
            return Err("[health] command must not be empty, and cannot be combined with path".into());
        }
        if self.deploy.release.as_ref().is_some_and(|command| command.trim().is_empty()) {
            return Err("[deploy] release is empty; write the command that runs before a new release starts".into());
        }
        if self.deploy.postdeploy.as_ref().is_some_and(|command| command.trim().is_empty()) {
            return Err("[deploy] postdeploy is empty; write the command that checks a new release".into());
        }
        if self.deploy.release_timeout.is_some_and(|timeout| timeout.is_zero() || timeout > MAX_RELEASE_TIMEOUT) {
            return Err("[deploy] release_timeout must be from \"1s\" to \"60m\"".into());
        }
        if self.deploy.watch.is_some_and(|watch| watch > MAX_WATCH) {
            return Err("[deploy] watch must be from 0 (off) to \"15m\"".into());
        }
        if self.deploy.drain.is_some_and(|drain| drain > MAX_DRAIN) {
            return Err("[deploy] drain must be from 0 to \"24h\"".into());
        }
        if self.limits.disk.as_ref().is_some_and(|size| size.parse().is_ok_and(|MemoryBytes(bytes)| bytes < MIN_DISK)) {
            return Err("[limits] disk must be at least \"10M\"".into());
        }
        if let Some(Err(why)) = self.limits.disk.as_ref().map(|size| size.parse::<MemoryBytes>()) {
            return Err(format!("[limits] disk: {why}"));
        }
        if self.limits.tasks.is_some_and(|tasks| !MAX_TASKS.contains(&tasks)) {
            return Err(format!("[limits] tasks must be from {} to {}", MAX_TASKS.start(), MAX_TASKS.end()));
        }
        if let Some((name, signal)) = self.stop_signals.iter().find(|(_, signal)| !SIGNALS.contains(&signal.as_str())) {
            return Err(format!("[stop_signals] {name} is {signal:?}; it must be one of {}", SIGNALS.join(", ")));
        }
        secrets::check(&self.secrets, &self.files)?;
        if let Some(wrong) = self.placement.labels.keys().find_map(|name| check_name(name).err()) {
            return Err(format!("[placement] {wrong}"));
        }
        if let Some((name, _)) = self.cron.iter().find(|(_, section)| section.command.trim().is_empty()) {
            return Err(format!("[cron.{name}] command is empty; write what it runs"));
        }
        let is_too_long =
            |section: &CronSection| section.timeout.is_some_and(|time| time.is_zero() || time > Job::LONGEST_TIMEOUT);
        if let Some((name, _)) = self.cron.iter().find(|(_, section)| is_too_long(section)) {
            return Err(format!("[cron.{name}] timeout must be from \"1s\" to \"24h\""));
        }
        if self.health.kind == CheckKind::Tcp && self.health.path.is_some() {
            return Err(
                "[health] type = \"tcp\" only checks that a connection opens; remove either type or path".into()
            );
        }
        if let Some(path) = self.health.path.as_ref().filter(|path| {
            !path.starts_with('/') || path.bytes().any(|byte| byte <= b' ' || byte == 0x7f) || path.len() > 1024
        }) {
            return Err(format!(
                "[health] path is {path:?}; it must begin with / and have no spaces, as in \"/healthz\""
            ));
        }
        if self.health.timeout.is_some_and(|timeout| timeout.is_zero() || timeout > MAX_HEALTH_TIMEOUT) {
            return Err("[health] timeout must be from \"1s\" to \"15m\"".into());
        }
        self.site.check()
    }

    fn check_dockerfile(&self) -> Result<(), String> {
        let Some(path) = &self.build.dockerfile else { return Ok(()) };
        if path.starts_with('/') || path.split('/').any(|part| part == "..") || !is_dockerfile(path) {
            return Err(format!(
                "[build] dockerfile is {path:?}; it must be a file of the source with \"Dockerfile\" in its name, as \
                 in \"docker/web.Dockerfile\""
            ));
        }
        match self.build.runtime.map(|chosen| chosen.language()) {
            None | Some("dockerfile") => Ok(()),
            Some(other) => Err(format!("[build] sets both a dockerfile and the runtime {other}; remove one of them")),
        }
    }
}

/// Whether a file of this path can be a Dockerfile, as in `Dockerfile`, `dockerfile.prod` or `docker/web.Dockerfile`.
pub fn is_dockerfile(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    name.contains("dockerfile") || name == "containerfile"
}

/// Checks names of Debian packages. The error is the end of a sentence.
pub fn check_packages(packages: &[String]) -> Result<(), String> {
    let allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || b"+-.".contains(&c);
    let valid = |name: &str| {
        (2..=100).contains(&name.len()) && name.as_bytes()[0].is_ascii_alphanumeric() && name.bytes().all(allowed)
    };
    if let Some(package) = packages.iter().find(|package| !valid(package)) {
        return Err(format!("has {package:?}, which is not the name of a Debian package, as in \"ffmpeg\""));
    }
    if packages.len() > MAX_PACKAGES {
        return Err(format!("has {} packages; the limit is {MAX_PACKAGES}", packages.len()));
    }
    Ok(())
}

fn job(section: &CronSection) -> Job {
    let CronSection { schedule, command, timezone, timeout } = section.clone();
    Job { schedule, command, timezone, timeout_secs: timeout.map(|timeout| timeout.as_secs() as u32) }
}

fn wrong(why: &str) -> String {
    format!("pontoon.toml cannot be used: {why}")
}

/// Parses a number of seconds, or a text such as `60s`, `2m` or `1h30m`.
fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    struct Seconds;
    impl Visitor<'_> for Seconds {
        type Value = Option<Duration>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a time, as in 60, \"60s\", \"2m\" or \"1h\"")
        }

        fn visit_i64<E: de::Error>(self, value: i64) -> Result<Self::Value, E> {
            let value = u64::try_from(value).map_err(|_| E::invalid_value(de::Unexpected::Signed(value), &self))?;
            Ok(Some(Duration::from_secs(value)))
        }

        fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
            let time = text.parse().map(Duration::from_secs).or_else(|_| humantime::parse_duration(text));
            let is_usable = |time: &Duration| time.subsec_nanos() == 0 && u32::try_from(time.as_secs()).is_ok();
            time.ok().filter(is_usable).map(Some).ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
        }
    }
    deserializer.deserialize_any(Seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_written_as_on_the_command_line_or_in_seconds() {
        let parsed = |text: &str| seconds(serde_json::Value::from(text)).ok().flatten().map(|time| time.as_secs());
        assert_eq!(["90", "90s", "1m30s", "1.5m"].map(parsed), [Some(90); 4]);
        assert_eq!(["", "-1s", "500ms", "soon", "1000y"].map(parsed), [None; 5]);
    }

    #[test]
    fn everything_can_be_said() {
        let manifest = Manifest::parse(
            r#"
            name = "guestbook"
            [processes]
            web = "gunicorn app:app"
            worker = "python worker.py"
            [health]
            path = "/healthz"
            timeout = "2m"
            [deploy]
            release = "python migrate.py"
            release_timeout = "5m"
            watch = 0
            [build]
            runtime = "python"
            packages = ["ffmpeg", "libstdc++6"]
            [static]
            root = "public/site"
            [limits]
            tasks = 1000
            disk = "2G"
            [cron.tidy-up]
            schedule = "0 3 * * *"
            command = "python tidy.py"
            timezone = "Europe/Berlin"
            timeout = "2h"
            [scale]
            web = 2
            memory = "128M"
            "#,
        )
        .unwrap();
        assert_eq!(manifest.name.as_ref().map(AppName::as_str), Some("guestbook"));
        assert_eq!(manifest.health_check().timeout, Duration::from_secs(120));
        assert_eq!(manifest.build.runtime, Some(Chosen::Language("python")));
        assert_eq!(manifest.build.packages, ["ffmpeg", "libstdc++6"]);
        let settings = manifest.settings();
        assert_eq!((settings.watch(), settings.release_timeout()), (Duration::ZERO, Duration::from_secs(300)));
        assert_eq!((settings.max_tasks, settings.max_disk), (Some(1000), Some(MemoryBytes::mib(2048))));
        assert_eq!(settings.jobs["tidy-up"].timeout(), Duration::from_secs(7200));
        assert!(Manifest::parse("[health]\ntype = \"tcp\"").unwrap().settings().tcp_check);
        assert_eq!(manifest.scaled().collect::<Vec<_>>(), ["web"]);
    }

    #[test]
    fn nothing_need_be_said() {
        assert_eq!(Manifest::parse("").unwrap().health_check(), HealthCheck::default());
        let plain = Manifest::parse("[health]\ntimeout = 5").unwrap();
        assert_eq!(plain.health_check().timeout, Duration::from_secs(5));
    }

    #[test]
    fn what_is_wrong_is_named_with_its_line() {
        let cases = [
            ("name = \"x\"\ncolour = 1", "line 2"),
            ("[health]\npath = \"/\"\ntimeuot = 3", "timeuot"),
            ("name = ", "line 1"),
            ("name = \"Bad Name\"", "app name"),
            ("[processes]\n\"Web!\" = \"x\"", "process name"),
            ("[processes]\nweb = \"  \"", "[processes] web is empty"),
            ("[health]\npath = \"healthz\"", "must begin with /"),
            ("[health]\ntimeout = \"soon\"", "\"2m\""),
            ("[health]\ntimeout = -1", "60"),
            ("[health]\ntimeout = \"0s\"", "from \"1s\""),
            ("[health]\ntype = \"grpc\"", "grpc"),
            ("[health]\ntype = \"tcp\"\npath = \"/\"", "only checks that a connection opens"),
            ("[deploy]\nrelease = \" \"", "[deploy] release is empty"),
            ("[deploy]\nrelease_timeout = \"2x\"", "2x"),
            ("[deploy]\nrelease_timeout = \"61m\"", "60m"),
            ("[deploy]\nwatch = \"16m\"", "15m"),
            ("[deploy]\ndrain = \"25h\"", "24h"),
            ("[deploy]\nstrategy = \"blue\"", "in-place"),
            ("[deploy]\npostdeploy = \" \"", "postdeploy is empty"),
            ("[stop_signals]\nweb = \"KILL\"", "SIGTERM, SIGINT"),
            ("[limits]\ntasks = 1", "from 16 to 32768"),
            ("[limits]\ndisk = \"1K\"", "at least \"10M\""),
            ("[limits]\ndisk = \"-2G\"", "write for example 256M or 1G"),
            ("[placement]\nlabel = 1", "unknown field `label`, expected one of `labels`"),
            ("[placement]\npriority = \"highest\"", "high"),
            ("[cron.x]\nschedule = \"@daily\"\ncommand = \" \"", "[cron.x] command is empty"),
            ("[cron.x]\nschedule = \"@daily\"\ncommand = \"y\"\ntimeout = \"25h\"", "24h"),
            ("[cron.x]\ncommand = \"y\"", "schedule"),
            ("[build]\ncommand = \" \"", "[build] command is empty"),
            ("[env]\nPORT = \"80\"", "which Pontoon sets"),
            ("[env]\n\"A B\" = \"\"", "not a variable name"),
            ("[env]\nA = 1.10", "a text in quotes"),
            ("[env]\nA = { generate = true }", "generate = \"hex\""),
            ("[env]\nA = { service = \"a; b\" }", "service = \"postgres\""),
            ("[container]\nport = 0", "nonzero"),
            ("[scale]\nweb = -1", "[scale] web = -1"),
            ("[build]\nruntime = \"cobol\"", "cobol"),
            ("[build]\npackages = [\"--purge\"]", "--purge"),
            ("[build]\nrefresh = \"1,sudo\"", "a date or a number"),
            ("[build]\ndockerfile = \"../Dockerfile\"", "docker/web.Dockerfile"),
            ("[build]\ndockerfile = \"build.txt\"", "build.txt"),
            ("[build]\ndockerfile = \"Dockerfile\"\nruntime = \"node\"", "the runtime node"),
            ("[static]\nroot = \"../up\"", "[static] root"),
            ("[static]\nroot = \"/srv\"", "[static] root"),
            ("[static]\nroot = \"a;b\"", "[static] root"),
            ("[static]\nfallback = \"\"", "[static] fallback"),
            ("[static]\nfallback = \"/index.html\"", "[static] fallback"),
        ];
        for (text, part) in cases {
            let message = Manifest::parse(text).expect_err(text);
            assert!(message.starts_with("pontoon.toml") && message.contains(part), "{text}: {message}");
        }
    }
}
