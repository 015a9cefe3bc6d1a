//! `pontoon autoscale`: autoscaling rules, including scale to zero.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::scaling::autoscale::{Autoscale, Forecast};
use pontoon_model::{AutoscaleRules, CollectMap, ForecastMode, ProcessName};

use crate::args::{AppArg, parse_duration};
use crate::error::Usage;
use crate::output::{self, age, pairs, short, table};
use crate::session::{Session, app_of};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Set the autoscaling rules of a process type
    Set(SetArgs),
    /// Show the rules, the current load, why the app is or is not being scaled, and the forecast
    Show {
        #[command(flatten)]
        app: AppArg,
    },
    /// Show past scaling decisions and their reasons
    Logs {
        #[command(flatten)]
        app: AppArg,
    },
    /// Report custom metrics such as queue=120, for rules with --metric
    Report(ReportArgs),
    /// Turn autoscaling off; the app keeps its current number of servos
    Off {
        #[command(flatten)]
        app: AppArg,
    },
}

/// Arguments of `autoscale set`.
#[derive(Debug, Args)]
#[command(
    after_help = "Targets are per servo, and the target that needs the most servos wins. The app scales up after one \
        minute, and down after five. \
                  pontoon.toml takes the same rules in [autoscale.web]."
)]
pub struct SetArgs {
    #[command(flatten)]
    pub app: AppArg,
    /// Process type
    #[arg(long, default_value = "web")]
    pub process: ProcessName,
    /// Minimum number of servos
    #[arg(long, default_value_t = 1)]
    pub min: u32,
    /// Maximum number of servos
    #[arg(long)]
    pub max: u32,
    /// Target number of in-flight requests per servo
    #[arg(long, value_name = "N")]
    pub requests: Option<u32>,
    /// Target CPU usage, in percent of the servo's CPU
    #[arg(long, value_name = "PERCENT")]
    pub cpu: Option<u32>,
    /// Target memory usage, in percent of the servo's memory
    #[arg(long, value_name = "PERCENT")]
    pub memory: Option<u32>,
    /// Target p95 time to first byte, in milliseconds; scales up only while the load grows
    #[arg(long, value_name = "MS")]
    pub response: Option<u32>,
    /// Target per servo for a custom metric, e.g. queue=100; can be repeated
    #[arg(long = "metric", value_name = "NAME=N", value_parser = named)]
    pub metrics: Vec<(String, u64)>,
    /// Command that prints a custom metric, e.g. "queue=python queue_length.py"; runs in a servo every minute; can be
    /// repeated
    #[arg(long = "command", value_name = "NAME=COMMAND", value_parser = command)]
    pub commands: Vec<(String, String)>,
    /// Scheduled minimum number of servos, e.g. "mon-fri 07:00-19:00=6"; can be repeated
    #[arg(long = "at-least", value_name = "TIMES=N", value_parser = named)]
    pub at_least: Vec<(String, u64)>,
    /// Time zone of --at-least, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    pub timezone: Option<String>,
    /// Scale to zero after this long without a request, e.g. 15m; the next request waits for a servo to start
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub sleep_after: Option<Duration>,
    /// Predictive scaling: start servos ahead of the load, based on the last weeks
    #[arg(long)]
    pub forecast: bool,
}

/// Arguments of `autoscale report`.
#[derive(Debug, Args)]
pub struct ReportArgs {
    #[command(flatten)]
    pub app: AppArg,
    /// Metrics and their current values
    #[arg(value_name = "NAME=N", value_parser = named, required = true)]
    pub values: Vec<(String, u64)>,
}

fn named(text: &str) -> Result<(String, u64), String> {
    let (name, number) = text.rsplit_once('=').ok_or_else(|| format!("{text:?} is not NAME=NUMBER"))?;
    let number = number.trim().parse().map_err(|_| format!("{number:?} is not a whole number"))?;
    Ok((name.trim().to_owned(), number))
}

fn command(text: &str) -> Result<(String, String), String> {
    let (name, command) = text.split_once('=').ok_or_else(|| format!("{text:?} is not NAME=COMMAND"))?;
    Ok((name.trim().to_owned(), command.trim().to_owned()))
}

