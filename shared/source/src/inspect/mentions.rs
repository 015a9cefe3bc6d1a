//! Which variables for databases a source names. One that it names nowhere, it cannot read, unless a package does.

use std::collections::BTreeSet;

/// Libraries for settings read these into fields such as `databaseUrl` and keys such as `database.url`.
const IN_ANY_SPELLING: [&str; 3] = ["DATABASE_URL", "MONGODB_URI", "REDIS_URL"];
const AS_WRITTEN: [&str; 14] = [
    "DATABASE_URI",
    "JDBC_DATABASE_URL",
    "MONGODB_URL",
    "MONGO_URI",
    "MONGO_URL",
    "MYSQL_URL",
    "PGDATABASE",
    "PGHOST",
    "POSTGRES_URL",
    "REDIS_URI",
    "VALKEY_URL",
    "DATABASE_URL",
    "MONGODB_URI",
    "REDIS_URL",
];
const CODE: &str = "cjs cs ex exs fs go java js jsx kt mjs mts php py rb rs scala ts tsx";
/// They hold other people's code, or say how the app is tested.
const NOT_OF_APP: [&str; 5] = ["node_modules", "vendor", ".venv", ".yarn", ".github"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Mentions {
    /// Without any, the app's program comes from a package or an image, and may read anything.
    pub(crate) has_code: bool,
    as_written: BTreeSet<&'static str>,
    respelled: BTreeSet<&'static str>,
}

/// Whether a file that begins with `start` is searched.
pub(super) fn is_searched(path: &str, start: &[u8]) -> bool {
    !start.contains(&0) && !path.split('/').any(|part| NOT_OF_APP.contains(&part))
}

impl Mentions {
    pub(crate) fn has(&self, variable: &str) -> bool {
        self.as_written.contains(variable)
    }

    pub(crate) fn has_respelled(&self, variable: &str) -> bool {
        self.respelled.contains(variable)
    }

    pub(super) fn search(&mut self, path: &str, text: &[u8]) {
        self.has_code |= path.rsplit_once('.').is_some_and(|(_, ending)| CODE.split(' ').any(|code| code == ending));
        for key in text.split(|byte| !byte.is_ascii_alphanumeric() && !matches!(byte, b'_' | b'.' | b'-')) {
            let mut before: &[u8] = &[];
            for word in key.split(|byte| matches!(byte, b'.' | b'-')) {
                self.note(before, word);
                before = word;
            }
        }
    }

    fn note(&mut self, before: &[u8], word: &[u8]) {
        // Each name ends in one of these letters, which spares most words the comparisons.
        if !matches!(word.last(), Some(b'L' | b'l' | b'I' | b'i' | b'E' | b'T')) {
            return;
        }
        self.as_written.extend(AS_WRITTEN.into_iter().find(|name| name.as_bytes() == word));
        let is_meant = |name: &&str| {
            let wanted = || letters(name.as_bytes());
            letters(word).eq(wanted()) || letters(before).chain(letters(word)).eq(wanted())
        };
        self.respelled.extend(IN_ANY_SPELLING.into_iter().find(is_meant));
    }
}

fn letters(word: &[u8]) -> impl Iterator<Item = u8> {
    word.iter().filter(|byte| **byte != b'_').map(u8::to_ascii_uppercase)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_is_found_as_a_whole_word() {
        for name in AS_WRITTEN {
            let mut found = Mentions::default();
            found.search("a.js", format!("MY_{name} {name}_FILE").as_bytes());
            assert!(!found.has(name) && !found.has_respelled(name), "{name}");
            found.search("a.js", format!("connect(process.env.{name})").as_bytes());
            assert!(found.has(name), "{name}");
        }
    }
}
