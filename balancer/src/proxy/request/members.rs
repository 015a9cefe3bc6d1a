//! Sign-in in front of an app (decision 0046).
//!
//! A browser without a cookie gets a random one, and is sent to the dashboard with its hash. It comes back with a ticket for that hash,
//! which becomes the cookie of a member. The app never sees that cookie, but gets headers that say who it is.

use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use http::header::{ACCEPT, COOKIE, HOST};
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method};
use pontoon_model::accounts::Ticket;
use pontoon_model::{AppName, Digest, TokenId};

use crate::proxy::request::pages::Page;
use crate::table::Table;
use crate::table::sign_in::{Member, Refusal};

/// Clients cannot send these: see [`super::headers::describes_client`].
const USER: &str = "x-forwarded-user";
const ROLE: &str = "x-forwarded-role";
/// For a session that has just begun to arrive here.
const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
enum Cookie {
    Member,
    Challenge,
}

impl Cookie {
    /// With the prefix, no sibling domain can set it. It needs HTTPS.
    fn name(self, secure: bool) -> &'static str {
        let name = match self {
            Self::Member => "__Host-pontoon_member=",
            Self::Challenge => "__Host-pontoon_sign_in=",
        };
        if secure { name } else { &name["__Host-".len()..] }
    }

    fn find(self, line: &[u8], secure: bool) -> Option<&[u8]> {
        pairs(line).find_map(|pair| pair.strip_prefix(self.name(secure).as_bytes()))
    }

    fn read(self, headers: &HeaderMap, secure: bool) -> Option<&[u8]> {
        headers.get_all(COOKIE).iter().find_map(|line| self.find(line.as_bytes(), secure))
    }

    fn set(self, value: &str, secure: bool) -> String {
        let seconds = match self {
            Self::Member => 12 * 3600,
            Self::Challenge => 3600,
        };
        format!(
            "{}{value}; Path=/; HttpOnly; SameSite=Lax; Max-Age={seconds}{}",
            self.name(secure),
            if secure { "; Secure" } else { "" }
        )
    }
}

fn pairs(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|byte| *byte == b';').map(<[u8]>::trim_ascii).filter(|pair| !pair.is_empty())
}

/// The cookies of a header that belong to the app.
fn of_the_app(line: &[u8]) -> Vec<u8> {
    let is_ours = |pair: &[u8]| {
        let pair = pair.strip_prefix(b"__Host-").unwrap_or(pair);
        [Cookie::Member, Cookie::Challenge].iter().any(|cookie| pair.starts_with(cookie.name(false).as_bytes()))
    };
    Vec::from_iter(pairs(line).filter(|pair| !is_ours(pair))).join(&b"; "[..])
}

/// Where a request has arrived.
#[derive(Clone, Copy)]
pub(crate) struct Gate<'a> {
    pub(crate) table: &'a Table,
    pub(crate) host: &'a str,
    pub(crate) secure: bool,
}

