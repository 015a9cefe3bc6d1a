//! Chooses the version of a language: the one that the source asks for, else that of the app's last release, else the
//! newest.

use pontoon_api::builds::runtimes::{self, Known};
use pontoon_model::Runtime;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::note::Note;

/// A version, or a range of versions, that a source asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// As in `3.12.1`, `>=3.10,<4`, `^20 || ^22` or `~> 3.3`.
    pub text: String,
    /// Where it says so, as in `.python-version`.
    pub from: &'static str,
}

impl Wanted {
    pub(crate) fn new(text: impl Into<String>, from: &'static str) -> Self {
        Self { text: text.into().trim().to_owned(), from }
    }

    /// Of a file such as `.nvmrc`. It may have comments, settings, and several versions of which the first counts.
    pub(crate) fn of_file(text: &str, from: &'static str) -> Option<Self> {
        let is_setting = |line: &str| line.starts_with(char::is_alphabetic) && line.contains('=');
        let mut lines = text.split(['\n', '\r']).filter_map(|line| line.split('#').next()).map(str::trim);
        lines.find(|line| !line.is_empty() && !is_setting(line)).map(|line| Self::new(line, from))
    }

    /// Those that it names.
    fn versions(&self) -> impl Iterator<Item = String> {
        let words = self.text.split(|c: char| c.is_whitespace() || "<>=~^!,|".contains(c));
        let join = |numbers: Vec<u32>| Vec::from_iter(numbers.iter().map(u32::to_string)).join(".");
        words.map(numbers).map(join).filter(|version| !version.is_empty())
    }

    /// The first patch of a runtime that will do, if it names one.
    pub(crate) fn least_patch(&self, known: &Known) -> Option<String> {
        let lower_bounds = self.text.split("||").filter_map(|range| range.split('<').next()?.split(" - ").next());
        let named = lower_bounds.filter_map(|bound| Self::new(bound, self.from).versions().next());
        named.filter(|version| version.starts_with(&format!("{}.", known.version))).min_by_key(|one| numbers(one))
    }
}

/// The version of `.tool-versions`, which asdf and mise read: `NAME VERSION` per line.
pub(crate) fn from_asdf(files: &Inspection, name: &str) -> Option<Wanted> {
    let lines = files.text(".tool-versions")?.split(['\n', '\r']);
    let mut words =
        lines.map(str::split_whitespace).find_map(|mut words| (words.next() == Some(name)).then_some(words))?;
    Some(Wanted::new(words.next()?, ".tool-versions"))
}

/// The first of what a source asks for that can be had. If there is none, it is the first of all, which is then refused.
pub(crate) fn first_available(language: &str, wanted: [Option<Wanted>; 3]) -> Option<Wanted> {
    let mut wanted = wanted.into_iter().flatten();
    wanted.clone().find(|wanted| choose(language, Some(wanted), None).is_ok()).or_else(|| wanted.next())
}

/// Chooses a runtime of `language`. `last` is that of the app's last release, which may be in another language.
pub(crate) fn choose(language: &str, wanted: Option<&Wanted>, last: Option<&Runtime>) -> Result<Known, SourceError> {
    choose_locked(language, wanted, &[], last)
}

