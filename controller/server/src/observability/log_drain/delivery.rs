//! Delivers one batch, so that neither its size nor a single line can block a drain.

use pontoon_model::Timestamp;

use super::Line;
use super::queue::Queue;
use super::send::{SendError, Sender};

/// The lines of a batch that the server has not taken yet.
pub(super) struct Delivery {
    /// What is sent in one request each; the last one first.
    parts: Vec<Vec<Line>>,
}

impl Delivery {
    pub(super) fn new(batch: Vec<Line>) -> Self {
        Self { parts: vec![batch] }
    }

    /// Sends the remaining lines in their order. After an error, call it again later.
    ///
    /// A line that the server refuses is dropped only if it takes a notice in its place. Otherwise it refuses everything,
    /// for example because of a wrong token, and the line waits.
    pub(super) async fn resume(&mut self, sender: &mut Sender, queue: &Queue, now: Timestamp) -> Result<(), SendError> {
        while let Some(part) = self.parts.last_mut() {
            match (sender.send(part).await, part.as_slice()) {
                (Ok(()), _) => {}
                (Err(SendError::Refused(status)), [line]) => {
                    let why = format!("the log drain answered {status}");
                    let notice = format!("a line of {} bytes is missing here: {why}", line.text.len());
                    // Some servers refuse a line for its age.
                    sender.send(&[Line { at: now, ..line.clone().replaced_by_notice(&notice) }]).await?;
                    queue.count_lost(why);
                }
                (Err(error), [_]) => return Err(error),
                (Err(error), _) => {
                    // After any error: some servers close the connection when a request is too large.
                    let first = part.drain(..part.len() / 2).collect();
                    self.parts.push(first);
                    match error {
                        SendError::Refused(_) => continue,
                        SendError::Stalled | SendError::Failed(_) => return Err(error),
                    }
                }
            }
            self.parts.pop();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::Router;
    use http::{HeaderMap, StatusCode};
    use serde_json::Value;
    use tokio::net::TcpListener;

    use super::*;
    use crate::sealing::WithToken;

    /// A log server that wants the token `right`, takes 2,000 bytes at once, and refuses the word `poison`.
    struct Server {
        url: String,
        messages: Arc<Mutex<Vec<String>>>,
    }

    impl Server {
        async fn start() -> Self {
            let messages = Arc::<Mutex<Vec<String>>>::default();
            let taken = messages.clone();
            let answer = async move |headers: HeaderMap, body: String| match headers.get("authorization") {
                None => StatusCode::SERVICE_UNAVAILABLE,
                Some(token) if token != "Bearer right" => StatusCode::FORBIDDEN,
                _ if body.len() > 2000 => StatusCode::PAYLOAD_TOO_LARGE,
                _ if body.contains("poison") => StatusCode::BAD_REQUEST,
                _ => {
                    let lines = body.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
                    taken.lock().unwrap().extend(lines.map(|line| line["message"].as_str().unwrap().to_owned()));
                    StatusCode::ACCEPTED
                }
            };
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            pontoon_kit::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
            Self { url, messages }
        }

        fn sender(&self, token: Option<&str>) -> Sender {
            Sender::new(&WithToken { secret: self.url.clone(), token: token.map(Into::into) }).unwrap()
        }
    }

    fn delivery(texts: &[String]) -> Delivery {
        let line = |text: &String| {
            let (app, text) = ("shop".parse().unwrap(), text.clone());
            Line { at: Timestamp(1), host: "h".into(), app, source: "web.s1".into(), stderr: false, text }
        };
        Delivery::new(texts.iter().map(line).collect())
    }

    fn numbers() -> Vec<String> {
        (0..100).map(|number| number.to_string()).collect()
    }

    #[tokio::test]
    async fn a_large_batch_is_split_and_only_refused_lines_are_dropped() {
        let (server, queue, mut texts) = (Server::start().await, Queue::default(), numbers());
        (texts[7], texts[60]) = ("x".repeat(3000), "poison".into());
        delivery(&texts).resume(&mut server.sender(Some("right")), &queue, Timestamp(2)).await.unwrap();
        texts[7] =
            "[pontoon] a line of 3000 bytes is missing here: the log drain answered 413 Payload Too Large".into();
        texts[60] = "[pontoon] a line of 6 bytes is missing here: the log drain answered 400 Bad Request".into();
        assert_eq!(*server.messages.lock().unwrap(), texts);
        assert_eq!(queue.take_dropped(), 2);
        assert_eq!(queue.recent_loss().unwrap(), "lines were dropped because the log drain answered 400 Bad Request");
    }

    #[tokio::test]
    async fn nothing_is_dropped_while_the_server_takes_nothing() {
        let (server, queue, mut delivery) = (Server::start().await, Queue::default(), delivery(&numbers()));
        for (token, status) in [(None, "503"), (Some("wrong"), "403"), (Some("wrong"), "403"), (None, "503")] {
            let error = delivery.resume(&mut server.sender(token), &queue, Timestamp(2)).await.unwrap_err();
            assert!(error.to_string().contains(status), "{error}");
        }
        delivery.resume(&mut server.sender(Some("right")), &queue, Timestamp(2)).await.unwrap();
        assert_eq!(*server.messages.lock().unwrap(), numbers());
        assert_eq!((queue.take_dropped(), queue.recent_loss()), (0, None));
    }
}
