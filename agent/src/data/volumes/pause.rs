//! Keeps an app's servos from writing while the end of a snapshot is taken.

use std::collections::BTreeSet;
use std::io;

use pontoon_model::{AppName, ServoId};

/// Runs `work` while all servos that `running` lists are paused. Fails if one of them may have written meanwhile.
pub(super) fn while_paused(
    app: &AppName,
    running: impl Fn() -> io::Result<BTreeSet<ServoId>>,
    set_paused: impl Fn(ServoId, bool) -> io::Result<()>,
    work: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let mut paused = BTreeSet::new();
    let pausing = running()?.into_iter().try_for_each(|servo| {
        let Err(error) = set_paused(servo, true) else {
            paused.insert(servo);
            return Ok(());
        };
        // In case only the answer was lost.
        let _ = set_paused(servo, false);
        // One that has just exited, such as a cron job, writes no more.
        if running()?.contains(&servo) { Err(error) } else { Ok(()) }
    });
    let mut result = pausing.and_then(|()| work());
    for servo in &paused {
        // Fails if the servo was stopped meanwhile, and may then have written.
        result = result.and(set_paused(*servo, false).map_err(interrupted));
    }
    result?;
    match running()?.is_subset(&paused) {
        true => Ok(()),
        false => Err(interrupted(format!("a servo of {app} started during the snapshot; try again"))),
    }
}

fn interrupted(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::Interrupted, why.to_string())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// `listed` is what runs at each look. Servo 2 cannot be paused. Returns the error, and what happened.
    fn snapshot(listed: &[&[u64]]) -> (Option<String>, String) {
        let (looks, events) = (RefCell::new(listed.iter()), RefCell::new(Vec::new()));
        let running = || Ok(looks.borrow_mut().next().unwrap().iter().copied().map(ServoId).collect());
        let note = |event: String| {
            events.borrow_mut().push(event);
            Ok(())
        };
        let set_paused = |servo, paused| match servo {
            ServoId(2) => Err(io::Error::other("cannot pause")),
            _ => note(format!("{} {servo}", if paused { "pause" } else { "resume" })),
        };
        let result = while_paused(&"shop".parse().unwrap(), running, set_paused, || note("work".into()));
        (result.err().map(|error| error.to_string()), events.take().join(", "))
    }

    #[test]
    fn a_servo_that_exits_before_it_is_paused_does_not_fail_the_snapshot() {
        assert_eq!(snapshot(&[&[1, 2], &[1], &[1]]), (None, "pause s1, work, resume s1".into()));
    }

    #[test]
    fn a_servo_that_may_have_written_fails_the_snapshot_and_the_others_resume() {
        assert_eq!(snapshot(&[&[1, 2], &[1, 2]]), (Some("cannot pause".into()), "pause s1, resume s1".into()));
        let (error, events) = snapshot(&[&[1, 2], &[1], &[1, 2]]);
        assert!(error.unwrap().contains("started during the snapshot") && events.ends_with("resume s1"));
    }
}
