//! Which name of an app is its best address, and where its plain requests are sent.

use std::collections::BTreeMap;

use pontoon_model::{AppName, Certificate, Timestamp, Www, is_below_localhost};

use super::certificates;
use crate::level::SAFE_DEFAULTS;
use crate::outcome::Rejected;
use crate::state::State;
use crate::state::host_names::default_host_of;

/// Whether visitors belong at this name's HTTPS.
pub fn is_secure(state: &State, host: &str, now: Timestamp) -> bool {
    !is_below_localhost(host) && certificates::shown(state, host).is_some_and(|row| row.ends > now)
}

/// The app's oldest domain that has a certificate, is a whole host name, and does not redirect to another.
/// A rehearsal has none, since its domains lead to the real cluster.
pub fn main_host<'a>(state: &'a State, app: &'a AppName, now: Timestamp) -> Option<&'a str> {
    if state.is_rehearsal() {
        return None;
    }
    let edge = state.edge();
    let www = edge.access.get(app).and_then(|row| row.access.www);
    let is_other_spelling = |host: &str| www.is_some_and(|www| (www == Www::Add) != host.starts_with("www."));
    let whole = edge.main_domains_of(app).filter(|row| row.domain.wildcard().is_none() && row.domain.path() == "/");
    let secure = whole.filter(|row| is_secure(state, row.domain.host(), now));
    secure.min_by_key(|row| (is_other_spelling(row.domain.host()), row.added_at)).map(|row| row.domain.host())
}

/// As in [`pontoon_model::EdgeEntry::Https`]. Balancers check for themselves whether a certificate has expired.
pub(crate) fn main_hosts(state: &State) -> Option<BTreeMap<String, String>> {
    let of_app = |app| Some((default_host_of(state, app), main_host(state, app, Timestamp(0))?.to_owned()));
    (state.feature_level() >= SAFE_DEFAULTS).then(|| state.edge().domains_by_app.keys().filter_map(of_app).collect())
}

/// Without a certificate, nobody could sign in or call the API at the dashboard's address.
pub(super) fn check_not_dashboards_last(state: &State, removed: &Certificate) -> Result<(), Rejected> {
    let Some(address) = state.edge().dashboard().filter(|_| state.feature_level() >= SAFE_DEFAULTS) else {
        return Ok(());
    };
    let valid = certificates::covering(state, &address.host).filter(|row| row.ends > state.header.time);
    if !valid.map(|row| row.fingerprint).eq([removed.fingerprint]) {
        return Ok(());
    }
    Err(Rejected::conflict(format!(
        "it is the only certificate for {address}, so everybody would be locked out of the dashboard and the API \
         there. Add another one with `pontoon cert create` first, or give the address up with `pontoon dashboard off`"
    )))
}
