//! Runs the command of a terminal session. The client's frames arrive on standard input, and the program's output leaves
//! as frames on standard output. When standard input ends, the client has gone for good: the program gets a hang-up.

mod one_off;
mod program;
mod signals;

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use nix::sys::prctl;
use nix::sys::signal::Signal;
use pontoon_terminal::{Frame, Frames, INPUT_WINDOW, MAX_DATA, Size};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::Errno;
use rustix::stdio::{stdin, stdout};

use self::program::Program;
use self::signals::Pending;
use crate::arguments::Arguments;
use crate::leftovers;
use crate::supervise::reap;
use crate::termination::Termination;

pub use one_off::await_session;
pub use program::on_terminal;

/// Frames for the client that are not written yet, in bytes. The program waits when there are more.
const MOST_UNSENT: usize = 4 * MAX_DATA;
/// How long processes may take to exit after SIGHUP, before they get SIGTERM.
const HANG_UP_GRACE: Duration = Duration::from_secs(2);
/// The exit code of a program that got a hang-up: 128 + SIGHUP.
const HUNG_UP: u8 = 129;

/// The session cannot be set up.
#[derive(Debug)]
pub struct SessionError {
    pub what: &'static str,
    pub source: io::Error,
}

impl fmt::Display for SessionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {}: {}", self.what, self.source)
    }
}

/// What is ready for reading or writing.
#[derive(Debug, Clone, Copy)]
enum Ready {
    Client,
    ToClient,
    Signals,
    Input,
    Output(usize),
    Servo,
}

/// The state of a session between two rounds of its loop.
struct Session {
    program: Program,
    /// The one-off that ends with this session.
    servo: Option<UnixStream>,
    /// Whether that one-off has asked the program to end.
    servo_stops: bool,
    frames: Frames,
    /// Input that the program has not taken yet.
    input: VecDeque<u8>,
    input_ended: bool,
    /// Bytes of input that the client does not know to be taken.
    taken: usize,
    /// Frames for the client.
    unsent: VecDeque<u8>,
    /// Whether nobody will read the output or send input any more.
    client_is_gone: bool,
}

/// Runs the command until it and all its processes have ended, and returns its exit code.
pub fn run(arguments: &Arguments, terminal: Option<Size>, ends_servo: bool) -> Result<u8, SessionError> {
    let failed = |what| move |source| SessionError { what, source };
    let mut signals = Pending::register().map_err(failed("listen for signals"))?;
    prctl::set_child_subreaper(true).map_err(|error| failed("adopt orphaned processes")(error.into()))?;
    let servo = ends_servo.then(one_off::connect).transpose().map_err(failed("reach the servo's main process"))?;
    for stream in [stdin(), stdout()] {
        fcntl_setfl(stream, OFlags::NONBLOCK).map_err(|error| failed("use the client's connection")(error.into()))?;
    }
    let mut session = Session {
        program: Program::default(),
        servo,
        servo_stops: false,
        frames: Frames::default(),
        input: VecDeque::new(),
        input_ended: false,
        taken: 0,
        unsent: VecDeque::new(),
        client_is_gone: false,
    };
    let code = match Program::start(arguments, terminal) {
        Ok(program) => {
            session.program = program;
            session.until_ended(&mut signals, arguments.grace)
        }
        Err(error) => {
            session.tell(&Frame::Errors(format!("pontoon-init: {error}\n").into_bytes()));
            error.exit_code()
        }
    };
    session.tell(&Frame::Exit(code));
    while !session.unsent.is_empty() && !session.client_is_gone {
        session.round(&mut signals);
    }
    if let Some(servo) = &session.servo {
        // Fails only if the servo is being stopped.
        let _ = rustix::io::write(servo, &[code]);
    }
    Ok(code)
}

impl Session {
    /// Carries input and output until the program has ended and its output was read. Returns its exit code.
    fn until_ended(&mut self, signals: &mut Pending, grace: Duration) -> u8 {
        let mut code = None;
        loop {
            if self.client_is_gone {
                self.hang_up(grace);
                return code.unwrap_or(HUNG_UP);
            }
            if code.is_some() && !self.program.has_output() {
                return code.unwrap_or_default();
            }
            let ended = self.round(signals);
            if code.is_none() && ended.is_some() {
                code = ended;
                self.program.close_input();
                leftovers::end(grace, Termination::default());
            }
        }
    }

    /// The client has gone: ends the program and everything that it has started.
    fn hang_up(&mut self, grace: Duration) {
        self.program.signal(Signal::SIGHUP);
        // A stopped process would not notice.
        self.program.signal(Signal::SIGCONT);
        // With its terminal, jobs in other process groups get the signal, too.
        self.program.disconnect();
        if !leftovers::none_left_within(HANG_UP_GRACE, |_| ()) {
            leftovers::end(grace, Termination::default());
        }
    }

    fn tell(&mut self, frame: &Frame) {
        self.unsent.extend(frame.to_bytes());
    }

