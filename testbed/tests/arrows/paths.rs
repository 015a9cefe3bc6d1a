//! Finds the paths in Rust source that begin with `crate`, `super` or `self`, in imports and in code.

/// A path, made absolute.
#[derive(Debug, PartialEq, Eq)]
pub struct Use {
    pub line: usize,
    /// From the crate's root, without `crate`.
    pub path: Vec<String>,
    /// Whether it stands in a module called `tests`.
    pub is_in_test: bool,
}

/// `module` is the path of the file's own module.
pub fn uses(source: &str, module: &[String]) -> Vec<Use> {
    let tokens = tokens(source);
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text);
    let (mut found, mut module) = (Vec::new(), module.to_vec());
    // For each open brace, whether it is that of an inline module.
    let mut braces = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        match (text(at), text(at + 1), text(at + 2)) {
            ("mod", name, "{") => {
                module.push(name.to_owned());
                braces.push(true);
                at += 3;
            }
            // `pub(in PATH)` uses nothing.
            ("pub", "(", "in") => at += 4,
            ("crate" | "super" | "self", "::", _) => {
                let is_in_test = module.iter().any(|name| name == "tests");
                let mut add = |line, path| found.push(Use { line, path, is_in_test });
                at = tree(&tokens, at, module.clone(), &mut add);
            }
            (token, ..) => {
                if token == "{" {
                    braces.push(false);
                } else if token == "}" && braces.pop() == Some(true) {
                    module.pop();
                }
                at += 1;
            }
        }
    }
    found
}

/// [`uses`], and the paths and calls that begin with an import or with something in the file's own module.
pub fn named(source: &str, module: &[String]) -> Vec<Use> {
    let tokens = tokens(source);
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text);
    let mut found = uses(source, module);
    let imports: Vec<_> = found.iter().map(|used| used.path.clone()).collect();
    let is_variable = |at: &usize| text(at + 1) == ":" || (*at > 0 && text(at - 1) == "let");
    let variables: std::collections::BTreeSet<_> = (0..tokens.len()).filter(is_variable).map(text).collect();
    for (at, token) in tokens.iter().enumerate() {
        let is_word = token.text.starts_with(char::is_alphabetic) && !["crate", "super", "self"].contains(&token.text);
        let is_first = at == 0 || !["::", ".", "fn"].contains(&text(at - 1));
        let is_call = text(at + 1) == "(" && !variables.contains(token.text);
        if !is_word || !is_first || !(is_call || text(at + 1) == "::") {
            continue;
        }
        let parent = match imports.iter().find(|path| path.last().is_some_and(|last| last == token.text)) {
            Some(path) => &path[..path.len() - 1],
            None => module,
        };
        let mut path = parent.to_vec();
        let mut word = at;
        path.push(token.text.to_owned());
        while text(word + 1) == "::" {
            word += 2;
            path.push(text(word).to_owned());
        }
        found.push(Use { line: token.line, path, is_in_test: false });
    }
    found
}

/// Reads a path, or a group of them, below `path`. Returns the position after it.
fn tree(tokens: &[Token], mut at: usize, mut path: Vec<String>, add: &mut dyn FnMut(usize, Vec<String>)) -> usize {
    loop {
        match tokens[at].text {
            "{" => {
                at += 1;
                while tokens[at].text != "}" {
                    at = match tokens[at].text {
                        "," => at + 1,
                        "as" => at + 2,
                        _ => tree(tokens, at, path.clone(), add),
                    };
                }
                return at + 1;
            }
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" | "*" | "<" => {}
            name => path.push(name.to_owned()),
        }
        if tokens.get(at + 1).is_none_or(|next| next.text != "::") {
            add(tokens[at].line, path);
            return at + 1;
        }
        at += 2;
    }
}

/// A word, `::`, or one other character.
struct Token<'a> {
    text: &'a str,
    line: usize,
}

/// Without comments and literals.
fn tokens(source: &str) -> Vec<Token<'_>> {
    let (mut tokens, mut rest, mut line) = (Vec::new(), source, 1);
    while let Some(first) = rest.chars().next() {
        let skipped = comment(rest).or_else(|| raw_string(rest)).or_else(|| quoted(rest));
        let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let length = skipped.unwrap_or(if rest.starts_with("::") { 2 } else { word.max(first.len_utf8()) });
        let (text, after) = rest.split_at(length);
        if skipped.is_none() && !first.is_whitespace() {
            tokens.push(Token { text, line });
        }
        line += text.matches('\n').count();
        rest = after;
    }
    tokens
}

/// Here and below: the length of the one that `text` begins with.
fn comment(text: &str) -> Option<usize> {
    match text.get(..2)? {
        "//" => Some(text.find('\n').unwrap_or(text.len())),
        "/*" => Some(text.find("*/")? + 2),
        _ => None,
    }
}

fn raw_string(text: &str) -> Option<usize> {
    let after = text.strip_prefix(['b', 'c']).unwrap_or(text).strip_prefix('r')?;
    let hashes = &after[..after.find(|c| c != '#')?];
    let content = after[hashes.len()..].strip_prefix('"')?;
    let end = format!("\"{hashes}");
    Some(text.len() - content.len() + content.find(&end)? + end.len())
}

/// A string or a character, but no lifetime.
fn quoted(text: &str) -> Option<usize> {
    let mut chars = text.char_indices();
    let (_, quote) = chars.next()?;
    let is_character = quote == '\'' && (text[1..].starts_with('\\') || text.chars().nth(2) == Some('\''));
    if quote != '"' && !is_character {
        return None;
    }
    loop {
        match chars.next()? {
            (_, '\\') => drop(chars.next()),
            (at, c) if c == quote => return Some(at + 1),
            _ => {}
        }
    }
}
