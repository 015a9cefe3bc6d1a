//! Checks the docs of the whole repository: links resolve, and every `pontoon …` in them parses. Messages and comments
//! in the source get the same checks, as they name commands and pages of the manual too.

mod markdown;
mod planted;
mod shell;
mod usage;

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::{Path, PathBuf};

use markdown::{Located, Page};
use usage::{Style, Usage};

/// This folder, whose examples are wrong on purpose.
const CHECKER: &str = "cli/src/command/tests/docs";

#[test]
fn links_resolve_and_command_lines_parse() {
    let root = super::repository();
    let files = files(&root);
    assert!(files.contains(&"README.md".into()) && files.contains(&"cli/src/lib.rs".into()), "{files:?}");
    let mistakes = mistakes(&root, &files);
    assert!(mistakes.is_empty(), "\n{}\n", mistakes.join("\n"));
}

/// The files that git does not ignore, relative to `root`.
fn files(root: &Path) -> Vec<PathBuf> {
    let mut walk = ignore::WalkBuilder::new(root);
    walk.hidden(false).parents(false).require_git(false).filter_entry(|entry| entry.file_name() != ".git");
    let all = walk.sort_by_file_name(Ord::cmp).build().map(|entry| entry.unwrap().into_path());
    let relative = all.filter(|path| path.is_file()).map(|path| path.strip_prefix(root).unwrap().to_owned());
    relative.filter(|path| !path.starts_with(CHECKER)).collect()
}

/// One line for each mistake, which begins with its file and line.
fn mistakes(root: &Path, files: &[PathBuf]) -> Vec<String> {
    let (mut usage, mut pages, mut all) = (Usage::new(), HashMap::new(), Vec::new());
    for file in files {
        let path = root.join(file);
        let text = String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned();
        let page = match file.extension().and_then(|extension| extension.to_str()) {
            Some("md") => Page::parse(&text),
            Some("rs") => Page::with_spans(commands_in_source(&text)),
            _ => Page::default(),
        };

        let mut found = BTreeSet::new();
        let links = page.links.into_iter().map(|link| (link, path.parent().unwrap()));
        for ((line, target), base) in links.chain(manual_references(&text).into_iter().map(|link| (link, root))) {
            found.extend(
                check_link(&target, base, &path, &mut pages).err().map(|why| (line, format!("{target}: {why}"))),
            );
        }
        let examples = page.code.into_iter().map(|code| (code, Style::Example));
        for ((line, code), style) in examples.chain(page.spans.into_iter().map(|span| (span, Style::Mention))) {
            for call in shell::calls(&code) {
                let mut checked = usage.check(call.clone(), style);
                if file != Path::new("CHANGELOG.md") {
                    checked = checked.and_then(|()| usage.check_spelling(&call));
                }
                found.extend(checked.err().map(|why| (line, format!("`{code}`: {why}"))));
            }
        }
        all.extend(found.into_iter().map(|(line, what)| format!("{}:{line}: {what}", file.display())));
    }
    all
}

/// `target` is relative to the folder `base`, and occurs in the file `from`. Links to other sites are not followed. `pages`
/// keeps those that were read for their headings.
fn check_link(target: &str, base: &Path, from: &Path, pages: &mut HashMap<PathBuf, Page>) -> Result<(), &'static str> {
    if target.contains("://") || target.starts_with("mailto:") {
        return Ok(());
    }
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { from.to_owned() } else { base.join(file) };
    let path = path.canonicalize().map_err(|_| "there is no such file")?;
    if anchor.is_empty() || path.extension().is_none_or(|extension| extension != "md") {
        return Ok(());
    }
    let page = pages.entry(path).or_insert_with_key(|path| Page::parse(&fs::read_to_string(path).unwrap()));
    if page.anchors.contains(anchor) { Ok(()) } else { Err("there is no such heading") }
}

/// Each `docs/PAGE.md` or `docs/PAGE.md#ANCHOR` in any text.
fn manual_references(text: &str) -> Vec<Located> {
    let is_in_path = |c: char| c.is_ascii_alphanumeric() || "/.#-_".contains(c);
    let is_page =
        |word: &&str| word.starts_with("docs/") && word.split('#').next().is_some_and(|file| file.ends_with(".md"));
    let mut found = Vec::new();
    if !text.contains("docs/") {
        return found;
    }
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| line.contains("docs/")) {
        let words = line.split(|c| !is_in_path(c)).map(|word| word.trim_end_matches('.'));
        // A string that is only a path names some file in a test, not the manual.
        let is_whole_string = |word: &&str| !word.contains('#') && line.contains(&format!("\"{word}\""));
        found.extend(words.filter(is_page).filter(|word| !is_whole_string(word)).map(|word| (number, word.to_owned())));
    }
    found
}

/// Each `pontoon …` between backticks in the strings and comments of a Rust file.
fn commands_in_source(text: &str) -> Vec<Located> {
    // Lines are counted on from the last command: some files are long.
    let (mut line, mut counted) = (1, 0);
    let command = |(at, _): (usize, &str)| {
        line += text[counted..at].matches('\n').count();
        counted = at;
        let span = text[at + 1..].split(['`', '"']).next().unwrap_or_default();
        let lines =
            span.lines().map(|line| line.trim_start().trim_start_matches(['/', '!']).trim_end_matches('\\').trim());
        (line, lines.collect::<Vec<_>>().join(" "))
    };
    text.match_indices("`pontoon ").map(command).collect()
}
