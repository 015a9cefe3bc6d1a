//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use pontoon_terminal::Size;

/// The usage lines for errors.
pub const USAGE: &str = "usage: pontoon-init [--gate FILE]... [--lease FILE] [--pid-1 command|detect] [--raise-open-files] [--grace SECONDS] [--] COMMAND [ARGUMENTS...]
       pontoon-init --session [--terminal COLUMNSxROWS] [--ends-servo] [--grace SECONDS] [--] COMMAND [ARGUMENTS...]
       pontoon-init --await-session [COMMAND...]";

/// How long processes that outlive the command may take to exit before they are killed. `docker stop` has the same
/// default.
pub const GRACE_DEFAULT: Duration = Duration::from_secs(10);

/// The parsed command line.
#[derive(Debug, PartialEq, Eq)]
pub struct Arguments {
    pub mode: Mode,
    /// The program: a path, or a name to find in `PATH`. Empty for a one-off that waits for its session.
    pub command: OsString,
    /// The arguments of the program, without its name.
    pub command_arguments: Vec<OsString>,
    /// The time between SIGTERM and SIGKILL for processes that outlive the command.
    pub grace: Duration,
    /// The command only runs until the time in this file.
    pub lease: Option<PathBuf>,
    /// The command starts only when none of these files is empty.
    pub gates: Vec<PathBuf>,
    pub pid_1: Pid1,
    pub raises_open_files: bool,
}

/// Who stays PID 1 of a servo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pid1 {
    Init,
    Command,
    /// The command, if the image has an init system that needs this.
    Detect,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Runs a servo's command with the standard streams of this program.
    Servo,
    /// Runs the command of a terminal session, whose frames are the standard input and output of this program.
    Session {
        /// Whether the command gets a terminal, and of which size.
        terminal: Option<Size>,
        /// Whether the one-off that waits for this session ends with it.
        ends_servo: bool,
    },
    /// Waits until the session of this one-off has ended.
    AwaitSession,
    /// Used by this program itself: makes its standard input the controlling terminal of the command.
    OnTerminal,
}

impl Arguments {
    /// Parses the arguments, without the program name. The error is a message for the user.
    pub fn parse(arguments: impl Iterator<Item = OsString>) -> Result<Self, String> {
        let mut rest = arguments.peekable();
        let (mut mode, mut grace, mut lease) = (Mode::Servo, GRACE_DEFAULT, None);
        let (mut pid_1, mut raises_open_files, mut gates) = (Pid1::Init, false, Vec::new());
        while let Some(option) = rest.next_if(|word| word.as_encoded_bytes().starts_with(b"-")) {
            match (option.to_str(), &mut mode) {
                (Some("--"), _) => break,
                (Some("--grace"), _) => grace = parse_grace(rest.next())?,
                (Some("--lease"), Mode::Servo) => lease = Some(rest.next().ok_or("--lease needs a file")?.into()),
                (Some("--gate"), Mode::Servo) => gates.push(rest.next().ok_or("--gate needs a file")?.into()),
                (Some("--pid-1"), Mode::Servo) => pid_1 = parse_pid_1(rest.next())?,
                (Some("--raise-open-files"), Mode::Servo) => raises_open_files = true,
                (Some("--session"), Mode::Servo) => mode = Mode::Session { terminal: None, ends_servo: false },
                (Some("--terminal"), Mode::Session { terminal, .. }) => *terminal = Some(parse_size(rest.next())?),
                (Some("--ends-servo"), Mode::Session { ends_servo, .. }) => *ends_servo = true,
                (Some("--await-session"), Mode::Servo) => mode = Mode::AwaitSession,
                (Some("--on-terminal"), Mode::Servo) => mode = Mode::OnTerminal,
                _ => return Err(format!("unknown option {}", option.display())),
            }
        }
        let command = match (rest.next(), mode) {
            (Some(command), _) => command,
            (None, Mode::AwaitSession) => OsString::new(),
            (None, _) => return Err("no command given".to_owned()),
        };
        Ok(Self { mode, command, command_arguments: rest.collect(), grace, lease, gates, pid_1, raises_open_files })
    }
}

fn parse_pid_1(value: Option<OsString>) -> Result<Pid1, String> {
    match value.as_ref().and_then(|value| value.to_str()) {
        Some("command") => Ok(Pid1::Command),
        Some("detect") => Ok(Pid1::Detect),
        _ => Err("--pid-1 needs command or detect".into()),
    }
}

fn parse_grace(value: Option<OsString>) -> Result<Duration, String> {
    value
        .as_ref()
        .and_then(|value| value.to_str()?.parse().ok())
        .map(Duration::from_secs)
        .ok_or_else(|| "--grace needs a whole number of seconds".to_owned())
}

fn parse_size(value: Option<OsString>) -> Result<Size, String> {
    let parse = |text: &str| {
        let (columns, rows) = text.split_once('x')?;
        Some(Size { columns: columns.parse().ok()?, rows: rows.parse().ok()? })
    };
    value.as_ref().and_then(|value| parse(value.to_str()?)).ok_or_else(|| "--terminal needs a size like 80x24".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<Arguments, String> {
        Arguments::parse(words.iter().map(OsString::from))
    }

    #[test]
    fn options_end_at_the_command_or_at_two_dashes() {
        for words in [&["web", "--", "-x"][..], &["--", "web", "--", "-x"]] {
            let parsed = parse(words).unwrap();
            assert_eq!((parsed.command.to_str(), parsed.mode), (Some("web"), Mode::Servo));
            assert_eq!(parsed.command_arguments, ["--", "-x"]);
            assert_eq!(parsed.grace, GRACE_DEFAULT);
        }
        let parsed = parse(&["--grace", "3", "--", "-odd-name"]).unwrap();
        assert_eq!((parsed.command.to_str(), parsed.grace.as_secs()), (Some("-odd-name"), 3));
    }

    #[test]
    fn sessions_have_options_of_their_own() {
        let terminal = Some(Size { columns: 120, rows: 40 });
        let parsed = parse(&["--session", "--terminal", "120x40", "--ends-servo", "--", "bash"]).unwrap();
        assert_eq!(parsed.mode, Mode::Session { terminal, ends_servo: true });
        assert_eq!(parse(&["--await-session"]).unwrap().mode, Mode::AwaitSession);
        assert_eq!(parse(&["--await-session", "bash -l"]).unwrap().mode, Mode::AwaitSession);
    }

    #[test]
    fn invalid_arguments_are_refused() {
        for (words, reason) in [
            (&[][..], "no command"),
            (&["--"], "no command"),
            (&["--session"], "no command"),
            (&["--grace"], "whole number"),
            (&["--grace", "-1", "web"], "whole number"),
            (&["--verbose", "web"], "--verbose"),
            (&["--terminal", "80x24", "web"], "--terminal"),
            (&["--session", "--terminal", "80", "web"], "80x24"),
        ] {
            let message = parse(words).unwrap_err();
            assert!(message.contains(reason), "{words:?}: {message}");
        }
    }
}
