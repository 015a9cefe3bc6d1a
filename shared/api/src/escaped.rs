//! Text in a URL.

use std::fmt;

/// Writes a path segment or a query value percent-encoded.
pub struct Escaped<'a>(pub &'a dyn fmt::Display);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.to_string().bytes().try_for_each(|byte| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => write!(f, "{}", char::from(byte)),
            false => write!(f, "%{byte:02X}"),
        })
    }
}
