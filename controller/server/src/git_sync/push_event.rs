//! Reads the event that a git server sends after a push.

use serde::Deserialize;

/// What GitHub, GitLab, Gitea, Forgejo and Bitbucket send after a push, as far as it is needed.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct Event {
    /// As in `refs/heads/main`.
    #[serde(rename = "ref")]
    reference: Option<String>,
    repository: Repository,
    /// Bitbucket's form of `reference`.
    push: Changes,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Repository {
    #[serde(alias = "git_http_url")]
    clone_url: Option<String>,
    links: Links,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Links {
    html: Link,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Link {
    href: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Changes {
    changes: Vec<Change>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Change {
    new: Option<Branch>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Branch {
    name: String,
}

impl Event {
    /// GitHub sends JSON, or a form with JSON in the field `payload`.
    pub(super) fn parse(body: &[u8]) -> Result<Self, serde_json::Error> {
        let form = body.starts_with(b"payload=").then(|| form_urlencoded::parse(body).next()).flatten();
        form.map_or_else(|| serde_json::from_slice(body), |(_, json)| serde_json::from_str(&json))
    }

    pub(super) fn url(&self) -> Option<String> {
        let page = || self.repository.links.html.href.as_ref().map(|page| format!("{page}.git"));
        self.repository.clone_url.clone().or_else(page)
    }

    /// The branches to which something was pushed.
    pub(super) fn branches(&self) -> impl Iterator<Item = &str> {
        let first = self.reference.as_deref().and_then(|reference| reference.strip_prefix("refs/heads/"));
        first.into_iter().chain(self.push.changes.iter().filter_map(|change| Some(change.new.as_ref()?.name.as_str())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fields that matter, as in the hosts' documentation.
    #[test]
    fn pushes_are_read_from_the_events_of_each_host() {
        for (event, url, branch) in [
            (
                r#"{"ref":"refs/heads/main","after":"0d1a","repository":{"full_name":"me/shop","clone_url":"https://github.com/me/shop.git"},"commits":[{"message":"a&payload=b"}]}"#,
                "https://github.com/me/shop.git",
                Some("main"),
            ),
            (
                "payload=%7B%22ref%22%3A%22refs%2Fheads%2Fa%2Fb%22%2C%22repository%22%3A%7B%22clone_url%22%3A%22https%3A%2F%2Fgithub.com%2Fme%2Fshop.git%22%7D%7D",
                "https://github.com/me/shop.git",
                Some("a/b"),
            ),
            (
                r#"{"object_kind":"push","ref":"refs/heads/master","repository":{"url":"git@gitlab.com:me/shop.git","git_http_url":"https://gitlab.com/me/shop.git"}}"#,
                "https://gitlab.com/me/shop.git",
                Some("master"),
            ),
            (
                r#"{"push":{"changes":[{"new":null,"old":{"name":"gone"}},{"new":{"type":"branch","name":"main"}}]},"repository":{"links":{"html":{"href":"https://bitbucket.org/me/shop"}}}}"#,
                "https://bitbucket.org/me/shop.git",
                Some("main"),
            ),
            (
                r#"{"ref":"refs/tags/v1","repository":{"clone_url":"https://codeberg.org/me/shop.git"}}"#,
                "https://codeberg.org/me/shop.git",
                None,
            ),
            (
                r#"{"zen":"Keep it simple.","hook_id":1,"repository":{"clone_url":"https://github.com/me/shop.git"}}"#,
                "https://github.com/me/shop.git",
                None,
            ),
        ] {
            let parsed = Event::parse(event.as_bytes()).unwrap();
            assert_eq!((parsed.url().as_deref(), parsed.branches().next()), (Some(url), branch), "{event}");
        }
        assert_eq!(Event::parse(b"{}").unwrap().url(), None);
        assert!(Event::parse(b"").is_err() && Event::parse(b"payload=x").is_err());
    }
}
