//! Converts archives as people make them, and some malicious ones.

use std::io::Cursor;

use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

use super::*;
use crate::prepare;

/// Name, content and mode of each file; a folder's name ends with a slash.
type Files<'a> = &'a [(&'a str, &'a str, u32)];

fn zip_of(system: System, files: Files<'_>) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content, mode) in files {
        // Short ones as they are, so that tests can change them.
        let method = if content.len() < 100 { CompressionMethod::Stored } else { CompressionMethod::Deflated };
        let options = SimpleFileOptions::default().system(system).unix_permissions(*mode).compression_method(method);
        match mode {
            0o777 => zip.add_symlink(*name, *content, options).unwrap(),
            _ if name.ends_with('/') => zip.add_directory(*name, options).unwrap(),
            _ => {
                zip.start_file(*name, options).unwrap();
                zip.write_all(content.as_bytes()).unwrap();
            }
        }
    }
    zip.finish().unwrap().into_inner()
}

fn tar_of(files: Files<'_>) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, content, mode) in files {
        let mut header = Header::new_ustar();
        header.set_mode(*mode);
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, name, content.as_bytes()).unwrap();
    }
    tar.into_inner().unwrap()
}

/// The names in the source that is made of an upload; links with their target, programs with a star.
fn names(upload: &[u8]) -> Result<Vec<String>, SourceError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("upload");
    fs::write(&path, upload).unwrap();
    let prepared = prepare(&path, &Default::default())?;
    let archive = prepared.converted.as_ref().map_or(&*path, |file| file.path());
    let mut names: Vec<String> = prepared.top_folder.iter().map(|folder| format!("without {folder}")).collect();
    for entry in tar::Archive::new(MultiGzDecoder::new(open(archive).unwrap())).entries().unwrap() {
        let entry = entry.unwrap();
        let name = entry.path().unwrap().display().to_string();
        names.push(match entry.link_name().unwrap() {
            Some(target) => format!("{name} -> {}", target.display()),
            None if entry.header().entry_type().is_file() && entry.header().mode().unwrap() == 0o755 => {
                format!("{name}*")
            }
            None => name,
        });
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1 + usize::from(prepared.converted.is_some()));
    Ok(names)
}

#[test]
fn a_zip_keeps_modes_and_links() {
    let files: Files<'_> = &[
        ("Procfile", "web: bin/serve", 0o644),
        ("bin/", "", 0o755),
        ("bin/serve", "#!/bin/sh", 0o755),
        ("bin/notes", "#!/bin/sh", 0o644),
        ("serve", "bin/serve", 0o777),
        ("__MACOSX/._Procfile", "", 0o644),
    ];
    let expected = ["Procfile", "bin", "bin/serve*", "bin/notes", "serve -> bin/serve"];
    assert_eq!(names(&zip_of(System::Unix, files)).unwrap(), expected);
}

#[test]
fn scripts_in_a_zip_of_windows_are_programs() {
    let files: Files<'_> =
        &[("Procfile", "web: bin/serve", 0o644), ("bin\\serve", "#!/bin/sh", 0o644), ("bin\\data", "x", 0o644)];
    assert_eq!(names(&zip_of(System::Dos, files)).unwrap(), ["Procfile", "bin/serve*", "bin/data"]);
}

#[test]
fn a_folder_around_everything_is_left_out() {
    let long = format!("shop-main/{}/x", "long".repeat(40));
    let files: Files<'_> = &[
        ("shop-main/", "", 0o755),
        ("shop-main/index.html", "hi", 0o644),
        ("shop-main/a", "#!", 0o755),
        (&long, "", 0o644),
    ];
    let expected = ["without shop-main", "index.html", "a*", &long["shop-main/".len()..]];
    assert_eq!(names(&zip_of(System::Unix, files)).unwrap(), expected);
    let tar = tar_of(&files[1..]);
    assert_eq!(names(&tar).unwrap(), expected);
    assert_eq!(names(&zstd::encode_all(&tar[..], 1).unwrap()).unwrap(), expected);
    // This is a site of its own.
    assert_eq!(names(&tar_of(&[("public/index.html", "", 0o644)])).unwrap(), ["public/index.html"]);
    // The message is about what is in the folder.
    let error = names(&tar_of(&[("shop-main/README", "", 0o644)])).unwrap_err().to_string();
    assert!(error.contains("cannot detect this app's language"), "{error}");
}

#[test]
fn malicious_and_damaged_archives_are_refused_with_the_reason() {
    let unix = |files: Files<'_>| zip_of(System::Unix, files);
    let twice = unix(&[("index.html", "", 0o644), ("one", "", 0o644), ("two", "", 0o644)]);
    let whole = unix(&[("index.html", "hello", 0o644)]);
    for (upload, part) in [
        (unix(&[("../up", "", 0o644)]), "\"../up\" has `..` in its path"),
        (unix(&[("a/../../up", "", 0o644)]), "`..`"),
        (unix(&[("/etc/passwd", "", 0o644)]), "absolute"),
        (unix(&[("index.html", "", 0o644), ("out", "/etc", 0o777)]), "\"out\" is a link to the absolute path"),
        (unix(&[("d", "index.html", 0o777), ("d/x", "", 0o644)]), "inside \"d\", which is a link"),
        (replace(&twice, b"two", b"one"), "\"one\" is in the archive twice"),
        (whole[..whole.len() - 9].to_vec(), "zip file cannot be read"),
        (replace(&whole, b"hello", b"jello"), "zip file cannot be read"),
        (b"PK\x03\x04".to_vec(), "zip file cannot be read"),
        (b"Rar!".to_vec(), "no zip, tar, tar.gz or tar.zst"),
    ] {
        let Err(SourceError::Bad(message)) = names(&upload) else { panic!("{part}: not refused") };
        assert!(message.contains(part), "{part}: {message}");
    }
    let zeros = "\0".repeat(40 << 20);
    let Err(SourceError::TooLarge(message)) = names(&unix(&[("zeros", &zeros, 0o644)])) else { panic!("not refused") };
    assert!(message.contains("bomb"), "{message}");
}

fn replace(bytes: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    assert_eq!(from.len(), to.len());
    let mut bytes = bytes.to_vec();
    let places: Vec<usize> = (0..bytes.len() - from.len()).filter(|at| bytes[*at..].starts_with(from)).collect();
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| bytes[at..at + to.len()].copy_from_slice(to));
    bytes
}

#[test]
fn backslashes_separate_folders_in_a_zip_that_claims_to_be_from_unix() {
    let zip = zip_of(System::Unix, &[("shop\\index.html", "", 0o644), ("shop\\css\\a.css", "", 0o644)]);
    assert_eq!(names(&zip).unwrap(), ["without shop", "index.html", "css/a.css"]);
    let outside = zip_of(System::Unix, &[("index.html", "", 0o644), ("..\\a", "", 0o644)]);
    assert!(names(&outside).unwrap_err().to_string().contains("has `..`"));
}
