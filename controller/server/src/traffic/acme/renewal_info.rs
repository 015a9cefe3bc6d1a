//! Asks the authority when each certificate should be renewed (ARI, RFC 9773). That is how it announces a revocation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use instant_acme::{Account, CertificateIdentifier};
use pontoon_core::command::SuggestRenewal;
use pontoon_core::{State, level};
use pontoon_kit::next_tick;
use pontoon_model::{AcmeRow, Certificate, CertificateOrigin, Digest, Timestamp};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::time::Instant;

use super::account;
use super::client::AuthorityClient;
use super::failure::Failure;
use crate::leader::{LeaderTask, Term};
use crate::rest::Cluster;

const LOOK_EVERY: Duration = Duration::from_secs(5);
/// After an error, and for an authority without ARI. This and the next two are the RFC's.
const ASKED_AGAIN_AFTER: Duration = Duration::from_hours(6);
const SHORTEST_PAUSE: Duration = Duration::from_mins(1);
const LONGEST_PAUSE: Duration = Duration::from_hours(24);

pub(crate) struct RenewalInfo(pub(crate) Cluster);

struct Answer {
    suggested: Option<Timestamp>,
    holds_until: Instant,
}

impl LeaderTask for RenewalInfo {
    const NAME: &'static str = "asking when certificates should be renewed";

    async fn lead(&mut self, _: &Term) {
        let mut answers = BTreeMap::new();
        loop {
            next_tick(LOOK_EVERY).await;
            let state = self.0.feed.snapshot();
            let Some(row) = state.acme().row().filter(|_| state.feature_level() >= level::SAFE_DEFAULTS) else {
                continue;
            };
            answers.retain(|fingerprint, answer: &mut Answer| {
                state.edge().certificate(fingerprint).is_some() && answer.holds_until > Instant::now()
            });
            self.ask(row, &state, &mut answers).await;
            self.record(&answers).await;
        }
    }
}

impl RenewalInfo {
    async fn ask(&self, row: &AcmeRow, state: &State, answers: &mut BTreeMap<Digest, Answer>) {
        let due = Vec::from_iter(ordered(state).filter(|one| !answers.contains_key(&one.fingerprint)));
        if due.is_empty() || row.account.is_none() {
            return;
        }
        let account = self.open(row).await.inspect_err(|error| tracing::warn!(%error, "cannot ask for renewal times"));
        for certificate in due {
            let answer = match &account {
                Ok(account) => answer_for(account, certificate).await,
                Err(_) => None,
            };
            let none = || Answer { suggested: None, holds_until: Instant::now() + ASKED_AGAIN_AFTER };
            answers.insert(certificate.fingerprint, answer.unwrap_or_else(none));
        }
    }

    async fn open(&self, row: &AcmeRow) -> Result<Account, Failure> {
        let row = self.0.sealing.open_acme(row).map_err(|error| Failure::Here { why: error.to_string() })?;
        let known = row.account.as_ref().ok_or_else(|| Failure::Here { why: "there is no account".to_owned() })?;
        let builder = Account::builder_with_http(Box::new(AuthorityClient::new(&row.settings)?));
        Ok(builder.from_credentials(account::credentials(known)?).await?)
    }

    async fn record(&self, answers: &BTreeMap<Digest, Answer>) {
        let state = self.0.feed.snapshot();
        for certificate in ordered(&state) {
            let suggested = answers.get(&certificate.fingerprint).and_then(|answer| answer.suggested);
            let Some(at) = suggested.filter(|_| suggested != recorded(&state, certificate)) else { continue };
            let command = SuggestRenewal { certificate: certificate.fingerprint, at };
            if let Err(error) = self.0.proposer.propose(command.into()).await {
                tracing::debug!(%error, "could not record when a certificate should be renewed");
            }
        }
    }
}

async fn answer_for(account: &Account, certificate: &Certificate) -> Option<Answer> {
    let asked = account.renewal_info(&identifier(certificate)?).await;
    let (info, pause) = asked.inspect_err(|error| tracing::debug!(%error, "no time for a renewal")).ok()?;
    let window = [info.suggested_window.start, info.suggested_window.end];
    let [start, end] = window.map(|time| u64::try_from(time.unix_timestamp()).unwrap_or_default() * 1_000);
    // As good as a random time in the window, and the same for each leader.
    let draw = u64::from_str_radix(&certificate.fingerprint.short(), 16).ok()?;
    let suggested = Timestamp(start + draw % end.saturating_sub(start).max(1));
    Some(Answer {
        suggested: Some(suggested),
        holds_until: Instant::now() + pause.clamp(SHORTEST_PAUSE, LONGEST_PAUSE),
    })
}

/// The certificate of `host`, if its authority has said when to renew it.
pub(super) fn to_replace(state: &State, host: &str) -> Option<CertificateIdentifier<'static>> {
    let own = ordered(state).find(|certificate| certificate.names == [host])?;
    recorded(state, own).and_then(|_| identifier(own))
}

fn ordered(state: &State) -> impl Iterator<Item = &Arc<Certificate>> {
    state.edge().certificates().filter(|row| row.origin == CertificateOrigin::Ordered)
}

fn recorded(state: &State, certificate: &Certificate) -> Option<Timestamp> {
    state.acme().order(certificate.names.first()?)?.suggested
}

fn identifier(certificate: &Certificate) -> Option<CertificateIdentifier<'static>> {
    let der = CertificateDer::from_pem_slice(certificate.chain.as_bytes()).ok()?;
    CertificateIdentifier::try_from(&der).ok().map(CertificateIdentifier::into_owned)
}