impl SetArgs {
    fn rules(self) -> Result<AutoscaleRules, Usage> {
        let count = |(times, count): (String, u64)| Some((times, u32::try_from(count).ok()?));
        let at_least = self.at_least.into_iter().map(count).collect::<Option<_>>();
        let rules = AutoscaleRules {
            min: self.min,
            max: self.max,
            requests: self.requests,
            cpu: self.cpu,
            memory: self.memory,
            response_ms: self.response,
            metrics: self.metrics.into_iter().collect(),
            commands: self.commands.into_iter().collect(),
            at_least: at_least.ok_or_else(|| Usage("the number of servos in --at-least is too large".into()))?,
            timezone: self.timezone,
            forecast: if self.forecast { ForecastMode::On } else { ForecastMode::Watch },
            sleep_after_s: self.sleep_after.map(|after| u32::try_from(after.as_secs()).unwrap_or(u32::MAX)),
        };
        rules.check().map_err(|why| Usage(format!("{} {why}", self.process)))?;
        Ok(rules)
    }
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::Set(args) => {
            let (app, process) = (app_of(&args.app)?, args.process.clone());
            let new = args.rules()?;
            let mut rules = client.send(call::show_autoscale(&app)).await?.rules;
            rules.insert(process.clone(), new);
            let changed = client.send(call::set_autoscale(&app, &rules)).await?;
            output::print(format, &changed, |_| {
                format!(
                    "autoscaling is on for {process} of {app}; `pontoon autoscale logs --app {app}` shows each change"
                )
            })?;
        }
        Verb::Show { app } => {
            output::print(format, &client.send(call::show_autoscale(&app_of(&app)?)).await?, show)?;
        }
        Verb::Logs { app } => {
            let decisions = client.send(call::show_autoscale(&app_of(&app)?)).await?.decisions;
            output::print(format, &decisions, |all| {
                let row = |one: &pontoon_model::ScaleDecision| {
                    let change = format!("{} → {}", one.from, one.to);
                    [format!("{} ago", age(one.at.0)), one.process.to_string(), change, one.text.clone()]
                };
                table(["WHEN", "PROCESS", "SERVOS", "WHY"], all.iter().map(row))
            })?;
        }
        Verb::Report(ReportArgs { app, values }) => {
            let values: BTreeMap<String, u64> = values.into_iter().collect_map();
            let changed = client.send(call::report_metrics(&app_of(&app)?, &values)).await?;
            output::print(format, &changed, |_| {
                format!("reported {}", output::counted(values.len() as u64, "metric"))
            })?;
        }
        Verb::Off { app } => {
            let app = app_of(&app)?;
            let changed = client.send(call::set_autoscale(&app, &BTreeMap::new())).await?;
            output::print(format, &changed, |_| {
                format!("autoscaling is off; {app} keeps its current number of servos")
            })?;
        }
    }
    Ok(())
}

fn show(all: &Autoscale) -> String {
    if all.rules.is_empty() {
        return "autoscaling is off; `pontoon autoscale set` turns it on".to_owned();
    }
    let mut lines: Vec<(&str, String)> = Vec::new();
    for (process, rules) in &all.rules {
        lines.push((process.as_str(), words(rules)));
        if let Some(status) = all.status.get(process) {
            lines.extend([("  load", status.load.to_string()), ("  servos", status.summary())]);
        }
    }
    let reported =
        all.metrics.iter().map(|(name, one)| (name.as_str(), format!("{}, {} ago", one.value, age(one.at.0))));
    lines.extend(reported);
    lines.extend(all.forecast.iter().map(|forecast| ("forecast", forecast_words(forecast))));
    pairs(lines)
}

fn words(rules: &AutoscaleRules) -> String {
    let mut text = format!("{} to {} servos", rules.min, rules.max);
    let targets = [
        rules.requests.map(|target| format!("{target} requests in flight")),
        rules.cpu.map(|target| format!("{target} % of CPU")),
        rules.memory.map(|target| format!("{target} % of memory")),
        rules.response_ms.map(|target| format!("p95 response time of {target} ms")),
    ];
    let metrics = rules.metrics.iter().map(|(name, target)| format!("{name} of {target}"));
    let sleeps = rules
        .sleep_after_s
        .map(|seconds| format!("scale to zero after {} without a request", short(Duration::from_secs(seconds.into()))));
    let times = rules.at_least.iter().map(|(times, count)| format!("at least {count} {times}"));
    for part in targets.into_iter().flatten().chain(metrics).chain(times).chain(sleeps) {
        text += "; ";
        text += &part;
    }
    text
}

fn forecast_words(forecast: &Forecast) -> String {
    let most = forecast.hours.iter().skip(24).filter_map(|hour| hour.expected).fold(0.0, f64::max);
    let percent = |part: Option<f64>| part.map_or("unknown".to_owned(), |part| format!("{:.0} %", part * 100.0));
    format!(
        "up to {most:.1} servos in the next two days; {}; forecast error {} (repeating last week: {})",
        if forecast.acts { "used for scaling" } else { "not used for scaling" },
        percent(forecast.error),
        percent(forecast.error_of_last_week)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_have_signs_and_numbers_are_whole() {
        assert_eq!(named("mon-fri 07:00-19:00=6"), Ok(("mon-fri 07:00-19:00".into(), 6)));
        assert!(named("queue").is_err() && named("queue=1.5").is_err());
        assert_eq!(command("queue=wc -l <a=b"), Ok(("queue".into(), "wc -l <a=b".into())));
    }
}
