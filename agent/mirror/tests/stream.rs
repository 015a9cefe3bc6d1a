//! The file system and its stream.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pontoon_mirror::{Difference, messages};
use pontoon_proto::mirror::{Change, MirrorRequest};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use crate::Folders;
use crate::files::{Detail, tree};
use crate::operations::App;
use crate::pair::{STREAM, STRICT, Source, apply, roots};

const CONFIRM: MirrorRequest = MirrorRequest::Confirm { stream: STREAM };

fn app(parent: &Path, seed: u64) -> App {
    App { parent: parent.to_owned(), dice: StdRng::seed_from_u64(seed), open: Vec::new() }
}

#[test]
fn any_operations_have_the_results_of_the_disk_below_and_reach_the_replica() {
    for seed in 0..8 {
        let Some(folders) = Folders::new() else { return };
        let [mounted, copy, plain] = ["mounted", "copy", "plain"].map(|name| folders.get(name));
        let source = Source::start(&mounted).unwrap();
        let _line = source.replicate(&copy, 0, Duration::ZERO).unwrap();
        let (mut on_mirror, mut on_disk) = (app(&mounted, seed), app(&plain, seed));
        for step in 0..600 {
            assert_eq!(on_mirror.step(), on_disk.step(), "seed {seed}, step {step}");
            assert_eq!(tree(&mounted, Detail::Local), tree(&plain, Detail::Local), "seed {seed}, step {step}");
        }
        source.ask(CONFIRM).unwrap();
        assert_eq!(tree(&copy, Detail::WithTimes), tree(&mounted, Detail::WithTimes), "seed {seed}");
    }
}

/// MariaDB found such bytes in its log, and went on after them. A power cut then ended the log before them.
#[test]
fn what_a_full_disk_has_refused_cannot_be_read() {
    const PAGE: u64 = 4096;
    let Some(folders) = Folders::new() else { return };
    let disk = folders.get("mounted");
    mount("small", &disk, "tmpfs", MountFlags::empty(), c"size=64k").unwrap();
    let source = Source::start(&folders.get("mounted")).unwrap();
    let log = File::create_new(disk.join("a/log")).unwrap();
    log.set_len(8 * PAGE).and_then(|()| log.write_all_at(b"first", 0)).unwrap();
    fs::write(disk.join("a/ballast"), [1; 1 << 20]).unwrap_err();

    let mut found = Vec::new();
    let part_of_a_page = (6 * PAGE + 10, 2 * PAGE);
    let whole_page = (4 * PAGE, PAGE);
    let cut_short = (PAGE - 512, 1536);
    let refused = (PAGE + 10, 100);
    for ((offset, length), is_cached) in
        [(part_of_a_page, false), (whole_page, false), (cut_short, true), (refused, true)]
    {
        if is_cached {
            log.read_exact_at(&mut vec![0; length as usize], offset).unwrap();
        }
        let written = log.write_at(&vec![7; length as usize], offset).unwrap_or(0);
        let mut after = [1];
        log.read_exact_at(&mut after, offset + written as u64).unwrap();
        found.push((written < length as usize, after));
    }
    drop((log, source));
    unmount(&disk, UnmountFlags::DETACH).unwrap();
    assert_eq!(found, [(true, [0]); 4]);
}

