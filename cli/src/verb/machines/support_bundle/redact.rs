//! Removes secrets from text: known values, and what looks like one.

use pontoon_kit::mask::{HIDDEN, Mask};

/// This many letters and digits in a row are a token, a key or a hash.
const LONGEST_WORD: usize = 32;
/// In the name before a `=`.
const SECRET_NAMES: [&str; 4] = ["pass", "secret", "token", "key"];

pub(super) fn without_secrets(text: &str, values: &[String]) -> String {
    let mut text = text.to_owned();
    Mask::of(values).hide(&mut text);

    let (mut shown, mut before) = (String::new(), "");
    let ends_word = |c: char| c.is_whitespace() || "\"'`".contains(c);
    for piece in text.split_inclusive(ends_word) {
        let word = piece.trim_end_matches(ends_word);
        let is_value = before.strip_suffix('=').is_some_and(is_secret_name) || before.eq_ignore_ascii_case("bearer");
        shown += &if is_value && !word.is_empty() { HIDDEN.to_owned() } else { redacted(word) };
        shown += &piece[word.len()..];
        before = word;
    }
    shown
}

fn is_secret_name(name: &str) -> bool {
    SECRET_NAMES.iter().any(|secret| name.to_lowercase().contains(secret))
}

fn redacted(word: &str) -> String {
    // The path of a webhook is its password.
    if let Some((scheme, rest)) = word.split_once("://") {
        let rest = rest.rsplit('@').next().unwrap_or_default();
        let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        return format!("{}://{}{}", redacted(scheme), redacted(host), if path.len() > 1 { "/[hidden]" } else { path });
    }
    match word.split_once('=') {
        Some((name, value)) if is_secret_name(name) && !value.is_empty() => format!("{}={HIDDEN}", redacted(name)),
        _ if word.split(|c: char| !c.is_ascii_alphanumeric()).any(|run| run.len() >= LONGEST_WORD) => HIDDEN.into(),
        _ => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_go_and_the_rest_stays() {
        let values = ["true", "open sesame", "a\"b\\c-d", "line one\nline two", "postgres://app:herons@db/app"];
        let token = format!("sent pontoon_{}.", "0a".repeat(32));
        for (text, shown) in [
            ("pontoon_controller::leader: up=true at 10.0.0.5:7700\n", None),
            ("no answer from https://10.0.0.5:7700/", None),
            ("it says open sesame!", Some("it says [hidden]!")),
            (r#""a\"b\\c-d", line two, herons"#, Some(r#""[hidden]", [hidden], [hidden]"#)),
            (&token, Some("sent [hidden]")),
            ("url=https://chat.test/T0/B0?x=1 failed", Some("url=https://chat.test/[hidden] failed")),
            ("smtp://me:p@ss/w@mail.test:25", Some("smtp://mail.test:25")),
            (
                r#"DB_PASSWORD=x1 token="y2" Bearer z3"#,
                Some(r#"DB_PASSWORD=[hidden] token="[hidden]" Bearer [hidden]"#),
            ),
        ] {
            assert_eq!(without_secrets(text, &values.map(String::from)), shown.unwrap_or(text));
        }
    }
}
