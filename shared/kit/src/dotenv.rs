//! Parses and writes `NAME=VALUE` lines as in `.env` files.
//!
//! What the common libraries agree on is read as they read it: a comment after a blank ends a value, and of two lines for one
//! variable the last counts. Lines that they interpret in different ways are refused, all at once. Variables in values are not
//! expanded, as a password may contain a `$`.

use std::collections::BTreeMap;

/// A line that cannot be parsed. The message never contains the value, which may be a secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct DotenvError {
    line: usize,
    why: String,
}

/// All lines of a file that cannot be parsed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct DotenvErrors(Vec<DotenvError>);

pub fn parse(text: &str) -> Result<BTreeMap<String, String>, DotenvErrors> {
    Ok(variables(text, "$")?.into_iter().collect())
}

/// The variables in whose values other libraries would replace a `${NAME}`.
pub fn with_references(text: &str) -> Vec<String> {
    let all: BTreeMap<_, _> = variables(text, "").unwrap_or_default().into_iter().collect();
    let refers = |value: &str| value.split_once("${").is_some_and(|(_, rest)| rest.contains('}'));
    all.into_iter().filter(|(_, value)| refers(value)).map(|(name, _)| name).collect()
}

/// In the order of their lines. A dollar sign that is escaped or in single quotes becomes `dollar`, for callers that expand the others.
pub fn variables(text: &str, dollar: &str) -> Result<Vec<Variable>, DotenvErrors> {
    // Lines that end in CR alone would all be one, and after a comment be lost without a word.
    let text = if text.contains('\n') { text.to_owned() } else { text.replace('\r', "\n") };
    let (mut rest, mut line, mut all) = (text.trim_start_matches('\u{feff}'), 1, Vec::new());
    let mut errors = Vec::new();
    while !rest.is_empty() {
        let after = match one(rest, dollar) {
            Ok((set, after)) => {
                all.extend(set);
                after
            }
            Err(why) => {
                errors.push(DotenvError { line, why });
                let (first, after) = rest.split_once('\n').unwrap_or((rest, ""));
                // After a wrong quote, the next lines may be part of a secret, and an error would show them.
                if first.contains(['\'', '"']) { "" } else { after }
            }
        };
        line += rest[..rest.len() - after.len()].matches('\n').count();
        rest = after;
    }
    if errors.is_empty() { Ok(all) } else { Err(DotenvErrors(errors)) }
}

/// Its name and value.
pub type Variable = (String, String);

/// Parses the first line: the variable, if it sets one, and the remaining text. A quoted value may have several lines.
fn one<'a>(text: &'a str, dollar: &str) -> Result<(Option<Variable>, &'a str), String> {
    let (first, after) = text.split_once('\n').unwrap_or((text, ""));
    let first = first.trim();
    if first.is_empty() || first.starts_with('#') {
        return Ok((None, after));
    }
    let (name, value) = first.split_once('=').ok_or("it is not of the form NAME=VALUE")?;
    let name = name.strip_prefix("export ").unwrap_or(name).trim();
    if name.is_empty() || name.contains(char::is_whitespace) {
        return Err("a variable's name is one word; write NAME=VALUE".to_owned());
    }
    let value = value.trim_start();
    let (value, after) = match value.chars().next() {
        Some('`') => return Err(format!("the value of {name} begins with `; put it in ' or \"")),
        Some(quote @ ('\'' | '"')) => {
            let begin = text.find(quote).map_or("", |at| &text[at + 1..]);
            quoted(begin, quote, dollar).map_err(|why| format!("the value of {name} {why}"))?
        }
        Some('#') => return Err(format!("the value of {name} begins with #; put it in ' or \"")),
        _ => {
            let comment = value.find(" #").into_iter().chain(value.find("\t#")).min();
            (value[..comment.unwrap_or(value.len())].trim_end().to_owned(), after)
        }
    };
    Ok((Some((name.to_owned(), value)), after))
}

/// Parses a value up to its closing quote, and returns it with the text after its line.
fn quoted<'a>(text: &'a str, quote: char, dollar: &str) -> Result<(String, &'a str), String> {
    let mut value = String::new();
    let mut rest = text.char_indices();
    while let Some((at, c)) = rest.next() {
        match c {
            c if c == quote => {
                let (behind, after) = text[at + 1..].split_once('\n').unwrap_or((&text[at + 1..], ""));
                return match behind.trim() {
                    "" => Ok((value, after)),
                    behind if behind.starts_with('#') => Ok((value, after)),
                    _ => Err(format!(
                        "continues after its closing {quote}; write \\{quote} within \", or use the other kind of quotes"
                    )),
                };
            }
            '\\' if quote == '"' => match escaped(&mut rest.by_ref().map(|(_, c)| c))? {
                '$' => value.push_str(dollar),
                c => value.push(c),
            },
            '$' if quote == '\'' => value.push_str(dollar),
            c => value.push(c),
        }
    }
    Err(format!("has no closing {quote}"))
}

