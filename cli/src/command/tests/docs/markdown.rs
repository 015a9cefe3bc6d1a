//! Finds the links, anchors and code in Markdown, as far as this repository uses it.

use std::collections::{BTreeMap, BTreeSet};

/// A piece of a file, and the number of the line on which it begins.
pub(super) type Located = (usize, String);

#[derive(Debug, Default)]
pub(super) struct Page {
    pub(super) anchors: BTreeSet<String>,
    /// The targets of links and images.
    pub(super) links: Vec<Located>,
    /// Inline code.
    pub(super) spans: Vec<Located>,
    /// The lines of code blocks, with continued lines joined. Of a block with `$` prompts, only the commands.
    pub(super) code: Vec<Located>,
    /// How often each anchor has occurred.
    headings: BTreeMap<String, usize>,
}

impl Page {
    pub(super) fn with_spans(spans: Vec<Located>) -> Self {
        Self { spans, ..Self::default() }
    }

    pub(super) fn parse(text: &str) -> Self {
        let mut page = Self::default();
        let mut lines = (1..).zip(text.lines()).peekable();
        while let Some((number, line)) = lines.next() {
            if let Some(fence) = fence(line) {
                page.add_code(lines.by_ref().take_while(|(_, line)| !line.trim_start().starts_with(fence)).collect());
                continue;
            }
            if line.trim().is_empty() {
                continue;
            }
            let mut block = vec![(number, line)];
            block.extend(std::iter::from_fn(|| {
                lines.next_if(|(_, line)| !line.trim().is_empty() && fence(line).is_none())
            }));
            // Either a code block or a paragraph of a list item, so it is read as both.
            if line.starts_with("    ") {
                page.add_code(block.clone());
            }
            block.iter().for_each(|(_, line)| page.add_heading(line));
            page.add_paragraph(number, &block.iter().map(|(_, line)| *line).collect::<Vec<_>>().join("\n"));
        }
        page
    }

    fn add_code(&mut self, lines: Vec<(usize, &str)>) {
        let mut joined: Vec<Located> = Vec::new();
        for (number, line) in lines {
            match joined.last_mut().filter(|(_, last)| last.ends_with('\\')) {
                Some((_, last)) => last.replace_range(last.len() - 1.., line),
                None => joined.push((number, line.trim().to_owned())),
            }
        }
        let has_prompts = joined.iter().any(|(_, line)| line.starts_with("$ "));
        self.code.extend(joined.into_iter().filter(|(_, line)| !has_prompts || line.starts_with("$ ")));
    }

    /// Makes the anchor as GitHub does.
    fn add_heading(&mut self, line: &str) {
        let Some(title) = line.strip_prefix('#').and_then(|rest| rest.trim_start_matches('#').strip_prefix(' ')) else {
            return;
        };
        let title = title.trim().to_lowercase().replace(' ', "-");
        let anchor: String = title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect();
        let count = self.headings.entry(anchor.clone()).or_default();
        self.anchors.insert(if *count == 0 { anchor } else { format!("{anchor}-{count}") });
        *count += 1;
    }

    fn add_paragraph(&mut self, mut number: usize, mut rest: &str) {
        while !rest.is_empty() {
            let (prose, after) = rest.split_at(rest.find('`').unwrap_or(rest.len()));
            self.add_prose(number, prose);
            number += prose.matches('\n').count();
            let (ticks, after) = after.split_at(after.len() - after.trim_start_matches('`').len());
            rest = match after.split_once(ticks).filter(|_| !ticks.is_empty()) {
                Some((span, after)) => {
                    // Tables escape the pipe even in code.
                    self.spans.push((number, span.replace('\n', " ").replace("\\|", "|")));
                    number += span.matches('\n').count();
                    after
                }
                None => after,
            };
        }
    }

    fn add_prose(&mut self, first: usize, prose: &str) {
        for (number, line) in (first..).zip(prose.split('\n')) {
            let after = |start: &'static str| {
                line.split(start).skip(1).filter_map(|rest| rest.split([')', '"', ' ']).next()).map(str::to_owned)
            };
            let defined = after("]: ").filter(|_| line.starts_with('[') && !line.starts_with("[^"));
            let targets = after("](").chain(after(" href=\"")).chain(after(" src=\"")).chain(defined);
            self.links.extend(targets.map(|target| (number, target)));
            self.anchors.extend(after("<a id=\"").chain(after("<a name=\"")));
        }
    }
}

/// The backticks or tildes with which `line` opens a code block.
fn fence(line: &str) -> Option<&str> {
    let line = line.trim_start();
    let fence = &line[..line.len() - line.trim_start_matches(['`', '~']).len()];
    (fence.len() >= 3).then_some(fence)
}
