//! The messages with which languages, frameworks and drivers say that something is missing.

use std::sync::LazyLock;

use regex_automata::meta::Regex;
use regex_automata::util::syntax;

use super::Symptom;

/// Longer lines are data, and longer names are none.
const LONGEST_LINE: usize = 1_000;
const LONGEST_NAME: usize = 120;

/// A pattern's group is the name, or the port.
#[derive(Clone, Copy)]
enum Meaning {
    Module,
    Program,
    Table,
    Variable,
    SecretKey,
    LocalPort,
    LocalMysql,
    Origin,
    DatabaseFolder,
    Folder,
    Access,
    RemovedFromNode,
}

const MESSAGES: &[(Meaning, &str)] = &[
    (Meaning::Module, r"(?:Error|python[\d.]*): No module named '?([\w.]+)"),
    (Meaning::Module, r"Error(?: \[\w+\])?: Cannot find (?:module|package) '([\w@./-]+)'"),
    (Meaning::Module, r"cannot load such file -- ([\w./-]+)"),
    (Meaning::Module, r"NoClassDefFoundError: (\w+/[\w/]+)"),
    (Meaning::Module, r#"Error: Class "([\w\\]+)" not found"#),
    (Meaning::Module, r"Error: Call to undefined function ([\w\\]+)"),
    (Meaning::Module, r"Failed opening required '([\w./-]+)'"),
    (Meaning::Module, r"([\w.+-]+): cannot open shared object file"),
    (Meaning::Program, r"sh: (?:line )?\d+: (?:exec: )?([\w./-]+): (?:command )?not found"),
    (Meaning::Program, r"Bad (git) executable"),
    (Meaning::Program, r"spawn(?:Sync)? ([\w./-]+) ENOENT"),
    (Meaning::Program, r#"exec: "([\w./-]+)": executable file not found"#),
    (Meaning::Table, r#"relation \\?"([\w.]+)\\?" does not exist"#),
    (Meaning::Table, r"no such table: ([\w.]+)"),
    (Meaning::Table, r"[Tt]able ['`]([\w.]+)['`] does(?:n't| not) exist"),
    (Meaning::Variable, r#"(?:KeyError:|key not found:|resolve placeholder) ['"]([A-Z][A-Z\d_]{2,})['"]"#),
    (Meaning::Variable, r"[Ss]et the ([A-Z][A-Z\d_]+) environment variable"),
    (Meaning::Variable, r"([A-Z][A-Z\d_]+) not found\. Declare it as envvar"),
    (Meaning::Variable, r"Environment variable not found: ([A-Z][A-Z\d_]+)"),
    (Meaning::Variable, r#"(?i:missing (?:required )?env\w* var\w*):? ['"`]?([A-Z][A-Z\d_]+)\b"#),
    (
        Meaning::Variable,
        concat!(
            r#"\b([A-Z][A-Z\d]*_[A-Z\d_]+)['"`]? (?:or \S+ )?(?:env\w* var\w* |setting )?"#,
            "(?:(?:is )?not set|is required|is missing|must be set|must not be empty)"
        ),
    ),
    (Meaning::Variable, r"Error: Please (?:configure|provide|set) (?:an? |the )?(?:random )?([A-Z][A-Z\d_]{5,})\b"),
    // As the package envalid lists them, also in colour.
    (Meaning::Variable, r"^ +(?:\x1b\[\d+m)?([A-Z]+_[A-Z\d_]+)(?:\x1b\[\d+m)?: undefined"),
    (Meaning::SecretKey, r"because no secret key was set|A secret key is required to use CSRF"),
    (Meaning::LocalPort, r"(?:ECONNREFUSED|111 connecting to|Connection to) (?:localhost|127\.0\.0\.1|::1):(\d+)"),
    (Meaning::LocalPort, r"dial tcp (?:127\.0\.0\.1|\[::1\]):(\d+): connect: connection refused"),
    (Meaning::LocalPort, r#"(?:127\.0\.0\.1|::1)[)"], port (\d+) failed: Connection refused"#),
    (Meaning::LocalPort, r#"\.s\.PGSQL\.(\d+)"? failed: No such file"#),
    (Meaning::LocalMysql, r"(?:\[2002\]|/2002\):|mysqli_sql_exception:) No such file"),
    (Meaning::LocalMysql, r"Can't connect to (?:local (?:MySQL )?server|(?:MySQL )?server on '(?:localhost|127\.))"),
    (Meaning::DatabaseFolder, r"[Uu]nable to open (?:the )?database file|open database because the directory does not"),
    (Meaning::Folder, r"mkdir (/\w[\w./-]*): permission denied"),
    (Meaning::Folder, r"EACCES: permission denied, mkdir '(/\w[\w./-]*)'"),
    (Meaning::Folder, r"mkdir: can(?:no|')t create directory [^\w./]+(/\w[\w./-]*)[^\w./]+ Permission denied"),
    (Meaning::Access, r"\[Errno 13\] Permission denied: '([\w./-]+)'"),
    (Meaning::Access, r"EACCES: permission denied, \w+ '([\w./-]+)'"),
    (Meaning::Access, r"\b(?:open|mkdir|chmod|remove) ([\w./-]+): permission denied"),
    (Meaning::Access, r"(?:AccessDeniedException: |Permission denied @ \w+ - )([\w./-]+)"),
    (Meaning::Access, r"FileNotFoundException: ([\w./-]+) \(Permission denied\)"),
    (Meaning::Access, r"\w\(([\w./-]+)\): [Ff]ailed to open stream: Permission denied"),
    (Meaning::Access, r"Access to the path '([\w./-]+)' is denied"),
    (Meaning::Access, r"can(?:no|')t (?:create|touch|open)(?: regular file)? '?([\w./-]+)'?: Permission denied"),
    (Meaning::RemovedFromNode, r"TypeError: (util\.(?:is[A-Z]\w+|log)|crypto\.create(?:C|Dec)ipher) is not a function"),
    (Meaning::Origin, r"Origin checking failed - https://|HTTP Origin header \(https://\S+ didn't match"),
];

static PATTERNS: LazyLock<Regex> = LazyLock::new(|| ascii_regex(&Vec::from_iter(MESSAGES.iter().map(|one| one.1))));

/// Panics for an invalid pattern.
pub fn ascii_regex(patterns: &[&str]) -> Regex {
    // With its search for literals, regex-automata 0.4.18 misses some matches.
    let plain = Regex::config().auto_prefilter(false);
    let ascii = syntax::Config::new().unicode(false).utf8(false);
    Regex::builder().configure(plain).syntax(ascii).build_many(patterns).expect("the patterns are valid")
}

impl Symptom {
    /// What a line of an app's output complains of. Only a name is taken from it, since it may have secrets.
    pub fn in_output(line: &str) -> Option<Self> {
        let line = &line[..line.floor_char_boundary(LONGEST_LINE)];
        let mut found = PATTERNS.create_captures();
        PATTERNS.captures(line, &mut found);
        let (meaning, _) = MESSAGES[found.pattern()?.as_usize()];
        let name = found.get_group(1).and_then(|span| line.get(span.range())).unwrap_or_default().to_owned();
        if name.len() > LONGEST_NAME {
            return None;
        }
        Some(match meaning {
            Meaning::Module => Self::MissingModule { name },
            Meaning::Program => Self::MissingProgram { name },
            Meaning::Table => Self::MissingTable { name },
            Meaning::Variable => Self::MissingVariable { name },
            Meaning::SecretKey => Self::MissingVariable { name: "SECRET_KEY".into() },
            Meaning::LocalPort => {
                let (port, _) = super::DATABASE_PORTS.into_iter().find(|(port, _)| name.parse() == Ok(*port))?;
                Self::LocalDatabase { port }
            }
            Meaning::LocalMysql => Self::LocalDatabase { port: 3306 },
            Meaning::DatabaseFolder => Self::DatabaseFolderMissing,
            Meaning::Folder => Self::FolderRefused { path: name },
            Meaning::Access => Self::AccessRefused { path: name },
            Meaning::RemovedFromNode => Self::RemovedFromNode { name },
            Meaning::Origin => Self::OriginRefused,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_give_the_name_of_what_is_missing() {
        let module = |name: &str| Symptom::MissingModule { name: name.into() };
        let table = |name: &str| Symptom::MissingTable { name: name.into() };
        let variable = |name: &str| Symptom::MissingVariable { name: name.into() };
        let local = |port| Symptom::LocalDatabase { port };
        for (line, expected) in [
            ("ModuleNotFoundError: No module named 'yaml'", module("yaml")),
            ("Error [ERR_MODULE_NOT_FOUND]: Cannot find package '@a/b' imported from /app/a.js", module("@a/b")),
            ("PHP Fatal error:  Uncaught Error: Class \"Imagick\" not found in /app/a.php:3", module("Imagick")),
            ("ImportError: libGL.so.1: cannot open shared object file: No such file", module("libGL.so.1")),
            ("sh: 1: nodemon: not found", Symptom::MissingProgram { name: "nodemon".into() }),
            (r#"{"error":"relation \"users\" does not exist"}"#, table("users")),
            ("sqlite3.OperationalError: no such table: blog_post", table("blog_post")),
            ("1146 Table 'app.notes' doesn't exist", table("app.notes")),
            ("KeyError: 'MAIL_KEY'", variable("MAIL_KEY")),
            ("ImproperlyConfigured: The SECRET_KEY setting must not be empty.", variable("SECRET_KEY")),
            ("Error: Invariant failed: SESSION_SECRET must be set", variable("SESSION_SECRET")),
            ("Error: Please configure a random SECRET_KEY with a length of 16", variable("SECRET_KEY")),
            ("API_KEY or API_KEY_FILE must be set", variable("API_KEY")),
            ("OperationalError: unable to open database file", Symptom::DatabaseFolderMissing),
            ("    \x1b[34mJWT_SECRET\x1b[0m: undefined", variable("JWT_SECRET")),
            ("ERROR: mkdir /data: permission denied", Symptom::FolderRefused { path: "/data".into() }),
            ("EACCES: permission denied, mkdir '/var/a'", Symptom::FolderRefused { path: "/var/a".into() }),
            ("TypeError: util.isDate is not a function", Symptom::RemovedFromNode { name: "util.isDate".into() }),
            ("Error: connect ECONNREFUSED ::1:6379", local(6379)),
            ("server at \"localhost\" (127.0.0.1), port 5432 failed: Connection refused", local(5432)),
            ("SQLSTATE[HY000] [2002] No such file or directory", local(3306)),
        ] {
            assert_eq!(Symptom::in_output(line), Some(expected), "{line}");
        }
    }

    #[test]
    fn each_language_names_the_file_that_it_may_not_open() {
        for line in [
            "PermissionError: [Errno 13] Permission denied: '/data/a.db'",
            "Error: EACCES: permission denied, open '/data/a.db'",
            "panic: open /data/a.db: permission denied",
            "java.nio.file.AccessDeniedException: /data/a.db",
            "java.io.FileNotFoundException: /data/a.db (Permission denied)",
            "Permission denied @ rb_sysopen - /data/a.db (Errno::EACCES)",
            "PHP Warning:  fopen(/data/a.db): Failed to open stream: Permission denied in /app/a.php",
            "System.UnauthorizedAccessException: Access to the path '/data/a.db' is denied.",
            "sh: 1: cannot create /data/a.db: Permission denied",
            "touch: cannot touch '/data/a.db': Permission denied",
        ] {
            assert_eq!(Symptom::in_output(line), Some(Symptom::AccessRefused { path: "/data/a.db".into() }), "{line}");
        }
        for (open, close) in [("'", "'"), ("‘", "’")] {
            let line = format!("mkdir: cannot create directory {open}/data{close}: Permission denied");
            assert_eq!(Symptom::in_output(&line), Some(Symptom::FolderRefused { path: "/data".into() }), "{line}");
        }
        assert_eq!(Symptom::in_output("403 GET /admin: permission denied"), None);
    }

    #[test]
    fn other_lines_say_nothing() {
        for line in ["KeyError: 'title'", "GET /a: not found", "connect ECONNREFUSED 127.0.0.1:25", &"é".repeat(999)] {
            assert_eq!(Symptom::in_output(line), None, "{line}");
        }
    }

    #[test]
    fn a_symptom_of_a_later_version_does_not_spoil_a_report() {
        assert_eq!(serde_json::from_str::<Symptom>(r#"{"kind": "later", "a": 1}"#).unwrap(), Symptom::Unknown);
    }
}
