//! Reads domains as people type and paste them, in the CLI and in the dashboard.

use pontoon_model::{Domain, InvalidDomain};

pub fn parse(text: &str) -> Result<Domain, String> {
    normalize(text)?.parse().map_err(|error: InvalidDomain| error.to_string())
}

/// As people read it, if that differs: `bücher.example` for `xn--bcher-kva.example`.
pub fn readable(domain: &str) -> Option<String> {
    let (text, outcome) = idna::domain_to_unicode(domain.split('/').next()?);
    (outcome.is_ok() && !text.is_ascii()).then_some(text)
}

/// Converts a domain as people type or paste it to the form that DNS and browsers use: removes a URL's scheme, and
/// makes `xn--bcher-kva.example` of `bücher.example`. The error says what to type instead.
fn normalize(given: &str) -> Result<String, String> {
    let text = given.trim();
    let is_web = |scheme: &str| scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("http");
    let url = text.split_once("://").filter(|(scheme, _)| is_web(scheme)).map(|(_, rest)| rest);
    let rest = url.unwrap_or(text);
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let host = authority.strip_suffix(":443").or_else(|| authority.strip_suffix(":80")).unwrap_or(authority);
    if url.is_some() && (host.contains(':') || path.len() > 1) {
        let host = host.split(':').next().unwrap_or(host);
        return Err(format!("{given:?} includes a path or a port; give the host name alone: {host}"));
    }
    if text.contains([',', ';', ' ']) {
        return Err(format!("{given:?} is more than one domain; add them one by one"));
    }
    let host = match host.is_ascii() {
        true => host.to_owned(),
        false => {
            let (wildcard, name) = host.strip_prefix("*.").map_or(("", host), |name| ("*.", name));
            let name = idna::domain_to_ascii(name)
                .map_err(|_| format!("{given:?} contains characters that are not allowed in a host name"))?;
            format!("{wildcard}{name}")
        }
    };
    // Percent-encoded, as browsers send it.
    let path: String = path
        .chars()
        .map(|c| match c.is_ascii() {
            true => c.to_string(),
            false => c.encode_utf8(&mut [0; 4]).bytes().map(|byte| format!("%{byte:02X}")).collect(),
        })
        .collect();
    Ok(host + &path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domains_are_accepted_as_people_type_and_paste_them() {
        for (given, expected) in [
            ("shop.example.test", "shop.example.test"),
            ("SHOP.Example.TEST.", "shop.example.test"),
            (" https://shop.example.test/ ", "shop.example.test"),
            ("Https://shop.example.test", "shop.example.test"),
            ("shop.example.test:443", "shop.example.test"),
            ("bücher.example.test", "xn--bcher-kva.example.test"),
            ("*.Bücher.example.test", "*.xn--bcher-kva.example.test"),
            ("straße.example.test", "xn--strae-oqa.example.test"),
            ("подработка.рф", "xn--80aack6auddlx.xn--p1ai"),
            ("example.test/Shop/", "example.test/Shop"),
            ("example.test/café", "example.test/caf%C3%A9"),
        ] {
            assert_eq!(parse(given).unwrap().to_string(), expected, "{given}");
        }
        for (given, expected) in [
            ("http://shop.example.test:8080/cart?x=1", "give the host name alone: shop.example.test"),
            ("https://shop.example.test/cart", "give the host name alone: shop.example.test"),
            ("a.example.test,b.example.test", "one by one"),
            ("*shop.example.test", "whole first label"),
            ("a..example.test", "has labels"),
            ("ü..example.test", "host name"),
        ] {
            let error = parse(given).unwrap_err();
            assert!(error.contains(expected), "{given}: {error}");
        }
    }
}
