//! Sends each process SIGTERM once: many apps take a second one as the order to exit without finishing their work.
//!
//! Whether a signal to one of the [`launchers`] reaches the app depends on its version and on the shell in between. So
//! the app gets the signal directly, and the launcher only when nothing is left to forward it to.

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use crate::app::App;
use crate::launchers;
use crate::processes::{self, Process};

#[derive(Debug, Default)]
pub struct Termination {
    /// The processes that have had the signal, or are in `deferred`.
    covered: Vec<Pid>,
    deferred: Vec<Launcher>,
}

#[derive(Debug)]
struct Launcher {
    process: Process,
    /// Its descendants at the time when they got the signal.
    script: Vec<Process>,
}

impl Launcher {
    fn of(process: Process, all: &[Process]) -> Option<Self> {
        let mut children = all.iter().filter(|child| child.parent == process.pid);
        let is_launcher = children.any(|child| launchers::has_launched(process.pid, child.pid));
        is_launcher.then(|| Self { process, script: processes::below(process.pid, all) })
    }
}

impl Termination {
    /// Signals the process group of the app, and those that launchers have made for their scripts.
    pub fn begin(app: &App) -> Self {
        let (mut this, mut groups, mut receivers) = (Self::default(), vec![app.group()], Vec::new());
        let all = processes::descendants();
        for process in &all {
            if this.deferred.iter().any(|launcher| launcher.process.pid == process.parent) {
                groups.push(process.group);
            }
            if groups.contains(&process.group) {
                receivers.extend(this.cover(*process, &all));
            }
        }
        if this.has_deferred() {
            receivers.iter().for_each(|process| process.signal(Signal::SIGTERM));
        } else {
            // This also reaches a process that was forked just now.
            app.signal(Signal::SIGTERM);
        }
        this
    }

    pub fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Signals the launchers whose scripts have exited.
    pub fn signal_launchers(&mut self, all: &[Process]) {
        let is_running = |process: &Process| all.iter().any(|running| running.pid == process.pid);
        self.deferred.retain(|launcher| is_running(&launcher.process));
        for launcher in self.deferred.extract_if(.., |launcher| !launcher.script.iter().any(is_running)) {
            launcher.process.signal(Signal::SIGTERM);
        }
    }

    /// Signals the orphans that have had no signal, with their descendants. The children of a process that is shutting
    /// down are left to it until it exits.
    pub fn signal_orphans(&mut self, all: &[Process]) {
        let (mut parents, mut receivers) = (vec![Pid::this()], Vec::new());
        for process in all {
            if parents.contains(&process.parent) && !self.covered.contains(&process.pid) {
                parents.push(process.pid);
                receivers.extend(self.cover(*process, all));
            }
        }
        receivers.iter().for_each(|process| process.signal(Signal::SIGTERM));
    }

    /// Returns the process if its signal is due now.
    fn cover(&mut self, process: Process, all: &[Process]) -> Option<Process> {
        self.covered.push(process.pid);
        let Some(launcher) = Launcher::of(process, all) else { return Some(process) };
        self.deferred.push(launcher);
        None
    }
}
