//! Writes the archive of a commit, with its submodules and the files in Git LFS. Nothing is fetched here: what is missing is named, so that
//! a caller who can fetch it does that and packs again.

use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use ignore::gitignore::Gitignore;
use pontoon_api::builds::source::{MAX_ENTRIES, MAX_UNPACKED};
use pontoon_model::Digest;
use tar::{Archive, Builder, Entry, EntryType};

use super::Repository;
use crate::ignore_rules::{DOCKER_IGNORE_FILE, DockerRules, IGNORE_FILE, MAX_RULES, Scope, leave_out, rules_of};
use crate::inspect::read_files::MOUNTS_FILE;
use crate::mounts::Mounts;
use crate::pack_scope::pack_in_scope;
use crate::packed::{Packed, header};
use crate::platforms::FLY_FILE;
use crate::secrets::{SEARCHED_BYTES, is_secret};

/// The folder with the files of Git LFS that were fetched, by their digests. It is within that for temporary files.
pub const LARGE_FILES: &str = "large-files";
/// The beginning of the files that Git LFS commits instead of others.
const POINTER: &str = "version https://git-lfs.github.com/spec/";
const MANIFEST: &str = "pontoon.toml";
/// With the ignored ones. A few kilobytes of nested trees can stand for billions.
const MAX_LISTED: u64 = 5 * MAX_ENTRIES;
/// With those of submodules.
const MOST_SUBMODULES: usize = 100;

#[derive(Debug, Clone, Default)]
pub struct Wanted {
    pub commit: String,
    pub folder: Option<String>,
    /// The file that takes the place of pontoon.toml, from the top of the repository.
    pub manifest: Option<String>,
    pub with_ignored: bool,
}

#[derive(Debug)]
pub struct PackedCommit {
    pub packed: Packed,
    pub missing: Vec<Missing>,
}

/// What a commit only refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    pub path: PathBuf,
    /// The URLs of the submodules that lead to its repository. Each may be relative to the one before.
    pub urls: Vec<String>,
    pub object: Object,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Object {
    Commit(String),
    LargeFile { digest: Digest, size: u64 },
}

/// Why a push is refused.
impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.object {
            Object::Commit(_) => "is a submodule, whose files a push does not have",
            Object::LargeFile { .. } => "is in Git LFS, so a push does not have its content",
        };
        write!(
            f,
            "{} {what}. `pontoon deploy` and `pontoon git connect` include it; if the app does not need it, add it to \
             {IGNORE_FILE}",
            self.path.display()
        )
    }
}

/// The files of the commit itself, or of a submodule.
struct Part {
    commit: String,
    folder: Option<String>,
    /// Where they go in the archive.
    path: PathBuf,
    urls: Vec<String>,
}

struct Rules {
    own: Gitignore,
    docker: Option<DockerRules>,
}

struct Packer<'a> {
    repository: &'a Repository<'a>,
    rules: Rules,
    has_other_manifest: bool,
    large_files: PathBuf,
    output: Builder<GzEncoder<BufWriter<File>>>,
    listed: u64,
    unpacked: u64,
    result: PackedCommit,
}

