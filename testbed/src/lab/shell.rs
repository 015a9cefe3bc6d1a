//! Root's shell on a machine. It prints each script with the lab's age, so a test's output shows where time goes.

use std::fmt::Display;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{Machines, Site, images};
use crate::cluster::{Output, output_of};
use crate::docker::docker;
use crate::until;

/// The longest that a script may run: a rescue of a gigabyte.
const SCRIPT_SECONDS: &str = "900";
/// The exit code of `timeout`.
const TIMED_OUT: i32 = 124;
/// Enough for a failover or a reboot on a busy machine.
const PATIENCE: Duration = Duration::from_secs(180);

/// Scripts run in `sh -e`. So `! COMMAND` fails a script only as its last command.
#[derive(Clone, Copy)]
pub struct Shell<'a> {
    machines: &'a Machines,
    site: Site,
}

impl Machines {
    pub fn shell(&self, site: Site) -> Shell<'_> {
        Shell { machines: self, site }
    }
}

impl Shell<'_> {
    /// Runs a script that must succeed.
    pub fn ok(self, script: impl Display) -> Result<()> {
        self.output(script).map(drop)
    }

    /// The standard output of a script that must succeed, without the spaces around it.
    pub fn output(self, script: impl Display) -> Result<String> {
        self.check(script, |output| Ok(output.ok()?.trim().to_owned()))
    }

    /// The script must succeed, and this must be its [`Shell::output`].
    pub fn prints(self, script: impl Display, expected: &str) -> Result<()> {
        self.check(script, |output| {
            let printed = output.ok()?;
            ensure!(printed.trim() == expected, "it prints {printed:?} instead of {expected:?}");
            Ok(())
        })
    }

    /// The script must succeed, and say all of `sentences`. Returns its standard output and error.
    pub fn says(self, script: impl Display, sentences: &[&str]) -> Result<String> {
        self.check(script, |output| {
            let said = format!("{}{}", output.stdout, output.stderr);
            output.ok()?;
            for sentence in sentences {
                ensure!(said.contains(sentence), "it does not say {sentence:?}:\n{said}");
            }
            Ok(said)
        })
    }

    /// The script must fail, and say `sentence`.
    pub fn refuses(self, script: impl Display, sentence: &str) -> Result<()> {
        self.check(script, |Output { code, stdout, stderr }| {
            let said = stdout + &stderr;
            ensure!(code != 0 && code != TIMED_OUT, "it is not refused, and exits with {code}:\n{said}");
            ensure!(said.contains(sentence), "its refusal does not say {sentence:?}:\n{said}");
            Ok(())
        })
    }

    /// Repeats a script until it succeeds.
    pub fn until(self, script: impl Display) -> Result<()> {
        self.announce(&format!("until {script}"));
        until(&format!("`{script}` on {}", self.site), PATIENCE, || self.run(&script)?.ok().map(drop))
    }

    /// Runs a script again and again during `action`, and at least once. It must succeed each time.
    pub fn repeats_during(self, script: impl Display, action: impl FnOnce() -> Result<()>) -> Result<()> {
        let repeated = format!("until {script} >/dev/null || exit; [ -e /run/stop ]; do :; done; rm /run/stop");
        thread::scope(|scope| {
            let repeating = scope.spawn(|| self.ok(repeated));
            let done = action();
            self.ok("touch /run/stop")?;
            done.and(repeating.join().expect("no panic"))
        })
    }

    pub fn read(self, path: &str) -> Result<String> {
        self.machines.on(self.site, &format!("cat {path}"))
    }

    pub fn write(self, path: &str, text: &str) -> Result<()> {
        self.machines.write(self.site, path, text)
    }

    /// Copies a file or folder to the machine. A relative path is one in the repository.
    pub fn copy(self, from: impl AsRef<Path>, to: &str) -> Result<()> {
        let from = images::in_repository(&from.as_ref().to_string_lossy());
        docker(&["cp", &from.to_string_lossy(), &format!("{}:{to}", self.machines.container(self.site))]).map(drop)
    }

    fn check<T>(self, script: impl Display, check: impl Fn(Output) -> Result<T>) -> Result<T> {
        self.announce(&script);
        check(self.run(&script)?).with_context(|| format!("`{script}` on {}", self.site))
    }

    fn announce(self, script: &dyn Display) {
        eprintln!("{:4} s  {}# {script}", self.machines.begun.elapsed().as_secs(), self.site);
    }

    fn run(self, script: &dyn Display) -> Result<Output> {
        let shell = ["timeout", "--kill-after=10", SCRIPT_SECONDS, "sh", "-ec", &script.to_string()];
        output_of(Command::new("docker").args(["exec", &self.machines.container(self.site)]).args(shell))
    }
}
