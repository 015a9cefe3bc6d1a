//! Terminal sessions: runs a command in a servo with the input and output of this process.

mod local;
mod streams;

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use pontoon_api::{OpenTerminal, TerminalSettings};
use pontoon_model::{AppName, ServoId};
use pontoon_terminal::{Frame, Frames, INPUT_WINDOW, Link, MAX_DATA, Packet, Size};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use self::local::{Event, Events, RawTerminal};
use self::streams::{Output, read_input};
use crate::client::{Client, ClientError, FromTerminal, TerminalSocket};
use crate::error::Interrupted;

pub(super) use local::{has_input, is_terminal};
pub(crate) use streams::Streams;

/// How long a lost connection is taken up again. The host keeps the session for a minute, and notices the loss later.
const RECONNECT_FOR: Duration = Duration::from_secs(60);
/// Pause between two attempts.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// For telling the host that the session is over.
const GOODBYE: Duration = Duration::from_secs(2);
/// Nobody types into a pipe, and its connection also breaks when the servo ends.
const UNREPORTED_BREAK: Duration = Duration::from_secs(2);
/// For the host to confirm a signal. A host without power would otherwise keep us until the connection times out.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);
/// What Ctrl-C types on a terminal.
const CTRL_C: u8 = 3;

/// A command to run in a servo.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) app: AppName,
    pub(crate) servo: ServoId,
    pub(crate) command: String,
    /// Whether it gets a terminal like ours, or pipes.
    pub(crate) on_terminal: bool,
    /// Whether the servo is a one-off that waits for this command.
    pub(crate) ends_servo: bool,
    /// Whether all output goes to stderr.
    pub(crate) quiet_stdout: bool,
}

type Connecting<'a> = Pin<Box<dyn Future<Output = Result<TerminalSocket, ClientError>> + 'a>>;

/// Runs the command, and returns its exit code.
pub(crate) async fn run(client: &Client, entry: &Entry, streams: Streams) -> anyhow::Result<u8> {
    let settings = entry.on_terminal.then(local::settings).transpose()?;
    let session = format!("{:032x}", rand::random::<u128>());
    let opening = OpenTerminal {
        session,
        resumes: false,
        command: entry.command.clone(),
        terminal: settings,
        ends_servo: entry.ends_servo,
    };
    let socket = client.open_terminal(&entry.app, entry.servo, &opening, None).await?;
    let mut events = Events::listen()?;
    // Restored when this function ends, however it does.
    let raw = entry.on_terminal.then(RawTerminal::begin).transpose()?;
    let running = Session {
        client,
        entry,
        opening,
        link: Link::default(),
        packet: None,
        frames: Frames::default(),
        unread: VecDeque::new(),
        input_under_way: 0,
        has_begun: false,
        stops: 0,
        unconfirmed_stop: None,
    };
    let ended = running.run(socket, streams, &mut events).await;
    drop(raw);
    ended
}

struct Session<'a> {
    client: &'a Client,
    entry: &'a Entry,
    opening: OpenTerminal,
    link: Link,
    /// Taken from the link, and not sent yet.
    packet: Option<Packet>,
    frames: Frames,
    /// Frames that have arrived, and are not processed yet.
    unread: VecDeque<Frame>,
    /// Bytes of input that the program has not taken yet.
    input_under_way: usize,
    /// Whether the host has answered.
    has_begun: bool,
    /// How often the user has asked to stop.
    stops: u32,
    /// When the user did, until the host has confirmed it.
    unconfirmed_stop: Option<Instant>,
}

/// What ended a session.
enum End {
    Exit(u8),
    /// The user has given up.
    GivenUp,
}

