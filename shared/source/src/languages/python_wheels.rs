//! Finds the newest Python for which an app's pinned packages have wheels.
//!
//! Their source seldom compiles for a later one.

use std::collections::BTreeMap;

use pontoon_api::builds::runtimes::{self, Known};

use crate::inspect::Inspection;
use crate::languages::python_packages;
use crate::languages::versions::{Wanted, satisfies};

const PYTHONS: [&str; 5] = ["3.8", "3.9", "3.10", "3.11", "3.12"];
/// For each of `PYTHONS`, a package's first version with a Linux wheel for the Python after it.
const FIRST_WHEELS: [(&str, [&str; 5]); 19] = [
    ("aiohttp", ["3.7.0", "3.8.0", "3.8.2", "3.9.0", "3.10.5"]),
    ("asyncpg", ["0.22.0", "0.24.0", "0.27.0", "0.29.0", "0.30.0"]),
    ("cffi", ["1.14.3", "1.15.0", "1.15.1", "1.16.0", "1.17.0"]),
    ("frozenlist", ["1.1.0", "1.2.0", "1.3.3", "1.4.1", "1.5.0"]),
    ("gevent", ["20.6.1", "21.12.0", "22.10.1", "23.7.0", "24.10.1"]),
    ("greenlet", ["0.4.17", "1.1.0", "1.1.3", "3.0.0", "3.1.0"]),
    ("grpcio", ["1.33.1", "1.41.0", "1.49.0", "1.59.0", "1.66.2"]),
    ("lxml", ["4.5.2", "4.6.3", "4.9.1", "4.9.3", "5.3.0"]),
    ("multidict", ["5.0.0", "5.2.0", "6.0.3", "6.0.5", "6.1.0"]),
    ("numpy", ["1.19.3", "1.21.2", "1.23.2", "1.26.0", "2.1.0"]),
    ("pandas", ["1.1.3", "1.3.3", "1.5.0", "2.1.1", "2.2.3"]),
    // It has no wheels and no version 1. Its setup needs `imp`, which 3.12 lacks.
    ("pathtools", ["0", "0", "0", "1", "1"]),
    ("pillow", ["8.0.0", "8.3.2", "9.2.0", "10.0.0", "10.4.0"]),
    ("psycopg-binary", ["3.0", "3.0", "3.1.4", "3.1.12", "3.2.2"]),
    ("psycopg2-binary", ["2.8.6", "2.9.1", "2.9.5", "2.9.9", "2.9.10"]),
    ("pydantic-core", ["0.1.0", "0.1.0", "0.7.0", "2.1.2", "2.20.0"]),
    ("scipy", ["1.5.4", "1.7.2", "1.9.2", "1.11.2", "1.14.1"]),
    ("uvloop", ["0.15.0", "0.16.0", "0.17.0", "0.18.0", "0.21.0"]),
    ("yarl", ["1.6.1", "1.7.0", "1.8.2", "1.9.3", "1.9.5"]),
];

/// An older version than `usual` within all `ranges`, and the pin that asks for it.
pub(crate) fn older_python(files: &Inspection, usual: &Known, ranges: &[Wanted]) -> Option<(Known, String)> {
    let (newest, pin) = pins(files).filter_map(|pin| Some((newest_python_for(&pin)?, pin))).min()?;
    let is_allowed = |python: &&&str| ranges.iter().all(|range| satisfies(python, &range.text));
    let older = runtimes::with_version("python", PYTHONS[newest..].iter().find(is_allowed)?)?;
    (older.version < usual.version).then_some((older, pin))
}

/// Its place in `PYTHONS`.
fn newest_python_for(pin: &str) -> Option<usize> {
    let (name, version) = pin.split_once("==")?;
    let name = name.split('[').next()?.to_ascii_lowercase().replace('_', "-");
    let (_, firsts) =
        FIRST_WHEELS.iter().find(|(known, _)| *known == name || (name == "psycopg2" && known.starts_with(&name)))?;
    firsts.iter().position(|first| !satisfies(version, &format!(">={first}")))
}

/// Requirements without their markers, hashes and spaces.
fn pins(files: &Inspection) -> impl Iterator<Item = String> {
    let mut all = python_packages::requirements(files);
    if !files.has_file("requirements.txt") {
        // Only the beginning of a long file is read, so it is searched and not parsed.
        let lock = files.text("uv.lock").or(files.text("poetry.lock")).unwrap_or_default();
        all.extend(lock.lines().zip(lock.lines().skip(1)).filter_map(|(first, second)| {
            Some(format!("{}=={}", first.strip_prefix("name =")?, second.strip_prefix("version =")?))
        }));
    }
    let plain = all.into_iter().filter_map(|line| Some(line.split([';', '#', '\\']).next()?.replace([' ', '"'], "")));
    // A package that has a version for each range of Pythons limits nothing by its older ones.
    let mut newest = BTreeMap::new();
    for pin in plain {
        let name = pin.split('=').next().unwrap_or_default().to_owned();
        let limit = |pin: &String| newest_python_for(pin).unwrap_or(PYTHONS.len());
        if pin.contains("==") && newest.get(&name).is_none_or(|other| limit(other) < limit(&pin)) {
            newest.insert(name, pin);
        }
    }
    newest.into_values()
}
