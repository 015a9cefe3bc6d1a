//! Asks a database whether it has tables. That happens only when somebody wants to know, so idle apps cost nothing.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use pontoon_core::State;
use pontoon_model::{AppName, DeploymentId, ServiceSettings, ServoId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::terminals::Terminals;

/// Each prints the number of tables. The command `connect` of a service would also change owners and settings.
const POSTGRES: &str = ". ./postgres.sh && psql --no-psqlrc --no-align --tuples-only --dbname app \
                        --command 'SELECT count(*) FROM pg_stat_user_tables'";
const MARIADB: &str = ". ./mariadb.sh && \
                       echo \"SELECT count(*) FROM information_schema.tables WHERE table_schema = 'app'\" | sql";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits for a new answer. After that it gets the previous one.
const WAIT: Duration = Duration::from_millis(400);
/// Somebody who is told of an empty database soon runs the migrations. A failed count is repeated as soon.
const EMPTY_VALID_FOR: Duration = Duration::from_secs(5);
const VALID_FOR: Duration = Duration::from_mins(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    Pending,
    Empty,
    HasTables,
    /// Its kind has no tables, or it has not answered.
    Unknown,
}

struct Answer {
    asked_at: Instant,
    content: watch::Receiver<Content>,
}

/// By the database's servo, and the deployment of the app that uses it, whose release command may create tables.
#[derive(Default)]
pub(crate) struct EmptyDatabases(Mutex<BTreeMap<(ServoId, DeploymentId), Answer>>);

impl EmptyDatabases {
    pub(crate) async fn content(
        &self,
        terminals: &Terminals,
        state: &State,
        service: &AppName,
        of: DeploymentId,
    ) -> Content {
        let Some(mut content) = self.ask(terminals, state, service, of) else { return Content::Unknown };
        // It closes with the answer.
        let _ = timeout(WAIT, content.wait_for(|_| false)).await;
        *content.borrow()
    }

    fn ask(
        &self,
        terminals: &Terminals,
        state: &State,
        service: &AppName,
        of: DeploymentId,
    ) -> Option<watch::Receiver<Content>> {
        let script = match state.service(service)?.kind.as_str() {
            ServiceSettings::POSTGRES => POSTGRES,
            "mariadb" => MARIADB,
            _ => return None,
        };
        let servo = state.servos_of(service).find(|servo| state.is_live(servo) && servo.status.is_up())?.clone();
        let mut answers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        answers.retain(|_, answer| answer.asked_at.elapsed() < VALID_FOR);
        let mut before = Content::Pending;
        if let Some(Answer { asked_at, content }) = answers.get(&(servo.id, of)) {
            before = *content.borrow();
            let is_running = content.has_changed().is_ok();
            if is_running || before == Content::HasTables || asked_at.elapsed() < EMPTY_VALID_FOR {
                return Some(content.clone());
            }
        }
        let ((answer, content), terminals) = (watch::channel(before), terminals.clone());
        answers.insert((servo.id, of), Answer { asked_at: Instant::now(), content: content.clone() });
        pontoon_kit::spawn(async move {
            let command = format!("bash -c {}", pontoon_kit::shell::quoted(script));
            let printed = terminals.run(&servo, &command, COMMAND_TIMEOUT).await.unwrap_or_default();
            answer.send_replace(match String::from_utf8_lossy(&printed.output).trim().parse::<u64>() {
                Ok(0) => Content::Empty,
                Ok(_) => Content::HasTables,
                Err(_) => Content::Unknown,
            });
        });
        Some(content)
    }
}
