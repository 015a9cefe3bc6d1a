//! Inspects archives that are made in memory, most of them malicious: each must be refused with the reason.

mod typed;

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, Header};

use super::*;

struct Tar(Builder<Vec<u8>>);

impl Tar {
    fn new() -> Self {
        Self(Builder::new(Vec::new()))
    }

    /// Writes the name unchanged: the builder's own functions refuse names that these tests need.
    fn entry(mut self, kind: EntryType, name: &str, link: &str, body: &[u8]) -> Self {
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(0o644);
        header.set_size(body.len() as u64);
        let raw = header.as_old_mut();
        raw.name[..name.len()].copy_from_slice(name.as_bytes());
        raw.linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_cksum();
        self.0.append(&header, body).unwrap();
        self
    }

    fn file(self, name: &str, body: &[u8]) -> Self {
        self.entry(EntryType::Regular, name, "", body)
    }

    fn link(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, name, target, b"")
    }

    fn bytes(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }

    fn gz(self) -> Vec<u8> {
        gz(&self.bytes())
    }
}

fn gz(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn refused(archive: &[u8]) -> String {
    match inspect(archive) {
        Err(SourceError::Bad(message)) => message,
        other => panic!("expected a refusal, got {other:?}"),
    }
}

#[test]
fn a_good_archive_is_read() {
    let archive = Tar::new()
        .entry(EntryType::Directory, "./", "", b"")
        .file("./Procfile", b"web: ./serve")
        .entry(EntryType::Directory, "bin/", "", b"")
        .file("bin/serve", b"#!/bin/sh")
        .link("serve", "bin/serve")
        .link("bin/up", "../Procfile")
        .entry(EntryType::Link, "hard", "bin/serve", b"")
        .gz();
    let inspection = inspect(&archive[..]).unwrap();
    assert_eq!(inspection.files, 2);
    assert_eq!(inspection.text("Procfile"), Some("web: ./serve"));
    assert!(inspection.has_file("serve") && inspection.has_file("bin/serve") && inspection.has_folder("bin"));
    assert!(inspection.expanded > 2048, "{}", inspection.expanded);
}

#[test]
fn scripts_with_windows_line_ends_are_found_in_commands() {
    let archive = Tar::new().file("serve.sh", b"#!/bin/sh\r\nexec perl\r\n").file("bin/up", b"#!/bin/sh\nx\r\n").gz();
    let inspection = inspect(&archive[..]).unwrap();
    let found = |command| inspection.windows_script([command].into_iter());
    assert_eq!((found("./serve.sh 80"), found("cd x && sh serve.sh")), (Some("serve.sh"), Some("serve.sh")));
    assert_eq!((found("bin/up"), found("serve.shx")), (None, None));
}

#[test]
fn a_folder_around_all_files_is_found() {
    let only = |archive: Tar| inspect(&archive.gz()[..]).unwrap().only_folder().map(str::to_owned);
    assert_eq!(
        only(Tar::new().file("./shop-main/app.py", b"").file("shop-main/lib/a", b"")).as_deref(),
        Some("shop-main")
    );
    assert_eq!(only(Tar::new().file("shop-main/app.py", b"").file("Procfile", b"")), None);
    assert_eq!(only(Tar::new().file("app.py", b"")), None);
}

#[test]
fn entries_that_leave_the_tree_are_refused_by_name() {
    let file = || Tar::new().file("a", b"x");
    let cases = [
        ("/etc/passwd", file().file("/etc/passwd", b"x"), "absolute"),
        ("../up", file().file("../up", b"x"), "`..`"),
        ("a/../../up", file().file("a/../../up", b"x"), "`..`"),
        ("out", file().link("out", "/etc"), "absolute path"),
        ("out", file().link("out", "../.."), "outside the source"),
        ("m", file().link("p/q/s", "../..").link("m", "p/q/s/../x"), "outside the source"),
        ("hard", file().entry(EntryType::Link, "hard", "/etc/shadow", b""), "absolute"),
        ("hard", file().entry(EntryType::Link, "hard", "../x", b""), "`..`"),
        (
            "hard",
            file().entry(EntryType::Link, "hard", "later", b"").file("later", b"x"),
            "not an earlier file in the archive",
        ),
        ("hard", file().link("l", "a").entry(EntryType::Link, "hard", "l", b""), "not an earlier file in the archive"),
    ];
    for (name, archive, why) in cases {
        let message = refused(&archive.gz());
        assert!(message.contains(&format!("{name:?}")) && message.contains(why), "{name}: {message}");
    }
}

#[test]
fn entries_of_other_kinds_are_refused_by_name() {
    let cases = [
        (EntryType::Char, "device file"),
        (EntryType::Block, "device file"),
        (EntryType::Fifo, "named pipe"),
        (EntryType::new(b'Z'), "unknown kind"),
    ];
    for (kind, why) in cases {
        let message = refused(&Tar::new().file("a", b"x").entry(kind, "dev/thing", "", b"").gz());
        assert!(message.contains("\"dev/thing\"") && message.contains(why), "{message}");
    }
}

#[test]
fn a_later_entry_cannot_go_through_or_replace_an_earlier_one() {
    let cases = [
        ("d/x", Tar::new().file("real/a", b"").link("d", "real").file("d/x", b"evil"), "inside \"d\", which is a link"),
        ("d", Tar::new().file("d/x", b"").link("d", "elsewhere"), "twice"),
        ("l", Tar::new().link("l", "a").file("l", b"evil"), "twice"),
        ("./l", Tar::new().file("l", b"one").file("./l", b"two"), "twice"),
        ("f/x", Tar::new().file("f", b"").file("f/x", b""), "inside \"f\", which is a file"),
    ];
    for (name, archive, why) in cases {
        let message = refused(&archive.gz());
        assert!(message.contains(&format!("{name:?}")) && message.contains(why), "{name}: {message}");
    }
}

#[test]
fn headers_that_change_later_entries_are_refused() {
    let evil = Tar::new().entry(EntryType::XGlobalHeader, "pax_global_header", "", b"13 path=evil\n").file("a", b"x");
    assert!(refused(&evil.gz()).contains("changes the entries after it"));
    let git = Tar::new().entry(EntryType::XGlobalHeader, "pax_global_header", "", b"13 comment=1\n").file("a", b"x");
    assert_eq!(inspect(&git.gz()[..]).unwrap().files, 1);
}

#[test]
fn sparse_files_are_refused_however_they_are_written() {
    let pax = Tar::new().entry(EntryType::XHeader, "x", "", b"22 GNU.sparse.major=1\n").file("hole", b"x");
    assert!(refused(&pax.gz()).contains("\"hole\" is a sparse file"));
}

#[test]
fn long_names_in_extended_headers_are_limited_too() {
    let body = format!("{}\0", "y/".repeat(700));
    let long = Tar::new().entry(EntryType::GNULongName, "././@LongLink", "", body.as_bytes()).file("short", b"x");
    assert!(refused(&long.gz()).contains("a path that is too long"));
}

#[test]
fn uploads_that_are_not_archives_are_refused() {
    assert!(refused(b"").contains("no zip, tar, tar.gz or tar.zst"));
    assert!(refused(b"PK\x03\x04 a zip file").contains("no zip, tar, tar.gz or tar.zst"));
    assert!(refused(&gz(b"plain text, no tar")).contains("cannot be read as a tar.gz"));
    assert!(refused(&gz(&[])).contains("no files"));
    assert!(refused(&Tar::new().gz()).contains("no files"));
}

#[test]
fn a_truncated_archive_is_refused() {
    let noise: Vec<u8> = (0..200_000u32).flat_map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes()).collect();
    let whole = Tar::new().file("a", b"x").file("noise", &noise).gz();
    for cut in [whole.len() - 1, whole.len() - 8, whole.len() / 2, 100, 12] {
        let message = refused(&whole[..cut]);
        assert!(message.contains("truncated") || message.contains("cannot be read"), "{cut}: {message}");
    }
    // The gzip stream is complete, but the archive in it is not.
    let tar = Tar::new().file("a", b"x").file("noise", &noise).bytes();
    let message = refused(&gz(&tar[..tar.len() / 2]));
    assert!(message.contains("\"noise\"") || message.contains("\"a\""), "{message}");
}

