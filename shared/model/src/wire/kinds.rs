//! Keeps kinds unique at compile time: each crate has its own range, and within a crate `#[wire]` defines a constant for each kind.

use crate::{NEWEST_LEVEL, legacy};

/// A crate that declares kinds.
#[derive(Debug, Clone, Copy)]
pub enum Owner {
    /// Rows of the state.
    Model,
    /// Commands, log entries and the state's own rows. From 290 on: only in a test build.
    Core,
    /// gRPC messages.
    Proto,
    /// Raft's files and messages.
    Consensus,
    /// Other files of controllers.
    Controller,
    /// Files of agents.
    Agent,
    /// Files and handover messages of balancers.
    Balancer,
}

impl Owner {
    const fn owns(self, kind: u16) -> bool {
        match self {
            // 304 is a message whose type lives in the model.
            Self::Model => matches!(kind, 1..=99 | 304),
            Self::Core => matches!(kind, 100..=299),
            Self::Proto => matches!(kind, 300..=303 | 305..=599),
            Self::Consensus => matches!(kind, 600..=639),
            Self::Controller => matches!(kind, 640..=699),
            Self::Agent => matches!(kind, 700..=799),
            Self::Balancer => matches!(kind, 800..=899),
        }
    }

    /// Fails the build if a declaration is wrong.
    #[doc(hidden)]
    pub const fn check(self, kind: u16, level: u32, is_duplicate: bool) {
        assert!(self.owns(kind), "this kind belongs to another crate; see `wire::Owner`");
        assert!(level >= 1 && level <= NEWEST_LEVEL, "the level must be between 1 and NEWEST_LEVEL");
        assert!(!is_duplicate || legacy::is_duplicate(kind), "no released version used this kind twice");
    }
}

/// Lets a crate declare the kinds of an [`Owner`]; once, at its root: `kinds!(Agent);`.
#[macro_export]
macro_rules! kinds {
    ($owner:ident) => {
        struct Kinds;

        impl Kinds {
            const OWNER: $crate::wire::Owner = $crate::wire::Owner::$owner;
        }
    };
}
