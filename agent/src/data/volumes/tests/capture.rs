use std::cell::Cell;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use super::*;
use crate::data::volumes::archive::{Packer, unpack};
use crate::data::volumes::capture::{Capture, Kind, View};

/// Runs `during` after the first view, and `after` when the pause has ended. Returns a folder with the result, and what was copied aside.
fn captured(host: &Host, mut during: impl FnMut(), after: impl Fn()) -> (TempDir, String) {
    let (roots, copied) = ([("data".to_owned(), host.volume(1))].into(), tempfile::tempdir().unwrap());
    let (mut packer, mut archive, mut views, expected) = (Packer::default(), Vec::new(), 0, Cell::new(None));
    let aside = Cell::new(String::new());
    let pause = |work: &mut dyn FnMut() -> io::Result<()>| {
        work()?;
        aside.set(sh(host.folder.path(), r"find .tmp* -type f -printf '%s\n' | sort -n"));
        expected.set(Some(listing(&host.volume(1))));
        after();
        Ok(())
    };
    let sink = |view: View| {
        packer.write(view, &mut archive)?;
        views += 1;
        if views == 1 {
            during();
        }
        Ok(())
    };
    Capture { roots: &roots, scratch: host.folder.path() }.instant(None, &pause, sink).unwrap();
    unpack(zstd::Decoder::new(&archive[..]).unwrap(), [("data".to_owned(), copied.path().to_owned())].into()).unwrap();
    assert_eq!(listing(copied.path()), expected.take().unwrap_or_else(|| listing(&host.volume(1))));
    (copied, aside.take())
}

#[test]
fn the_result_is_the_state_during_the_pause_and_an_idle_app_is_not_paused() {
    let host = Host::with(ODD_FILES);
    captured(&host, || {}, || panic!("nothing has changed"));
    let during = || drop(host.sh("echo more >>random; rm b; mv shared moved; echo new >new"));
    captured(&host, during, || drop(host.sh("rm -r random new private a; echo late >>sparse")));
}

#[test]
fn a_clock_that_differs_from_the_file_systems_changes_nothing() {
    for offset in ["+40s", "-40s"] {
        let output = std::process::Command::new("faketime")
            .args(["-f", offset])
            .arg(std::env::current_exe().unwrap())
            .arg("the_result_is_the_state_during_the_pause")
            .envs([("NO_FAKE_STAT", "1"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")])
            .output()
            .expect("`make setup` installs faketime");
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{offset}: {output:?}");
    }
}

#[test]
fn a_first_view_can_lack_old_files_and_a_whole_one_follows() {
    for (during, pauses, last) in [("true", 0, 2), ("echo 2 >new", 1, 3)] {
        let (host, paused, mut sizes) = (Host::with("echo 1 >old"), Cell::new(0), Vec::new());
        settle();
        let roots = [("data".to_owned(), host.volume(1))].into();
        let pause = |work: &mut dyn FnMut() -> io::Result<()>| work().map(|()| paused.set(paused.get() + 1));
        let sink = |view: View| {
            sizes.push((view.is_final(), view.open().0.count()));
            host.sh(during);
            Ok(())
        };
        Capture { roots: &roots, scratch: host.folder.path() }.instant(Some(i64::MAX), &pause, sink).unwrap();
        assert_eq!((sizes, paused.get()), (vec![(false, 1), (true, last)], pauses));
    }
}

#[test]
fn a_write_through_mmap_is_noticed() {
    let host = Host::with("head -c 8192 /dev/zero >mapped");
    let program = "import mmap, sys\nf = open('mapped', 'r+b'); m = mmap.mmap(f.fileno(), 0)\nfor line in sys.stdin: m[0] += 1; print(flush=True)";
    let mut app = App::start(&host, program);
    for _ in 0..2 {
        app.ask("");
        settle();
        captured(&host, || drop(app.ask("")), || {});
    }
}

#[test]
fn a_pause_is_repeated_if_a_servo_has_started_meanwhile() {
    let (host, pauses) = (Host::with("echo 1 >file"), Cell::new(0));
    let roots = [("data".to_owned(), host.volume(1))].into();
    let pause = |work: &mut dyn FnMut() -> io::Result<()>| {
        work()?;
        if pauses.replace(pauses.get() + 1) == 0 {
            host.sh("echo 22 >file");
            return Err(io::ErrorKind::Interrupted.into());
        }
        Ok(())
    };
    let mut sizes = Vec::new();
    let sink = |view: View| {
        sizes.extend(
            view.open()
                .0
                .filter_map(|entry| if let Kind::File { size, .. } = entry.unwrap().kind { Some(size) } else { None }),
        );
        host.sh("touch .");
        Ok(())
    };
    Capture { roots: &roots, scratch: host.folder.path() }.instant(None, &pause, sink).unwrap();
    assert_eq!((sizes, pauses.get()), (vec![2, 3], 2));
}

/// A Python program that answers each line with one.
struct App(std::process::Child, BufReader<std::process::ChildStdout>);

impl App {
    fn start(host: &Host, program: &str) -> Self {
        let mut command = Command::new("python3");
        let mut child = command
            .args(["-c", program])
            .current_dir(host.volume(1))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self(child, output)
    }

    fn ask(&mut self, line: &str) -> String {
        writeln!(self.0.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut answer = String::new();
        assert!(self.1.read_line(&mut answer).unwrap() > 0, "the program has failed");
        answer
    }
}

impl Drop for App {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_large_sqlite_database_is_not_copied_aside_while_its_app_writes_and_makes_checkpoints() {
    for reconnects in ["False", "True"] {
        let host = Host::with("true");
        let program = format!(
            "import sqlite3, sys
db = None
for line in sys.stdin:
    db = db or sqlite3.connect('db', isolation_level=None, timeout=0)
    rows = db.execute(line).fetchall()
    if {reconnects}: db = db.close()
    print(rows, flush=True)"
        );
        let mut app = App::start(&host, &program);
        for sql in [
            "PRAGMA journal_mode=WAL",
            "CREATE TABLE t (b)",
            "INSERT INTO t VALUES (randomblob(12e6))",
            "PRAGMA wal_checkpoint(TRUNCATE)",
        ] {
            app.ask(sql);
        }
        let during = || {
            ["INSERT INTO t VALUES (randomblob(5e6))", "PRAGMA wal_checkpoint", "INSERT INTO t VALUES (1)"]
                .iter()
                .for_each(|sql| drop(app.ask(sql)))
        };
        let (copy, aside) = captured(&host, during, || {});
        let largest: u64 = aside.lines().last().unwrap().parse().unwrap();
        assert!((5_000_000..6_000_000).contains(&largest), "only the WAL: {aside}");
        let check = r#"python3 -c "import sqlite3; print(sqlite3.connect('db').execute('SELECT *, (SELECT count(*) FROM t) FROM pragma_integrity_check').fetchall())""#;
        assert_eq!(sh(copy.path(), check).trim(), r"[(\'ok\', 3)]");
        assert!(app.ask("PRAGMA wal_checkpoint(TRUNCATE)").starts_with("[(0, 0, 0)]"), "the locks are gone");
    }
}
