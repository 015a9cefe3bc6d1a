//! Actions as commands that can be pasted into a shell.

use std::borrow::Cow;
use std::fmt;

use super::{Action, RestoreTo};
use crate::Timestamp;

/// Paths and the names of variables come from apps.
fn quoted(word: &str) -> Cow<'_, str> {
    shlex::try_quote(word).unwrap_or_default()
}

fn rfc3339(Timestamp(millis): Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(millis.cast_signed()).unwrap_or_default()
}

impl Action {
    pub fn command(&self) -> String {
        let value = quoted(self.value());
        let words = match self {
            Self::UndrainHost { host } => format!("host undrain {host}"),
            Self::RemoveMachine { name, .. } => format!("machine remove {name} --no-ssh"),
            Self::Restart { app } => format!("restart --app {app}"),
            Self::SetMemory { app, process, count, memory } => {
                format!("scale {process}={count} --memory {memory} --app {app}")
            }
            Self::SetVariable { app, name, retries, .. } => {
                let stage = if retries.is_some() { " --stage" } else { "" };
                format!("env set {}={value}{stage} --app {app}", quoted(name))
            }
            Self::SetSetting { app, key, .. } => format!("settings set {key}={value} --app {app}"),
            Self::RunJob { app, job } => format!("cron run {job} --app {app}"),
            Self::SyncGit { app } => format!("git sync --app {app}"),
            Self::UnlockApp { app } => format!("app unlock {app}"),
            Self::UnlockProject { project } => format!("project unlock {project}"),
            Self::CloseNetwork { project } => format!("project network {project} --close"),
            Self::SetDiskQuota { project, quota } => {
                format!("project quota {project} --disk {}", quota.disk.unwrap_or_default())
            }
            Self::RetryCertificate { host } => format!("acme retry {}", quoted(host)),
            Self::CreateDatabase { app, name, engine, .. } => format!("db create {engine} {name} --attach {app}"),
            Self::Detach { app, service, .. } => format!("db detach {service} --app {app}"),
            Self::Protect { app, .. } => format!("protect {app}"),
            Self::Adopt { app, prefer: None } => format!("volume adopt --app {app}"),
            Self::Adopt { app, prefer: Some(copy) } => format!("volume adopt --prefer {} --app {app}", quoted(copy)),
            Self::Snapshot { app, is_database: true } => format!("db backup {app}"),
            Self::Snapshot { app, is_database: false } => format!("volume snapshot --app {app}"),
            Self::MoveVolumes { app } => format!("volume move --app {app}"),
            Self::KeepVolumes { app } => format!("volume keep --app {app}"),
            Self::Prune { app } => format!("volume prune --app {app}"),
            Self::Restore { app, snapshot, to, time } => match to {
                RestoreTo::NewestSnapshot => format!("volume restore --app {app}"),
                RestoreTo::NewestBackup => format!("db restore {app}"),
                RestoreTo::EndOfArchive => format!("db restore {app} --latest"),
                RestoreTo::Snapshot | RestoreTo::ReplacedFiles => format!("volume restore {snapshot} --app {app}"),
                RestoreTo::ReplacedCommits => format!("db restore {app} --at {}", rfc3339(*time)),
                RestoreTo::FormerVersion => format!("db upgrade {app} --back"),
            },
            Self::FailOver { app, is_host_up: true, .. } => format!("volume failover --force --app {app}"),
            Self::FailOver { app, is_host_up: false, .. } => format!("volume failover --app {app}"),
            Self::PromoteStandby { standby, .. } => format!("db failover {standby}"),
            Self::ForceFailover { app, .. } => format!("db failover {app} --force"),
            Self::MakeBackup => "backup create".to_owned(),
            Self::CheckBackups => "backup check".to_owned(),
            Self::Unknown => "status".to_owned(),
        };
        let retry = self.retried().map(|(app, _)| format!(" && pontoon deploy --retry --app {app}"));
        format!("pontoon {words}{}", retry.unwrap_or_default())
    }
}

/// Its command between backticks, as messages have it.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.command())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SettingKey;

    #[test]
    fn a_shell_reads_what_an_app_has_printed_as_one_word() {
        let (app, path) = ("shop".parse().unwrap(), "/app/$(reboot); a b");
        let action = Action::SetSetting { app, key: SettingKey::Volume("data".into()), value: Some(path.into()) };
        assert_eq!(shlex::split(&action.command()).unwrap()[3], format!("volume.data={path}"));
    }

    #[test]
    fn a_kind_of_a_later_version_can_be_read() {
        assert_eq!(serde_json::from_str::<Action>(r#"{"kind": "polish", "app": "shop"}"#).unwrap(), Action::Unknown);
    }
}
