//! The sites of the lab.

use std::fmt;
use std::str::FromStr;

use anyhow::Context;
use serde::Deserialize;

/// A site and its machine. Its text form is the machine's host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Site {
    A,
    B,
    C,
    /// Only in a lab with a spare host or five sites.
    D,
    E,
    /// This and the following are only among [`super::servers`].
    F,
    G,
    Laptop,
}

impl Site {
    /// The sites that every lab has.
    pub const THREE: [Self; 3] = [Self::A, Self::B, Self::C];
    pub const FIVE: [Self; 5] = [Self::A, Self::B, Self::C, Self::D, Self::E];

    /// Those of [`Site::THREE`] besides this one.
    pub fn others(self) -> Vec<Self> {
        Self::THREE.into_iter().filter(|site| *site != self).collect()
    }

    /// The site's name in Pontoon.
    pub fn name(self) -> String {
        format!("site-{self}")
    }

    /// Which subnet of the lab it has.
    pub(super) fn number(self) -> u8 {
        self as u8 + 1
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Laptop => f.write_str("laptop"),
            _ => write!(f, "{}", char::from(b'a' + *self as u8)),
        }
    }
}

impl FromStr for Site {
    type Err = anyhow::Error;

    fn from_str(host: &str) -> anyhow::Result<Self> {
        Self::FIVE
            .into_iter()
            .find(|site| site.to_string() == host)
            .with_context(|| format!("no machine is named {host}"))
    }
}
