//! One session: carries frames between `pontoon-init`, which runs the command, and the client.

use std::pin::Pin;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::{Stream, StreamExt};
use pontoon_proto::TerminalPart;
use pontoon_terminal::{INPUT_WINDOW, Link, Packet};
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

use crate::runtime::Entered;

/// For the controller to close a connection that was refused.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Parts from the client, as its controller forwards them.
pub(super) type FromClient = Pin<Box<dyn Stream<Item = Result<TerminalPart, Status>> + Send>>;

/// A connection to the client through a controller.
pub(super) struct Connection {
    pub(super) to_client: mpsc::Sender<TerminalPart>,
    pub(super) from_client: FromClient,
}

impl Connection {
    /// Tells the client that there is no session.
    pub(super) async fn refuse(mut self, why: String) {
        // Fails only if the client is gone.
        let _ = self.to_client.send(TerminalPart::Refused { why }).await;
        drop(self.to_client);
        // Dropping this first would cancel what is on its way.
        let closed = async { while self.from_client.next().await.is_some() {} };
        let _ = timeout(CLOSE_TIMEOUT, closed).await;
    }
}

/// Runs a session until its command has ended and the client knows that, or until the client has been gone for longer
/// than `patience`. Then the command gets a hang-up.
pub(super) async fn run(mut entered: Entered, mut connections: mpsc::Receiver<Connection>, patience: Duration) {
    let Some(first) = connections.recv().await else { return };
    let mut link = Link::default();
    let (mut to_client, mut from_client) = (Some(first.to_client), Some(first.from_client));
    // Only without a connection.
    let mut give_up = Instant::now();
    // Frames for the program. A proper client never sends more than the window at once, and others wait.
    let mut input = BytesMut::new();
    let mut packet = None;
    let (mut has_ended, mut failure) = (false, None);
    while !(has_ended && link.is_settled()) {
        if packet.is_none() && to_client.is_some() {
            packet = link.next_packet();
        }
        let mut is_lost = false;
        tokio::select! {
            Some(newer) = connections.recv() => {
                link.reconnect();
                (to_client, from_client, packet) = (Some(newer.to_client), Some(newer.from_client), None);
            }
            received = receive(&mut from_client), if input.len() <= INPUT_WINDOW => match received.and_then(|packet| link.receive(packet).ok()) {
                Some(data) => {
                    link.done(data.len());
                    input.extend_from_slice(&data);
                }
                None => is_lost = true,
            },
            place = reserve(to_client.clone()), if packet.is_some() => match (place, packet.take()) {
                (Some(place), Some(packet)) => drop(place.send(TerminalPart::Packet(packet.to_bytes().into()))),
                _ => is_lost = true,
            },
            output = entered.output.next(), if !has_ended && link.room() > 0 => match output {
                Some(Ok(frames)) => link.push(&frames),
                Some(Err(error)) => (has_ended, failure) = (true, Some(error.to_string())),
                None => has_ended = true,
            },
            written = entered.input.write_buf(&mut input), if !input.is_empty() => if written.is_err() {
                // The program has ended, which its output says next.
                input.clear();
            },
            () = sleep_until(give_up), if to_client.is_none() => break,
        }
        if is_lost {
            (to_client, from_client, packet) = (None, None, None);
            give_up = Instant::now() + patience;
        }
    }
    if let (Some(why), Some(to_client), Some(from_client)) = (failure, to_client, from_client) {
        Connection { to_client, from_client }.refuse(why).await;
    }
    // Fails if the program has ended.
    let _ = entered.input.shutdown().await;
}

/// The next packet from the client; `None` if the connection is lost. Waits for ever without a connection.
async fn receive(from_client: &mut Option<FromClient>) -> Option<Packet> {
    match from_client {
        Some(from_client) => match from_client.next().await {
            Some(Ok(TerminalPart::Packet(bytes))) => Packet::from_bytes(&bytes).ok(),
            _ => None,
        },
        None => std::future::pending().await,
    }
}

