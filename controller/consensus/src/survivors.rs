//! Checks whether the rest of the cluster is still alive, before the data of a stopped controller may start another
//! cluster.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use pontoon_kit::tls::{self, Met};
use pontoon_kit::{Credentials, Role, rpc};
use pontoon_model::ControllerId;
use pontoon_proto::services::PeersClient;
use pontoon_proto::{ReadIndexReply, ReadIndexRequest};
use tokio::time::{Instant, sleep, timeout};

/// Timeout of one request; a leader answers after a round of heartbeats.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// As long as others answer but none leads, an election may be in progress: twice the longest election timeout.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two rounds of requests.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Survivors {
    /// The controller at this address leads, and a majority has just answered it.
    Leads(SocketAddr),
    /// A controller reports that the certificate of the asking one is revoked.
    ShutOut,
    /// The controller at this address answers but refuses the connection or the request, for this reason.
    Refuses(SocketAddr, String),
    /// No controller leads.
    Nobody,
}

/// The answer of one controller.
enum Answer {
    Leads,
    /// It does not lead, or does not know whether it does.
    Follows,
    Refuses(String),
    /// No answer.
    None,
}

/// Asks the controllers at `others`, as the controller `id` with `credentials`.
pub async fn find_survivors(credentials: &Credentials, id: ControllerId, others: &[SocketAddr]) -> Survivors {
    let begun = Instant::now();
    loop {
        let answers = join_all(others.iter().map(|address| ask(credentials, id, *address))).await;
        if credentials.until_revoked().now_or_never().is_some() {
            return Survivors::ShutOut;
        }
        if let Some(at) = answers.iter().position(|answer| matches!(answer, Answer::Leads)) {
            return Survivors::Leads(others[at]);
        }
        let silent = answers.iter().all(|answer| matches!(answer, Answer::None));
        if silent || begun.elapsed() > ELECTION_TIMEOUT {
            let refusal = |(address, answer): (&SocketAddr, Answer)| match answer {
                Answer::Refuses(why) => Some(Survivors::Refuses(*address, why)),
                _ => None,
            };
            return others.iter().zip(answers).find_map(refusal).unwrap_or(Survivors::Nobody);
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn ask(credentials: &Credentials, from: ControllerId, address: SocketAddr) -> Answer {
    match timeout(REQUEST_TIMEOUT, tls::meet(address, Role::Controller, credentials)).await {
        Ok(Ok(Met::Taken)) => {}
        Ok(Ok(Met::Refused(why))) => return Answer::Refuses(why.to_string()),
        Ok(Err(_)) | Err(_) => return Answer::None,
    }
    let Ok(channel) = rpc::channel(address, Role::Controller, credentials) else { return Answer::None };
    match timeout(REQUEST_TIMEOUT, PeersClient::new(channel).read_index(ReadIndexRequest { from })).await {
        Ok(Ok(reply)) => match reply.into_inner() {
            ReadIndexReply::Index(_) => Answer::Leads,
            _ => Answer::Follows,
        },
        // For example a controller of another cluster.
        Ok(Err(status)) => Answer::Refuses(status.message().to_owned()),
        Err(_) => Answer::None,
    }
}