/// Like [`choose`], among the versions that a lock file allows. An app keeps its version in any case, since that has built it before.
pub(crate) fn choose_locked(
    language: &str,
    wanted: Option<&Wanted>,
    locked: &[Wanted],
    last: Option<&Runtime>,
) -> Result<Known, SourceError> {
    // Composer's `~8.2` is what Bundler writes as `~> 8.2`.
    let text = |wanted: &Wanted| if language == "php" { wanted.text.replace('~', "~>") } else { wanted.text.clone() };
    let fits = |known: &Known| wanted.is_none_or(|wanted| satisfies(&known.version.to_string(), &text(wanted)));
    let mut known = Vec::from_iter(runtimes::of_language(language));
    for version in wanted.into_iter().chain(locked).flat_map(Wanted::versions) {
        known.extend(runtimes::with_version(language, &version).filter(|other| !known.contains(other)));
    }
    let last = last.and_then(|last| runtimes::named(last.name()));
    let last = last.as_ref().filter(|last| last.language == language);
    let excluding = |known: &Known| locked.iter().find(|range| !satisfies(&known.version.to_string(), &text(range)));
    let mut fitting = last.into_iter().chain(&known).filter(|known| fits(known));
    let allowed = fitting.clone().find(|known| excluding(known).is_none());
    if let Some(found) = allowed.or(last.filter(|last| fits(last))) {
        return Ok(*found);
    }
    if let Some((first, Wanted { text, from })) = fitting.find_map(|known| Some((known, excluding(known)?))) {
        return Err(SourceError::Bad(format!(
            "this app would be built with {}, but {from} needs {language} {text}, and no available version fits all its files. \
             Update {from}, or add a Dockerfile",
            first.label()
        )));
    }
    let there_are: Vec<String> = known.iter().map(Known::label).collect();
    let Wanted { text, from } = wanted.cloned().unwrap_or_else(|| Wanted::new("", "the source"));
    Err(SourceError::Bad(format!(
        "{from} asks for {language} {text}, which Pontoon does not have. Available: {}. Choose one there, or with \
         [build] runtime in pontoon.toml, which takes precedence",
        there_are.join(", ")
    )))
}

/// `now` is in Unix milliseconds.
pub(crate) fn end_of_life(known: &Known, now: u64) -> Option<Note> {
    let today = pontoon_kit::clock::rfc3339(now / 1000);
    let month = today.get(.."2027-01".len())?;
    let current = runtimes::of_language(known.language).find(|other| !other.has_ended(month));
    let advice = current.map_or("a later version".to_owned(), |current| current.label());
    known.has_ended(month).then(|| {
        let label = known.label();
        Note::warning(format!("{label} has reached its end of life, so its makers no longer fix it; move to {advice}"))
    })
}

/// Whether a version such as `3.13`, whatever its patch, satisfies a requirement as npm, pip, Poetry, Bundler and Composer write it.
pub(crate) fn satisfies(version: &str, wanted: &str) -> bool {
    let version = numbers(version);
    wanted.replace("||", "|").split('|').any(|range| {
        // npm's `18 - 22`, and operators that stand apart from their version.
        let mut range = range.replace(',', " ");
        if let Some((from, to)) = range.split_once(" - ") {
            range = format!(">={from} <={to}");
        }
        let operators = ['<', '>', '=', '~', '^', '!'];
        let mut operator = String::new();
        let all_fit = range.split_whitespace().all(|word| {
            let number = word.trim_start_matches(operators);
            operator.push_str(&word[..word.len() - number.len()]);
            number.is_empty() || fits(&version, &std::mem::take(&mut operator), number)
        });
        all_fit && operator.is_empty()
    })
}

/// Whether some patch of `version` satisfies one comparison.
fn fits(version: &[u32], operator: &str, wanted: &str) -> bool {
    if matches!(wanted, "*" | "x" | "latest" | "node" | "stable" | "current" | "lts/*") {
        return true;
    }
    let wanted = numbers(wanted);
    if wanted.is_empty() {
        return false;
    }
    // What both of them name, and whether the rest of `wanted` is more than zeros.
    let known = version.len().min(wanted.len());
    let (same, at_least) = (version[..known] == wanted[..known], version[..known] >= wanted[..known]);
    let has_patch = wanted[known..].iter().any(|part| *part > 0);
    let same_first = |parts: usize| version[..parts.min(known)] == wanted[..parts.min(known)];
    match operator {
        "" | "=" | "==" | "===" => same,
        "!=" => !same || wanted.len() > known,
        ">=" => at_least,
        ">" => at_least && (!same || has_patch || version.len() > wanted.len() || wanted.len() > known),
        "<=" => same || !at_least,
        "<" => !at_least || (same && has_patch),
        "^" => at_least && same_first(1),
        "~" => at_least && same_first(2),
        // The last part may grow.
        "~=" | "~>" => at_least && same_first(wanted.len().saturating_sub(1).max(1)),
        _ => false,
    }
}