impl Gate<'_> {
    fn admit(self, cookie: Option<&[u8]>, app: &AppName) -> Result<Member, Refusal> {
        let session = cookie.and_then(|cookie| self.table.sign_in.session_in(cookie, self.secure, self.host));
        self.table.sign_in.admit(session.ok_or(Refusal::NotSignedIn)?, app)
    }

    /// Leaves the [`Member`] in the request's extensions, for [`describe`].
    pub(crate) fn check(self, parts: &mut Parts, app: &AppName) -> Result<(), Page> {
        let member =
            self.admit(Cookie::Member.read(&parts.headers, self.secure), app).map_err(|refusal| match refusal {
                Refusal::NoMember => Page::NoMember,
                Refusal::NotSignedIn => self.to_dashboard(parts).unwrap_or(Page::NotSignedIn),
            })?;
        parts.extensions.insert(member);
        Ok(())
    }

    /// Both [`Self::check`] and [`describe`], for the head that the fast path has written. `None` leaves the request to hyper.
    pub(crate) fn rewrite(self, head: &mut Vec<u8>, app: &AppName) -> Option<()> {
        const NAME: &[u8] = b"cookie: ";
        let is_cookie = |at: &usize| head.get(*at..at + NAME.len()).is_some_and(|name| name.eq_ignore_ascii_case(NAME));
        let start = memchr::memchr_iter(b'\n', head).map(|at| at + 1).find(is_cookie)?;
        let end = start + memchr::memchr(b'\r', &head[start..])?;
        let line = &head[start + NAME.len()..end];
        let member = self.admit(Cookie::Member.find(line, self.secure), app).ok()?;
        let (others, role) = (of_the_app(line), member.role.as_str());
        let separator: &[u8] = if others.is_empty() { b"" } else { b"\r\ncookie: " };
        let rest = [
            USER.as_bytes(),
            b": ",
            member.email.as_bytes(),
            b"\r\n",
            ROLE.as_bytes(),
            b": ",
            role.as_bytes(),
            separator,
            &others,
            &head[end..],
        ];
        let rest = rest.concat();
        head.truncate(start);
        head.extend_from_slice(&rest);
        Some(())
    }

    /// `None` unless a browser asks for a page.
    fn to_dashboard(self, parts: &Parts) -> Option<Page> {
        let accept = parts.headers.get(ACCEPT)?.to_str().ok()?;
        let dashboard =
            self.table.sign_in.dashboard().filter(|_| parts.method == Method::GET && accept.contains("text/html"))?;
        let path = parts.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        if !self.secure && self.table.secrets().has_certificate(self.host) {
            let origin = pontoon_model::accounts::DashboardAddress { host: self.host.to_owned(), ..dashboard };
            return Some(Page::SignIn { location: format!("{origin}{path}"), cookie: None });
        }
        let authority = parts
            .uri
            .authority()
            .map(|host| host.as_str())
            .or(parts.headers.get(HOST).and_then(|host| host.to_str().ok()))?;
        let url = format!("{}://{authority}{path}", if self.secure { "https" } else { "http" });
        // Several tabs may be signing in at once.
        let known = Cookie::Challenge
            .read(&parts.headers, self.secure)
            .and_then(|value| std::str::from_utf8(value).ok()?.parse().ok());
        let secret = known.unwrap_or_else(|| Digest(rand::random())).to_string();
        let (url, challenge) = (BASE64URL_NOPAD.encode(url.as_bytes()), Digest::of(secret.as_bytes()));
        let location = format!("{dashboard}{}?url={url}&challenge={challenge}", Ticket::ISSUED_AT);
        Some(Page::SignIn { location, cookie: Some(Cookie::Challenge.set(&secret, self.secure)) })
    }

    /// Answers `REDEEMED_AT/SESSION.SIGNATURE/PATH`, whichever app has that path.
    pub(crate) async fn redeem(self, parts: &Parts) -> Option<Page> {
        let rest = parts.uri.path_and_query()?.as_str().strip_prefix(Ticket::REDEEMED_AT)?.strip_prefix('/')?;
        let ((session, signature), path) =
            rest.split_once('/').and_then(|(ticket, path)| Some((ticket.split_once('.')?, path)))?;
        let challenge = Digest::of(Cookie::Challenge.read(&parts.headers, self.secure)?);
        let ticket = Ticket { session: session.parse().ok()?, secure: self.secure, host: self.host, challenge };
        if !self.table.sign_in.is_signed(&ticket, signature) {
            return None;
        }
        let cookie =
            tokio::time::timeout(SESSION_TIMEOUT, until(self.table, || self.table.sign_in.cookie_for(&ticket)))
                .await
                .ok()?;
        // Browsers take `//host` and `/\host` for another site.
        let location = format!("/{}", path.trim_start_matches(['/', '\\']));
        Some(Page::SignIn { location, cookie: Some(Cookie::Member.set(&cookie, self.secure)) })
    }
}

pub(crate) fn is_ticket(table: &Table, path: &str) -> bool {
    path.starts_with(Ticket::REDEEMED_AT) && table.sign_in.dashboard().is_some()
}

/// Tells the servo who the member is, and removes our cookies.
pub(crate) fn describe(headers: &mut HeaderMap, member: &Member) {
    let lines: Vec<_> = headers
        .get_all(COOKIE)
        .iter()
        .map(|line| of_the_app(line.as_bytes()))
        .filter(|line| !line.is_empty())
        .collect();
    headers.remove(COOKIE);
    headers.extend(lines.into_iter().filter_map(|line| Some((COOKIE, HeaderValue::try_from(line).ok()?))));
    headers.insert(USER, member.email.clone());
    headers.insert(ROLE, HeaderValue::from_static(member.role.as_str()));
}

/// Returns when the session may no longer enter the app; never without one.
pub(crate) async fn until_refused(table: Arc<Table>, admitted: Option<(TokenId, AppName)>) {
    let Some((session, app)) = admitted else { return std::future::pending().await };
    until(&table, || table.sign_in.admit(session, &app).err()).await;
}

async fn until<T>(table: &Table, find: impl Fn() -> Option<T>) -> T {
    let mut versions = table.watch_edge();
    loop {
        if let Some(found) = find() {
            return found;
        }
        versions.changed().await.expect("the table has the sender");
    }
}