/// Parses an escape sequence after its backslash.
fn escaped(rest: &mut impl Iterator<Item = char>) -> Result<char, String> {
    Ok(match rest.next() {
        Some('n') => '\n',
        Some('r') => '\r',
        Some('t') => '\t',
        Some(same @ ('\\' | '"' | '\'' | '$' | '`')) => same,
        Some('u') => {
            let code: String = rest.take_while(|c| *c != '}').collect();
            let code = code.strip_prefix('{').and_then(|code| u32::from_str_radix(code, 16).ok());
            code.and_then(char::from_u32).ok_or("has a \\u that is not of the form \\u{e4}")?
        }
        _ => {
            return Err("has an unknown escape sequence within \"; write \\\\ for a backslash, or put the value in '"
                .to_owned());
        }
    })
}

/// Formats a variable as one line that [`parse`] reads back.
pub fn line(name: &str, value: &str) -> String {
    let plain = value.trim() == value
        && !value.starts_with(['"', '\'', '`'])
        && !has_comment(value)
        && !value.contains(char::is_control);
    if plain {
        return format!("{name}={value}");
    }
    let mut quoted = String::new();
    for c in value.chars() {
        match c {
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '\t' => quoted.push_str("\\t"),
            '"' | '\\' => quoted.extend(['\\', c]),
            // A terminal would interpret it.
            c if c.is_control() => quoted.push_str(&format!("\\u{{{:x}}}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    format!("{name}=\"{quoted}\"")
}

/// Whether some programs would end the value at a `#`.
fn has_comment(value: &str) -> bool {
    value.starts_with('#') || value.contains(" #") || value.contains("\t#")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_found_unless_they_are_quoted_or_escaped() {
        let text = "A=${B}/x\nB='${C}'\nC=\"\\${D}\"\nD=pa$$word\nE=\"${A:-1}\"";
        assert_eq!(with_references(text), ["A", "E"]);
    }

    #[test]
    fn values_are_taken_literally() {
        let text = "\u{feff}# settings\r\n\nA=1\r\n export B = b c \nC=\nD='it is $HOME \\n # so'   # why\nE=\"a\\n\\\"b\\\" \\u{e4}\"\n\
                    F=x=y#z$\nKEY='-----BEGIN\nabc\n-----END\n'\nG=\"p$\"";
        let all = parse(text).unwrap();
        let all: Vec<_> = all.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(
            all,
            [
                ("A", "1"),
                ("B", "b c"),
                ("C", ""),
                ("D", "it is $HOME \\n # so"),
                ("E", "a\n\"b\" \u{e4}"),
                ("F", "x=y#z$"),
                ("G", "p$"),
                ("KEY", "-----BEGIN\nabc\n-----END\n"),
            ]
        );
        assert!(parse("").unwrap().is_empty());
    }

    #[test]
    fn comments_and_repeated_names_are_read_as_by_the_common_libraries() {
        let all = parse("DEBUG=true   # never in production\nTEA=green\t# or black\nURL=/a#b\nTEA=black").unwrap();
        let all: Vec<_> = all.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(all, [("DEBUG", "true"), ("TEA", "black"), ("URL", "/a#b")]);
    }

    #[test]
    fn all_wrong_lines_are_named_at_once() {
        let error = parse("A\nB=1\nC=`x`\nD=#y").unwrap_err().to_string();
        let lines: Vec<_> = error.lines().map(|line| line.split(':').next().unwrap()).collect();
        assert_eq!(lines, ["line 1", "line 3", "line 4"]);
    }

    #[test]
    fn an_ambiguous_line_is_refused_without_showing_its_value() {
        for (text, expected) in [
            ("A=1\nsecret", "line 2: it is not of the form NAME=VALUE"),
            ("=secret", "line 1: a variable's name"),
            ("A B=secret", "line 1: a variable's name"),
            ("A=#secret", "begins with #"),
            ("A=`secret`", "begins with `"),
            ("\nA='secret\n\n", "line 2: the value of A has no closing '"),
            ("A=\"secret\"secret", "continues after its closing \""),
            ("A=\"sec\\ret\\q\"", "unknown escape"),
            ("A=\"secret\\u{zz}\"", "\\u{e4}"),
            ("A=\"secret\\", "unknown escape"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("secret"), "{text:?}: {error}");
        }
    }

    #[test]
    fn a_variable_is_written_as_one_line_that_reads_back() {
        let values = [
            "", "1 x", " a", "a\n", "a\r\nb", "\"", "'", "`", "#", "a #b", "a#b", "\\n", "a\\", "\x1b[31m", "\u{85}",
            "ä€", "x=y", "a\"b'c", "\u{a0}x", "$A ${B}", "a\tb",
        ];
        for value in values {
            let line = line("A", value);
            assert!(!line.contains(char::is_control), "{line:?}");
            let read = parse(&line).unwrap();
            assert_eq!(read.get("A").map(String::as_str), Some(value), "{line:?}");
        }
        assert_eq!(line("A", "b c"), "A=b c");
        assert_eq!(line("A", "b\nc"), "A=\"b\\nc\"");
    }
}
