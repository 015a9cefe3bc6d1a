//! What happened when, in a file and on standard error.

use std::fmt::Arguments;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use pontoon_kit::clock::unix_millis;

pub(crate) struct Timeline {
    file: File,
    begun: Instant,
}

impl Timeline {
    pub(crate) fn create(path: &Path) -> Result<Self> {
        let file = File::create(path).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Self { file, begun: Instant::now() })
    }

    /// Each line has the time in UTC, as the logs do, and the machine's load, which explains many a timeout.
    pub(crate) fn note(&self, what: Arguments<'_>) {
        let (now, elapsed) = (unix_millis() / 1000, self.begun.elapsed().as_secs());
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load = load.split(['.', ' ']).next().unwrap_or_default();
        let line = format!(
            "{:02}:{:02}:{:02} {elapsed:4} s load {load:>2}  {what}\n",
            now / 3600 % 24,
            now / 60 % 60,
            now % 60
        );
        eprint!("{line}");
        // Standard error has it in any case.
        let _ = (&self.file).write_all(line.as_bytes());
    }
}
