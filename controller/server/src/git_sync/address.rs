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

    /// The address of a submodule of this repository. One on the same server is reached in the same way as this, and any other over HTTPS.
    pub(super) fn of_submodule(&self, given: &str) -> ApiResult<Self> {
        let below = |path: &str| match self.text.split_once(':').filter(|_| !self.text.contains("://")) {
            Some((server, _)) => format!("{server}:{}", path.trim_start_matches('/')),
            None => format!("{}://{}{path}", self.url.scheme(), self.url.authority()),
        };
        if given.starts_with("../") || given.starts_with("./") {
            let joined = Url::parse(&format!("http://host{}/", self.url.path())).and_then(|own| own.join(given));
            return Self::parse(&joined.map(|url| below(url.path())).unwrap_or_default());
        }
        let other = Self::parse(given)?;
        match other.is_ssh() {
            true if other.host() == self.host() => Self::parse(&below(other.url.path())),
            true => other.over_https(),
            false => Ok(other),
        }
    }

    pub(super) fn over_https(&self) -> ApiResult<Self> {
        match self.is_ssh() {
            true => Self::parse(&format!("https://{}{}", self.url.host_str().unwrap_or_default(), self.url.path())),
            false => Ok(self.clone()),
        }
    }

    /// Whether what lets us in here may be shown to `other`.
    pub(super) fn shares_server(&self, other: &Self) -> bool {
        let place = |one: &Self| (one.url.scheme().to_owned(), one.host().to_owned(), one.url.port());
        place(self) == place(other) || self.over_https().is_ok_and(|own| place(&own) == place(other))
    }

    /// The start page of its forge, unless the user names another.
    pub(super) fn forge_url(&self, given: Option<&str>) -> ApiResult<Url> {
        let guessed = match self.is_ssh() {
            true => format!("https://{}", self.url.host_str().unwrap_or_default()),
            false => self.url.origin().ascii_serialization(),
        };
        web_url(given.unwrap_or(&guessed), "--forge-url")
    }

    /// Where it may be in the API of the forge at `start`.
    pub(super) fn forges(&self, start: &Url) -> Vec<Forge> {
        let below = format!("{}/", start.path().trim_end_matches('/'));
        let path = self.url.path().strip_prefix(&below).filter(|_| !self.is_ssh()).unwrap_or(self.url.path());
        let path = path.trim_matches('/').trim_end_matches(".git");
        let of_repository = |Forge { kind, api }| match kind {
            ForgeKind::GitLab => Forge { kind, api: format!("{api}/projects/{}", path.replace('/', "%2F")) },
            ForgeKind::GitHub | ForgeKind::Gitea => Forge { kind, api: format!("{api}/repos/{path}") },
        };
        apis(start).into_iter().map(of_repository).collect()
    }
}

/// The APIs that the forge at `start` may have, each with its top.
pub(super) fn apis(start: &Url) -> Vec<Forge> {
    let at = |kind, path| Forge { kind, api: format!("{}/api/{path}", start.as_str().trim_end_matches('/')) };
    match host_of(start) {
        "github.com" => vec![Forge { kind: ForgeKind::GitHub, api: "https://api.github.com".to_owned() }],
        "gitlab.com" => vec![at(ForgeKind::GitLab, "v4")],
        _ => vec![at(ForgeKind::Gitea, "v1"), at(ForgeKind::GitLab, "v4"), at(ForgeKind::GitHub, "v3")],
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
    fn submodules_get_credentials_only_on_the_same_server() {
        let (web, ssh) = ("https://a.example:8443/me/shop.git", "git@a.example:me/shop.git");
        for (own, given, expected, is_shared) in [
            (web, "../theme.git", "https://a.example:8443/me/theme.git", true),
            (web, "../../../../x/y", "https://a.example:8443/x/y", true),
            (web, "git@a.example:you/theme", "https://a.example:8443/you/theme", true),
            (web, "https://a.example/you/theme", "https://a.example/you/theme", false),
            (web, "http://a.example:8443/you/theme", "http://a.example:8443/you/theme", false),
            (ssh, "../theme", "git@a.example:me/theme", true),
            (ssh, "https://a.example/you/theme", "https://a.example/you/theme", true),
            (ssh, "git@b.example:you/theme", "https://b.example/you/theme", false),
        ] {
            let own = Address::parse(own).unwrap();
            let found = own.of_submodule(given).unwrap();
            assert_eq!((found.text.as_str(), own.shares_server(&found)), (expected, is_shared), "{given}");
        }
        for wrong in ["/etc", "file:///etc", "ext::sh", "-u", "https://me:secret@b.example/a"] {
            assert!(Address::parse(web).unwrap().of_submodule(wrong).is_err(), "{wrong}");
        }
    }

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
