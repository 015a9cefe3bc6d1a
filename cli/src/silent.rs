//! Reads passwords from the terminal without showing them.

use std::io::{self, IsTerminal};
use std::sync::atomic::AtomicBool;

use anyhow::Context as _;

use crate::error::Usage;
use crate::output;
use crate::small_file::{self, MOST_SECRET};

/// Asks for `what` and returns the typed line, without its end.
pub(crate) fn ask_silently(what: &str) -> io::Result<String> {
    output::note(&format!("{what} (hidden):"));
    Ok(read_silently()?.lines().next().unwrap_or_default().to_owned())
}

/// Reads a secret from standard input, or asks for it. `what` is its name, as in `Token`.
pub(crate) fn read_secret(what: &str, from_stdin: bool) -> anyhow::Result<String> {
    let name = what.to_lowercase();
    if from_stdin {
        let text = small_file::read_from(io::stdin(), MOST_SECRET)
            .with_context(|| format!("cannot read the {name} from standard input"))?;
        let too_long = || Usage(format!("standard input has more than {MOST_SECRET} bytes; pipe in only the {name}"));
        return Ok(text.ok_or_else(too_long)?);
    }
    if !io::stdin().is_terminal() {
        let message = format!("there is no terminal to ask for the {name}; add --{name}-stdin and pipe it in");
        return Err(Usage(message).into());
    }
    ask_silently(what).with_context(|| format!("cannot read the {name}"))
}

/// Reads the password of `user` for basic auth, and returns `USER:PASSWORD`.
pub(crate) fn read_login(user: &str) -> anyhow::Result<String> {
    anyhow::ensure!(
        !user.is_empty() && !user.contains(':'),
        Usage("a user name must not be empty or contain a colon".into())
    );
    let line = read_secret(&format!("password of {user}"), !io::stdin().is_terminal())?;
    let password = line.trim_end_matches(['\r', '\n']);
    anyhow::ensure!(!password.is_empty(), Usage("the password is empty; type one, or pipe it in".into()));
    Ok(format!("{user}:{password}"))
}

/// Set by a command that says after Ctrl-C what it has left. An earlier question must not end it before that.
pub(crate) static COMMAND_HANDLES_CTRL_C: AtomicBool = AtomicBool::new(false);

#[cfg(not(unix))]
fn read_silently() -> io::Result<String> {
    console::Term::stderr().read_secure_line()
}

#[cfg(unix)]
use unix::read_silently;

#[cfg(unix)]
mod unix {
    use std::io;
    use std::process::{Command, Stdio};
    use std::sync::Once;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
    use signal_hook::iterator::Signals;
    use signal_hook::low_level::emulate_default_handler;

    use crate::output;

    pub(super) fn read_silently() -> io::Result<String> {
        let no_echo = NoEcho::begin()?;
        let mut text = String::new();
        let read = io::stdin().read_line(&mut text);
        drop(no_echo);
        read.map(|_| text)
    }

    /// Turns off the terminal's echo until it is dropped, or a signal ends this process. Without the program `stty` the
    /// echo stays on.
    struct NoEcho;

    /// Whether the echo is off now.
    static ECHO_IS_OFF: AtomicBool = AtomicBool::new(false);

    impl NoEcho {
        fn begin() -> io::Result<Self> {
            static HANDLER: Once = Once::new();
            let mut installed = Ok(());
            HANDLER.call_once(|| installed = Self::restore_on_signals());
            installed?;
            ECHO_IS_OFF.store(true, Ordering::SeqCst);
            Self::set("-echo");
            Ok(Self)
        }

        /// Turns the echo on again before a signal such as Ctrl-C ends the process.
        fn restore_on_signals() -> io::Result<()> {
            let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP])?;
            let watch = move || {
                for signal in signals.forever() {
                    if ECHO_IS_OFF.swap(false, Ordering::SeqCst) {
                        Self::set("echo");
                        // The cursor is still behind the question.
                        output::note("");
                    } else if signal == SIGINT && super::COMMAND_HANDLES_CTRL_C.load(Ordering::SeqCst) {
                        continue;
                    }
                    let _ = emulate_default_handler(signal);
                }
            };
            thread::Builder::new().name("signals".into()).spawn(watch).map(drop)
        }

        fn set(mode: &str) {
            // `stty` changes the terminal that is its standard input.
            let _ = Command::new("stty").arg(mode).stdin(Stdio::inherit()).stderr(Stdio::null()).status();
        }
    }

    impl Drop for NoEcho {
        fn drop(&mut self) {
            if ECHO_IS_OFF.swap(false, Ordering::SeqCst) {
                Self::set("echo");
            }
        }
    }
}
