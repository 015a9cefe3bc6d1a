//! Events of the Docker engine.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::StreamExt;
use pontoon_model::{ServoId, Timestamp};
use tokio::sync::mpsc;

use crate::runtime::RuntimeEvent;
use crate::runtime::docker::containers::labels;
use crate::runtime::docker::engine::describe;

/// How often to try again after the connection was lost. A restart of Docker takes some seconds.
const RECONNECT: Duration = Duration::from_millis(500);
/// The maximum number of queued events. Further ones wait in the connection.
const QUEUE: usize = 64;
/// After the event for an exit, the list of containers may still show the container as running for about 0.2 s
/// (Docker 20.10). During this time, inspect the container instead, which waits until its state is up to date.
const LIST_LAGS: Duration = Duration::from_secs(5);
const SIGKILL: &str = "9";

/// Servos that have exited recently.
#[derive(Clone, Default)]
pub(in crate::runtime::docker) struct JustEnded(Arc<Mutex<HashMap<ServoId, Instant>>>);

impl JustEnded {
    fn add(&self, servo: ServoId) {
        let mut ended = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        ended.retain(|_, at| at.elapsed() < LIST_LAGS);
        ended.insert(servo, Instant::now());
    }

    /// Whether the list of containers may still show the servo as running.
    pub(in crate::runtime::docker) fn contains(&self, servo: ServoId) -> bool {
        let ended = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        ended.get(&servo).is_some_and(|at| at.elapsed() < LIST_LAGS)
    }
}

/// Sends an event whenever a container that matches `filter` is signalled, exits, is removed or paused. Starts are not
/// reported: the agent started these containers itself, and most events make it list all containers.
pub(in crate::runtime::docker) fn watch(
    engine: Docker,
    mut filter: HashMap<&'static str, Vec<String>>,
    just_ended: JustEnded,
) -> mpsc::Receiver<RuntimeEvent> {
    filter.insert("type", vec!["container".into()]);
    filter.insert("event", ["die", "destroy", "kill", "oom", "pause"].map(String::from).to_vec());
    let (sender, receiver) = mpsc::channel(QUEUE);
    pontoon_kit::spawn(async move {
        while !sender.is_closed() {
            follow(&engine, &filter, &just_ended, &sender).await;
            // If the receiver has gone, the loop ends.
            let _ = sender.send(RuntimeEvent::Disconnected).await;
            tokio::time::sleep(RECONNECT).await;
            // Events may have been missed in the meantime.
            let _ = sender.try_send(RuntimeEvent::Changed);
        }
    });
    receiver
}

/// Forwards events until the connection or the receiver is closed.
async fn follow(
    engine: &Docker,
    filter: &HashMap<&'static str, Vec<String>>,
    just_ended: &JustEnded,
    sender: &mpsc::Sender<RuntimeEvent>,
) {
    // When a container runs out of memory, Docker sends `oom` before `die`.
    let mut out_of_memory = HashSet::new();
    let mut stream = engine.events(Some(EventsOptionsBuilder::default().filters(filter).build()));
    loop {
        let next = tokio::select! {
            next = stream.next() => next,
            () = sender.closed() => return,
        };
        match next {
            Some(Ok(message)) => {
                let event = event(message, &mut out_of_memory);
                if let RuntimeEvent::Ended { servo, .. } = event {
                    just_ended.add(servo);
                }
                if sender.send(event).await.is_err() {
                    return;
                }
            }
            Some(Err(error)) => {
                tracing::warn!(error = describe(&error), "lost the connection to the Docker event stream");
                return;
            }
            None => return,
        }
    }
}

fn event(message: EventMessage, oom_servos: &mut HashSet<ServoId>) -> RuntimeEvent {
    let attributes = message.actor.and_then(|actor| actor.attributes).unwrap_or_default();
    match (message.action.as_deref(), labels::servo(&attributes)) {
        (Some("die"), Some(servo)) => {
            let code = attributes.get("exitCode").and_then(|code| code.parse().ok());
            let nanos = message.time_nano.and_then(|nanos| u64::try_from(nanos).ok()).unwrap_or(u64::MAX);
            let out_of_memory = oom_servos.remove(&servo);
            RuntimeEvent::Ended { servo, code, out_of_memory, at: Timestamp(nanos / 1_000_000) }
        }
        // A stop begins with another signal.
        (Some("kill"), Some(servo)) if attributes.get("signal").is_some_and(|signal| signal != SIGKILL) => {
            RuntimeEvent::Stopping(servo)
        }
        (Some("oom"), Some(servo)) => {
            oom_servos.insert(servo);
            RuntimeEvent::Changed
        }
        _ => RuntimeEvent::Changed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bollard::models::EventActor;

    fn message(action: &str, attributes: &[(&str, &str)]) -> EventMessage {
        let attributes = attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        EventMessage {
            action: Some(action.into()),
            actor: Some(EventActor { id: None, attributes: Some(attributes) }),
            time_nano: Some(5_000_000),
            ..Default::default()
        }
    }

    #[test]
    fn exits_are_reported_with_their_reason() {
        let mut oom_servos = HashSet::new();
        let mut parse = |action: &str, attributes: &[(&str, &str)]| event(message(action, attributes), &mut oom_servos);
        let servo = ("pontoon.servo", "7");
        let ended =
            |out_of_memory| RuntimeEvent::Ended { servo: ServoId(7), code: Some(137), out_of_memory, at: Timestamp(5) };
        assert_eq!(parse("kill", &[servo, ("signal", "15")]), RuntimeEvent::Stopping(ServoId(7)));
        assert_eq!(parse("kill", &[servo, ("signal", "9")]), RuntimeEvent::Changed);
        assert_eq!(parse("start", &[servo]), RuntimeEvent::Changed);
        assert_eq!(parse("die", &[servo, ("exitCode", "137")]), ended(false));
        assert_eq!(parse("oom", &[servo]), RuntimeEvent::Changed);
        assert_eq!(parse("die", &[servo, ("exitCode", "137")]), ended(true));
        assert_eq!(parse("die", &[servo, ("exitCode", "137")]), ended(false));
        assert_eq!(parse("die", &[("exitCode", "0")]), RuntimeEvent::Changed);
    }
}