impl Repository<'_> {
    /// Packs it into a file in `temporary`.
    pub fn pack(&self, wanted: &Wanted, temporary: &Path) -> anyhow::Result<PackedCommit> {
        let result = pack_in_scope(|scope| self.pack_once(wanted, scope, temporary), |result| &result.packed)?;
        let packed = &result.packed;
        let is_all_ignored = packed.files.is_empty() && result.missing.is_empty() && !packed.ignored.is_empty();
        let file = if packed.docker_ignored.is_empty() { IGNORE_FILE } else { DOCKER_IGNORE_FILE };
        ensure!(!is_all_ignored, "the commit has no files to deploy: {file} leaves them out; correct its rules");
        Ok(result)
    }

    fn pack_once(&self, wanted: &Wanted, scope: Scope, temporary: &Path) -> anyhow::Result<PackedCommit> {
        let Wanted { commit, folder, manifest, with_ignored } = wanted.clone();
        let file = tempfile::Builder::new().prefix("pontoon-source-").suffix(".tar.gz").tempfile_in(temporary)?;
        let mut packer = Packer {
            repository: self,
            rules: if with_ignored {
                Rules { own: Gitignore::empty(), docker: None }
            } else {
                self.rules(wanted, scope)?
            },
            has_other_manifest: manifest.is_some(),
            large_files: temporary.join(LARGE_FILES),
            output: Builder::new(GzEncoder::new(BufWriter::new(file.reopen()?), Compression::default())),
            listed: 0,
            unpacked: 0,
            result: PackedCommit { packed: Packed::new(file, 0, Vec::new()), missing: Vec::new() },
        };
        if let Some(path) = manifest {
            let text = self
                .small_file(&commit, &path)?
                .with_context(|| format!("the commit {commit:.7} has no file {path}; check --manifest"))?;
            packer.output.append_data(
                &mut header(EntryType::Regular, false, text.len() as u64),
                MANIFEST,
                text.as_bytes(),
            )?;
            packer.result.packed.files.push(MANIFEST.into());
        }
        let (mut parts, mut count) = (vec![Part { commit, folder, path: PathBuf::new(), urls: Vec::new() }], 0);
        while let Some(part) = parts.pop() {
            packer.add_files(&part)?;
            let submodules = packer.submodules(&part, MOST_SUBMODULES - count)?;
            count += submodules.len();
            for submodule in submodules {
                match self.text(&["cat-file", "-e", &format!("{}^{{commit}}", submodule.commit)]) {
                    Ok(_) => parts.push(submodule),
                    Err(_) => {
                        let Part { commit, path, urls, .. } = submodule;
                        packer.result.missing.push(Missing { path, urls, object: Object::Commit(commit) });
                    }
                }
            }
        }
        let Packer { mut output, rules, mut result, .. } = packer;
        let packed = &mut result.packed;
        let read =
            |file: &str| self.small_file(&self.tree(&wanted.commit, wanted.folder.as_deref()).ok()?, file).ok()?;
        if let Some(text) = Mounts::stand_in(&packed.files, &packed.docker_ignored, read) {
            let mut header = header(EntryType::Regular, false, text.len() as u64);
            output.append_data(&mut header, MOUNTS_FILE, text.as_bytes())?;
        }
        output.into_inner()?.finish()?.flush()?;
        packed.size = packed.file.as_file().metadata()?.len();
        if let Some(rules) = rules.docker {
            packed.warn_about(&rules);
        }
        Ok(result)
    }

    /// The ignore rules at the top of the wanted folder.
    fn rules(&self, wanted: &Wanted, scope: Scope) -> anyhow::Result<Rules> {
        let tree = self.tree(&wanted.commit, wanted.folder.as_deref())?;
        let own = rules_of(&self.small_file(&tree, IGNORE_FILE)?.unwrap_or_default(), false);
        let own = own.with_context(|| format!("cannot use {IGNORE_FILE}"))?;
        let docker =
            self.small_file(&tree, DOCKER_IGNORE_FILE)?.map(|text| DockerRules::parse(&text, own.clone(), scope));
        Ok(Rules { own, docker: docker.transpose().with_context(|| format!("cannot use {DOCKER_IGNORE_FILE}"))? })
    }

    fn small_file(&self, tree: &str, file: &str) -> anyhow::Result<Option<String>> {
        let name = format!("{tree}:{file}");
        let Ok(size) = self.text(&["cat-file", "-s", &name]) else { return Ok(None) };
        ensure!(size.parse::<u64>()? <= MAX_RULES, "{file} has {size} bytes, but the limit is {MAX_RULES}; shorten it");
        let text = self.text(&["cat-file", "blob", &name])?;
        ensure!(!text.contains('\0'), "{file} is saved as UTF-16, so it cannot be read; save it as UTF-8");
        Ok(Some(text))
    }
}

