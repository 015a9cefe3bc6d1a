//! Which of the things that a new release shows are a reason to stop it.

use std::collections::BTreeSet;

use pontoon_proto::observed::{Inspection, Symptom};

/// The beginnings of the ids of their findings.
const CODES: [&str; 6] =
    ["page_fails", "https_unnoticed", "local_url", "file_exposed", "missing_table", "missing_module"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Page {
    Works,
    IsMissing,
    IsBroken,
}

pub(crate) fn may_stop_release(finding: &str) -> bool {
    finding.split(':').next().is_some_and(|code| CODES.contains(&code))
}

/// Without a look at the `live` release, only a leak counts.
pub(super) fn new_and_severe(live: Option<&Inspection>, new: &Inspection) -> BTreeSet<Symptom> {
    let had = |symptom| live.is_some_and(|live| live.symptoms.contains(symptom) || live.earlier.contains(symptom));
    let pages = |live: &Inspection| live.symptoms.iter().map(page_with).max().unwrap_or(Page::Works);
    // Whatever replaces a broken release may be its fix.
    let before = live.filter(|live| live.has_answered).map_or(Page::IsBroken, pages);
    let is_severe = |symptom| match symptom {
        &Symptom::FileExposed { .. } => !had(symptom),
        Symptom::MissingTable { .. } | Symptom::MissingModule { .. } => before != Page::IsBroken && !had(symptom),
        _ => page_with(symptom) > before,
    };
    new.symptoms.iter().filter(|symptom| is_severe(symptom)).cloned().collect()
}

fn page_with(symptom: &Symptom) -> Page {
    match symptom {
        Symptom::PageFails { status: 400..500, .. } | Symptom::RedirectLoop { .. } | Symptom::LocalUrl { .. } => {
            Page::IsMissing
        }
        Symptom::PageFails { .. } => Page::IsBroken,
        _ => Page::Works,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(words: &str) -> Inspection {
        let symptom = |word: &str| match word {
            "table" => Symptom::MissingTable { name: "orders".into() },
            "variable" => Symptom::MissingVariable { name: "KEY".into() },
            path if path.starts_with('/') => Symptom::FileExposed { path: path.into() },
            status => Symptom::PageFails { path: "/".into(), status: status.parse().unwrap() },
        };
        let (now, earlier) = words.split_once(';').unwrap_or((words, ""));
        let [symptoms, earlier] = [now, earlier].map(|words| words.split_whitespace().map(symptom).collect());
        Inspection { has_answered: true, symptoms, earlier, last_lines: Vec::new() }
    }

    #[test]
    fn only_what_is_severe_and_new_stops_a_release() {
        for (live, new, expected) in [
            (Some(""), "404 variable", "404"),
            (Some("404"), "400", ""),
            (Some("404"), "500 table", "500 table"),
            (Some("500"), "404 table", ""),
            (Some(""), "table", "table"),
            (Some("; table"), "table", ""),
            (Some("/a.db"), "/a.db /.env", "/.env"),
            (Some("500"), "/.env", "/.env"),
            (None, "500 table /.env", "/.env"),
        ] {
            let found = new_and_severe(live.map(seen).as_ref(), &seen(new));
            assert_eq!(found, seen(expected).symptoms, "{live:?}, then {new}");
        }
        let silent = Inspection { has_answered: false, ..seen("") };
        assert_eq!(new_and_severe(Some(&silent), &seen("404")), [].into());
    }
}
