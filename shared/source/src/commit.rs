//! Packs a git commit, as `pontoon deploy` packs a folder. Its files are never unpacked: a link could lead to a file of the controller.

use std::io::{BufWriter, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use ignore::gitignore::Gitignore;
use pontoon_api::builds::source::{MAX_ENTRIES, MAX_UNPACKED};
use pontoon_model::Commit;
use tar::{Archive, Builder, Header};

use crate::ignore_rules::{DOCKER_IGNORE_FILE, IGNORE_FILE, MAX_RULES, leave_out, rules_of};
use crate::packed::{Packed, SEARCHED_BYTES, is_secret};
use crate::platforms::FLY_FILE;

/// The beginning of the files that Git LFS commits instead of others.
const POINTER: &[u8] = b"version https://git-lfs.github.com/spec/";

/// With the ignored ones. A few kilobytes of nested trees can stand for billions.
const MAX_LISTED: u64 = 5 * MAX_ENTRIES;

/// A repository on this machine.
pub struct Repository<'a> {
    /// Makes a `git` command that runs in it.
    pub git: &'a dyn Fn() -> Command,
}

impl Repository<'_> {
    /// Its id, author and subject.
    pub fn describe(&self, revision: &str) -> anyhow::Result<Commit> {
        let format = "--format=%H%n%<(500,trunc)%an%n%<(500,trunc)%s";
        let shown = self.text(&["log", "-1", "--encoding=UTF-8", format, revision, "--"])?;
        let mut lines = shown.lines().chain(std::iter::repeat(""));
        let [id, author, subject] = [(); 3].map(|()| lines.next().unwrap_or_default());
        Commit::new(id, author, subject).map_err(anyhow::Error::msg)
    }

    /// Git's id of the files in a folder of a commit.
    pub fn tree(&self, commit: &str, folder: Option<&str>) -> anyhow::Result<String> {
        let folder = folder.unwrap_or_default();
        let id = self.text(&["rev-parse", "--verify", &format!("{commit}:{folder}")]).ok();
        id.filter(|id| self.text(&["cat-file", "-t", id]).is_ok_and(|kind| kind == "tree")).with_context(|| {
            format!("the commit {commit:.7} has no folder {folder}; --dir takes a path from the top of the repository")
        })
    }

    /// The newest common ancestor, if it was fetched.
    pub fn merge_base(&self, one: &str, other: &str) -> Option<String> {
        self.text(&["merge-base", one, other]).ok()
    }

    /// Packs the files of a tree into a file in `temporary`.
    pub fn pack(&self, tree: &str, with_ignored: bool, temporary: &Path) -> anyhow::Result<Packed> {
        let rules = if with_ignored { None } else { self.rules(tree)? };
        let mut command = (self.git)();
        command.args(["archive", "--format=tar", tree]).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut archiving = command.spawn().context("cannot run git")?;
        let tar = archiving.stdout.take().context("git has no output")?;
        // After a refusal, git ends because its output is closed.
        let (packed, status) = (repack(tar, rules.as_ref(), temporary), archiving.wait()?);
        let mut packed = packed?;
        ensure!(status.success(), "git cannot read the files of the commit");
        if rules.is_some_and(|(_, is_dockers)| is_dockers) {
            packed.docker_ignored.clone_from(&packed.ignored);
            packed.warnings.extend(packed.settings_note());
        }
        let listed = self.text(&["ls-tree", "-r", "-d", "-z", tree])?;
        let submodules = listed.split('\0').filter_map(|line| line.strip_prefix("160000 ")?.split_once('\t'));
        packed.warnings.extend(submodules.map(|(_, name)| {
            format!("warning: {name} is a submodule, whose files are not deployed; if the app needs them, commit them here, or use `pontoon deploy`")
        }));
        Ok(packed)
    }

    /// The ignore rules at the top of the tree, and whether they are Docker's.
    fn rules(&self, tree: &str) -> anyhow::Result<Option<(Gitignore, bool)>> {
        for (file, is_dockers) in [(IGNORE_FILE, false), (DOCKER_IGNORE_FILE, true)] {
            let name = format!("{tree}:{file}");
            let Ok(size) = self.text(&["cat-file", "-s", &name]) else { continue };
            ensure!(
                size.parse::<u64>()? <= MAX_RULES,
                "{file} has {size} bytes, but the limit is {MAX_RULES}: use patterns such as *.log instead of listing every file"
            );
            let text = self.text(&["cat-file", "blob", &name])?;
            ensure!(!text.contains('\0'), "{file} is saved as UTF-16, so its rules cannot be read; save it as UTF-8");
            let rules = rules_of(&text, is_dockers).with_context(|| format!("cannot use {file}"))?;
            return Ok(Some((rules, is_dockers)));
        }
        Ok(None)
    }

    fn text(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = (self.git)().args(arguments).output().context("cannot run git: is it installed?")?;
        ensure!(output.status.success(), "git failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(pontoon_kit::text::decode_lossy(&output.stdout).trim_end_matches('\n').to_owned())
    }
}

