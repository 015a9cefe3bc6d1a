//! Chooses the format and version of a value, without knowing its type.

use std::io;

use super::payload::Output;
use super::{HEADER_LEN, JSON_LEVEL, Wire, WireError, envelope, since};
use crate::{NEWEST_LEVEL, legacy};

trait Payload {
    fn write(&self, to: Output<'_>) -> Result<(), String>;
}

impl<T: Wire> Payload for T {
    fn write(&self, to: Output<'_>) -> Result<(), String> {
        self.write_payload(to)
    }
}

/// A value of any [`Wire`] type.
pub(super) struct Value<'a> {
    kind: u16,
    level: u32,
    field_levels: &'static [u32],
    payload: &'a dyn Payload,
}

impl<'a> Value<'a> {
    pub(super) fn of<T: Wire>(value: &'a T) -> Self {
        Self { kind: T::KIND, level: T::LEVEL, field_levels: T::FIELD_LEVELS, payload: value }
    }

    pub(super) fn encode_after(&self, mut bytes: Vec<u8>) -> Result<Vec<u8>, WireError> {
        match self.bincode_len() {
            Some((len, needed)) if needed < JSON_LEVEL => {
                // A growing buffer would copy a long value several times.
                bytes.reserve_exact(HEADER_LEN + len);
                self.encode_bincode(bytes, legacy::LEVEL)
            }
            _ => self.encode_json(bytes, NEWEST_LEVEL),
        }
    }

    pub(super) fn encode_at(&self, level: u32) -> Result<Vec<u8>, WireError> {
        match level.max(self.level) {
            level @ JSON_LEVEL.. => self.encode_json(Vec::new(), level),
            _ => self.encode_bincode(Vec::new(), level),
        }
    }

    pub(super) fn needed_level(&self) -> u32 {
        match self.bincode_len() {
            Some((_, needed)) if needed < JSON_LEVEL => needed,
            // Only JSON looks into the fields of later levels. A value that cannot be encoded fails when it is.
            _ => since::at_level(NEWEST_LEVEL, || self.payload.write(Output::Json(&mut Vec::new()))).1.max(self.level),
        }
    }

    /// The length of the newest bincode layout, and a level that the value needs; `None` if it has no such layout.
    fn bincode_len(&self) -> Option<(usize, u32)> {
        if self.level >= JSON_LEVEL {
            return None;
        }
        let mut len = Counter(0);
        let (written, needed) = since::at_level(legacy::LEVEL, || self.payload.write(Output::Bincode(&mut len)));
        written.ok().map(|()| (len.0, needed.max(self.level)))
    }

    fn encode_bincode(&self, bytes: Vec<u8>, level: u32) -> Result<Vec<u8>, WireError> {
        envelope::append(bytes, self.kind, &|bytes| {
            let (written, _) = since::at_level(level, || self.payload.write(Output::Bincode(bytes)));
            (written, legacy::version_at(self.field_levels, level))
        })
    }

    fn encode_json(&self, bytes: Vec<u8>, level: u32) -> Result<Vec<u8>, WireError> {
        envelope::append(bytes, self.kind, &|bytes| {
            let (written, needed) = since::at_level(level, || self.payload.write(Output::Json(bytes)));
            (written, needed.min(level).max(self.level).max(JSON_LEVEL) as u16)
        })
    }
}

/// Counts the bytes that are written to it.
struct Counter(usize);

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
