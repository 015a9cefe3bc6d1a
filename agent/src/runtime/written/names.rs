//! What the name of a file or folder says about whether it is data. Lists of words are separated by spaces.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use pontoon_model::Written;

/// Each marks a folder whose files are one database: of PostgreSQL, MongoDB, MySQL, LevelDB and Badger.
pub(in crate::runtime) const DATABASE_MARKS: &str = "PG_VERSION WiredTiger ibdata1 CURRENT KEYREGISTRY";
/// SQLite's files beside a database.
const JOURNALS: [&str; 3] = ["-wal", "-shm", "-journal"];
const UPLOADS: &str = "attachments media upload uploads";
/// With `UPLOADS`: all that is below such a folder belongs together.
const DATA_FOLDERS: &str = "data storage files content instance";
/// Nobody means to keep what is in these.
const SKIPPED: &str = ".bun .cache .git .gradle .m2 .mozilla .mypy_cache .next .npm .nuxt .pki .pm2 .pontoon .venv .yarn \
                       __pycache__ _cache cache caches chromium flask_session framework google-chrome log logs \
                       node_modules run sessions site-packages staticfiles temp templates_c tmp";
/// Not `lock`: such a file may be all that keeps an installer closed.
pub(super) const SKIPPED_ENDINGS: &str = "cache log pid pyc tmp";
/// Apps make these from their source, and a kept one would hide the next release's.
pub(super) const BUILT_ENDINGS: &str = "cjs class css js map mjs so";
/// Programs are installed and configured in these.
const SYSTEM_FOLDERS: &str = "/bin /etc /lib /lib64 /sbin /usr/bin /usr/include /usr/lib /usr/libexec /usr/local/bin \
                              /usr/local/bundle /usr/local/etc /usr/local/lib /usr/local/share /usr/sbin /usr/share \
                              /var/lib/apt /var/lib/dpkg /var/lib/nginx /var/lib/php /var/lib/rpm /var/spool";
/// A volume in the place of such files would hide those of later releases.
const CODE_ENDINGS: &str = "cjs css go jar js mjs php prisma py rb sql ts";
/// They only keep a folder in git, or hide its list.
pub(super) const PLACEHOLDERS: &str = "index.htm index.html index.php README README.md";

pub(crate) fn is_one_of(name: &OsStr, words: &str) -> bool {
    words.split(' ').any(|word| name == word)
}

pub(crate) fn has_ending(path: &Path, endings: &str) -> bool {
    path.extension().is_some_and(|ending| is_one_of(ending, endings))
}

pub(crate) fn is_database(path: &Path) -> bool {
    has_ending(path, Written::DATABASE_ENDINGS) || path.file_name().is_some_and(|name| is_one_of(name, DATABASE_MARKS))
}

/// As in `wp-content`, `user_uploads` and `.data`.
fn last_word(name: &OsStr) -> &OsStr {
    name.to_str().and_then(|name| name.rsplit(['-', '_', '.']).next()).unwrap_or_default().as_ref()
}

pub(super) fn is_named_for_uploads(name: &OsStr) -> bool {
    is_one_of(last_word(name), UPLOADS)
}

pub(super) fn is_named_for_data(name: &OsStr) -> bool {
    is_named_for_uploads(name) || is_one_of(last_word(name), DATA_FOLDERS)
}

pub(super) fn is_hidden(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b".")
}

pub(super) fn is_skipped(folder: &Path) -> bool {
    folder.iter().any(|name| is_one_of(name, SKIPPED)) && !has_uploads(folder)
}

/// Not `tmp/uploads`, but `uploads/tmp`.
pub(super) fn has_uploads(folder: &Path) -> bool {
    folder.iter().take_while(|name| !is_one_of(name, SKIPPED)).any(|name| is_one_of(name, UPLOADS))
}

pub(super) fn is_of_system(folder: &Path) -> bool {
    SYSTEM_FOLDERS.split(' ').any(|system| folder.starts_with(system))
}

pub(super) fn is_code(path: &Path) -> bool {
    has_ending(path, CODE_ENDINGS) || path.ends_with("migrations")
}

/// As in `2026/12`, or the first digits of a hash.
pub(super) fn is_generated(name: &OsStr) -> bool {
    name != "db" && name.as_encoded_bytes().iter().all(|byte| byte.is_ascii_hexdigit() || *byte == b'-')
}

/// The name itself, and then those that SQLite's files beside it would have.
pub(in crate::runtime) fn with_journals(name: &OsStr) -> impl DoubleEndedIterator<Item = OsString> {
    [""].into_iter().chain(JOURNALS).map(move |ending| OsString::from_iter([name, ending.as_ref()]))
}

/// The database, for a file of SQLite's beside it.
pub(in crate::runtime) fn without_journal_ending(path: &Path) -> PathBuf {
    let database = JOURNALS.iter().find_map(|ending| path.to_str()?.strip_suffix(ending));
    database.filter(|path| !path.is_empty() && !path.ends_with('/')).map_or(path, Path::new).to_owned()
}
