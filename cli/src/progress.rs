//! Progress of a command: a spinner on a terminal, plain lines otherwise. Always on stderr.

use std::io::{self, IsTerminal};
use std::sync::Mutex;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::output;

/// Removes the spinner when dropped.
#[derive(Debug)]
pub struct Progress {
    /// None when stderr is no terminal.
    spinner: Option<ProgressBar>,
    last: Mutex<String>,
}

impl Progress {
    /// A spinner if stderr is a terminal.
    pub fn start() -> Self {
        Self { spinner: io::stderr().is_terminal().then(spinner), last: Mutex::default() }
    }

    /// Shows the current step: as the spinner's text, else as a line if it has changed.
    pub fn now(&self, text: &str) {
        if self.is_new(text) {
            match &self.spinner {
                Some(spinner) => spinner.set_message(output::escaped(text).into_owned()),
                None => output::note(text),
            }
        }
    }

    /// Prints a line that stays. It keeps its colours, as it may be output of a build or an app.
    pub fn line(&self, text: &str) {
        match &self.spinner {
            Some(spinner) => spinner.suspend(|| output::log_note(text)),
            None => output::log_note(text),
        }
    }

    /// Prints a finished step as a line that stays; not again if [`Self::now`] has printed the same line.
    pub fn step(&self, text: &str) {
        let is_new = self.is_new(text);
        if is_new || self.spinner.is_some() {
            self.line(text);
        }
    }

    /// Shows the progress of an upload; only on a terminal.
    pub fn bytes(&self, done: u64, total: u64) {
        if let (Some(spinner), Some(percent)) = (&self.spinner, (done * 100).checked_div(total)) {
            spinner.set_message(format!("uploading {} of {} ({percent}%)", size(done), size(total)));
        }
    }

    fn is_new(&self, text: &str) -> bool {
        let mut last = self.last.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let is_new = *last != text;
        if is_new {
            text.clone_into(&mut last);
        }
        is_new
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(spinner) = &self.spinner {
            spinner.finish_and_clear();
        }
    }
}

fn spinner() -> ProgressBar {
    let spinner = ProgressBar::new_spinner();
    spinner.set_style(ProgressStyle::default_spinner());
    spinner.enable_steady_tick(Duration::from_millis(100));
    spinner
}

/// A number of bytes: `812 B`, `3.4 kB`, `12.0 MB`.
pub fn size(bytes: u64) -> String {
    match bytes {
        n if n < 1_000 => format!("{n} B"),
        n if n < 1_000_000 => format!("{}.{} kB", n / 1_000, n % 1_000 / 100),
        n => format!("{}.{} MB", n / 1_000_000, n % 1_000_000 / 100_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_text_is_not_new() {
        let progress = Progress { spinner: None, last: Mutex::default() };
        assert!(progress.is_new("placing") && !progress.is_new("placing") && progress.is_new("ready"));
    }

    #[test]
    fn sizes_are_short() {
        assert_eq!([size(812), size(3_456), size(12_000_000)], ["812 B", "3.4 kB", "12.0 MB"]);
    }
}
