//! Finds the URLs in the tags of a page.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use pontoon_proto::observed::ascii_regex;
use regex_automata::meta::Regex;

/// Browsers load nothing that stands within these.
const INERT: [&str; 6] = ["script", "style", "template", "noscript", "textarea", "title"];

static TAG: LazyLock<Regex> =
    LazyLock::new(|| ascii_regex(&[r#"<!--|<([a-zA-Z][\w-]*)((?:[^<>"']|"[^"]*"|'[^']*')*)>"#]));
static ATTRIBUTE: LazyLock<Regex> = LazyLock::new(|| ascii_regex(&[r#"([^\s=]+)\s*=\s*("[^"]*"|'[^']*'|[^\s"']+)"#]));

/// The most important first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Use {
    Base,
    Module,
    Style,
    Script,
    Form,
    Image,
    Link,
}

pub(super) fn urls(page: &str) -> Vec<(Use, String)> {
    let (lowercase, mut tag) = (page.to_ascii_lowercase(), TAG.create_captures());
    let (mut found, mut at) = (Vec::new(), 0);
    loop {
        TAG.captures(regex_automata::Input::new(page).range(at..), &mut tag);
        let Some(whole) = tag.get_match() else { return found };
        let until = |end: &str| lowercase[whole.end()..].find(end).map_or(page.len(), |length| whole.end() + length);
        let Some((name, attributes)) = tag.get_group(1).zip(tag.get_group(2)) else {
            at = until("-->");
            continue;
        };
        let name = &lowercase[name.range()];
        found.extend(url_of(name, &page[attributes.range()]));
        at = if INERT.contains(&name) { until(&format!("</{name}")) } else { whole.end() };
    }
}

fn url_of(tag: &str, text: &str) -> Option<(Use, String)> {
    let attributes = BTreeMap::from_iter(ATTRIBUTE.captures_iter(text).filter_map(|found| {
        let (name, value) = (text.get(found.get_group(1)?.range())?, text.get(found.get_group(2)?.range())?);
        Some((name.to_ascii_lowercase(), value.trim_matches(['"', '\'']).trim()))
    }));
    let is = |name: &str, value: &str| attributes.get(name).is_some_and(|own| own.eq_ignore_ascii_case(value));
    let (kind, name) = match tag {
        "base" => (Use::Base, "href"),
        "script" if is("type", "module") => (Use::Module, "src"),
        "script" => (Use::Script, "src"),
        "link" if is("rel", "stylesheet") => (Use::Style, "href"),
        "form" => (Use::Form, "action"),
        "img" => (Use::Image, "src"),
        "a" => (Use::Link, "href"),
        _ => return None,
    };
    let url = attributes.get(name)?.replace("&amp;", "&");
    // A script fills in placeholders, and other character references are not decoded here.
    let is_plain = !url.is_empty() && !url.contains(['{', '<']) && !url.contains("&#") && !url.starts_with('#');
    is_plain.then_some((kind, url))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_browser_would_use_is_found() {
        let page = r#"é<!-- <img src=a> --><SCRIPT defer SRC='b?x=1&amp;y'>"<img src=c>"</SCRIPT>
            <img :src="d" data-src=e>
            <link title="a > b" href=f rel=stylesheet><link rel=icon href=g><img src="{{ h }}"><template><img src=i>"#;
        assert_eq!(urls(page), [(Use::Script, "b?x=1&y".into()), (Use::Style, "f".into())]);
    }
}
