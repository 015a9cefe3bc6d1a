//! A command as it is stored in an entry: encoded once, by the controller that accepts it.

use bytes::Bytes;
use pontoon_core::{Command, KeyedCommand, level};
use pontoon_model::IdempotencyKey;
use pontoon_model::wire::WireError;

/// Bytes of the idempotency key before the command's envelope.
const KEY: usize = 16;

/// An encoded [`KeyedCommand`]. Clones share the bytes.
#[derive(Debug, Clone)]
pub(super) struct Encoded {
    bytes: Bytes,
    level: u32,
}

/// A cluster that is new, or not migrated yet, does nothing but raise its level.
fn needed_level(command: &Command) -> u32 {
    match command {
        Command::RaiseFeatureLevel(_) => level::FIRST,
        _ => command.level().max(level::OLDEST),
    }
}

impl Encoded {
    pub(super) fn new(stamped: &KeyedCommand) -> Result<Self, WireError> {
        Ok(Self { bytes: stamped.encode()?.into(), level: needed_level(&stamped.command) })
    }

    /// Takes a command from another controller. It is decoded as a check: an invalid one would stop every controller
    /// that applies it.
    pub(super) fn check(bytes: Bytes) -> Result<Self, WireError> {
        let stamped = KeyedCommand::decode(&bytes)?;
        Ok(Self { bytes, level: needed_level(&stamped.command) })
    }

    /// The same command with another key.
    pub(super) fn restamped(&self, key: IdempotencyKey) -> Self {
        let mut bytes = self.bytes.to_vec();
        if let Some(old) = bytes.first_chunk_mut::<KEY>() {
            *old = key.0.to_le_bytes();
        }
        Self { bytes: bytes.into(), level: self.level }
    }

    pub(super) fn key(&self) -> IdempotencyKey {
        IdempotencyKey(self.bytes.first_chunk::<KEY>().map_or(0, |key| u128::from_le_bytes(*key)))
    }

    /// The feature level that it needs.
    pub(super) fn level(&self) -> u32 {
        self.level
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }
}

impl AsRef<[u8]> for Encoded {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use pontoon_core::command::ChangeLabels;

    use super::*;

    #[test]
    fn a_command_keeps_its_bytes_under_another_key() {
        let command = ChangeLabels { app: "a".parse().unwrap(), set: Default::default(), unset: vec!["x".into()] };
        let stamped = KeyedCommand { key: IdempotencyKey::born(3, 4), command: command.into() };
        let encoded = Encoded::new(&stamped).unwrap();
        assert_eq!((encoded.key(), encoded.level()), (stamped.key, pontoon_model::OLDEST_LEVEL));
        let other = encoded.restamped(IdempotencyKey::born(5, 6));
        let read = KeyedCommand::decode(other.bytes()).unwrap();
        assert_eq!((read.key, read.command), (IdempotencyKey::born(5, 6), stamped.command));
        assert_eq!(Encoded::check(other.bytes().clone()).unwrap().level(), encoded.level());
        assert!(Encoded::check(Bytes::from_static(b"short")).is_err());
    }
}
