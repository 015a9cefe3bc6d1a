//! Live requests for people who follow an app. Without readers, a request only checks a flag.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pontoon_model::AppName;
use pontoon_proto::{RequestLine, TailChunk, TailRequest};
use rand::RngExt as _;

/// Most concurrent readers: each costs every request of its app a copy of its line.
const MAX_READERS: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Tails {
    any: AtomicBool,
    all: Mutex<BTreeMap<u64, Tail>>,
}

#[derive(Debug)]
struct Tail {
    request: TailRequest,
    lines: Vec<RequestLine>,
    /// Requests since the last chunk.
    received: u64,
}

impl Tails {
    /// Whether there are any readers.
    pub(crate) fn any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    pub(crate) fn begin(&self, stream: u64, request: TailRequest) {
        let mut all = self.lock();
        if all.len() >= MAX_READERS {
            return tracing::warn!(
                "refused to stream the live requests of {}: the limit of {MAX_READERS} readers is reached",
                request.app
            );
        }
        all.insert(stream, Tail { request, lines: Vec::new(), received: 0 });
        self.any.store(true, Ordering::Relaxed);
    }

    pub(crate) fn end(&self, stream: u64) {
        let mut all = self.lock();
        all.remove(&stream);
        self.any.store(!all.is_empty(), Ordering::Relaxed);
    }

    /// Removes all readers, because the session has ended.
    pub(crate) fn end_all(&self) {
        self.lock().clear();
        self.any.store(false, Ordering::Relaxed);
    }

    /// Offers a request to its readers. If there are more than fit into a chunk, each has the same chance to be
    /// included.
    pub(crate) fn offer(&self, app: &AppName, status: u16, line: impl Fn() -> RequestLine) {
        let mut all = self.lock();
        let wanted = |tail: &&mut Tail| {
            tail.request.app == *app && (tail.request.status_from..=tail.request.status_to).contains(&status)
        };
        for tail in all.values_mut().filter(wanted) {
            tail.received += 1;
            if tail.lines.len() < TailChunk::MOST_LINES {
                tail.lines.push(line());
            } else if let Some(place) = tail.lines.get_mut(rand::rng().random_range(0..tail.received) as usize) {
                *place = line();
            }
        }
    }

    /// The requests since the last call, for each reader.
    pub(crate) fn chunks(&self) -> Vec<TailChunk> {
        let mut all = self.lock();
        let chunk = |(stream, tail): (&u64, &mut Tail)| {
            let mut lines = std::mem::take(&mut tail.lines);
            lines.sort_by_key(|line| line.at);
            let left_out = std::mem::take(&mut tail.received) - lines.len() as u64;
            (left_out > 0 || !lines.is_empty()).then_some(TailChunk {
                stream: *stream,
                balancer: None,
                lines,
                left_out,
            })
        };
        all.iter_mut().filter_map(chunk).collect()
    }

    /// Counts a chunk as omitted that could not be sent.
    pub(crate) fn lost(&self, chunk: &TailChunk) {
        if let Some(tail) = self.lock().get_mut(&chunk.stream) {
            tail.received += chunk.left_out + chunk.lines.len() as u64;
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Tail>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Shared by the access log, which offers requests, and the session, which sends them.
pub(crate) type SharedTails = Arc<Tails>;

#[cfg(test)]
mod tests {
    use pontoon_model::Timestamp;

    use super::*;

    fn line(at: u64) -> RequestLine {
        RequestLine {
            at: Timestamp(at),
            client: String::new(),
            method: String::new(),
            host: String::new(),
            path: String::new(),
            protocol: String::new(),
            status: 200,
            bytes: 0,
            micros: 0,
            servo: None,
            request_id: None,
        }
    }

    #[test]
    fn readers_get_the_requests_they_asked_for_and_the_number_left_out() {
        let tails = Tails::default();
        assert!(!tails.any());
        let app: AppName = "a".parse().unwrap();
        let request = |status_from, status_to| TailRequest { app: app.clone(), status_from, status_to };
        tails.begin(1, request(100, 599));
        tails.begin(2, request(500, 599));
        assert!(tails.any());
        for at in 0..1_000 {
            tails.offer(&app, 200, || line(at));
        }
        tails.offer(&app, 503, || line(7));
        tails.offer(&"b".parse().unwrap(), 500, || line(8));
        let chunks = tails.chunks();
        assert_eq!((chunks[0].lines.len(), chunks[0].left_out), (TailChunk::MOST_LINES, 1_001 - 50));
        assert!(chunks[0].lines.is_sorted_by_key(|line| line.at));
        assert!(chunks[0].lines.iter().any(|line| line.at.0 > 500), "not only the first ones");
        assert_eq!((chunks[1].lines.len(), chunks[1].left_out), (1, 0));
        assert!(tails.chunks().is_empty());
        tails.lost(&chunks[1]);
        assert_eq!(tails.chunks()[0].left_out, 1);
        tails.end(1);
        assert!(tails.any());
        tails.end_all();
        assert!(!tails.any());
    }
}