#[test]
fn a_stream_that_is_cut_at_any_byte_leaves_a_state_that_the_source_once_had() {
    for seed in 100..104 {
        let Some(folders) = Folders::new() else { return };
        let mounted = folders.get("mounted");
        let (source, mut app) = (Source::start(&mounted).unwrap(), app(&mounted, seed));
        let mut states = vec![tree(&mounted, Detail::Streamed)];
        for _ in 0..300 {
            app.step();
            states.push(tree(&mounted, Detail::Streamed));
        }
        let (mut stream, mut connection) = (Vec::new(), source.connect(0).unwrap());
        connection.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        connection.read_to_end(&mut stream).expect_err("only the timeout ends it");

        // Each part goes on where the one before has stopped.
        let (copy, mut position, mut reached, mut cut) = (folders.get("copy"), 0, 0, 0);
        while cut < stream.len() {
            cut = stream.len().min(cut + app.dice.random_range(1..700));
            let part = &mut &stream[position as usize..cut];
            position = apply(&roots(&copy), position, part, None).unwrap();
            // As if the replica were killed after its next change, and before it has noted that.
            if let Ok((change, length)) = messages::read::<Change>(&mut &stream[position as usize..])
                && !matches!(change, Change::Rename { exchanges: true, .. })
            {
                apply(&roots(&copy), position, &mut &stream[position as usize..][..length], None).unwrap();
            }
            let found = tree(&copy, Detail::Streamed);
            let later = states[reached..].iter().position(|state| *state == found);
            reached += later.unwrap_or_else(|| panic!("seed {seed}: no such state at byte {cut}: {found:#?}"));
        }
        assert_eq!(&states[reached], states.last().unwrap(), "seed {seed}");
    }
}

#[test]
fn a_stream_goes_on_after_its_connection_was_cut_under_load() {
    let Some(folders) = Folders::new() else { return };
    let (mounted, copy) = (folders.get("mounted"), folders.get("copy"));
    let (source, mut app, mut position) = (Source::start(&mounted).unwrap(), app(&mounted, 7), 0);
    source.ask(MirrorRequest::Hold(STRICT)).unwrap();
    for _ in 0..10 {
        let line = source.replicate(&copy, position, Duration::from_millis(4)).unwrap();
        for _ in 0..150 {
            app.step();
        }
        position = line.cut().unwrap();
    }
    let _line = source.replicate(&copy, position, Duration::ZERO).unwrap();
    source.ask(CONFIRM).unwrap();
    assert_eq!(tree(&copy, Detail::WithTimes), tree(&mounted, Detail::WithTimes));
    let lost = source.connect(0).unwrap_err();
    assert_eq!((lost.to_string().as_str(), source.ask(CONFIRM).is_err()), ("the replica has lost changes", true));
}

#[test]
fn more_than_the_buffer_reaches_a_replica_that_answers_wait_for_and_ends_any_other_stream() {
    let Some(folders) = Folders::new() else { return };
    let (mounted, copy) = (folders.get("mounted"), folders.get("copy"));
    let source = Source::start(&mounted).unwrap();
    let write = |name: &str| {
        let mut file = File::create(mounted.join(name)).unwrap();
        (0..80).for_each(|block| file.write_all(&vec![block; 1 << 20]).unwrap());
    };
    let line = source.replicate(&copy, 0, Duration::from_millis(30)).unwrap();
    source.ask(MirrorRequest::Hold(STRICT)).unwrap();
    write("a/first");
    source.ask(CONFIRM).unwrap();
    assert!(fs::read(copy.join("a/first")).unwrap() == fs::read(mounted.join("a/first")).unwrap());

    line.cut().unwrap();
    source.ask(MirrorRequest::Hold(None)).unwrap();
    source.ask(MirrorRequest::Begin { stream: 2 }).unwrap();
    write("a/second");
    let status = source.ask(MirrorRequest::Status).unwrap();
    assert_eq!(
        (status.stream, status.ended.as_deref()),
        (None, Some("the app writes faster than the replica takes it"))
    );
    assert_eq!(fs::metadata(mounted.join("a/second")).unwrap().len(), 80 << 20);
}

