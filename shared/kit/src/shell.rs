//! Command lines for a POSIX shell.

/// Quotes an argument for a shell, if necessary.
pub fn quoted(argument: &str) -> String {
    // Only a zero byte cannot be quoted, and no command could have one.
    shlex::try_quote(argument).unwrap_or_default().into_owned()
}

/// The line that runs a program with its arguments.
pub fn line(words: &[String]) -> String {
    words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
}

/// The line for the test of a Docker health check, which begins with `CMD` or `CMD-SHELL`.
pub fn health_test(test: &[String]) -> Option<String> {
    match test.split_first().map(|(kind, words)| (kind.as_str(), words))? {
        ("CMD-SHELL", [script, ..]) => Some(format!("/bin/sh -c {}", quoted(script))),
        ("CMD", words @ [_, ..]) => Some(line(words)),
        _ => None,
    }
}
