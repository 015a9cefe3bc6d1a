//! The dashboard's address, and who is signed in. Both are stored with the edge table, so they need no controller.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use http::HeaderValue;
use pontoon_kit::clock;
use pontoon_kit::signing::SigningKeys;
use pontoon_model::accounts::{DashboardAddress, DashboardEntry, Role, Roles, Ticket};
use pontoon_model::{AppName, ProjectName, Secret, Timestamp, TokenId, Traffic};

use super::Settings;

/// Requests per second and address. Each costs a controller a TLS handshake.
const DASHBOARD_RATE: u32 = 100;

pub(crate) struct SignIn {
    known: ArcSwapOption<Known>,
    keys: ArcSwap<Keys>,
    pub(crate) dashboard_settings: Settings,
}

#[derive(Default)]
struct Keys {
    tickets: SigningKeys,
    cookies: SigningKeys,
}

struct Known {
    address: DashboardAddress,
    apps: BTreeMap<AppName, ProjectName>,
    sessions: BTreeMap<TokenId, (Timestamp, Arc<(HeaderValue, Roles)>)>,
}

/// Somebody who may enter an app.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) session: TokenId,
    pub(crate) email: HeaderValue,
    pub(crate) role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    NotSignedIn,
    NoMember,
}

impl Default for SignIn {
    fn default() -> Self {
        let dashboard_settings = Settings::new(Traffic { rate: DASHBOARD_RATE, ..Traffic::default() });
        Self { known: ArcSwapOption::empty(), keys: ArcSwap::default(), dashboard_settings }
    }
}

impl SignIn {
    pub(super) fn set(&self, entry: Option<&DashboardEntry>) {
        self.known.store(entry.map(|DashboardEntry { address, apps, visitors }| {
            let mut sessions = BTreeMap::new();
            for (email, visitor) in visitors {
                let person =
                    Arc::new((email.as_str().parse().expect("an address is printable ASCII"), visitor.roles.clone()));
                sessions.extend(visitor.sessions.iter().map(|(id, ends)| (*id, (*ends, person.clone()))));
            }
            Arc::new(Known { address: address.clone(), apps: apps.clone(), sessions })
        }));
    }

    pub(super) fn set_keys(&self, keys: &[Secret]) {
        let derive = |purpose| SigningKeys::derive(keys.iter().map(|key| key.0.as_str()), purpose);
        self.keys.store(Arc::new(Keys { tickets: derive(Ticket::PURPOSE), cookies: derive("pontoon member cookie") }));
    }

    pub(crate) fn dashboard(&self) -> Option<DashboardAddress> {
        self.known.load().as_ref().map(|known| known.address.clone())
    }

    pub(crate) fn is_dashboard(&self, host: &str) -> bool {
        self.known.load().as_ref().is_some_and(|known| known.address.host == host)
    }

    pub(crate) fn is_signed(&self, ticket: &Ticket<'_>, signature: &str) -> bool {
        self.keys.load().tickets.verify(ticket.signed_text().as_bytes(), signature)
    }

    /// The value of a cookie, if the session is known here. It only says who somebody is, and only at this origin.
    pub(crate) fn cookie_for(&self, Ticket { session, secure, host, .. }: &Ticket<'_>) -> Option<String> {
        self.known.load().as_ref()?.person(*session)?;
        Some(format!("{}.{}", session.0, self.keys.load().cookies.sign(&signed(*session, *secure, host))?))
    }

    pub(crate) fn session_in(&self, cookie: &[u8], secure: bool, host: &str) -> Option<TokenId> {
        let (id, signature) = std::str::from_utf8(cookie).ok()?.split_once('.')?;
        id.parse()
            .ok()
            .map(TokenId)
            .filter(|session| self.keys.load().cookies.verify(&signed(*session, secure, host), signature))
    }

    pub(crate) fn admit(&self, session: TokenId, app: &AppName) -> Result<Member, Refusal> {
        let known = self.known.load();
        let known = known.as_ref().ok_or(Refusal::NotSignedIn)?;
        let (email, roles) = known.person(session).ok_or(Refusal::NotSignedIn)?;
        let role = known.apps.get(app).and_then(|project| roles.of(project)).ok_or(Refusal::NoMember)?;
        Ok(Member { session, email: email.clone(), role })
    }
}

impl Known {
    fn person(&self, session: TokenId) -> Option<&(HeaderValue, Roles)> {
        self.sessions.get(&session).filter(|(ends, _)| ends.0 > clock::unix_millis()).map(|(_, person)| &**person)
    }
}

fn signed(session: TokenId, secure: bool, host: &str) -> Vec<u8> {
    [&session.0.to_be_bytes()[..], &[secure.into()], host.as_bytes()].concat()
}
