//! The sites of the lab.

use std::fmt;

use serde::Deserialize;

/// A site and its machine. Its text form is the machine's host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Site {
    A,
    B,
    C,
    /// Only in a lab with a spare host.
    D,
}

impl Site {
    /// The sites that every lab has.
    pub const THREE: [Self; 3] = [Self::A, Self::B, Self::C];

    /// Those of [`Site::THREE`] besides this one.
    pub fn others(self) -> Vec<Self> {
        Self::THREE.into_iter().filter(|site| *site != self).collect()
    }

    /// The site's name in Pontoon.
    pub fn name(self) -> String {
        format!("site-{self}")
    }

    /// The third byte of its addresses.
    pub(super) fn number(self) -> u8 {
        self as u8 + 1
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", char::from(b'a' + *self as u8))
    }
}
