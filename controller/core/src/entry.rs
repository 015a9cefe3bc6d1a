//! Log entries: batches of commands.

use pontoon_model::wire::{Envelope, Wire, WireError};
use pontoon_model::{IdempotencyKey, Timestamp, wire};
use serde::{Deserialize, Serialize};

use crate::command::Command;

/// A command with its idempotency key, so that a retry is not applied twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedCommand {
    /// Chosen by the proposer; the same for every retry.
    pub key: IdempotencyKey,
    pub command: Command,
}

impl KeyedCommand {
    /// The key, then the command's envelope.
    pub fn encode(&self) -> Result<Vec<u8>, WireError> {
        self.command.encode_after(self.key.0.to_le_bytes().to_vec())
    }

    fn read(bytes: &[u8]) -> Result<(Self, &[u8]), WireError> {
        let (key, rest) = bytes.split_first_chunk::<16>().ok_or(WireError::Malformed("no idempotency key"))?;
        let (command, rest) = Command::read(rest)?;
        Ok((Self { key: IdempotencyKey(u128::from_le_bytes(*key)), command }, rest))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        match Self::read(bytes)? {
            (stamped, []) => Ok(stamped),
            _ => Err(WireError::Malformed("bytes after its end")),
        }
    }
}

/// One entry of the Raft log: a batch of commands with one timestamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The leader's clock; never earlier than the time of the previous entry.
    pub time: Timestamp,
    pub commands: Vec<KeyedCommand>,
}

#[wire(kind = 199, level = 1, legacy_duplicate)]
#[derive(Serialize, Deserialize)]
struct EntryHeader {
    time: Timestamp,
    commands: u32,
}

impl Entry {
    /// A header in an envelope, then each command.
    pub fn encode(&self) -> Result<Vec<u8>, WireError> {
        let commands = self.commands.iter().map(KeyedCommand::encode).collect::<Result<Vec<_>, _>>()?;
        Self::join(self.time, &commands)
    }

    /// Encodes an entry from commands that [`KeyedCommand::encode`] has encoded.
    pub fn join(time: Timestamp, commands: &[impl AsRef<[u8]>]) -> Result<Vec<u8>, WireError> {
        let header = wire::encode(&EntryHeader { time, commands: commands.len() as u32 })?;
        let size = commands.iter().map(|command| command.as_ref().len()).sum::<usize>();
        let mut bytes = Vec::with_capacity(header.len() + size);
        bytes.extend_from_slice(&header);
        commands.iter().for_each(|command| bytes.extend_from_slice(command.as_ref()));
        Ok(bytes)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let (envelope, mut rest) = Envelope::read(bytes)?;
        if envelope.kind != EntryHeader::KIND {
            return Err(WireError::TooNew { kind: envelope.kind, version: envelope.version });
        }
        let header: EntryHeader = wire::decode_envelope(&envelope)?;
        // Not with_capacity: a damaged header could claim any count.
        let mut commands = Vec::new();
        for _ in 0..header.commands {
            let (command, after) = KeyedCommand::read(rest)?;
            commands.push(command);
            rest = after;
        }
        if rest.is_empty() {
            Ok(Self { time: header.time, commands })
        } else {
            Err(WireError::Malformed("bytes after its end"))
        }
    }
}
