//! ACME: settings, account, orders and challenges of the certificates that the cluster orders.

use pontoon_model::{AcmeAccount, AcmeRow, Certificate, CertificateOrigin, Digest, OrderRow};

use super::commands::{NoteAcmeAccount, NoteOrder, SetAcme, SetChallenge, SuggestRenewal};
use crate::level::{self, SAFE_DEFAULTS};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Limit for the token and key authorization of a challenge. Real ones need about 130 bytes.
const MAX_CHALLENGE_BYTES: usize = 1024;

impl State {
    /// Certificates that were ordered before stay in use until they expire.
    pub(crate) fn set_acme(&mut self, command: &SetAcme) -> Outcome {
        let Some(settings) = &command.settings else {
            if self.acme.row.is_none() {
                return Ok(Reply::Done);
            }
            self.change_acme(|acme| acme.row = None);
            self.forget_all_orders();
            if !self.edge.challenges.is_empty() {
                self.change_edge(|edge| edge.challenges.clear());
            }
            return Ok(Reply::Done);
        };
        settings.check().map_err(Rejected::invalid)?;
        if settings.email.is_empty() && self.feature_level() < SAFE_DEFAULTS {
            return Err(Rejected::invalid(level::refusal("an account without an e-mail address", SAFE_DEFAULTS)));
        }
        if let Some(external) = &settings.external {
            self.check_secret(&external.hmac)?;
        }
        let known = self.acme.row.as_ref();
        // The account stays valid only with the same directory, and with the same external account if one is given.
        let keeps_account = |row: &AcmeRow| {
            let kid = |row: &pontoon_model::AcmeSettings| row.external.as_ref().map(|external| external.kid.clone());
            row.settings.directory == settings.directory
                && (settings.external.is_none() || kid(&row.settings) == kid(settings))
        };
        let account = known.filter(|row| keeps_account(row)).and_then(|row| row.account.clone());
        let version = self.header.index;
        let row = AcmeRow { settings: settings.clone(), account, trouble: None, version };
        self.change_acme(|acme| acme.row = Some(row.into()));
        // New settings may have fixed what failed: do not wait for the backoff.
        self.forget_all_orders();
        Ok(Reply::Done)
    }

    /// If two leaders create an account, the first one recorded wins.
    pub(crate) fn note_acme_account(&mut self, command: &NoteAcmeAccount) -> Outcome {
        let Some(row) = self.acme.row.as_ref().filter(|row| row.version == command.of) else {
            return Err(Rejected::conflict("the certificate settings have changed"));
        };
        // An update of the same account is allowed.
        let is_another = |known: &AcmeAccount| command.account.as_ref().is_some_and(|made| made.url != known.url);
        if row.account.as_ref().is_some_and(is_another) {
            return Err(Rejected::conflict("an ACME account already exists"));
        }
        if let Some(account) = command.account.as_ref().filter(|account| row.account.as_ref() != Some(account)) {
            self.check_secret(&account.credentials)?;
        }
        let NoteAcmeAccount { account, trouble, .. } = command.clone();
        let row = AcmeRow { account, trouble, ..AcmeRow::clone(row) };
        self.change_acme(|acme| acme.row = Some(row.into()));
        Ok(Reply::Done)
    }

    pub(crate) fn suggest_renewal(&mut self, SuggestRenewal { certificate, at }: &SuggestRenewal) -> Outcome {
        let ordered = self.edge.certificate(certificate).filter(|row| row.origin == CertificateOrigin::Ordered);
        let Some(host) = ordered.and_then(|row| row.names.first()).cloned() else { return Ok(Reply::Done) };
        self.check_ordered(&host)?;
        let (known, now) = (self.acme.order(&host).map(|order| OrderRow::clone(order)), self.header.time);
        let order = known.unwrap_or(OrderRow { host, trouble: None, begun_at: now, next_try: now, suggested: None });
        self.put_order(OrderRow { suggested: Some(*at), ..order });
        Ok(Reply::Done)
    }

