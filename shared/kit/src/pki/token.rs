//! The text form of tokens: join tokens and API tokens.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest, Sha256};

use super::{Fingerprint, Role};

/// A new API token with 256 random bits. The prefix makes it recognisable, for example to secret scanners.
pub fn new_api_token() -> String {
    format!("{API_PREFIX}{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>())
}

/// Whether `token` has the form that [`new_api_token`] gives it.
pub fn is_generated_api_token(token: &str) -> bool {
    let digits = token.strip_prefix(API_PREFIX);
    digits.is_some_and(|digits| digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

const API_PREFIX: &str = "pontoon_";

const PREFIX: &str = "pontoon_join";

/// Length of the secret in hexadecimal digits: 128 bits.
const SECRET: usize = 32;

/// A join token: `pontoon_join_ROLE_FINGERPRINT_SECRET`. The fingerprint of the authority ensures that a machine only talks to
/// the cluster that issued the token.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinText {
    pub role: Role,
    /// Fingerprint of the cluster's authority.
    pub authority: Fingerprint,
    /// The cluster stores only its hash.
    pub secret: String,
}

impl JoinText {
    /// A token with a new secret.
    pub fn make(role: Role, authority: Fingerprint) -> Self {
        Self { role, authority, secret: format!("{:032x}", rand::random::<u128>()) }
    }

    /// The hash of a secret, as the cluster stores it: sha256.
    pub fn hash_of(secret: &str) -> [u8; 32] {
        Sha256::digest(secret.as_bytes()).into()
    }
}

impl fmt::Display for JoinText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}_{}_{}_{}", self.role, self.authority, self.secret)
    }
}

impl fmt::Debug for JoinText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinText {{ {}, [hidden] }}", self.role)
    }
}

impl FromStr for JoinText {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Do not repeat the text: it may be a real token with one wrong letter.
        let wrong = || {
            "this is not a join token; `pontoon token create --role ROLE` creates one, which begins with pontoon_join_"
                .to_owned()
        };
        let rest = text.trim().strip_prefix(PREFIX).and_then(|rest| rest.strip_prefix('_')).ok_or_else(wrong)?;
        let parts: Vec<&str> = rest.split('_').collect();
        let [role, authority, secret] = parts[..] else { return Err(wrong()) };
        let is_secret = secret.len() == SECRET && secret.bytes().all(|digit| digit.is_ascii_hexdigit());
        if !is_secret {
            return Err(wrong());
        }
        Ok(Self {
            role: role.parse().map_err(|_| wrong())?,
            authority: authority.parse().map_err(|_| wrong())?,
            secret: secret.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_reads_back_and_its_secret_is_not_printed() {
        let token = JoinText::make(Role::Agent, Fingerprint([7; 32]));
        assert_eq!(format!(" {token}\n").parse(), Ok(token.clone()));
        assert!(!format!("{token:?}").contains(&token.secret));
    }

    #[test]
    fn an_invalid_token_is_refused_without_repeating_it() {
        let good = JoinText::make(Role::Agent, Fingerprint([7; 32])).to_string();
        let cases = ["", "pontoon_join", "pontoon_join_agent", &good[..good.len() - 1], &good.replace("agent", "king")];
        for bad in cases {
            let error = bad.parse::<JoinText>().expect_err(bad);
            assert!(error.contains("pontoon token create"), "{error}");
            assert!(bad.len() < 40 || !error.contains(&bad[bad.len() - 20..]), "{error}");
        }
    }
}