/// A place for a part to the client; `None` if the connection is lost.
async fn reserve(to_client: Option<mpsc::Sender<TerminalPart>>) -> Option<mpsc::OwnedPermit<TerminalPart>> {
    to_client?.reserve_owned().await.ok()
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures_util::stream;
    use pontoon_terminal::Frame;
    use tokio::io::{AsyncReadExt, DuplexStream};
    use tokio_stream::wrappers::ReceiverStream;
    use tokio_util::io::ReaderStream;

    use super::*;
    use crate::runtime::RuntimeError;

    /// Long compared with what the tests do meanwhile.
    const PATIENCE: Duration = Duration::from_secs(1);

    /// A session whose program is the test: it reads and writes the other ends of the streams.
    struct Scene {
        connections: mpsc::Sender<Connection>,
        input: DuplexStream,
        output: DuplexStream,
        link: Link,
    }

    impl Scene {
        fn start() -> Self {
            let (input, to_program) = tokio::io::duplex(1024);
            let (output, from_program) = tokio::io::duplex(1024);
            let failed = |error: io::Error| RuntimeError::Refused(error.to_string());
            let frames = ReaderStream::new(from_program).map(move |read| read.map_err(failed));
            let (connections, accepted) = mpsc::channel(1);
            pontoon_kit::spawn(run(
                Entered { input: Box::pin(to_program), output: frames.boxed() },
                accepted,
                PATIENCE,
            ));
            Self { connections, input, output, link: Link::default() }
        }

        /// Connects the client. Returns its ends of the connection.
        async fn connect(&mut self) -> (mpsc::Sender<TerminalPart>, mpsc::Receiver<TerminalPart>) {
            let (to_client, received) = mpsc::channel(4);
            let (sender, from_client) = mpsc::channel(4);
            let from_client = ReceiverStream::new(from_client).map(Ok).boxed();
            assert!(self.connections.send(Connection { to_client, from_client }).await.is_ok());
            self.link.reconnect();
            (sender, received)
        }

        /// Sends and receives packets until `count` bytes have arrived.
        async fn exchange(
            &mut self,
            (sender, received): &mut (mpsc::Sender<TerminalPart>, mpsc::Receiver<TerminalPart>),
            count: usize,
        ) -> Vec<u8> {
            let mut all = Vec::new();
            loop {
                while let Some(packet) = self.link.next_packet() {
                    sender.send(TerminalPart::Packet(packet.to_bytes().into())).await.unwrap();
                }
                if all.len() >= count {
                    return all;
                }
                let Some(TerminalPart::Packet(packet)) = received.recv().await else { panic!("the session ended") };
                let data = self.link.receive(Packet::from_bytes(&packet).unwrap()).unwrap();
                self.link.done(data.len());
                all.extend(data);
            }
        }
    }

    #[tokio::test]
    async fn a_client_that_comes_back_misses_nothing() {
        let mut scene = Scene::start();
        let mut first = scene.connect().await;
        scene.output.write_all(b"one ").await.unwrap();
        assert_eq!(scene.exchange(&mut first, 4).await, b"one ");
        drop(first);
        scene.output.write_all(b"two").await.unwrap();
        scene.link.push(&Frame::Signal(1).to_bytes());
        let mut second = scene.connect().await;
        assert_eq!(scene.exchange(&mut second, 3).await, b"two");
        let mut frame = [0; 6];
        scene.input.read_exact(&mut frame).await.unwrap();
        assert_eq!(frame[..], Frame::Signal(1).to_bytes());
        // The program ends, and with it the connection.
        drop(scene.output);
        while second.1.recv().await.is_some() {}
    }

    #[tokio::test]
    async fn the_program_loses_its_input_when_the_client_stays_away() {
        let mut scene = Scene::start();
        drop(scene.connect().await);
        let started = Instant::now();
        assert_eq!(scene.input.read(&mut [0; 8]).await.unwrap(), 0);
        assert!(started.elapsed() >= PATIENCE);
    }

    #[tokio::test]
    async fn a_client_learns_why_its_command_cannot_run() {
        let (connections, accepted) = mpsc::channel(1);
        let (to_client, mut received) = mpsc::channel(4);
        let (sender, from_client) = mpsc::channel(1);
        let from_client = ReceiverStream::new(from_client).map(Ok).boxed();
        assert!(connections.send(Connection { to_client, from_client }).await.is_ok());
        let output = stream::iter([Err(RuntimeError::Refused("no such program".into()))]).boxed();
        let running =
            pontoon_kit::spawn(run(Entered { input: Box::pin(tokio::io::sink()), output }, accepted, PATIENCE));
        let mut last = None;
        while let Some(part) = received.recv().await {
            last = Some(part);
        }
        assert!(matches!(last, Some(TerminalPart::Refused { why }) if why.contains("no such program")));
        drop(sender);
        running.await.unwrap();
    }
}
