//! A session is an API token in a cookie that scripts cannot read and other sites cannot send.

use axum::response::{AppendHeaders, Html, IntoResponse, Redirect, Response};
use http::header::{COOKIE, ORIGIN, SET_COOKIE, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderName, Method, Uri};
use pontoon_model::accounts::Pending;
use serde::Deserialize;

use crate::Origin;

/// An extension of responses to somebody who must sign in again.
#[derive(Clone, Copy)]
pub(crate) struct Ended;

/// How long a session lasts, in seconds: a working day.
pub(crate) const LIFE: u64 = 12 * 60 * 60;

#[derive(Clone, Copy)]
pub(crate) enum Cookie {
    Session,
    /// While the browser is at the identity provider.
    Sso,
    /// What a form has done, until the next page has said it.
    Done,
}

impl Cookie {
    /// An app at a sibling domain can set every name but one with this prefix.
    fn name(self, is_public: bool) -> &'static str {
        match self {
            Self::Session if is_public => "__Host-pontoon_session",
            Self::Session => "pontoon_session",
            Self::Done if is_public => "__Host-pontoon_done",
            Self::Done => "pontoon_done",
            Self::Sso => "__Host-pontoon_sso",
        }
    }

    pub(crate) fn read(self, origin: &Origin, headers: &HeaderMap) -> Option<String> {
        let cookies = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let mut pairs = cookies.filter_map(|pair| std::str::from_utf8(pair.trim_ascii()).ok()?.split_once('='));
        pairs
            .find(|(name, value)| *name == self.name(origin.is_public) && !value.is_empty())
            .map(|(_, value)| value.to_owned())
    }

    /// An empty value removes it.
    pub(crate) fn set(
        self,
        origin: &Origin,
        headers: &HeaderMap,
        value: &str,
    ) -> AppendHeaders<[(HeaderName, String); 1]> {
        let is_secure = headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
        AppendHeaders([self.header(origin.is_public, is_secure, value)])
    }

    fn header(self, is_public: bool, is_secure: bool, value: &str) -> (HeaderName, String) {
        let (same_site, seconds) = match self {
            Self::Session => ("Strict", LIFE),
            Self::Done => ("Strict", 30),
            Self::Sso => ("Lax", 600),
        };
        let (seconds, secure) =
            (if value.is_empty() { 0 } else { seconds }, if is_public || is_secure { "; Secure" } else { "" });
        (
            SET_COOKIE,
            format!(
                "{}={value}; Path=/; HttpOnly; SameSite={same_site}; Max-Age={seconds}{secure}",
                self.name(is_public)
            ),
        )
    }
}

/// The page to open after signing in. It is never on another site.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(from = "String")]
pub(crate) struct Target(Option<String>);

impl From<String> for Target {
    fn from(path: String) -> Self {
        let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic() && !b"\\;\"".contains(&byte));
        let is_local =
            path.strip_prefix('/').is_some_and(|rest| rest.starts_with(|sign: char| sign.is_ascii_lowercase()));
        Self((is_plain && is_local).then_some(path))
    }
}

impl Target {
    pub(crate) fn of(method: &Method, uri: &Uri) -> Self {
        uri.path_and_query().filter(|_| method == Method::GET).map(ToString::to_string).unwrap_or_default().into()
    }

    pub(crate) fn path(&self) -> &str {
        self.0.as_deref().unwrap_or("/")
    }

    /// The address of `page`, which leads here afterwards.
    pub(crate) fn after(&self, page: &str) -> String {
        self.0.as_ref().map_or(page.to_owned(), |path| format!("{page}?next={}", crate::text::in_query(path)))
    }

    /// Leads here, by way of what is still missing.
    pub(crate) fn redirect(&self, pending: Option<Pending>) -> Redirect {
        Redirect::to(&match pending {
            None => self.path().to_owned(),
            Some(Pending::Code) => self.after("/sign-in/code"),
            Some(Pending::TotpSetup) => self.after("/account/totp"),
            Some(Pending::Sso) => self.after("/sign-in"),
        })
    }
}

/// A browser sends no cookie when somebody follows a link from another site, but it does when the page is loaded again.
pub(crate) fn without_cookie(parts: &Parts) -> Response {
    let from_elsewhere = parts.headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site");
    if parts.method == Method::GET && from_elsewhere {
        return Html("<!doctype html><meta http-equiv=\"refresh\" content=\"0\"><title>Pontoon</title>")
            .into_response();
    }
    let target = Target::of(&parts.method, &parts.uri);
    // Only a page that was opened in a session sends forms and asks for updates.
    if parts.method != Method::GET || is_of_script(&parts.headers) {
        return ended(&target);
    }
    Redirect::to(&target.after("/sign-in")).into_response()
}

/// The response to a cookie whose token is no longer valid.
pub(crate) fn ended(target: &Target) -> Response {
    let sign_in = remove_cookie(&format!("/sign-in?ended=true&next={}", crate::text::in_query(target.path())));
    (axum::Extension(Ended), sign_in).into_response()
}

pub(crate) fn remove_cookie(redirect_to: &str) -> Response {
    (
        AppendHeaders([false, true].map(|is_public| Cookie::Session.header(is_public, false, ""))),
        Redirect::to(redirect_to),
    )
        .into_response()
}

/// Whether a page's script asks for an update or sends a form.
pub(crate) fn is_of_script(headers: &HeaderMap) -> bool {
    headers.contains_key("pontoon-script")
}

/// For the list of sessions.
pub(crate) fn browser(headers: &HeaderMap) -> String {
    let agent =
        headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default().replace("Edg/", "Edge/");
    // Each also claims to be those after it.
    let first =
        |names: &[&'static str], other| names.iter().copied().find(|name| agent.contains(name)).unwrap_or(other);
    let system = first(&["iPhone", "iPad", "Android", "Windows", "Mac", "Linux"], "an unknown system");
    format!("{} on {system}", first(&["Edge", "Firefox", "Chrome", "Safari"], "A browser"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signing_in_never_leads_to_another_site() {
        for elsewhere in [
            "https://example.org",
            "//example.org",
            "/\\example.org",
            "/\t/example.org",
            "javascript:x",
            "/a\r\nx: y",
            "/.//a.org",
        ] {
            assert_eq!(Target::from(elsewhere.to_owned()).path(), "/", "{elsewhere:?}");
        }
        assert_eq!(
            Target::from("/device?code=A&b".to_owned()).after("/sign-in"),
            "/sign-in?next=%2Fdevice%3Fcode%3DA%26b"
        );
    }
}
