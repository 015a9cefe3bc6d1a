//! A kill for lack of memory. The released format of an exit has only a sentence for it, which is stored and sent.
//! Only this module writes and reads that sentence.

use crate::MemoryBytes;

const OVER_LIMIT: &str = "used more than its memory limit";
const HOST_EXHAUSTED: &str = "its host ran out of memory";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutOfMemory {
    /// The servo has exceeded its own limit.
    Limit,
    Host,
}

impl OutOfMemory {
    /// `after` is empty, or like ` after 0.2 s`.
    pub fn to_reason(self, limit: Option<MemoryBytes>, after: &str) -> String {
        match (self, limit) {
            (Self::Limit, Some(limit)) => format!("{OVER_LIMIT} of {limit} and was killed{after}"),
            (Self::Limit, None) => format!("{OVER_LIMIT} and was killed{after}"),
            (Self::Host, _) => format!("was killed{after}, because {HOST_EXHAUSTED}"),
        }
    }

    pub(super) fn from_reason(reason: &str) -> Option<Self> {
        if reason.starts_with(OVER_LIMIT) {
            return Some(Self::Limit);
        }
        reason.ends_with(HOST_EXHAUSTED).then_some(Self::Host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reasons_of_released_agents_are_read() {
        for (reason, expected) in [
            ("used more than its memory limit of 256M and was killed", Some(OutOfMemory::Limit)),
            ("was killed after 0.2 s, because its host ran out of memory", Some(OutOfMemory::Host)),
            ("killed by signal 9", None),
        ] {
            assert_eq!(OutOfMemory::from_reason(reason), expected);
        }
    }
}
