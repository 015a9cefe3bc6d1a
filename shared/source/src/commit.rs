//! Packs a git commit, as `pontoon deploy` packs a folder. Its files are never unpacked: a link could lead to a file of the controller.

mod pack;
#[cfg(test)]
mod tests;

use std::process::Command;

use anyhow::{Context as _, ensure};
use pontoon_model::{Commit, Digest};

pub use pack::{LARGE_FILES, Missing, Object, PackedCommit, Wanted};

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

    /// Whether its message asks not to be built, in one of the ways that forges know.
    pub fn asks_to_skip(&self, commit: &str) -> anyhow::Result<bool> {
        let marks = ["skip ci", "ci skip", "no ci", "skip deploy"].map(|mark| format!("--grep=[{mark}]"));
        let search = ["log", "--no-walk", "--format=%H", "--fixed-strings", "--regexp-ignore-case"];
        Ok(!self.text(&[&search[..], &marks.each_ref().map(String::as_str), &[commit, "--"]].concat())?.is_empty())
    }

    /// It changes whenever one of these files or folders does.
    pub fn fingerprint(&self, commit: &str, paths: &[String]) -> anyhow::Result<String> {
        let mut arguments = vec!["ls-tree", "-z", commit, "--"];
        arguments.extend(paths.iter().map(String::as_str));
        Ok(Digest::of(self.text(&arguments)?.as_bytes()).to_string())
    }

    pub fn has_path(&self, commit: &str, path: &str) -> bool {
        self.text(&["rev-parse", "--verify", &format!("{commit}:{path}")]).is_ok()
    }

    fn text(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = (self.git)().args(arguments).output().context("cannot run git: is it installed?")?;
        ensure!(output.status.success(), "git failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(pontoon_kit::text::decode_lossy(&output.stdout).trim_end_matches('\n').to_owned())
    }
}
