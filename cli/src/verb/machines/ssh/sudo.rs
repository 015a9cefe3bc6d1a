//! Scripts that run as root. If sudo wants a password, it is read from the terminal once for each machine, and sent as
//! the first line of each script's input. So no command line, file or log has it.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use pontoon_kit::shell;
use pontoon_model::Secret;
use tokio::sync::Mutex;

use super::{Destination, Input, PATIENCE, Ssh};
use crate::silent::ask_silently;

/// The exit code of a [`RootScript`] that has not begun: `EX_NOPERM` of sysexits.h.
pub(super) const NOT_ROOT: i32 = 77;
/// As many as sudo itself allows.
const ATTEMPTS: usize = 3;
/// `printf` is built into the shell. sudo remembers the password for the other children of that shell, so the script's
/// own input never follows a password that nobody has read.
const AUTHENTICATE: &str = r#"IFS= read -r typed; printf '%s\n' "$typed" | LC_ALL=C sudo -S -p '' true &&"#;

/// By address, each with its line end.
pub(super) type Passwords = Arc<Mutex<BTreeMap<String, Secret>>>;

/// A shell script with its arguments.
pub struct RootScript(Vec<String>);

pub fn as_root(script: &str, arguments: &[&str]) -> RootScript {
    RootScript(["sh", "-c", script, "pontoon"].iter().chain(arguments).map(|word| (*word).to_owned()).collect())
}

impl RootScript {
    fn line(&self, reads_password: bool) -> String {
        let first = if reads_password { AUTHENTICATE } else { r#"[ "$(id -u)" != 0 ] || exec "$@";"# };
        // Without the last `exit`, sudo could replace the shell, and so have another parent.
        let wrapper = format!(r#"{first} LC_ALL=C sudo -n true || exit {NOT_ROOT}; sudo -n "$@"; exit"#);
        shell::line(&[&["sh", "-c", &wrapper, "pontoon"].map(str::to_owned), &self.0[..]].concat())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{machine} cannot become root ({said}): log in as root, or let this user run sudo without a password")]
pub(super) struct NotRoot {
    machine: Destination,
    said: String,
}

impl NotRoot {
    pub(super) fn new(machine: &Destination, stderr: &str) -> Self {
        Self { machine: machine.clone(), said: stderr.trim().lines().last().unwrap_or_default().to_owned() }
    }

    /// By the words of sudo, or those of sudo-rs.
    fn is_for_password(&self) -> bool {
        ["password", "authentication"].iter().any(|word| self.said.to_lowercase().contains(word))
    }
}

impl Ssh {
    /// What a short script prints. The first one for a machine may ask for a password, so no spinner may run then.
    pub async fn run_script(&self, machine: &Destination, script: &RootScript) -> anyhow::Result<String> {
        self.feed_script(machine, script, Input::None, PATIENCE).await
    }

    /// The same for a script that reads `input`.
    pub async fn feed_script(
        &self,
        machine: &Destination,
        script: &RootScript,
        input: Input<'_>,
        patience: Duration,
    ) -> anyhow::Result<String> {
        let mut asked = 0;
        loop {
            let password = self.passwords.lock().await.get(&machine.to_string()).cloned();
            let first = password.as_ref().map(|password| Input::Text(&password.0));
            let all = first.as_ref().map_or(input, |first| Input::Both(first, &input));
            let result = self.feed(machine, &script.line(password.is_some()), all, patience).await;
            let refusal = result.as_ref().err().and_then(|error| error.downcast_ref::<NotRoot>());
            if !refusal.is_some_and(NotRoot::is_for_password) {
                return result;
            }
            if !io::stdin().is_terminal() {
                return result.context("there is no terminal to ask for sudo's password");
            }
            if asked == ATTEMPTS || !self.ask_for_password(machine, asked > 0).await? {
                return result.context("sudo has accepted no password; run the command again to type it anew");
            }
            asked += 1;
        }
    }

    /// Returns whether one was typed.
    async fn ask_for_password(&self, machine: &Destination, is_again: bool) -> anyhow::Result<bool> {
        // The lock also keeps the questions for several machines apart.
        let mut passwords = self.passwords.lock().await;
        let question = format!("{}sudo password of {machine}", if is_again { "that did not work; " } else { "" });
        let typed = pontoon_kit::spawn_blocking(move || ask_silently(&question)).await?;
        let password = typed.context("cannot read the password")?;
        if password.is_empty() {
            return Ok(false);
        }
        passwords.insert(machine.to_string(), Secret(format!("{password}\n")));
        Ok(true)
    }
}