    /// Waits until something can be read or written, and does that. Returns the exit code of the program once it has ended.
    fn round(&mut self, signals: &mut Pending) -> Option<u8> {
        let mut code = None;
        for ready in self.wait(signals) {
            match ready {
                Ready::Client => self.read_client(),
                Ready::ToClient => self.write_client(),
                Ready::Input => self.write_input(),
                Ready::Output(number) => self.read_output(number),
                Ready::Servo => {
                    // It is being stopped, and waits for the exit code.
                    self.servo_stops = true;
                    self.program.signal(Signal::SIGTERM);
                    if self.program.is_on_terminal() {
                        // Interactive shells ignore SIGTERM.
                        self.program.signal(Signal::SIGHUP);
                    }
                }
                Ready::Signals => {
                    for signal in signals.take() {
                        match signal {
                            Signal::SIGCHLD => {
                                code = reap().into_iter().find_map(|status| self.program.exit_code(status)).or(code)
                            }
                            other => self.program.signal(other),
                        }
                    }
                }
            }
        }
        code
    }

    fn wait(&self, signals: &Pending) -> Vec<Ready> {
        let mut wanted: Vec<(Ready, BorrowedFd<'_>, PollFlags)> =
            vec![(Ready::Signals, signals.as_fd(), PollFlags::IN)];
        if !self.client_is_gone {
            wanted.push((Ready::Client, stdin(), PollFlags::IN));
        }
        if !self.unsent.is_empty() {
            wanted.push((Ready::ToClient, stdout(), PollFlags::OUT));
        }
        if let Some(input) = self.program.input().filter(|_| !self.input.is_empty()) {
            wanted.push((Ready::Input, input, PollFlags::OUT));
        }
        if self.unsent.len() < MOST_UNSENT {
            let outputs = self.program.outputs();
            wanted.extend(outputs.map(|(number, output)| (Ready::Output(number), output, PollFlags::IN)));
        }
        if let Some(servo) = self.servo.as_ref().filter(|_| !self.servo_stops) {
            wanted.push((Ready::Servo, servo.as_fd(), PollFlags::IN));
        }
        let mut polled: Vec<_> = wanted.iter().map(|(_, fd, flags)| PollFd::from_borrowed_fd(*fd, *flags)).collect();
        // Interrupted by a signal: the next round sees it.
        let _ = poll(&mut polled, None);
        let ready = wanted.iter().zip(&polled).filter(|(_, polled)| !polled.revents().is_empty());
        ready.map(|((ready, ..), _)| *ready).collect()
    }

    fn read_client(&mut self) {
        let mut buffer = [0; 2 * MAX_DATA];
        match rustix::io::read(stdin(), &mut buffer) {
            Ok(0) => self.client_is_gone = true,
            Ok(count) => self.frames.add(&buffer[..count]),
            Err(Errno::AGAIN | Errno::INTR) => return,
            Err(_) => self.client_is_gone = true,
        }
        loop {
            match self.frames.take() {
                Ok(Some(Frame::Input(data))) => self.input.extend(data),
                Ok(Some(Frame::InputEnd)) => self.input_ended = true,
                Ok(Some(Frame::Resize(size))) => self.program.resize(size),
                Ok(Some(Frame::Signal(number))) => {
                    if let Ok(signal) = Signal::try_from(i32::from(number)) {
                        self.program.signal(signal);
                    }
                }
                Ok(None) => break,
                // Also if it sends what a client never does.
                Ok(Some(_)) | Err(_) => {
                    self.client_is_gone = true;
                    break;
                }
            }
        }
        self.client_is_gone |= self.input.len() > INPUT_WINDOW;
        self.after_input();
    }

    fn write_input(&mut self) {
        let Some(input) = self.program.input() else { return };
        match rustix::io::write(input, self.input.as_slices().0) {
            Ok(count) => {
                self.input.drain(..count);
                self.taken += count;
            }
            Err(Errno::AGAIN | Errno::INTR) => {}
            // The program has closed its input, and ignores the rest.
            Err(_) => self.program.close_input(),
        }
        self.after_input();
    }

    fn after_input(&mut self) {
        if self.program.input().is_none() {
            self.taken += self.input.len();
            self.input.clear();
        }
        if self.input_ended && self.input.is_empty() {
            self.input_ended = false;
            self.program.end_input();
        }
        if self.taken > 0 {
            let taken = std::mem::take(&mut self.taken);
            self.tell(&Frame::Taken(taken as u32));
        }
    }

    fn read_output(&mut self, number: usize) {
        let mut buffer = [0; MAX_DATA];
        match self.program.read(number, &mut buffer) {
            Ok(0) => self.program.close_output(number),
            Ok(count) => {
                let data = buffer[..count].to_vec();
                self.tell(&if number == 0 { Frame::Output(data) } else { Frame::Errors(data) });
            }
            Err(Errno::AGAIN | Errno::INTR) => {}
            // A terminal reports an error once no process uses it.
            Err(_) => self.program.close_output(number),
        }
    }

    fn write_client(&mut self) {
        match rustix::io::write(stdout(), self.unsent.as_slices().0) {
            Ok(count) => drop(self.unsent.drain(..count)),
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(_) => self.client_is_gone = true,
        }
    }
}

/// A second handle of the same file.
fn clone(fd: &OwnedFd) -> io::Result<OwnedFd> {
    fd.as_fd().try_clone_to_owned()
}
