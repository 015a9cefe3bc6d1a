//! Keeps the output that the manual shows current.
//!
//! A page names each sample: its block begins with `` ```text output=NAME ``. A test runs the command and calls
//! [`shows`]. Each line of the sample must have been printed, in that order, but numbers and spacing may differ, and
//! `…` stands for any text. With `UPDATE_EXPECT=1`, a sample that does not match is replaced by the whole output.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::lab::images::in_repository;

const OPENING: &str = "```text output=";
const FENCE: &str = "```";
const ANYTHING: &str = "…";
/// They count as a part of the number before them, since 900 kB may be 1.1 MB in the next run.
const UNITS: [&str; 12] = ["ms", "s", "min", "h", "B", "kB", "MB", "GB", "KiB", "MiB", "GiB", "%"];

/// A block of output on a page.
pub struct Sample {
    pub name: String,
    page: PathBuf,
    /// The text of the page, and where the block's lines are in it.
    text: String,
    lines: Range<usize>,
}

/// All samples of the manual.
pub fn samples() -> Result<Vec<Sample>> {
    let mut found = Vec::new();
    add_samples(&in_repository("docs"), &mut found)?;
    Ok(found)
}

fn add_samples(path: &Path, found: &mut Vec<Sample>) -> Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| add_samples(&entry?.path(), found));
    }
    if path.extension().is_none_or(|extension| extension != "md") {
        return Ok(());
    }
    let text = fs::read_to_string(path)?;
    for (at, _) in text.match_indices(OPENING) {
        let name = text[at + OPENING.len()..].lines().next().unwrap_or_default();
        let start = at + OPENING.len() + name.len() + 1;
        let length = text.get(start..).and_then(|rest| rest.find(FENCE));
        let length = length.with_context(|| format!("{}: the sample {name} has no end", path.display()))?;
        found.push(Sample { name: name.into(), page: path.into(), text: text.clone(), lines: start..start + length });
    }
    Ok(())
}

fn named(name: &str) -> Result<Vec<Sample>> {
    let found = Vec::from_iter(samples()?.into_iter().filter(|sample| sample.name == name));
    ensure!(!found.is_empty(), "no page of the manual has a block that begins with {OPENING}{name}");
    Ok(found)
}

/// The last shell block before the sample `name`.
pub fn commands_before(name: &str) -> Result<String> {
    let sample = named(name)?.swap_remove(0);
    let mut blocks = sample.text[..sample.lines.start].rsplit(FENCE);
    let commands = blocks.find_map(|block| block.strip_prefix("sh\n"));
    commands.map(str::to_owned).with_context(|| format!("there are no commands before the sample {name}"))
}

/// Fails unless each sample called `name` is a part of what was `printed`.
pub fn shows(name: &str, printed: &str) -> Result<()> {
    for Sample { page, mut text, lines, .. } in named(name)? {
        let Err(mismatch) = compare(&text[lines.clone()], printed) else { continue };
        if std::env::var_os("UPDATE_EXPECT").is_none() {
            bail!("{}: in the sample {name}, {mismatch}. The command printed:\n{printed}", page.display());
        }
        text.replace_range(lines, &format!("{}\n", printed.trim_end()));
        fs::write(page, text)?;
    }
    Ok(())
}

fn compare(sample: &str, printed: &str) -> Result<()> {
    let claims = Vec::from_iter(sample.lines().filter(|line| !["", ANYTHING].contains(&line.trim())));
    ensure!(!claims.is_empty(), "there is no line");
    let mut printed = printed.lines().map(without_numbers);
    for line in claims {
        let pattern = without_numbers(line);
        ensure!(printed.any(|printed| fits(&pattern, &printed)), "{line:?} was not printed, or not in this order");
    }
    Ok(())
}

/// The words of a line, with one `#` for each run of words that have a digit or are the unit of such a word.
fn without_numbers(line: &str) -> String {
    let mut words: Vec<&str> = Vec::new();
    for word in line.split_whitespace() {
        let is_number = word.contains(|c: char| c.is_ascii_digit());
        let is_unit = UNITS.contains(&word.trim_end_matches([',', '.', ';', ':', ')']));
        if words.last() != Some(&"#") || !(is_number || is_unit) {
            words.push(if is_number { "#" } else { word });
        }
    }
    words.join(" ")
}

fn fits(pattern: &str, line: &str) -> bool {
    let Some((beginning, rest)) = pattern.split_once(ANYTHING) else { return pattern == line };
    let Some(after) = line.strip_prefix(beginning) else { return false };
    (0..=after.len()).filter_map(|at| after.get(at..)).any(|end| fits(rest, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRINTED: &str = "Uploading 912 kB, then building\nstep one\nNAME  STATE\nshop  live for 1m 5s\nv2 is live\n";

    #[test]
    fn numbers_and_spacing_may_differ_and_lines_may_be_left_out() {
        for sample in ["Uploading 1.1 MB, then building\n…\nv1 is live", "NAME STATE\n\nshop … for 8s", "… is live"]
        {
            compare(sample, PRINTED).unwrap();
        }
    }

    #[test]
    fn another_word_a_cut_line_another_order_and_an_empty_sample_fail() {
        for sample in ["v2 is ready", "NAME", "v2 is live\nstep one", "step one\nstep one", "shop … since 8s", "…\n"]
        {
            assert!(compare(sample, PRINTED).is_err(), "{sample}");
        }
    }
}