    pub(crate) fn note_order(&mut self, command: &NoteOrder) -> Outcome {
        let NoteOrder { host, order } = command;
        let Some(order) = order else {
            self.remove_order(host);
            return Ok(Reply::Done);
        };
        self.check_ordered(host)?;
        if order.host != *host {
            return Err(Rejected::invalid(format!("the order is for {}, not for {host}", order.host)));
        }
        let suggested = self.acme.order(host).and_then(|known| known.suggested);
        self.put_order(OrderRow { suggested, ..order.clone() });
        Ok(Reply::Done)
    }

    pub(crate) fn set_challenge(&mut self, command: &SetChallenge) -> Outcome {
        let SetChallenge { host, challenge } = command;
        let Some(challenge) = challenge else {
            if self.edge.challenges.contains_key(host) {
                self.change_edge(|edge| edge.challenges.remove(host));
            }
            return Ok(Reply::Done);
        };
        self.check_ordered(host)?;
        if challenge.host != *host || challenge.token.len() + challenge.key_authorization.len() > MAX_CHALLENGE_BYTES {
            return Err(Rejected::invalid(format!("the challenge for {host} names another host or is too long")));
        }
        if self.edge.challenge(host).is_some_and(|known| **known == *challenge) {
            return Ok(Reply::Done);
        }
        let row = challenge.clone();
        self.change_edge(|edge| edge.challenges.insert(host.clone(), row.into()));
        Ok(Reply::Done)
    }

    /// Refuses orders and challenges without ACME settings, or for a host name that no app has.
    fn check_ordered(&self, host: &str) -> Result<(), Rejected> {
        if self.acme.row.is_none() {
            return Err(Rejected::conflict("ordering certificates is turned off"));
        }
        self.check_served(host)
    }

    fn check_served(&self, host: &str) -> Result<(), Rejected> {
        match self.edge.serves(host) {
            true => Ok(()),
            false => Err(Rejected::conflict(format!("no app has the domain {host} (any more)"))),
        }
    }

    /// Refuses an ordered certificate if one of its names belongs to no app.
    pub(super) fn check_ordered_certificate(&self, names: &[String]) -> Result<(), Rejected> {
        names.iter().try_for_each(|name| self.check_served(name))
    }

    /// The older ordered certificates that this one replaces: those for the same names.
    pub(crate) fn replaced_by(&self, certificate: &Certificate) -> Vec<Digest> {
        let same = |row: &Certificate| {
            row.origin == CertificateOrigin::Ordered
                && row.fingerprint != certificate.fingerprint
                && row.names == certificate.names
        };
        self.edge.certificates.values().filter(|row| same(row)).map(|row| row.fingerprint).collect()
    }

    /// Removes the order that led to a certificate, and the certificates it replaces.
    pub(super) fn end_order(&mut self, names: &[String], before: &[Digest]) {
        before.iter().for_each(|fingerprint| self.remove_certificate_row(fingerprint));
        self.remove_orders(names);
    }

    /// Removes orders and ordered certificates of those `hosts` that no app has any more.
    pub(crate) fn remove_unserved(&mut self, hosts: &[String]) {
        let is_served = |host: &String| self.edge.serves(host);
        let gone: Vec<String> = hosts.iter().filter(|host| !is_served(host)).cloned().collect();
        if gone.is_empty() {
            return;
        }
        let ordered = self.edge.certificates.values().filter(|row| row.origin == CertificateOrigin::Ordered);
        let unused = ordered.filter(|row| !row.names.iter().any(is_served));
        let unused: Vec<Digest> = unused.map(|row| row.fingerprint).collect();
        unused.iter().for_each(|fingerprint| self.remove_certificate_row(fingerprint));
        self.remove_orders(&gone);
    }

    /// Removes the orders and challenges of these host names.
    fn remove_orders(&mut self, hosts: &[String]) {
        if hosts.iter().any(|host| self.edge.challenges.contains_key(host)) {
            self.change_edge(|edge| hosts.iter().for_each(|host| drop(edge.challenges.remove(host))));
        }
        hosts.iter().for_each(|host| self.remove_order(host));
    }

    fn forget_all_orders(&mut self) {
        let hosts: Vec<String> = self.acme.orders.keys().cloned().collect();
        hosts.iter().for_each(|host| self.remove_order(host));
    }
}
