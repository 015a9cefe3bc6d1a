//! `pontoon exec`: runs a command in a servo that is running.

use std::io::{self, Read, Seek};

use anyhow::{Context, bail, ensure};
use clap::Args;
use pontoon_api::states::{MemberRole, ServoState};
use pontoon_api::{Servo, call};
use pontoon_model::{AppName, ProcessName, ServoId};

use super::terminal::{self, Entry, Streams};
use crate::args::{AppArg, Format};
use crate::error::Usage;
use crate::session::{Session, app_of};
use crate::shell::shell_command;

#[derive(Debug, Args)]
pub struct ExecArgs {
    #[command(flatten)]
    pub app: AppArg,
    /// Servo [default: a web servo], then command and arguments; a single argument is run as a shell command line
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "[SERVO] [--] COMMAND")]
    pub words: Vec<String>,
}

/// Runs the command with our terminal or our standard streams, and returns its exit code.
pub async fn run(session: &Session, args: ExecArgs) -> anyhow::Result<u8> {
    let (servo, command) = split(&args.words)?;
    let app = app_of(&args.app)?;
    let servo = match servo {
        Some(servo) => servo,
        None => default_servo(session, &app).await?,
    };
    let entry = Entry {
        app,
        servo,
        command,
        on_terminal: terminal::is_terminal(),
        ends_servo: false,
        quiet_stdout: session.format == Format::Json,
    };
    terminal::run(&session.client, &entry, Streams::default()).await
}

/// Runs a command without input in a servo of the app, and returns what it has printed.
pub(crate) async fn output_of(session: &Session, app: &AppName, command: &str) -> anyhow::Result<String> {
    let servo = default_servo(session, app).await?;
    let entry = Entry {
        app: app.clone(),
        servo,
        command: command.to_owned(),
        on_terminal: false,
        ends_servo: false,
        quiet_stdout: false,
    };
    let mut file = tempfile::tempfile()?;
    let streams = Streams { input: Some(Box::new(io::empty())), output: Some(Box::new(file.try_clone()?)) };
    let code = terminal::run(&session.client, &entry, streams).await?;
    ensure!(code == 0, "`{command}` exited with code {code} in {servo}");
    let mut printed = String::new();
    file.rewind()?;
    file.read_to_string(&mut printed)?;
    Ok(printed)
}

/// The servo, if one is named, and the command line.
fn split(words: &[String]) -> Result<(Option<ServoId>, String), Usage> {
    // With its letter, or a command that is a number could not be run.
    let named = words.first().filter(|word| word.starts_with('s')).and_then(|word| word.parse::<ServoId>().ok());
    let command = if named.is_some() { &words[1..] } else { words };
    let command = command.strip_prefix(&["--".to_owned()]).unwrap_or(command);
    if command.iter().all(|word| word.trim().is_empty()) {
        return Err(Usage("no command given; add one, as in pontoon exec s12 bash".into()));
    }
    Ok((named, shell_command(command)))
}

/// Of a replicated service, the primary.
pub(super) async fn default_servo(session: &Session, app: &AppName) -> anyhow::Result<ServoId> {
    let servos = session.client.send(call::list_servos(app)).await?;
    if servos.len() < 2 || servos.iter().any(|servo| servo.process == ProcessName::web()) {
        return choose(app, &servos);
    }
    let services = session.client.send(call::list_services()).await?;
    let replication = services.into_iter().find(|service| service.name == *app).and_then(|service| service.replication);
    let Some(members) = replication.map(|replication| replication.members).filter(|members| !members.is_empty()) else {
        return choose(app, &servos);
    };
    let primary = members.iter().find(|member| member.role == MemberRole::Primary).and_then(|member| member.servo);
    primary.with_context(|| {
        format!(
            "{app} has no primary now; `pontoon db show {app}` shows its members, and `pontoon exec SERVO` enters one"
        )
    })
}

/// A web servo that is ready, or else another one.
fn choose(app: &AppName, servos: &[Servo]) -> anyhow::Result<ServoId> {
    let ready = || servos.iter().filter(|servo| servo.state == ServoState::Ready && servo.one_off.is_none());
    let unhealthy = servos.iter().find(|servo| servo.state == ServoState::Unhealthy);
    match ready().find(|servo| servo.process == ProcessName::web()).or_else(|| ready().next()).or(unhealthy) {
        Some(servo) => Ok(servo.id),
        None => bail!(
            "no servo of {app} is ready; `pontoon ps --app {app}` shows them, and `pontoon run` starts a new one for a command"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servo_may_be_named_before_the_command() {
        let split = |line: &str| split(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        let command = |line: &str| split(line).unwrap();
        assert_eq!(command("s12 bash"), (Some(ServoId(12)), "bash".into()));
        assert_eq!(command("s12 -- ls -l"), (Some(ServoId(12)), "ls -l".into()));
        assert_eq!(command("sh -c ls"), (None, "sh -c ls".into()));
        assert_eq!(command("12 x"), (None, "12 x".into()));
        for empty in ["s12", "s12 --", ""] {
            assert!(split(empty).is_err(), "{empty:?}");
        }
    }
}
