//! What an inspection keeps of Go code, which is too much to keep whole.

/// The paths that the file embeds, from the top of the source and up to their first wildcard.
pub(crate) fn embedded<'a>(path: &'a str, code: &'a str) -> impl Iterator<Item = String> + 'a {
    let is_compiled = !path.ends_with("_test.go") && !path.starts_with("vendor/");
    let lines = code.lines().filter_map(move |line| line.trim().strip_prefix("//go:embed ").filter(|_| is_compiled));
    lines.flat_map(str::split_whitespace).map(move |pattern| {
        let fixed = pattern
            .trim_matches('"')
            .trim_start_matches("all:")
            .split('/')
            .take_while(|part| !part.contains(['*', '?', '[']));
        let folder = path.split('/').take(path.matches('/').count());
        Vec::from_iter(folder.chain(fixed)).join("/")
    })
}

/// Whether a file belongs to a program: it says `package main`, and is not left out by a line such as `//go:build
/// ignore`.
pub(crate) fn is_program(path: &str, code: &str) -> bool {
    let mut parts = path.split('/');
    let is_ignored = |part: &str| part.starts_with(['.', '_']) || part == "vendor" || part == "testdata";
    if path.ends_with("_test.go") || parts.any(is_ignored) {
        return false;
    }
    let needs_tag = |constraint: &str| {
        let constraint = constraint.lines().next().unwrap_or_default().trim();
        constraint.chars().all(char::is_alphanumeric) && !["linux", "unix"].contains(&constraint)
    };
    let mut rest = code.trim_start();
    loop {
        let constraint = rest.strip_prefix("//go:build ").or_else(|| rest.strip_prefix("// +build "));
        let comment_end = match rest {
            _ if constraint.is_some_and(needs_tag) => return false,
            _ if rest.starts_with("//") => "\n",
            _ if rest.starts_with("/*") => "*/",
            _ => break,
        };
        let Some((_, after)) = rest.split_once(comment_end) else { return false };
        rest = after.trim_start();
    }
    let name = rest.strip_prefix("package").unwrap_or_default().trim_start();
    name.strip_prefix("main").is_some_and(|rest| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_'))
}