impl Session<'_> {
    async fn run(mut self, socket: TerminalSocket, streams: Streams, events: &mut Events) -> anyhow::Result<u8> {
        let mut socket = Some(socket);
        let mut output = Output::start(streams.output, self.entry.quiet_stdout);
        let ended = self.until_ended(&mut socket, read_input(streams.input), &mut output, events).await;
        if !matches!(ended, Ok(End::Exit(_))) {
            self.link.push(&Frame::HangUp.to_bytes());
        }
        if let Some(socket) = socket {
            // After the timeout, the host finds out by itself.
            let _ = tokio::time::timeout(GOODBYE, self.say_goodbye(socket)).await;
        }
        output.finish().await?;
        match ended? {
            End::Exit(code) => Ok(code),
            End::GivenUp => Err(Interrupted("asked the command to stop".to_owned()).into()),
        }
    }

    async fn until_ended(
        &mut self,
        socket: &mut Option<TerminalSocket>,
        mut input: mpsc::Receiver<Vec<u8>>,
        output: &mut Output,
        events: &mut Events,
    ) -> anyhow::Result<End> {
        let (mut has_input, mut connecting) = (true, None::<Connecting<'_>>);
        let client = self.client;
        loop {
            while let Some(frame) =
                self.unread.pop_front_if(|frame| !matches!(frame, Frame::Output(_) | Frame::Errors(_)))
            {
                self.link.done(frame.encoded_len());
                match frame {
                    Frame::Taken(bytes) => self.input_under_way = self.input_under_way.saturating_sub(bytes as usize),
                    Frame::Exit(code) => return Ok(End::Exit(code)),
                    _ => {}
                }
            }
            if self.packet.is_none() && socket.is_some() {
                self.packet = self.link.next_packet();
            }
            // Without a connection, Ctrl-C is for us.
            let awaits_key = connecting.is_some() && self.entry.on_terminal;
            let has_room = self.link.room() > 0 && self.input_under_way + MAX_DATA <= INPUT_WINDOW;
            let (packets, received) = match socket {
                Some(socket) => (Some(socket.packets.clone()), Some(&mut socket.received)),
                None => (None, None),
            };
            let mut lost = None;
            self.unconfirmed_stop.take_if(|_| self.link.is_settled());
            let waited = self.unconfirmed_stop.map(|at| at.elapsed());
            tokio::select! {
                () = sleep(SIGNAL_TIMEOUT.saturating_sub(waited.unwrap_or_default())), if waited.is_some() => return Ok(End::GivenUp),
                received = receive(received) => match received {
                    Ok(received) => self.take(received)?,
                    Err(error) => lost = Some(error),
                },
                place = reserve(packets), if self.packet.is_some() => {
                    // If the connection is lost, the reason is received next.
                    if let (Some(place), Some(packet)) = (place, self.packet.take()) {
                        place.send(packet);
                    }
                },
                written = output.write(&mut self.unread), if !self.unread.is_empty() => self.link.done(written?),
                data = input.recv(), if has_input && (has_room || awaits_key) => match data {
                    Some(data) if awaits_key && data.contains(&CTRL_C) => {
                        return Ok(End::GivenUp);
                    }
                    Some(data) => {
                        self.input_under_way += data.len();
                        self.link.push(&Frame::Input(data).to_bytes());
                    }
                    None => {
                        has_input = false;
                        self.link.push(&Frame::InputEnd.to_bytes());
                    }
                },
                event = events.next() => if self.handle(event, connecting.is_some())? {
                    return Ok(End::GivenUp);
                },
                connected = connected(&mut connecting) => {
                    connecting = None;
                    *socket = Some(connected?);
                }
            }
            if let Some(error) = lost {
                if !self.has_begun || !error.is_temporary() {
                    return Err(error.into());
                }
                *socket = None;
                self.forget_unprocessed();
                let silence = if self.entry.on_terminal { Duration::ZERO } else { UNREPORTED_BREAK };
                let mut reconnecting = reconnect(client, self.entry.clone(), self.opening.clone());
                connecting = Some(Box::pin(async move {
                    if !silence.is_zero()
                        && let Ok(ended) = tokio::time::timeout(silence, &mut reconnecting).await
                    {
                        return ended;
                    }
                    local::note(&format!("{error}; trying to reconnect (Ctrl-C to quit)"));
                    reconnecting.await
                }));
            }
        }
    }

    fn take(&mut self, packet: Packet) -> anyhow::Result<()> {
        self.has_begun = true;
        self.opening.resumes = true;
        let data = self.link.receive(packet)?;
        self.frames.add(&data);
        while let Some(frame) = self.frames.take()? {
            self.unread.push_back(frame);
        }
        Ok(())
    }

    /// What was not processed arrives again over the next connection.
    fn forget_unprocessed(&mut self) {
        self.link.reconnect();
        self.packet = None;
        self.frames = Frames::default();
        self.unread.clear();
    }

    /// Passes a signal on to the program. Returns whether the session is over: without a connection, or if the program
    /// does not end.
    fn handle(&mut self, event: Event, is_lost: bool) -> anyhow::Result<bool> {
        let frame = match event {
            Event::Resized if !self.entry.on_terminal => return Ok(false),
            Event::Resized => {
                let TerminalSettings { columns, rows, .. } = local::settings()?;
                Frame::Resize(Size { columns, rows })
            }
            Event::Stop(number) => {
                self.stops += 1;
                if is_lost || self.stops > 2 {
                    return Ok(true);
                }
                self.unconfirmed_stop.get_or_insert_with(Instant::now);
                Frame::Signal(number)
            }
            Event::HangUp => return Ok(true),
        };
        self.link.push(&frame.to_bytes());
        Ok(false)
    }

    /// Lets the host know that we have everything, or that we give up. Otherwise it would wait for us for a minute. It
    /// closes the connection when the command has ended.
    async fn say_goodbye(&mut self, mut socket: TerminalSocket) {
        loop {
            while let Some(packet) = self.packet.take().or_else(|| self.link.next_packet()) {
                if socket.packets.send(packet).await.is_err() {
                    return;
                }
            }
            match socket.received.next().await.map(|packet| self.link.receive(packet)) {
                Ok(Ok(data)) => self.link.done(data.len()),
                _ => return,
            }
        }
    }
}

/// Tries to continue a session, with every controller.
fn reconnect(client: &Client, entry: Entry, opening: OpenTerminal) -> Connecting<'_> {
    Box::pin(async move {
        let until = Instant::now() + RECONNECT_FOR;
        loop {
            match client.open_terminal(&entry.app, entry.servo, &opening, Some(Duration::ZERO)).await {
                Err(error) if error.is_temporary() && Instant::now() < until => sleep(RECONNECT_PAUSE).await,
                connected => return connected,
            }
        }
    })
}

/// What arrives next. Waits for ever without a connection.
async fn receive(received: Option<&mut FromTerminal>) -> Result<Packet, ClientError> {
    match received {
        Some(received) => received.next().await,
        None => std::future::pending().await,
    }
}

/// A place for a packet; `None` if the connection is lost.
async fn reserve(packets: Option<mpsc::Sender<Packet>>) -> Option<mpsc::OwnedPermit<Packet>> {
    packets?.reserve_owned().await.ok()
}

async fn connected(connecting: &mut Option<Connecting<'_>>) -> Result<TerminalSocket, ClientError> {
    match connecting {
        Some(connecting) => connecting.await,
        None => std::future::pending().await,
    }
}
