//! Runs the commands that print the metrics of apps, while this controller leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_consensus::{Proposer, StateFeed};
use pontoon_core::command::{ReportMetric, ScaleByRules};
use pontoon_core::{Command, State};
use pontoon_model::{AppName, ProcessName, Servo};
use tokio::time::sleep;

use super::task::ready;
use crate::leader::{LeaderTask, Term};
use crate::sessions::{Printed, Terminals};

const RUN_EVERY: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) struct MetricCommands {
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    pub(crate) terminals: Terminals,
}

/// A command, and the servo that runs it.
struct Due {
    app: AppName,
    process: ProcessName,
    metric: String,
    command: String,
    servo: Arc<Servo>,
}

impl LeaderTask for MetricCommands {
    const NAME: &'static str = "metric commands";

    async fn lead(&mut self, _: &Term) {
        loop {
            sleep(RUN_EVERY).await;
            join_all(due(&self.feed.snapshot()).map(|due| self.report(due))).await;
        }
    }
}

impl MetricCommands {
    async fn report(&self, due: Due) {
        let Due { app, process, metric, command, servo } = due;
        let measured = match self.terminals.run(&servo, &command, PATIENCE).await {
            Ok(printed) => number(&printed),
            Err(error) => Err(error.to_string()),
        };
        let command: Command = match measured {
            Ok(value) => ReportMetric { app, values: BTreeMap::from([(metric, value)]) }.into(),
            Err(error) => {
                let why = format!("{metric} is unknown, because its command failed: {error}");
                let to = self.feed.look(|state| state.app(&app).map(|row| row.scale_of(&process).count.total()));
                ScaleByRules { app, process, to: to.unwrap_or_default(), why }.into()
            }
        };
        if let Err(error) = self.proposer.propose(command).await {
            tracing::debug!(%error, "could not record a metric; trying again");
        }
    }
}

/// Apps without a servo are asleep, and need no metric.
fn due(state: &State) -> impl Iterator<Item = Due> {
    state.autoscale().flat_map(move |row| {
        row.rules.iter().flat_map(move |(process, rules)| {
            let servo = state.app(&row.app).and_then(|app| ready(state, app, process).next()).cloned();
            let commands = rules.commands.iter();
            commands.filter_map(move |(metric, command)| {
                let (app, process) = (row.app.clone(), process.clone());
                Some(Due { app, process, metric: metric.clone(), command: command.clone(), servo: servo.clone()? })
            })
        })
    })
}

/// The first line is a number. Parts of one count as a whole.
fn number(printed: &Printed) -> Result<u64, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().chars().take(200).collect::<String>();
    if printed.code != 0 {
        return Err(format!("it exited with code {}: {}", printed.code, text(&printed.errors)));
    }
    let output = text(&printed.output);
    let line = output.lines().next().unwrap_or_default();
    let value: Option<f64> = line.trim().parse().ok();
    let value = value.filter(|value| (0.0..=u64::MAX as f64).contains(value));
    value
        .map(|value| value.ceil() as u64)
        .ok_or_else(|| format!("it printed {line:?}, which is not a non-negative number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_is_the_number() {
        let printed =
            |output: &str, code: u8| Printed { output: output.into(), errors: b"no such queue\n".into(), code };
        assert_eq!(number(&printed("120\n", 0)), Ok(120));
        assert_eq!(number(&printed(" 1.5 \r\nmore", 0)), Ok(2));
        for output in ["", "many", "-1", "NaN"] {
            assert!(number(&printed(output, 0)).is_err(), "{output}");
        }
        assert_eq!(number(&printed("1", 3)).unwrap_err(), "it exited with code 3: no such queue");
    }
}
