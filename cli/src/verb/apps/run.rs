//! `pontoon run`: runs a one-off command in a new servo.

use std::io;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::Args;
use pontoon_api::query::OutputQuery;
use pontoon_api::states::ServoState;
use pontoon_api::{LogLine, RunOneOff, Servo, call};
use pontoon_model::{AppName, ServoId};
use tokio::time::timeout;

use super::one_off;
use super::terminal::{self, Entry, Streams};
use crate::args::{AppArg, Format};
use crate::client::{Client, ClientError};
use crate::error::{Interrupted, Usage};
use crate::follow::{FollowError, Follower};
use crate::progress::Progress;
use crate::release_ref::ReleaseRef;
use crate::session::{Session, app_of};
use crate::shell::shell_command;
use crate::{output, wait};

/// For the servo of a session to exit, and for its host to search it.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct RunArgs {
    #[command(flatten)]
    pub app: AppArg,
    /// Print the servo's id and return immediately; `pontoon ps` shows its exit code
    #[arg(short, long, conflicts_with = "no_input")]
    pub detach: bool,
    /// Run it in this preview or canary, e.g. v7 or 1.1.0-rc1 [default: the live release]
    #[arg(long)]
    pub release: Option<ReleaseRef>,
    /// Do not forward standard input, and do not allocate a terminal
    #[arg(long)]
    pub no_input: bool,
    /// Command and arguments; a single argument is run as a shell command line
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// Runs the command, prints its output, and returns its exit code.
pub async fn run(session: &Session, args: RunArgs) -> anyhow::Result<u8> {
    if args.command.iter().all(|argument| argument.trim().is_empty()) {
        return Err(Usage("no command given; add one, as in pontoon run -- ls -l".into()).into());
    }
    let app = app_of(&args.app)?;
    let client = &session.client;
    let release = match args.release {
        Some(release) => Some(release.find(session, &app).await?),
        None => None,
    };
    let run = RunOneOff { command: shell_command(&args.command), terminal: false, release };
    if args.detach {
        let servo = start(client, &app, &run).await?;
        output::print(session.format, &servo, |servo| servo.id.to_string())?;
        return Ok(0);
    }
    let on_terminal = terminal::is_terminal() && session.format == Format::Table;
    if !args.no_input && (on_terminal || terminal::has_input()) {
        match in_session(session, &app, &run, on_terminal, Streams::default()).await {
            Err(error) if lacks_terminals(&error) && on_terminal => {
                output::note(&format!("{error}; running it without input"));
            }
            // Its input would be lost.
            Err(error) if lacks_terminals(&error) => {
                return Err(anyhow!("{error}, or add --no-input to run it without input"));
            }
            ended => return ended,
        }
    }
    let servo = start(client, &app, &run).await?;
    let id = servo.id;
    let ended = tokio::select! {
        ended = until_ended(client, &app, servo, session.format) => ended?,
        signal = tokio::signal::ctrl_c() => {
            signal.context("cannot listen for Ctrl-C")?;
            return Err(stop(client, &app, id).await.into());
        }
    };
    if session.format == Format::Json {
        output::print(Format::Json, &ended, |_| String::new())?;
    }
    ended.note.iter().for_each(|note| output::note(note));
    let exit = ended.exit.ok_or_else(|| anyhow!("{} stopped without an exit code", ended.id))?;
    if exit.code != 0 {
        output::note(&format!("{} on {}: {}", ended.id, ended.host, exit.reason));
    }
    Ok(u8::try_from(exit.code).unwrap_or(1))
}

async fn start(client: &Client, app: &AppName, run: &RunOneOff) -> anyhow::Result<Servo> {
    one_off::start(client, app, || call::run_one_off(app, run)).await
}

/// Runs a command in a one-off, with other streams than those of this process. Returns its exit code.
pub(crate) async fn with_streams(
    session: &Session,
    app: &AppName,
    command: String,
    streams: Streams,
) -> anyhow::Result<u8> {
    in_session(session, app, &RunOneOff { command, terminal: true, release: None }, false, streams).await
}

