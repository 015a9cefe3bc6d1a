//! What balancers need to let only members into an app.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{DashboardAddress, Email, Roles};
use crate::{AppName, Digest, ProjectName, Timestamp, TokenId};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DashboardEntry {
    pub address: DashboardAddress,
    /// The projects of the apps that are only for members.
    pub apps: BTreeMap<AppName, ProjectName>,
    /// Empty without such apps.
    pub visitors: BTreeMap<Email, Visitor>,
}

/// A person who is signed in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visitor {
    pub roles: Roles,
    /// When each ends.
    pub sessions: BTreeMap<TokenId, Timestamp>,
}

/// A controller's word to a balancer about who a browser is. It travels in a URL, so it works only with a cookie of that browser.
#[derive(Debug, Clone, Copy)]
pub struct Ticket<'a> {
    pub session: TokenId,
    pub secure: bool,
    pub host: &'a str,
    /// The hash of that cookie.
    pub challenge: Digest,
}

impl Ticket<'_> {
    /// Its keys are derived from those of the edge table with this text.
    pub const PURPOSE: &'static str = "pontoon sign-in ticket";
    /// Where the dashboard issues it.
    pub const ISSUED_AT: &'static str = "/sign-in/app";
    /// Where balancers take it, on the app's host.
    pub const REDEEMED_AT: &'static str = "/.pontoon/sign-in";

    pub fn signed_text(&self) -> String {
        format!("{} {} {} {}", self.session, self.secure, self.host, self.challenge)
    }
}
