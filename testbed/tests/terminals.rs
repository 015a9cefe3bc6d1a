//! Commands at a terminal. `pontoon run` and `pontoon exec` also get piped input, and lose their connections.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::pty::{Winsize, openpty};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use pontoon_testbed::s3::S3;
use pontoon_testbed::skip::{python_or_skip, python_tools_or_skip};
use pontoon_testbed::{Cluster, Options, app, docker, until};

const APP: &str = "shell";
/// For a container to start on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A `pontoon` command on a terminal of its own.
struct OnTerminal {
    child: Child,
    keys: File,
    /// The other side, to change the window's size.
    window: OwnedFd,
    /// What it has printed since the last [`Self::shows`].
    printed: Arc<Mutex<String>>,
}

impl OnTerminal {
    fn start(cluster: &Cluster, args: &[&str]) -> Result<Self> {
        let size = Winsize { ws_row: 30, ws_col: 100, ws_xpixel: 0, ws_ypixel: 0 };
        let terminal = openpty(&size, None)?;
        let mut command = cluster.command(args)?;
        command.stdin(terminal.slave.try_clone()?).stdout(terminal.slave.try_clone()?);
        let child = command.stderr(terminal.slave.try_clone()?).spawn()?;
        let (keys, printed) = (File::from(terminal.master), Arc::new(Mutex::new(String::new())));
        let (mut screen, to) = (keys.try_clone()?, Arc::clone(&printed));
        thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = screen.read(&mut buffer) {
                to.lock().expect("no panic").push_str(&String::from_utf8_lossy(&buffer[..count]));
            }
        });
        Ok(Self { child, keys, window: terminal.slave, printed })
    }

    fn press(&mut self, keys: &str) -> Result<()> {
        Ok(self.keys.write_all(keys.as_bytes())?)
    }

    /// Waits until it has printed `text`.
    fn shows(&mut self, text: &str) -> Result<()> {
        until(&format!("{text:?} on the terminal"), PATIENCE, || {
            let mut printed = self.printed.lock().expect("no panic");
            let end = printed.find(text).with_context(|| format!("it shows {printed:?}"))? + text.len();
            printed.drain(..end);
            Ok(())
        })
    }

    fn resize(&self, rows: &str, columns: &str) -> Result<()> {
        let window = Stdio::from(self.window.try_clone()?);
        ensure!(Command::new("stty").args(["rows", rows, "cols", columns]).stdin(window).status()?.success());
        // It is not the controlling terminal, so the kernel does not tell.
        self.signal(Signal::SIGWINCH)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.child.id().cast_signed()), signal)?)
    }

    fn exit_code(mut self) -> Result<Option<i32>> {
        until("the command to end", PATIENCE, || self.child.try_wait()?.context("it still runs"))
            .map(|ended| ended.code())
    }
}

/// The processes of the app's containers whose command contains `text`.
fn running(cluster: &Cluster, text: &str) -> Result<usize> {
    let mut count = 0;
    for container in docker::containers(cluster.name(), &["status=running"])? {
        // It may have ended meanwhile.
        let processes = docker::docker(&["top", &container]).unwrap_or_default();
        count += processes.lines().filter(|line| line.contains(text) && !line.contains("pontoon")).count();
    }
    Ok(count)
}

#[test]
fn backup_set_asks_for_the_target_and_its_keys() -> Result<()> {
    if !python_tools_or_skip("backup_set_asks_for_the_target_and_its_keys") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let store = S3::start(folder.path(), "backups")?;
    let mut terminal = OnTerminal::start(&cluster, &["backup", "set"])?;
    for (question, answer) in [
        ("Where should backups go?", "s3://backups/home"),
        ("URL of the store", &store.url()),
        ("Region", ""),
        ("Access key", "a key"),
        ("Secret key of a key", "a secret"),
    ] {
        terminal.shows(question)?;
        terminal.press(&format!("{answer}\r"))?;
    }
    ensure!(terminal.exit_code()? == Some(0));
    let kit = cluster.run(&["backup", "kit"])?.ok()?;
    ensure!(kit.contains("\"a secret\""), "{kit}");
    Ok(())
}

#[test]
fn commands_in_servos_have_our_terminal_and_our_pipes() -> Result<()> {
    if !python_or_skip("commands_in_servos_have_our_terminal_and_our_pipes") {
        return Ok(());
    }
    let mut cluster = Cluster::start(Options::docker())?;
    let folder = tempfile::tempdir()?;
    let files = [("Procfile", "web: python3 -m http.server $PORT\n"), ("requirements.txt", "")];
    let source = app::write(folder.path(), APP, &files)?;
    cluster.run(&["app", "create", APP])?.ok()?;
    cluster.run_in(Some(&source), &["deploy"])?.ok()?;

    // Everything arrives, errors stay apart, and the exit code is kept.
    let data: Vec<u8> = (0..8_000_000_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    std::fs::write(folder.path().join("data"), &data)?;
    for verb in ["exec", "run"] {
        let mut piped = cluster.command(&[verb, "--app", APP, "cat; echo bad >&2; exit 7"])?;
        let output = piped.stdin(File::open(folder.path().join("data"))?).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(7) && errors.contains("bad\n"), "{verb}: {:?} {errors}", output.status);
        ensure!(output.stdout == data, "{verb}: other data came back");
    }

    let mut shell = OnTerminal::start(&cluster, &["run", "--app", APP, "bash"])?;
    shell.shows("$ ")?;
    shell.press("stty size\r")?;
    shell.shows("30 100")?;
    shell.resize("50", "200")?;
    // The keys may overtake the signal.
    shell.press("while stty size | grep -q ^30; do sleep 0.1; done; stty size\r")?;
    shell.shows("50 200")?;
    shell.press("kept=yes; sleep 1111\r")?;
    until("sleep to run", PATIENCE, || ensure_count(&cluster, "sleep 1111", 1))?;
    shell.press("\u{3}")?;
    shell.shows("^C")?;
    until("sleep to end", PATIENCE, || ensure_count(&cluster, "sleep 1111", 0))?;

    // The client has connected to the first controller, and goes on through another one.
    cluster.controllers[0].kill()?;
    shell.shows("trying to reconnect")?;
    shell.press("echo $kept-after\r")?;
    shell.shows("yes-after")?;
    cluster.controllers[0].restart()?;

    // A signal that does not reach the host ends the client.
    let mut stopped = OnTerminal::start(&cluster, &["exec", "--app", APP, "echo begun; sleep 20"])?;
    stopped.shows("begun")?;
    cluster.controllers.iter().try_for_each(|controller| controller.pause())?;
    stopped.signal(Signal::SIGTERM)?;
    let ended = stopped.shows("asked the command to stop");
    cluster.controllers.iter().try_for_each(|controller| controller.resume())?;
    ended?;
    ensure!(stopped.exit_code()? == Some(130));

    shell.press("setsid sleep 2222 &\r")?;
    until("sleep to run", PATIENCE, || ensure_count(&cluster, "sleep 2222", 1))?;
    shell.signal(Signal::SIGHUP)?;
    ensure!(shell.exit_code()? == Some(130));
    until("everything of it to end", PATIENCE, || ensure_count(&cluster, "sleep 2222", 0))
}

fn ensure_count(cluster: &Cluster, text: &str, expected: usize) -> Result<()> {
    let count = running(cluster, text)?;
    ensure!(count == expected, "{count} processes have {text:?}");
    Ok(())
}
