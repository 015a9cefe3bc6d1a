//! A secret and the token that belongs to it, as one sealed value: they are set, replaced and sealed again together.

use serde::{Deserialize, Serialize};

/// A key of AWS with its session token, or the URL of a log drain with what authenticates to it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WithToken {
    pub(crate) secret: String,
    pub(crate) token: Option<String>,
}

impl WithToken {
    /// The text to seal: the secret alone, which every version reads, or JSON if there is a token.
    pub(crate) fn to_text(&self) -> String {
        match &self.token {
            Some(_) => serde_json::json!(self).to_string(),
            None => self.secret.clone(),
        }
    }

    pub(crate) fn from_text(text: String) -> Self {
        let parsed =
            serde_json::from_str::<Self>(&text).ok().filter(|parsed| text.starts_with('{') && parsed.token.is_some());
        parsed.unwrap_or(Self { secret: text, token: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_without_a_token_is_stored_as_it_is() {
        for (secret, token, text) in [
            ("key", None, "key"),
            (r#"{"secret":"a"}"#, None, r#"{"secret":"a"}"#),
            (r#"["a","b"]"#, None, r#"["a","b"]"#),
            ("key", Some("t\"1"), r#"{"secret":"key","token":"t\"1"}"#),
        ] {
            let value = WithToken { secret: secret.into(), token: token.map(Into::into) };
            assert_eq!(value.to_text(), text);
            assert!(WithToken::from_text(text.into()) == value, "{text}");
        }
    }
}