#[test]
fn another_user_has_its_own_rights_and_owns_its_files_on_both_sides() {
    let Some(folders) = Folders::new() else { return };
    let [mounted, copy, plain] = ["mounted", "copy", "plain"].map(|name| folders.get(name));
    let source = Source::start(&mounted).unwrap();
    let _line = source.replicate(&copy, 0, Duration::ZERO).unwrap();
    let as_root = "mkdir -m 2777 shared && chgrp 77 shared && mkdir -m 700 private && : >tool && chmod 4777 tool";
    let as_user = "umask 027 && mkdir shared/own && echo text >shared/own/file && ln -s file shared/own/link && \
        echo changed >tool && ! ls private 2>&- && ! chown 0 shared/own/file 2>&- && flock shared/own/file \
        sh -c '! flock --nonblock shared/own/file true'";
    for parent in [&mounted, &plain] {
        for (user, script) in [(0, as_root), (1234, as_user)] {
            let mut shell = Command::new("sh");
            // Only root can enter the folder above.
            shell.args(["-c", &format!("cd /dev/stdin && {script}")]).stdin(File::open(parent.join("a")).unwrap());
            assert!(shell.uid(user).gid(user).status().unwrap().success(), "{script}");
        }
    }
    source.ask(CONFIRM).unwrap();
    let file = fs::metadata(copy.join("a/shared/own/file")).unwrap();
    assert_eq!((file.uid(), file.gid(), file.mode() & 0o7777), (1234, 77, 0o640));
    assert_eq!(tree(&mounted, Detail::Local), tree(&plain, Detail::Local));
    assert_eq!(tree(&copy, Detail::WithTimes), tree(&mounted, Detail::WithTimes));
}

#[test]
fn background_work_waits_too_once_the_replica_is_silent() {
    let Some(folders) = Folders::new() else { return };
    let mounted = folders.get("mounted");
    let source = Source::start(&mounted).unwrap();
    source.ask(MirrorRequest::Hold(STRICT)).unwrap();
    // No replica answers, so this takes its whole timeout.
    assert!(source.ask(CONFIRM).is_err());
    let (report, written) = std::sync::mpsc::channel();
    std::thread::spawn(move || report.send(fs::write(mounted.join("a/file"), "text")));
    assert!(written.recv_timeout(Duration::from_millis(500)).is_err());
    source.ask(MirrorRequest::Hold(None)).unwrap();
    written.recv().unwrap().unwrap();
}

#[test]
fn a_comparison_finds_nothing_while_the_app_writes() {
    let Some(folders) = Folders::new() else { return };
    let (mounted, copy) = (folders.get("mounted"), folders.get("copy"));
    let (source, mut app) = (Source::start(&mounted).unwrap(), app(&mounted, 9));
    let _line = source.replicate(&copy, 0, Duration::ZERO).unwrap();
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| (0..3000).map(|_| app.step()).count());
        while !writing.is_finished() {
            source.0.compare(Duration::ZERO).unwrap();
        }
    });
    source.ask(CONFIRM).unwrap();
}

#[test]
fn a_comparison_finds_any_difference_and_ends_the_stream() {
    for (damage, path) in [
        ("printf x | dd of=large bs=1 seek=2500000 conv=notrunc status=none", "a/large"),
        ("truncate -s +1 large", "a/large"),
        ("chmod 600 in/small", "a/in/small"),
        ("chown 7 in", "a/in"),
        ("rm in/small", "a/in"),
        ("touch more", "a"),
        ("ln -sfn other link", "a/link"),
    ] {
        let Some(folders) = Folders::new() else { return };
        let (mounted, copy) = (folders.get("mounted"), folders.get("copy"));
        let source = Source::start(&mounted).unwrap();
        let line = source.replicate(&copy, 0, Duration::ZERO).unwrap();
        let run = |parent: &Path, script| {
            assert!(Command::new("sh").args(["-ec", script]).current_dir(parent.join("a")).status().unwrap().success());
        };
        run(&mounted, "head -c 3000000 /dev/zero >large; mkdir in; echo text >in/small; ln -s in link; mkfifo pipe");
        source.0.compare(Duration::ZERO).unwrap();
        run(&copy, damage);
        std::thread::scope(|scope| {
            let comparing = scope.spawn(|| source.0.compare(Duration::ZERO));
            let difference = line.until_ended().unwrap_err().downcast::<Difference>().unwrap();
            assert_eq!(difference.0, Path::new(path), "{damage}");
            source.ask(MirrorRequest::End { stream: STREAM, why: "it differs".into() }).unwrap();
            assert!(comparing.join().unwrap().is_err());
        });
    }
}
