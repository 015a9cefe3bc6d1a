//! Packs a commit, as `pontoon deploy` packs a folder.

use std::io::{BufWriter, Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use ignore::gitignore::Gitignore;
use pontoon_api::source::MAX_UNPACKED;
use pontoon_source::ignore_rules::{leave_out, rules_of};
use pontoon_source::platforms::FLY_FILE;
use tar::{Archive, Builder, EntryType, Header};

use super::git;
use crate::pack::list::{MAX_RULES, SEARCHED_BYTES, is_secret};
use crate::pack::{DOCKER_IGNORE_FILE, IGNORE_FILE, Packed};

/// The beginning of the files that Git LFS commits instead of others.
const POINTER: &[u8] = b"version https://git-lfs.github.com/spec/";

#[derive(Debug)]
pub(super) struct Commit {
    pub(super) packed: Packed,
    /// Files whose content is not in the repository, but in Git LFS.
    pub(super) pointers: Vec<PathBuf>,
}

/// Packs the files of the commit `id` of the repository in the current folder. They are never unpacked: a link could lead to a file of this
/// controller.
pub(super) fn pack(id: &str, with_ignored: bool) -> anyhow::Result<Commit> {
    let rules = if with_ignored { None } else { rules(id)? };
    let mut archiving = Command::new("git")
        .args(["archive", "--format=tar", id])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot run git")?;
    let tar = archiving.stdout.take().context("git has no output")?;
    let mut commit = repack(tar, rules.as_ref().map(|(rules, _)| rules))?;
    if rules.is_some_and(|(_, is_dockers)| is_dockers) {
        commit.packed.docker_ignored.clone_from(&commit.packed.ignored);
    }
    ensure!(archiving.wait()?.success(), "git cannot read the commit {id}");
    Ok(commit)
}

/// Its id, author and subject.
pub(super) fn describe(id: &str) -> anyhow::Result<pontoon_model::Commit> {
    let shown = git(&["log", "-1", "--encoding=UTF-8", "--format=%H%n%an%n%<(500,trunc)%s", id], "")?;
    let mut lines = shown.lines().chain(std::iter::repeat(""));
    let [id, author, subject] = [(); 3].map(|()| lines.next().unwrap_or_default());
    pontoon_model::Commit::new(id, author, subject).map_err(anyhow::Error::msg)
}

/// The names of a commit's submodules. Git keeps their files in other repositories.
pub(super) fn submodules(id: &str) -> anyhow::Result<Vec<String>> {
    let listed = git(&["ls-tree", "-r", "-z", id], "")?;
    let name = |line: &str| line.strip_prefix("160000 ")?.split_once('\t').map(|(_, name)| name.to_owned());
    Ok(listed.split('\0').filter_map(name).collect())
}

/// The ignore rules at the top of the commit, and whether they are Docker's.
fn rules(id: &str) -> anyhow::Result<Option<(Gitignore, bool)>> {
    for (file, is_dockers) in [(IGNORE_FILE, false), (DOCKER_IGNORE_FILE, true)] {
        let name = format!("{id}:{file}");
        let Ok(size) = git(&["cat-file", "-s", &name], "") else { continue };
        if size.parse::<u64>()? > MAX_RULES {
            bail!(
                "{file} has {size} bytes, but the limit is {MAX_RULES}: use patterns such as *.log instead of listing every file"
            );
        }
        let text = git(&["cat-file", "blob", &name], "")?;
        ensure!(!text.contains('\0'), "{file} is saved as UTF-16, so its rules cannot be read; save it as UTF-8");
        return rules_of(&text, is_dockers)
            .map(|rules| Some((rules, is_dockers)))
            .with_context(|| format!("cannot use {file}"));
    }
    Ok(None)
}

fn repack(tar: impl Read, rules: Option<&Gitignore>) -> anyhow::Result<Commit> {
    let file = tempfile::Builder::new().prefix("pontoon-source-").suffix(".tar.gz").tempfile()?;
    let mut output = Builder::new(GzEncoder::new(BufWriter::new(file.as_file()), Compression::default()));
    let mut unpacked = 0;
    let (mut files, mut ignored, mut secrets, mut pointers) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for entry in Archive::new(tar).entries()? {
        let mut entry = entry?;
        let (kind, path) = (entry.header().entry_type(), entry.path()?.into_owned());
        // Git writes the commit's id there.
        if kind == EntryType::XGlobalHeader {
            continue;
        }
        unpacked += entry.size();
        ensure!(unpacked <= MAX_UNPACKED.0, "the files of the commit exceed the size limit of {MAX_UNPACKED}");
        if rules.is_some_and(|rules| leave_out(rules, &path, kind.is_dir())) && path.as_os_str() != FLY_FILE {
            ignored.push(path);
            continue;
        }
        let is_program = entry.header().mode()? & 0o111 != 0;
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(if is_program { 0o755 } else { 0o644 });
        header.set_mtime(0);
        header.set_size(entry.size());
        if !kind.is_dir() {
            files.push(path.clone());
        }
        if let Some(target) = entry.link_name()?.map(|target| target.into_owned()) {
            output.append_link(&mut header, &path, target)?;
            continue;
        }
        let mut start = Vec::new();
        (&mut entry).take(SEARCHED_BYTES).read_to_end(&mut start)?;
        output.append_data(&mut header, &path, start.as_slice().chain(entry))?;
        if start.starts_with(POINTER) {
            pointers.push(path);
        } else if !kind.is_dir() && is_secret(&path, || start) {
            secrets.push(path);
        }
    }
    output.into_inner()?.finish()?.flush()?;
    let size = file.as_file().metadata()?.len();
    let packed = Packed { ignored, secrets, ..Packed::new(file, size, files) };
    Ok(Commit { packed, pointers })
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::path::Path;

    use flate2::read::GzDecoder;

    use super::*;

    fn tar(files: &[(&str, &str)]) -> Vec<u8> {
        let mut tar = Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = Header::new_ustar();
            header.set_mode(if content.starts_with("#!") { 0o775 } else { 0o664 });
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, name, content.as_bytes()).unwrap();
        }
        tar.into_inner().unwrap()
    }

    #[test]
    fn a_commit_is_packed_like_a_folder() {
        let long = "x".repeat(10_000);
        let pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:0\nsize 1\n";
        let files = [
            ("app.py", long.as_str()),
            ("bin/up", "#!/bin/sh"),
            ("docs/a", ""),
            ("logo.png", pointer),
            (".env", "A=1"),
            ("tls.key", "-----BEGIN PRIVATE KEY-----"),
            ("public.pem", "-----BEGIN CERTIFICATE-----"),
        ];
        let rules = rules_of("\u{feff}docs/\r\n", false).unwrap();
        let Commit { packed, pointers } = repack(&tar(&files)[..], Some(&rules)).unwrap();
        assert_eq!((pointers, packed.ignored), (vec!["logo.png".into()], vec![PathBuf::from("docs/a")]));
        assert_eq!((packed.secrets, packed.files.len()), (vec![".env".into(), PathBuf::from("tls.key")], 6));
        let mut archive = Archive::new(GzDecoder::new(File::open(packed.file.path()).unwrap()));
        let found = archive.entries().unwrap().map(|entry| {
            let mut entry = entry.unwrap();
            let (name, mode) = (entry.path().unwrap().display().to_string(), entry.header().mode().unwrap());
            let mut content = String::new();
            entry.read_to_string(&mut content).unwrap();
            (name, mode, content)
        });
        let kept = files.iter().filter(|(name, _)| *name != "docs/a");
        let mode = |name: &str| if name == "bin/up" { 0o755 } else { 0o644 };
        let expected = kept.map(|(name, content)| (name.to_string(), mode(name), content.to_string()));
        assert_eq!(found.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }

    #[test]
    fn exceptions_of_a_dockerignore_count_within_ignored_folders() {
        let rules = rules_of("# all but one\n./docs\n!docs/kept\n", true).unwrap();
        let left = |path: &str, is_folder| leave_out(&rules, Path::new(path), is_folder);
        assert!(left("docs/a", false) && !left("docs/kept", false) && !left("docs/", true) && !left("app/docs", false));
    }
}
