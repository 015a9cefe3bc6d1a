//! Checks the URL of a log drain and its token. No error repeats them: they are secret.

use pontoon_api::observability::log_drains::PutLogDrain;
use reqwest::Url;

use crate::sealing::WithToken;

pub(super) const SYSLOG: &str = "syslog";
pub(super) const SYSLOG_TLS: &str = "syslog+tls";
/// In bytes. Servers limit a header or a syslog message to about 8 KiB.
const MAX_TOKEN: usize = 4096;

/// The URL with its bearer token or structured data, whichever its protocol has. The error is a sentence.
pub(crate) fn check(drain: &PutLogDrain) -> Result<WithToken, String> {
    let url = check_url(&drain.url)?;
    let token = match (url.scheme().starts_with(SYSLOG), &drain.bearer_token, &drain.structured_data) {
        (true, Some(_), _) => Err("syslog does not support bearer tokens; its servers take a token as structured data"),
        (false, _, Some(_)) => Err("structured data is only for syslog; an HTTPS drain takes a bearer token"),
        (_, Some(_), _) if !url.username().is_empty() || url.password().is_some() => {
            Err("a log drain has either a user and password in its URL or a bearer token; remove one")
        }
        (_, Some(token), _) if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Err("a bearer token must be one word of ASCII characters; give it without \"Bearer\"")
        }
        (_, _, Some(data)) if !is_structured_data(data) => {
            Err("the structured data is not valid (RFC 5424); write it like [TOKEN@41058] or [id@123 token=\"TOKEN\"]")
        }
        (_, token, data) => Ok(token.clone().or(data.clone())),
    }?;
    if token.as_ref().is_some_and(|token| token.len() > MAX_TOKEN) {
        return Err(format!("the token of a log drain may have at most {MAX_TOKEN} bytes"));
    }
    Ok(WithToken { secret: drain.url.clone(), token })
}

/// Checks a URL; the error is a sentence.
pub(super) fn check_url(url: &str) -> Result<Url, String> {
    let known = [SYSLOG, SYSLOG_TLS, "http", "https"];
    let parsed = Url::parse(url).ok().filter(|url| known.contains(&url.scheme()) && url.has_host());
    let parsed = parsed.ok_or("the URL of a log drain must begin with syslog+tls://, syslog:// or https://")?;
    if parsed.scheme().starts_with(SYSLOG) && parsed.port().is_none() {
        return Err("the URL of a syslog server needs a port, for example syslog+tls://logs.example.org:6514".into());
    }
    Ok(parsed)
}

/// The URL without what may be secret.
pub(crate) fn origin(url: &str) -> String {
    let Ok(url) = check_url(url) else { return "?".to_owned() };
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}", url.scheme(), url.host_str().unwrap_or_default())
}

/// Whether `text` is one or more of `[ID NAME="VALUE" …]`. Unlike in RFC 5424, an id may have more than 32 characters:
/// tokens do.
fn is_structured_data(text: &str) -> bool {
    let mut rest = text;
    while let Some(after) = after_element(rest) {
        rest = after;
    }
    !text.is_empty() && rest.is_empty()
}

fn after_element(text: &str) -> Option<&str> {
    let mut rest = after_name(text.strip_prefix('[')?)?;
    while let Some(parameter) = rest.strip_prefix(' ') {
        rest = after_value(after_name(parameter)?.strip_prefix("=\"")?)?;
    }
    rest.strip_prefix(']')
}

fn after_name(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches(|letter: char| letter.is_ascii_graphic() && !"=]\"".contains(letter));
    (rest.len() < text.len()).then_some(rest)
}

/// What follows the closing quote.
fn after_value(text: &str) -> Option<&str> {
    let mut letters = text.chars();
    loop {
        match letters.next().filter(|letter| !letter.is_control() && *letter != ']')? {
            '"' => return Some(letters.as_str()),
            '\\' => drop(letters.next()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_protocol_and_only_its_origin_is_shown() {
        assert_eq!(origin("syslog+tls://logs.example.org:6514/x"), "syslog+tls://logs.example.org:6514");
        assert_eq!(origin("https://user:pw@logs.example.org/T1/secret"), "https://logs.example.org");
        for wrong in ["logs.example.org:514", "syslog://logs.example.org", "udp://logs.example.org:514"] {
            assert!(check_url(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_token_fits_the_protocol_and_no_error_repeats_it() {
        let checked = |url: &str, token: Option<&str>, data: Option<&str>| {
            let (bearer_token, structured_data) = (token.map(Into::into), data.map(Into::into));
            let drain = PutLogDrain { url: url.into(), bearer_token, structured_data, app: None, requests: false };
            check(&drain).map(|destination| destination.token)
        };
        let (https, syslog) = ("https://logs.example.org", "syslog://logs.example.org:514");
        assert_eq!(checked(https, Some("s3cret"), None), Ok(Some("s3cret".into())));
        for data in ["[s3cret@41058]", r#"[logtail@11993 source_token="s3cret" b="\"\] ü"][other@1]"#] {
            assert_eq!(checked(syslog, None, Some(data)), Ok(Some(data.into())));
        }
        let long = "s3cret".repeat(MAX_TOKEN);
        let mut refused = vec![
            checked(syslog, Some("s3cret"), None),
            checked(https, None, Some("[s3cret@1]")),
            checked("https://user:pw@logs.example.org", Some("s3cret"), None),
        ];
        refused.extend(["", "Bearer s3cret", "s3cret\nx", &long].map(|token| checked(https, Some(token), None)));
        let wrong =
            ["", "s3cret", "[]", "[s3cret", "[s3cret] x", "[a b=s3cret]", r#"[a b="s3cret]"]"#, r#"[a b="s3cret\"]"#];
        refused.extend(wrong.map(|data| checked(syslog, None, Some(data))));
        for (number, result) in refused.into_iter().enumerate() {
            assert!(result.is_err_and(|why| !why.contains("s3cret")), "case {number}");
        }
    }
}