impl Packer<'_> {
    fn is_ignored(&self, path: &Path, is_folder: bool) -> bool {
        let of_docker = self.rules.docker.as_ref().filter(|_| path.as_os_str() != FLY_FILE);
        leave_out(&self.rules.own, path, is_folder) || of_docker.is_some_and(|rules| rules.leave_out(path, is_folder))
    }

    fn add_files(&mut self, part: &Part) -> anyhow::Result<()> {
        let (tree, mut command) =
            (self.repository.tree(&part.commit, part.folder.as_deref())?, (self.repository.git)());
        command.args(["archive", "--format=tar", &tree]).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut archiving = command.spawn().context("cannot run git")?;
        let mut tar = archiving.stdout.take().context("git has no output")?;
        let mut adding = || {
            Archive::new(&mut tar as &mut dyn Read).entries()?.try_for_each(|entry| self.add(entry?, part))?;
            // Git pads the archive.
            anyhow::Ok(io::copy(&mut tar, &mut io::sink())?)
        };
        let added = adding();
        // After a refusal, git ends because its output is closed.
        drop(tar);
        let status = archiving.wait()?;
        added?;
        ensure!(status.success(), "git cannot read the files of the commit");
        Ok(())
    }

    fn add(&mut self, mut entry: Entry<'_, &mut dyn Read>, part: &Part) -> anyhow::Result<()> {
        self.listed += 1;
        ensure!(
            self.listed <= MAX_LISTED,
            "the commit has more than {MAX_LISTED} files and folders; choose a folder with --dir"
        );
        self.count(entry.size())?;
        let (kind, path) = (entry.header().entry_type(), part.path.join(entry.path()?));
        if self.has_other_manifest && path.as_os_str() == MANIFEST {
            return Ok(());
        }
        if self.is_ignored(&path, kind.is_dir()) {
            let is_own = leave_out(&self.rules.own, &path, kind.is_dir());
            self.result.packed.docker_ignored.extend((!is_own).then(|| path.clone()));
            self.result.packed.ignored.push(path);
            return Ok(());
        }
        let mut header = header(kind, entry.header().mode()? & 0o111 != 0, entry.size());
        self.result.packed.files.extend((!kind.is_dir()).then(|| path.clone()));
        if let Some(target) = entry.link_name()?.map(|target| target.into_owned()) {
            return Ok(self.output.append_link(&mut header, &path, target)?);
        }
        let mut start = Vec::new();
        (&mut entry).take(SEARCHED_BYTES).read_to_end(&mut start)?;
        if let Some((digest, size)) = pointed_to(&start) {
            self.count(size)?;
            let file = File::open(self.large_files.join(digest.to_string())).ok();
            if let Some(mut file) = file.filter(|file| file.metadata().is_ok_and(|found| found.len() == size)) {
                header.set_size(size);
                return Ok(self.output.append_data(&mut header, &path, &mut file as &mut dyn Read)?);
            }
            self.result.missing.push(Missing {
                path: path.clone(),
                urls: part.urls.clone(),
                object: Object::LargeFile { digest, size },
            });
        }
        self.output.append_data(&mut header, &path, &mut start.as_slice().chain(entry) as &mut dyn Read)?;
        self.result.packed.secrets.extend((!kind.is_dir() && is_secret(&path, || start)).then_some(path));
        Ok(())
    }

    fn count(&mut self, size: u64) -> anyhow::Result<()> {
        self.unpacked = self.unpacked.saturating_add(size);
        ensure!(self.unpacked <= MAX_UNPACKED.0, "the files of the commit exceed the size limit of {MAX_UNPACKED}");
        Ok(())
    }

    /// Those that `git submodule update` would fetch, unless they are ignored.
    fn submodules(&mut self, part: &Part, most: usize) -> anyhow::Result<Vec<Part>> {
        let repository = self.repository;
        let listed =
            repository.text(&["ls-tree", "-r", "-d", "-z", &repository.tree(&part.commit, part.folder.as_deref())?])?;
        let links = listed.split('\0').filter_map(|line| line.strip_prefix("160000 commit ")?.split_once('\t'));
        let links = Vec::from_iter(links.filter(|(_, name)| !self.is_ignored(&part.path.join(name), true)));
        ensure!(
            links.len() <= most,
            "the commit has more than {MOST_SUBMODULES} submodules; add some to {IGNORE_FILE}"
        );
        if links.is_empty() {
            return Ok(Vec::new());
        }
        let file = format!("{}:.gitmodules", part.commit);
        let settings =
            repository.text(&["config", "--no-includes", "--blob", &file, "--list", "-z"]).unwrap_or_default();
        let settings = || settings.split('\0').filter_map(|line| line.split_once('\n'));
        let mut found = Vec::new();
        for (commit, name) in links {
            let (whole, path) =
                (Path::new(part.folder.as_deref().unwrap_or_default()).join(name), part.path.join(name));
            let section =
                settings().find_map(|(key, value)| key.strip_suffix(".path").filter(|_| Path::new(value) == whole));
            let get = |wanted| {
                settings().rfind(|(key, _)| key.rsplit_once('.') == section.zip(Some(wanted))).map(|(_, value)| value)
            };
            match get("url").filter(|_| get("update") != Some("none")) {
                Some(url) => found.push(Part { commit: commit.into(), folder: None, path, urls: [&part.urls[..], &[url.into()]].concat() }),
                None => self.result.packed.warnings.push(format!(
                    "warning: the submodule {} is not deployed, because .gitmodules has no URL for it, or `update = none`",
                    path.display()
                )),
            }
        }
        Ok(found)
    }
}

/// The digest and the size in a pointer of Git LFS.
fn pointed_to(start: &[u8]) -> Option<(Digest, u64)> {
    let text = str::from_utf8(start).ok().filter(|text| text.starts_with(POINTER))?;
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
    Some((value("oid sha256:")?.parse().ok()?, value("size ")?.parse().ok()?))
}
