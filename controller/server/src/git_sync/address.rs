//! The URLs of repositories, and where their APIs may be.

use pontoon_model::git::{Forge, ForgeKind};
use reqwest::Url;

use crate::rest::error::{ApiError, ApiResult};

/// In bytes.
const LONGEST: usize = 1_000;

#[derive(Debug, Clone)]
pub(super) struct Address {
    /// For git. `USER@HOST:PATH` has no equivalent URL, since its path begins in the user's home.
    pub(super) text: String,
    url: Url,
}

impl Address {
    pub(super) fn parse(given: &str) -> ApiResult<Self> {
        let given = given.trim().trim_end_matches('/');
        let short = given.split_once(':').filter(|(host, _)| host.contains('@') && !given.contains("://"));
        let url =
            Url::parse(&short.map_or_else(|| given.to_owned(), |(host, path)| format!("ssh://{host}/{path}"))).ok();
        let is_plain = given.len() <= LONGEST
            && !given.starts_with('-')
            && !given.contains(|c: char| c.is_whitespace() || c.is_control() || "?#\\".contains(c));
        let url = url.filter(|url| {
            is_plain && ["http", "https", "ssh"].contains(&url.scheme()) && url.has_host() && url.path().len() > 1
        });
        let mut url = url.ok_or_else(|| {
            ApiError::invalid(
                "this is not the URL of a repository; write https://HOST/OWNER/NAME.git or git@HOST:OWNER/NAME.git",
            )
        })?;
        if url.password().is_some() || (url.scheme() != "ssh" && !url.username().is_empty()) {
            return Err(ApiError::invalid(
                "the URL contains a login, which others could read; leave it out, and use --token-stdin",
            ));
        }
        // It redirects to this, and redirects are not followed.
        if url.host_str() == Some("gitlab.com") && !url.path().ends_with(".git") {
            url.set_path(&format!("{}.git", url.path()));
        }
        Ok(Self { text: if short.is_some() { given.to_owned() } else { url.to_string() }, url })
    }

    pub(super) fn is_ssh(&self) -> bool {
        self.url.scheme() == "ssh"
    }

    pub(super) fn host(&self) -> &str {
        host_of(&self.url)
    }

    /// The start page of its forge, unless the user names another.
    pub(super) fn forge_url(&self, given: Option<&str>) -> ApiResult<Url> {
        let guessed = match self.is_ssh() {
            true => format!("https://{}", self.url.host_str().unwrap_or_default()),
            false => self.url.origin().ascii_serialization(),
        };
        web_url(given.unwrap_or(&guessed), "--forge-url")
    }

    /// The APIs that the forge at `start` may have.
    pub(super) fn forges(&self, start: &Url) -> Vec<Forge> {
        let below = format!("{}/", start.path().trim_end_matches('/'));
        let path = self.url.path().strip_prefix(&below).filter(|_| !self.is_ssh()).unwrap_or(self.url.path());
        let (path, base) = (path.trim_matches('/').trim_end_matches(".git"), start.as_str().trim_end_matches('/'));
        let gitlab =
            Forge { kind: ForgeKind::GitLab, api: format!("{base}/api/v4/projects/{}", path.replace('/', "%2F")) };
        match host_of(start) {
            "github.com" => {
                vec![Forge { kind: ForgeKind::GitHub, api: format!("https://api.github.com/repos/{path}") }]
            }
            "gitlab.com" => vec![gitlab],
            _ => vec![
                Forge { kind: ForgeKind::Gitea, api: format!("{base}/api/v1/repos/{path}") },
                gitlab,
                Forge { kind: ForgeKind::GitHub, api: format!("{base}/api/v3/repos/{path}") },
            ],
        }
    }
}

pub(super) fn web_url(given: &str, option: &str) -> ApiResult<Url> {
    let is_plain =
        |url: &Url| url.username().is_empty() && url.password().is_none() && url.query().or(url.fragment()).is_none();
    let url = Url::parse(given)
        .ok()
        .filter(|url| given.len() <= LONGEST && ["http", "https"].contains(&url.scheme()) && is_plain(url));
    url.ok_or_else(|| ApiError::invalid(format!("{option} takes a URL such as https://host.example.org")))
}

pub(super) fn host_of(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_leads_to_the_api_of_its_repository() {
        for (url, start, api) in [
            ("https://GitHub.com/me/shop/", None, "https://api.github.com/repos/me/shop"),
            ("git@github.com:me/shop.git", None, "https://api.github.com/repos/me/shop"),
            ("https://gitlab.com/a/b/shop", None, "https://gitlab.com/api/v4/projects/a%2Fb%2Fshop"),
            ("ssh://git@tea.example:2222/me/shop.git", None, "https://tea.example/api/v1/repos/me/shop"),
            (
                "http://tea.lan:3000/git/me/shop",
                Some("http://tea.lan:3000/git"),
                "http://tea.lan:3000/git/api/v1/repos/me/shop",
            ),
        ] {
            let address = Address::parse(url).unwrap();
            assert_eq!(address.forges(&address.forge_url(start).unwrap())[0].api, api);
        }
    }

    #[test]
    fn local_paths_programs_options_and_passwords_are_refused() {
        for bad in [
            "",
            "/srv/a.git",
            "file:///srv/a.git",
            "ext::sh@x",
            "-oX@host:a",
            "git://host/a",
            "https://host",
            "https://me:secret@host/a",
            "https://secret@host/a",
        ] {
            assert!(!Address::parse(bad).unwrap_err().into_detail().message.contains("secret"), "{bad}");
        }
    }
}
