//! Sends requests continuously and records the results.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use anyhow::{Context, Result, ensure};

use crate::http;

/// Clients, each on its own thread, that send one request after another.
pub struct Load {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Tally>>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    sent: AtomicU64,
    failovers: AtomicU64,
}

/// Results of the requests.
#[derive(Debug, Default)]
pub struct Tally {
    /// Answered with 200.
    pub ok: u64,
    /// Errors and statuses other than 200, as text.
    pub failures: Vec<String>,
    /// The different bodies, in the order in which they were first seen (at most 50).
    pub bodies: Vec<String>,
}

impl Load {
    /// Sends `GET path` with `Host: host` to every address, each with its own client.
    pub fn start(addresses: &[SocketAddr], host: &str, path: &str) -> Self {
        Self::with(addresses.iter().map(|address| vec![*address]).collect(), host, path)
    }

    /// Like [`Load::start`], but a client tries the next address when one refuses the connection or closes it before
    /// the first byte of an answer, as a browser does for a name with several addresses.
    pub fn start_over(addresses: &[SocketAddr], host: &str, path: &str) -> Self {
        let from = |first: usize| {
            let mut order = addresses.to_vec();
            order.rotate_left(first);
            order
        };
        Self::with((0..addresses.len()).map(from).collect(), host, path)
    }

    fn with(clients: Vec<Vec<SocketAddr>>, host: &str, path: &str) -> Self {
        let shared = Arc::<Shared>::default();
        let threads = clients
            .into_iter()
            .map(|addresses| {
                let (shared, host) = (shared.clone(), host.to_owned());
                let urls: Vec<String> = addresses.iter().map(|address| format!("http://{address}{path}")).collect();
                std::thread::spawn(move || send(&shared, &urls, &host))
            })
            .collect();
        Self { shared, threads }
    }

    /// Number of requests that have succeeded or failed so far.
    pub fn sent(&self) -> u64 {
        self.shared.sent.load(Ordering::Relaxed)
    }

    /// How often a request was sent to another address because one refused it.
    pub fn failovers(&self) -> u64 {
        self.shared.failovers.load(Ordering::Relaxed)
    }

    /// Stops the clients and returns the sum of their results.
    pub fn stop(self) -> Result<Tally> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut sum = Tally::default();
        for thread in self.threads {
            let tally = thread.join().ok().context("a load thread panicked")?;
            sum.ok += tally.ok;
            sum.failures.extend(tally.failures);
            sum.bodies.extend(tally.bodies);
        }
        Ok(sum)
    }

    /// Stops the clients; an error if any request failed, or if there were none.
    pub fn stop_without_failure(self) -> Result<Tally> {
        let tally = self.stop()?;
        ensure!(tally.ok > 0, "no request was sent");
        ensure!(
            tally.failures.is_empty(),
            "{} of {} requests failed, the first: {}",
            tally.failures.len(),
            tally.ok + tally.failures.len() as u64,
            tally.failures[0]
        );
        Ok(tally)
    }
}

fn send(shared: &Shared, urls: &[String], host: &str) -> Tally {
    const BODIES_KEPT: usize = 50;
    let mut tally = Tally::default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let client = http::client();
    let (Ok(runtime), Ok(client)) = (runtime, client) else {
        tally.failures.push("the client does not start".into());
        return tally;
    };
    while !shared.stop.load(Ordering::Relaxed) {
        match runtime.block_on(once(&client, urls, host, &shared.failovers)) {
            Ok((status, body)) if status == 200 => {
                tally.ok += 1;
                if tally.bodies.len() < BODIES_KEPT && !tally.bodies.contains(&body) {
                    tally.bodies.push(body);
                }
            }
            Ok((status, body)) => tally.failures.push(format!("{status}: {}", body.trim())),
            Err(error) => tally.failures.push(format!("{:#}", anyhow::Error::from(error))),
        }
        shared.sent.fetch_add(1, Ordering::Relaxed);
    }
    tally
}

/// Sends one request, to one address after the other until one answers.
async fn once(
    client: &reqwest::Client,
    urls: &[String],
    host: &str,
    failovers: &AtomicU64,
) -> reqwest::Result<(reqwest::StatusCode, String)> {
    let mut left = urls.iter();
    let mut url = left.next().map_or("", String::as_str);
    loop {
        let error = match client.get(url).header("Host", host).send().await {
            // Once an answer has begun, a retry would be another request.
            Ok(answer) => return Ok((answer.status(), answer.text().await?)),
            Err(error) => error,
        };
        // After a timeout the request may have reached a servo, so it is not sent again.
        match left.next() {
            Some(next) if !error.is_timeout() => url = next,
            _ => return Err(error),
        }
        failovers.fetch_add(1, Ordering::Relaxed);
    }
}