fn repack(mut tar: impl Read, rules: Option<&(Gitignore, bool)>, temporary: &Path) -> anyhow::Result<Packed> {
    let file = tempfile::Builder::new().prefix("pontoon-source-").suffix(".tar.gz").tempfile_in(temporary)?;
    let mut output = Builder::new(GzEncoder::new(BufWriter::new(file.as_file()), Compression::default()));
    let mut unpacked = 0;
    let (mut files, mut ignored, mut secrets, mut warnings) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for (count, entry) in (1..).zip(Archive::new(&mut tar).entries()?) {
        ensure!(
            count <= MAX_LISTED,
            "the commit has more than {MAX_LISTED} files and folders; choose a folder with --dir"
        );
        let mut entry = entry?;
        let (kind, path) = (entry.header().entry_type(), entry.path()?.into_owned());
        unpacked += entry.size();
        ensure!(unpacked <= MAX_UNPACKED.0, "the files of the commit exceed the size limit of {MAX_UNPACKED}");
        let rules = rules.filter(|(_, is_dockers)| !is_dockers || path.as_os_str() != FLY_FILE);
        if rules.is_some_and(|(rules, _)| leave_out(rules, &path, kind.is_dir())) {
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
            warnings.push(format!("warning: {} is in Git LFS, and only a pointer to it is deployed; `pontoon deploy` uploads the file itself", path.display()));
        } else if !kind.is_dir() && is_secret(&path, || start) {
            secrets.push(path);
        }
    }
    // Git pads the archive.
    std::io::copy(&mut tar, &mut std::io::sink())?;
    output.into_inner()?.finish()?.flush()?;
    let size = file.as_file().metadata()?.len();
    Ok(Packed { ignored, secrets, warnings, ..Packed::new(file, size, files) })
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::path::PathBuf;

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
        let packed = repack(&tar(&files)[..], Some(&(rules, true)), &std::env::temp_dir()).unwrap();
        assert_eq!(packed.ignored, [PathBuf::from("docs/a")]);
        assert!(matches!(&packed.warnings[..], [one] if one.contains("logo.png is in Git LFS")));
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

    #[test]
    fn a_folder_is_packed_by_its_own_rules_however_they_were_saved() {
        let folder = tempfile::tempdir().unwrap();
        let git = || {
            let mut command = Command::new("git");
            command.current_dir(&folder).args(["-c", "user.name=Tea", "-c", "user.email=tea@example.org"]);
            command
        };
        let (repository, web) = (Repository { git: &git }, folder.path().join("web"));
        repository.text(&["init"]).unwrap();
        std::fs::create_dir(&web).unwrap();
        ["kept", "a", "b", "../outside"].iter().for_each(|name| std::fs::write(web.join(name), "").unwrap());
        let wide: Vec<u8> = "\u{feff}a\r\nb\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for rules in [&wide[..], b"a\rb\r"] {
            std::fs::write(web.join(DOCKER_IGNORE_FILE), rules).unwrap();
            repository.text(&["add", "."]).and_then(|_| repository.text(&["commit", "-m", "Rules"])).unwrap();
            let tree = repository.tree("HEAD", Some("web")).unwrap();
            let packed = repository.pack(&tree, false, &std::env::temp_dir()).unwrap();
            assert_eq!(packed.files, [DOCKER_IGNORE_FILE, "kept"].map(PathBuf::from));
        }
        assert_eq!(repository.describe("HEAD").unwrap().author, "Tea");
        for wrong in ["Web", "outside"] {
            assert!(repository.tree("HEAD", Some(wrong)).unwrap_err().to_string().contains("has no folder"));
        }
    }
}
