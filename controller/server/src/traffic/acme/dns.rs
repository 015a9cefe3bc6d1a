//! DNS-01: the operator's own program adds and removes the DNS records. It is named only in the controllers'
//! configuration, so that nobody can run a program through the API.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::program;
use tokio::process::Command;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

/// Time limit for one call of the program, which also waits until the zone's name servers have the record: a few
/// minutes for some.
pub(super) const HOOK_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// The program. Clones share its lock.
#[derive(Debug, Clone)]
pub struct DnsHook {
    program: PathBuf,
    timeout: Duration,
    /// Allows one call at a time: the APIs of many DNS providers read and write a whole zone.
    lock: Arc<Mutex<()>>,
}

/// A DNS record, removed when dropped.
pub(super) struct DnsRecord {
    hook: DnsHook,
    name: String,
    value: String,
}

impl DnsHook {
    /// `program` is called as `PROGRAM add|remove NAME VALUE`.
    pub fn new(program: PathBuf) -> Self {
        Self { program, timeout: HOOK_TIMEOUT, lock: Arc::default() }
    }

    /// Adds the record that proves control of `host`; the error is the program's message.
    pub(super) async fn add(&self, host: &str, value: String) -> Result<DnsRecord, String> {
        // A wildcard is proven by a record of its parent name.
        let name = format!("_acme-challenge.{}", host.trim_start_matches("*."));
        // Created before the call, so that the record is also removed if the call is aborted half-way.
        let record = DnsRecord { hook: self.clone(), name, value };
        self.run("add", &record.name, &record.value).await?;
        Ok(record)
    }

    async fn run(&self, action: &str, name: &str, value: &str) -> Result<(), String> {
        let _lock = self.lock.lock().await;
        let mut command = Command::new(&self.program);
        let ended = program::run(command.args([action, name, value]), self.timeout).await;
        ended.map_err(|error| format!("{} {error}", self.program.display()))
    }
}

impl Drop for DnsRecord {
    fn drop(&mut self) {
        // A controller that is stopping leaves the record behind.
        let Ok(runtime) = Handle::try_current() else { return };
        let (hook, name, value) = (self.hook.clone(), std::mem::take(&mut self.name), std::mem::take(&mut self.value));
        runtime.spawn(async move {
            if let Err(why) = hook.run("remove", &name, &value).await {
                tracing::warn!(name, why, "a DNS record of an order was not removed; it does no harm");
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;
    use std::time::Instant;

    use super::*;

    fn hook(folder: &Path, script: &str) -> DnsHook {
        let program = folder.join("hook");
        // Written by another process: a file that this process has open for writing while it forks cannot be run.
        let mut write = std::process::Command::new("sh");
        write
            .args(["-c", "printf '#!/bin/sh\\ncd \"$(dirname \"$0\")\"\\n%s\\n' \"$1\" >\"$0\""])
            .arg(&program)
            .arg(script);
        assert!(write.status().unwrap().success());
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        DnsHook::new(program)
    }

    async fn until_called(folder: &Path, calls: &str) {
        let since = Instant::now();
        while std::fs::read_to_string(folder.join("calls")).unwrap_or_default() != calls {
            assert!(since.elapsed() < Duration::from_secs(20), "{:?}", std::fs::read_to_string(folder.join("calls")));
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    #[tokio::test]
    async fn a_record_is_removed_when_it_is_no_longer_needed() {
        let folder = tempfile::tempdir().unwrap();
        let hook = hook(folder.path(), "echo \"$@\" >>calls");
        let record = hook.add("*.a.example", "proof".into()).await.unwrap();
        until_called(folder.path(), "add _acme-challenge.a.example proof\n").await;
        drop(record);
        let both = "add _acme-challenge.a.example proof\nremove _acme-challenge.a.example proof\n";
        until_called(folder.path(), both).await;
    }

    #[tokio::test]
    async fn a_failed_call_gives_the_last_line_and_one_that_hangs_is_killed() {
        let folder = tempfile::tempdir().unwrap();
        let failing = hook(folder.path(), "yes noise | head -c 300000 >&2; echo 'no such zone' >&2; exit 3");
        let why = failing.add("a.example", "x".into()).await.err().unwrap();
        assert!(why.ends_with("exit status: 3: no such zone"), "{why}");
        let hanging = hook(folder.path(), "[ $1 = remove ] && echo removed >calls && exit; sleep 60 & wait");
        let hanging = DnsHook { timeout: Duration::from_millis(200), ..hanging };
        let why = hanging.add("a.example", "x".into()).await.err().unwrap();
        assert!(why.ends_with("took longer than 200ms"), "{why}");
        until_called(folder.path(), "removed\n").await;
        let why = DnsHook::new("/no/such/hook".into()).add("a.example", "x".into()).await.err().unwrap();
        assert!(why.contains("/no/such/hook cannot be run"), "{why}");
    }
}