/// Runs the command with our terminal, or with pipes.
async fn in_session(
    session: &Session,
    app: &AppName,
    run: &RunOneOff,
    on_terminal: bool,
    streams: Streams,
) -> anyhow::Result<u8> {
    let prints_json = session.format == Format::Json && streams.output.is_none();
    let (client, is_users_command) = (&session.client, streams.input.is_none() && streams.output.is_none());
    let run = RunOneOff { terminal: true, ..run.clone() };
    let started = start(client, app, &run).await?;
    let servo = started.id;
    let entry = Entry {
        app: app.clone(),
        servo,
        command: run.command,
        on_terminal,
        ends_servo: true,
        quiet_stdout: prints_json,
    };
    let session_ended = async {
        let started =
            wait::unless_interrupted(until_started(client, app, started), "the command was not started").await?;
        match (terminal::run(client, &entry, streams).await, started.exit) {
            (Err(error), Some(exit)) if !lacks_terminals(&error) => {
                Err(anyhow!("{servo} on {} could not run the command: {}", started.host, exit.reason))
            }
            (ended, _) => ended,
        }
    };
    let code = match session_ended.await {
        Ok(code) => code,
        Err(error) => {
            // It would wait for its session for a minute. If it cannot be ended now, it ends by itself.
            let _ = client.send(call::end_one_off(app, servo)).await;
            return Err(error);
        }
    };
    if prints_json {
        let ended = until_ended(client, app, client.send(call::show_servo(app, servo)).await?, session.format).await?;
        output::print(Format::Json, &ended, |_| String::new())?;
    }
    if is_users_command && let Ok(Some(note)) = timeout(EXIT_TIMEOUT, last_note(client, app, servo)).await {
        output::note(&note);
    }
    Ok(code)
}

/// What the cluster says of a one-off once its servo has exited, which is a moment after its session.
async fn last_note(client: &Client, app: &AppName, id: ServoId) -> Option<String> {
    loop {
        let servo = client.send(call::show_servo(app, id)).await.ok()?;
        if servo.exit.is_some() {
            return servo.note;
        }
        tokio::time::sleep(wait::POLL).await;
    }
}

/// Whether servos are plain processes.
fn lacks_terminals(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(ClientError::Refused { message, .. }) if message.contains(pontoon_api::WITHOUT_TERMINALS))
}

/// Waits until the servo of a session runs, or has ended early.
async fn until_started(client: &Client, app: &AppName, mut servo: Servo) -> anyhow::Result<Servo> {
    let progress = Progress::start();
    progress.now(&format!("starting {} on {}", servo.id, servo.host));
    while servo.state != ServoState::Ready && servo.exit.is_none() {
        if servo.state == ServoState::Lost {
            bail!("{} was lost with its host {} before it started; run it again", servo.id, servo.host);
        }
        tokio::time::sleep(wait::POLL).await;
        servo = wait::appeared(async || client.send(call::show_servo(app, servo.id)).await).await?;
    }
    Ok(servo)
}

/// Stops the servo after Ctrl-C, like a command in a terminal.
async fn stop(client: &Client, app: &AppName, servo: ServoId) -> Interrupted {
    Interrupted(match client.send(call::end_one_off(app, servo)).await {
        Ok(_) => format!("stopping {servo}"),
        Err(error) => {
            format!("{servo} is still running, as it could not be stopped ({error}); see `pontoon ps --app {app}`")
        }
    })
}

async fn until_ended(client: &Client, app: &AppName, mut servo: Servo, format: Format) -> anyhow::Result<Servo> {
    let progress = Progress::start();
    progress.now(&format!("starting {} on {}", servo.id, servo.host));
    let id = servo.id;
    let mut log = Follower::default();
    // Dropped when the first line is printed.
    let mut progress = Some(progress);
    loop {
        let running = servo.state != ServoState::Placed;
        if running {
            let each = |line: LogLine| {
                progress = None;
                show(&line, format)
            };
            match log.follow(async || client.lines(call::servo_log(app, id, &OutputQuery::FOLLOW)).await, each).await {
                Err(FollowError::Out(error)) => return Err(error.into()),
                Err(FollowError::Log(error)) => tracing::debug!(%error, "cannot read the servo's log"),
                Ok(()) => {}
            }
        }
        match servo.state {
            _ if servo.exit.is_some() => return Ok(servo),
            ServoState::Lost => {
                bail!("{} was lost with its host {} before it finished; run it again", servo.id, servo.host)
            }
            _ => tokio::time::sleep(wait::POLL).await,
        }
        servo = wait::appeared(async || client.send(call::show_servo(app, id)).await).await?;
    }
}

/// Prints a line to the same stream that the command wrote it to; with `-o json` always to stderr, as stdout has the
/// result.
fn show(line: &LogLine, format: Format) -> io::Result<()> {
    if line.stderr || format == Format::Json {
        output::verbatim(io::stderr().lock(), &line.text)
    } else {
        output::verbatim(io::stdout().lock(), &line.text)
    }
}
