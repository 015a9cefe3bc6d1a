//! The stored form of the account with the authority: the ACME client's own JSON, and the contact address.

use instant_acme::AccountCredentials;
use pontoon_model::{AcmeAccount, Secret};
use serde::{Deserialize, Serialize};

use super::failure::Failure;

/// The JSON in [`AcmeAccount::credentials`]. Earlier versions stored the credentials alone, and ignore the contact.
#[derive(Serialize, Deserialize)]
struct StoredAccount<C> {
    #[serde(flatten)]
    credentials: C,
    /// The contact address that was last sent to the authority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    contact: Option<String>,
}

/// The account with the contact address that was sent to the authority.
pub(super) fn store(url: String, credentials: &AccountCredentials, contact: &str) -> Result<AcmeAccount, Failure> {
    let stored = StoredAccount { credentials, contact: Some(contact.to_owned()) };
    Ok(AcmeAccount { url, credentials: Secret(serde_json::to_string(&stored).map_err(unreadable)?) })
}

pub(super) fn credentials(account: &AcmeAccount) -> Result<AccountCredentials, Failure> {
    serde_json::from_str(&account.credentials.0).map_err(unreadable)
}

/// Whether `contact` was sent to the authority. Accounts of earlier versions have none, so it is sent again.
pub(super) fn has_contact(account: &AcmeAccount, contact: &str) -> bool {
    serde_json::from_str::<StoredAccount<serde_json::Map<String, serde_json::Value>>>(&account.credentials.0)
        .is_ok_and(|stored| stored.contact.as_deref() == Some(contact))
}

fn unreadable(error: serde_json::Error) -> Failure {
    Failure::Here { why: format!("the account cannot be read: {error}") }
}
