//! Turns BuildKit's progress into lines.

use std::collections::{BTreeMap, BTreeSet};

use super::messages::{Log, Status};
use crate::host::lines::MAX_LINE;

/// A step is named by its digest.
#[derive(Default)]
pub(super) struct Progress {
    announced: BTreeSet<String>,
    /// The beginning of the last line of each step.
    unfinished: BTreeMap<String, Vec<u8>>,
}

impl Progress {
    /// Returns the names of the steps that have started, and the lines that are complete.
    pub(super) fn read(&mut self, status: Status) -> Vec<String> {
        let mut lines = Vec::new();
        for step in status.steps {
            let is_shown = !step.name.starts_with("[internal]") && step.name != "copy /context /";
            if is_shown && step.started.is_some() && self.announced.insert(step.digest) {
                lines.push(if step.is_cached { format!("{} (cached)", step.name) } else { step.name });
            }
        }
        for Log { step, text: more } in status.logs {
            let text = self.unfinished.entry(step).or_default();
            text.extend(more);
            let complete = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
            let end = if text.len() - complete > MAX_LINE { text.len() } else { complete };
            lines.extend(String::from_utf8_lossy(text.drain(..end).as_slice()).lines().map(str::to_owned));
        }
        lines
    }

    /// The lines that never got their end.
    pub(super) fn finish(self) -> impl Iterator<Item = String> {
        let rests = self.unfinished.into_values().filter(|rest| !rest.is_empty());
        rests.map(|rest| String::from_utf8_lossy(&rest).into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::docker::builds::buildkit::messages::Step;

    #[test]
    fn steps_are_announced_once_and_the_lines_of_parallel_steps_stay_whole() {
        let mut progress = Progress::default();
        let mut read = |started, logs: &[(&str, &str)]| {
            let steps = vec![Step { digest: "a".into(), name: "[1/2] RUN make".into(), is_cached: false, started }];
            let logs = logs.iter().map(|(step, text)| Log { step: (*step).into(), text: (*text).into() }).collect();
            progress.read(Status { steps, logs })
        };
        assert!(read(None, &[]).is_empty());
        assert_eq!(read(Some(()), &[("a", "one\ntw")]), ["[1/2] RUN make", "one"]);
        assert_eq!(read(Some(()), &[("b", "other\ncut"), ("a", "o\n")]), ["other", "two"]);
        assert_eq!(progress.finish().collect::<Vec<_>>(), ["cut"]);
    }
}
