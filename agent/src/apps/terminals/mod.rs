//! Terminal sessions on this host. A session outlives the connection to its client for a minute.

mod session;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_model::ServoId;
use pontoon_proto::{TerminalPart, TerminalRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::controllers::Client;
use crate::runtime::{Entry, Runtime};
use session::Connection;

/// Sessions on one host. Each may hold 3 MiB, and a Raspberry Pi runs apps, too.
const MOST: usize = 32;
/// How long a client may take to come back after its connection was lost.
const PATIENCE: Duration = Duration::from_secs(60);
/// Parts for the controller that are not sent yet.
const QUEUE: usize = 4;

/// Begins and continues sessions. Clones share them.
#[derive(Clone)]
pub(crate) struct Terminals {
    runtime: Arc<dyn Runtime>,
    sessions: Sessions,
}

/// By their secret ids.
#[derive(Clone, Default)]
struct Sessions(Arc<Mutex<HashMap<u128, Known>>>);

struct Known {
    servo: ServoId,
    connections: mpsc::Sender<Connection>,
}

impl Sessions {
    fn lock(&self) -> MutexGuard<'_, HashMap<u128, Known>> {
        // Plain data: a panic elsewhere leaves it usable.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The session that a request continues; `None` if it begins one, which is registered with `connections`.
    fn find_or_add(
        &self,
        request: &TerminalRequest,
        connections: &mpsc::Sender<Connection>,
    ) -> Result<Option<mpsc::Sender<Connection>>, String> {
        let mut sessions = self.lock();
        match sessions.get(&request.session) {
            Some(known) if known.servo == request.servo => Ok(Some(known.connections.clone())),
            None if !request.resumes && sessions.len() < MOST => {
                let (servo, connections) = (request.servo, connections.clone());
                sessions.insert(request.session, Known { servo, connections });
                Ok(None)
            }
            None if !request.resumes => Err(format!(
                "host {} has {MOST} terminal sessions, which is the limit; close one and try again",
                request.host
            )),
            _ => Err(format!(
                "the session was closed: the connection was lost for more than {} s, or Pontoon was restarted on host {}",
                PATIENCE.as_secs(),
                request.host
            )),
        }
    }
}

/// Forgets a session when it has ended.
struct Registered {
    sessions: Sessions,
    id: u128,
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.sessions.lock().remove(&self.id);
    }
}

impl Terminals {
    pub(crate) fn new(runtime: Arc<dyn Runtime>) -> Self {
        Self { runtime, sessions: Sessions::default() }
    }

    /// Calls the controller that has asked for a session, and begins or continues it over this call.
    pub(crate) async fn connect(self, mut client: Client, stream: u64, request: TerminalRequest) {
        let (to_client, parts) = mpsc::channel(QUEUE);
        // Cannot fail: the queue is new.
        let _ = to_client.try_send(TerminalPart::Begin { stream });
        let from_client = match client.terminal(ReceiverStream::new(parts)).await {
            Ok(answer) => answer.into_inner(),
            Err(status) => {
                tracing::debug!(why = status.message(), "the client of a terminal session has disconnected");
                return;
            }
        };
        let connection = Connection { to_client, from_client: Box::pin(from_client) };
        let (connections, accepted) = mpsc::channel(1);
        let (connection, refused) = match self.sessions.find_or_add(&request, &connections) {
            Ok(Some(known)) => match known.send(connection).await {
                Ok(()) => return,
                Err(unsent) => (unsent.0, "the session was just closed".to_owned()),
            },
            Ok(None) => {
                let _registered = Registered { sessions: self.sessions.clone(), id: request.session };
                let TerminalRequest { servo, command, terminal, ends_servo, .. } = request;
                match self.runtime.enter(Entry { servo, command, terminal, ends_servo }).await {
                    Ok(entered) => {
                        tracing::debug!(%servo, "a terminal session was opened");
                        // If the client has already connected again, that connection counts.
                        let _ = connections.try_send(connection);
                        session::run(entered, accepted, PATIENCE).await;
                        tracing::debug!(%servo, "a terminal session was closed");
                        return;
                    }
                    Err(error) => (connection, error.to_string()),
                }
            }
            Err(why) => (connection, why),
        };
        connection.refuse(refused).await;
    }
}
