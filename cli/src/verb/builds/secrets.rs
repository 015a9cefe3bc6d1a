//! `[secrets]` of pontoon.toml: variables whose values a command prints on this machine, such as a password manager.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail};
use pontoon_api::call;
use pontoon_model::AppName;
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::timeout;

use super::staged::Staged;
use crate::client::Client;
use crate::progress::Progress;

/// Long enough to unlock a password manager.
const PATIENCE: Duration = Duration::from_secs(120);
/// Longest value, in bytes. The controllers refuse longer ones, too.
const MOST: u64 = 32 * 1024;

/// Runs each command in the folder of the source, one after the other, as they may ask something. No value is ever printed.
pub(super) async fn read(
    commands: &BTreeMap<String, String>,
    folder: &Path,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut values = BTreeMap::new();
    for (name, line) in commands {
        let value = output_of(line, folder).await;
        values.insert(
            name.clone(),
            value.with_context(|| format!("cannot get {name}, under [secrets] of pontoon.toml"))?,
        );
    }
    Ok(values)
}

async fn output_of(line: &str, folder: &Path) -> anyhow::Result<String> {
    let (shell, option) = if cfg!(windows) { ("cmd", "/C") } else { ("/bin/sh", "-c") };
    let mut command = Command::new(shell);
    command.args([option, line]).current_dir(folder).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().with_context(|| format!("cannot start {shell}"))?;
    let stdout = child.stdout.take().context("the command has no output")?;
    let ended = async {
        let mut bytes = Vec::new();
        stdout.take(MOST + 1).read_to_end(&mut bytes).await?;
        if bytes.len() as u64 > MOST {
            bail!("`{line}` prints more than {MOST} bytes, which is the limit for a variable");
        }
        Ok((bytes, child.wait().await?))
    };
    let (bytes, status) = timeout(PATIENCE, ended)
        .await
        .with_context(|| format!("`{line}` did not finish within {} s", PATIENCE.as_secs()))??;
    if !status.success() {
        bail!("`{line}` failed with {status}; its messages are above");
    }
    let Ok(text) = String::from_utf8(bytes) else { bail!("`{line}` prints something that is not text") };
    let text = text.strip_suffix('\n').map_or(text.as_str(), |text| text.strip_suffix('\r').unwrap_or(text));
    if text.is_empty() {
        bail!("`{line}` prints nothing");
    }
    Ok(text.to_owned())
}

/// Sets the variables that have changed, for the release that is built next.
pub(super) async fn stage(
    client: &Client,
    app: &AppName,
    staged: &mut Staged<'_>,
    mut values: BTreeMap<String, String>,
    progress: &Progress,
) -> anyhow::Result<()> {
    if values.is_empty() {
        return Ok(());
    }
    let now = client.send(call::show_env(app)).await.context("cannot set the variables under [secrets]")?;
    values.retain(|name, value| now.get(name) != Some(value));
    if !values.is_empty() {
        progress.line(&format!("set {}", values.keys().map(String::as_str).collect::<Vec<_>>().join(", ")));
        staged.variables(values, &now).await?;
    }
    Ok(())
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    async fn value(line: &str) -> Result<String, String> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("key"), "a\nb\n").unwrap();
        let commands = BTreeMap::from([("KEY".to_owned(), line.to_owned())]);
        let values = read(&commands, folder.path()).await.map_err(|error| format!("{error:#}"))?;
        Ok(values["KEY"].clone())
    }

    #[tokio::test]
    async fn a_value_is_what_the_command_prints_in_the_folder_of_the_source() {
        assert_eq!(value("cat key").await.unwrap(), "a\nb");
        assert_eq!(value("printf ' x '").await.unwrap(), " x ");
    }

    #[tokio::test]
    async fn a_command_that_gives_no_value_is_named_without_its_output() {
        for (line, why) in [
            ("echo hunter2; exit 3", "`echo hunter2; exit 3` failed with exit status: 3"),
            ("true", "prints nothing"),
            ("head -c 40000 /dev/zero", "more than 32768 bytes"),
            ("printf '\\377'", "not text"),
        ] {
            let error = value(line).await.unwrap_err();
            assert!(error.starts_with("cannot get KEY, under [secrets]") && error.contains(why), "{error}");
        }
    }
}