#[test]
fn bytes_after_the_end_are_refused() {
    let mut tar = Tar::new().file("a", b"x").bytes();
    tar.extend(Tar::new().file("../evil", b"x").bytes());
    assert!(refused(&gz(&tar)).contains("has trailing data"));

    let mut two = Tar::new().file("a", b"x").gz();
    two.extend(b"garbage");
    refused(&two);
}

#[test]
fn a_bomb_is_refused_as_too_large() {
    let zeros = vec![0; 40 << 20];
    let bomb = Tar::new().file("zeros", &zeros).gz();
    let Err(SourceError::TooLarge(message)) = inspect(&bomb[..]) else { panic!("not refused") };
    assert!(message.contains("bomb"), "{message}");
}

#[test]
fn more_than_the_expanded_limit_is_refused_as_too_large() {
    let archive = Tar::new().file("big", &vec![7; 100_000]).gz();
    let Err(SourceError::TooLarge(message)) = inspect_within(&archive[..], MemoryBytes(64 * 1024)) else {
        panic!("not refused")
    };
    assert!(message.contains("64K"), "{message}");
}

#[test]
fn more_than_the_limit_of_entries_is_refused_as_too_large() {
    let many = (0..=MAX_ENTRIES).fold(Tar::new(), |tar, n| tar.file(&format!("f{n}"), b""));
    let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
    encoder.write_all(&many.bytes()).unwrap();
    let Err(SourceError::TooLarge(message)) = inspect(&encoder.finish().unwrap()[..]) else { panic!("not refused") };
    assert!(message.contains("50000 entries"), "{message}");
}

#[test]
fn settings_are_read_whole_or_named() {
    let long = " ".repeat(400_000);
    let tar = Tar::new()
        .file("composer.lock", long.as_bytes())
        .file("fly.toml", long.as_bytes())
        .link("render.yaml", "fly.toml");
    let files = inspect(&tar.gz()[..]).unwrap();
    assert_eq!(files.text("composer.lock").map(str::len), Some(long.len()));
    let notes = format!("{:?}", crate::platforms::unread::notes(&files, "php", false));
    assert!(notes.contains("fly.toml is not read") && notes.contains("render.yaml is not read"), "{notes}");
}
