//! How a machine gets another version of Pontoon.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pontoon's program on a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Installation {
    /// As `uname -m` says it.
    pub architecture: String,
    pub kind: InstallKind,
    /// Its path.
    pub program: String,
    /// The same for all roles of a machine.
    pub machine: String,
    /// The newest feature level that its previous version reads, if that is known.
    pub previous_level: Option<u32>,
    /// Of the last upgrade through its agent.
    pub upgrade: Option<UpgradeState>,
    /// Why that has failed, if it is known.
    pub error: Option<String>,
}

impl Installation {
    /// Does the work on the machine.
    pub const SCRIPT: &str = include_str!("upgrade.sh");

    /// From what the script prints for `about`.
    pub fn parse(about: &str) -> Option<Self> {
        let words = Vec::from_iter(about.split_whitespace());
        let (&[architecture, kind, program, machine], rest) = words.split_first_chunk::<4>()?;
        let previous_level = rest.first().map(|level| level.parse()).transpose().ok()?;
        let kind = [InstallKind::Program, InstallKind::Package].into_iter().find(|one| one.word() == kind)?;
        let [architecture, program, machine] = [architecture, program, machine].map(str::to_owned);
        Some(Self { architecture, kind, program, machine, previous_level, upgrade: None, error: None })
    }
}

/// How a machine got its program, and so how it gets the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InstallKind {
    Program,
    Package,
}

impl InstallKind {
    pub fn word(self) -> &'static str {
        match self {
            Self::Program => "program",
            Self::Package => "package",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeState {
    Installing,
    /// The new version runs, and waits to be kept.
    Waiting,
    Kept,
    /// The machine has gone back to the version before.
    Undone,
    /// Nothing was installed.
    Failed,
    /// It broke off, as in a reboot. The machine may have either version.
    Interrupted,
}

/// What an agent is asked for. It answers each with its [`Installation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeStep {
    Show,
    /// Installs what follows, or the previous version. The machine goes back unless it is told within `seconds` to keep that.
    Try {
        previous: bool,
        seconds: u32,
    },
    Keep,
}
