//! The name of an account.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An e-mail address in lower-case ASCII. So it is safe in headers, and no two look alike.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
pub struct Email(String);

impl Email {
    /// RFC 5321, 4.5.3.1.3.
    const MAX_LEN: usize = 254;

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Email {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let consists_of = |part: &str, signs: &[u8]| {
            !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte))
        };
        match text.split_once('@').filter(|_| text.len() <= Self::MAX_LEN) {
            Some((name, domain))
                if consists_of(name, b".+-_'=#") && domain.split('.').all(|label| consists_of(label, b"-")) =>
            {
                Ok(Self(text.to_ascii_lowercase()))
            }
            // Without the text, which may be a password in the wrong field.
            _ => Err("that is not an e-mail address; write it as name@example.org, in ASCII".into()),
        }
    }
}

impl TryFrom<String> for Email {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for Email {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letter_case_makes_no_second_account_and_other_alphabets_none_at_all() {
        assert_eq!(" Ops+CI@Example.ORG\r\n".parse::<Email>().unwrap().as_str(), "ops+ci@example.org");
        for bad in [
            "",
            "ops",
            "@a.org",
            "ops@",
            "a@b@c",
            "a@b..org",
            "a b@c.org",
            "a@b\r\nx: y",
            "\u{212a}@a.org",
            "<b>@a.org",
        ] {
            assert!(bad.parse::<Email>().is_err(), "{bad:?}");
        }
    }
}