/// The numbers of `v20.11`, `python-3.12.1`, `3.*` and `ruby-3.3.0-preview1`; nothing if it does not begin with one.
fn numbers(text: &str) -> Vec<u32> {
    let codenames = [("gallium", 16), ("hydrogen", 18), ("iron", 20), ("jod", 22), ("krypton", 24), ("lithium", 26)];
    if let Some((_, major)) = codenames.iter().find(|(name, _)| text.eq_ignore_ascii_case(&format!("lts/{name}"))) {
        return vec![*major];
    }
    let text = ["python-", "cpython-", "ruby-", "node-", "go", "v"]
        .iter()
        .find_map(|prefix| text.strip_prefix(prefix))
        .unwrap_or(text);
    text.split(['.', '-', '+']).map_while(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requirements_are_read_as_their_tools_do() {
        let cases = [
            // (wanted, fits 3.11, fits 3.13)
            ("3.13", false, true),
            ("python-3.13.2", false, true),
            ("3.13.*", false, true),
            ("3", true, true),
            ("3.12", false, false),
            (">=3.10", true, true),
            (">= 3.10, < 3.13", true, false),
            (">=3.12,<4.0", false, true),
            (">3.11", false, true),
            (">=3.13.1", false, true),
            ("<3.13.1", true, true),
            ("<=3.12", true, false),
            ("^3.12", false, true),
            ("~3.11", true, false),
            ("~=3.11", true, true),
            ("~=3.11.2", true, false),
            ("~> 3.11", true, true),
            (">=3.9,!=3.11.*,!=3.13.1", false, true),
            ("^2.7|^3.12", false, true),
            ("*", true, true),
            ("3.99", false, false),
            ("rubbish", false, false),
            ("", true, true),
        ];
        for (wanted, old, new) in cases {
            assert_eq!((satisfies("3.11", wanted), satisfies("3.13", wanted)), (old, new), "{wanted}");
        }
        let cases = [
            // (wanted, fits 18, fits 22)
            ("22.x", false, true),
            ("v22.11.0", false, true),
            (">=18", true, true),
            (">=18.17.0 <21", true, false),
            ("^20.19.0 || >=22.12.0", false, true),
            ("18 - 20", true, false),
            ("> 18", false, true),
            (">=22.12", false, true),
            ("~22.3", false, true),
            ("lts/*", true, true),
            ("lts/Jod", false, true),
            ("<22", true, false),
        ];
        for (wanted, old, new) in cases {
            assert_eq!((satisfies("18", wanted), satisfies("22", wanted)), (old, new), "{wanted}");
        }
    }

    #[test]
    fn an_app_keeps_its_version_until_its_source_asks_for_another() {
        let last = Runtime::new("python", &[]);
        let name = |wanted: &str, last| choose("python", Some(&Wanted::new(wanted, "x")), last).unwrap().name();
        assert_eq!(choose("python", None, None).unwrap().name(), "python-3.13");
        assert_eq!(choose("python", None, Some(&last)).unwrap().name(), "python");
        assert_eq!(name(">=3.10", Some(&last)), "python");
        assert_eq!(name("3.13", Some(&last)), "python-3.13");
        assert_eq!(choose("node", None, Some(&last)).unwrap().version.major, 24);
        // Of an official image, for which a registry must answer, only if nothing else fits.
        assert_eq!([name("3.12.4", None), name(">=3.12", None)], ["python-3.12", "python-3.13"]);
    }

    #[test]
    fn what_cannot_be_had_is_refused_with_what_can() {
        let error = choose("python", Some(&Wanted::new("2.7\n", ".python-version")), None).unwrap_err().to_string();
        assert!(error.starts_with(".python-version asks for python 2.7, which"), "{error}");
        assert!(error.contains("python-3.13, python-3.11"), "{error}");
    }
}
