//! `pontoon maintenance-window`: when apps get renewed base images and automatic image updates.

use clap::Subcommand;
use pontoon_api::call;
use pontoon_api::machines::hosts::MaintenanceWindow;
use pontoon_kit::clock;
use pontoon_model::Maintenance;

use crate::output;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the maintenance window
    Show,
    /// Set when the window begins; it is open for two hours
    Set {
        /// As in crontab, e.g. "0 4 * * sun"
        schedule: String,
        /// Time zone of the schedule, e.g. Europe/Berlin [default: as before, at first UTC]
        #[arg(long, value_name = "ZONE")]
        timezone: Option<String>,
    },
    /// Update no image automatically, and restart no app for a renewed base image
    Off,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let wanted = match verb {
        Verb::Show => None,
        Verb::Set { schedule, timezone } => {
            let before = session.client.send(call::show_maintenance()).await?.timezone;
            Some(Maintenance { schedule: Some(schedule), timezone: timezone.or(before) })
        }
        Verb::Off => Some(Maintenance { schedule: None, timezone: None }),
    };
    if let Some(wanted) = wanted {
        session.client.send(call::set_maintenance(&wanted)).await?;
    }
    Ok(output::print(session.format, &session.client.send(call::show_maintenance()).await?, show)?)
}

pub(crate) fn show(MaintenanceWindow { schedule, timezone, is_open, next }: &MaintenanceWindow) -> String {
    let Some(schedule) = schedule else {
        return "the maintenance window is off: no image is updated automatically, and apps get a renewed base image only with their next deploy or restart; `pontoon maintenance-window set` turns it on"
            .to_owned();
    };
    let when = match next.filter(|_| !is_open) {
        Some(next) => format!("the next one begins at {}", clock::rfc3339(next / 1000)),
        None => "it is open now".to_owned(),
    };
    let zone = timezone.as_deref().unwrap_or("UTC");
    format!("the maintenance window is open for two hours from \"{schedule}\" ({zone}); {when}")
}
