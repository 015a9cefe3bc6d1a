//! What versions before 1.1 have stored. It is on users' disks, so it must stay readable, and nothing is added here.

mod assignment;
mod hosts;
pub mod json_text;

pub use assignment::{InvalidInstruction, migrate_assignment};

/// The last feature level with bincode layouts.
pub const LEVEL: u32 = 4;

/// Whether two types have this kind. They never occur in the same file or stream.
pub(crate) const fn is_duplicate(kind: u16) -> bool {
    matches!(kind, 190 | 191 | 198 | 199 | 701 | 804)
}

/// The version of a type's bincode layout at `level`: each level that added a field to it began a new one.
pub(crate) fn version_at(field_levels: &[u32], level: u32) -> u16 {
    1 + field_levels.iter().filter(|added| **added <= level).count() as u16
}

/// The highest level at which a type has the bincode layout `version`; `None` if there is no such layout.
pub(crate) fn level_of_version(field_levels: &[u32], version: u16) -> Option<u32> {
    (1..=LEVEL).rev().find(|level| version_at(field_levels, *level) == version)
}

/// Up to level 6, only the reason of a failed deployment says that another has superseded it.
pub fn says_superseded(reason: &str) -> bool {
    reason.starts_with("a newer deployment")
}
