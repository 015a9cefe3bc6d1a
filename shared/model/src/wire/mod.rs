//! How values are stored and sent (decision 0002).
//!
//! A type declares its kind and the feature level that introduced it, and a field that comes later declares its own level:
//!
//! ```ignore
//! #[wire(kind = 7, level = 4)]
//! #[derive(Serialize, Deserialize)]
//! pub struct Build {
//!     pub id: BuildId,
//!     #[since(6)]
//!     pub commit: Option<String>,
//! }
//! ```
//!
//! Such a field has its type's default in older data, and is written only when it has another value. So each value has a lowest level
//! that can hold it ([`level_of`]), and can be written for a reader of any level ([`encode_at`]).
//!
//! Up to level 4 the payload is bincode, in layouts that never change, and the envelope's version counts those layouts. From level 5 on
//! it is JSON, and the version is the level that a reader needs.

mod envelope;
mod kinds;
mod since;
#[cfg(test)]
mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use envelope::{Envelope, HEADER_LEN, MAGIC, MAX_PAYLOAD, WireError, seal, seal_after};
pub use kinds::Owner;
pub use since::Since;

use crate::{NEWEST_LEVEL, legacy};

/// The first feature level at which payloads are JSON.
pub const JSON_LEVEL: u32 = legacy::LEVEL + 1;

/// A value with an envelope of its own. `#[wire(kind = …, level = …)]` implements it.
pub trait Wire: Serialize + DeserializeOwned {
    /// The number of the type; never reused.
    const KIND: u16;
    /// The feature level that introduced the type.
    const LEVEL: u32;
    /// The levels that added fields to it, ascending.
    const FIELD_LEVELS: &'static [u32];
}

/// Encodes the whole value. Unless it needs level 5 or more, that is its newest bincode layout, which is fast and which released
/// versions can read.
pub fn encode<T: Wire>(value: &T) -> Result<Vec<u8>, WireError> {
    encode_after(Vec::new(), value)
}

/// Like [`encode`], but appends to `bytes`.
pub fn encode_after<T: Wire>(bytes: Vec<u8>, value: &T) -> Result<Vec<u8>, WireError> {
    match bincode_len(value) {
        Some((len, needed)) if needed < JSON_LEVEL => {
            let version = legacy::version_at(T::FIELD_LEVELS, legacy::LEVEL);
            since::at_level(legacy::LEVEL, || envelope::seal_sized(bytes, T::KIND, version, value, len)).0
        }
        _ => encode_json(bytes, value, NEWEST_LEVEL),
    }
}

/// Encodes the value in the format of feature level `level`, without the fields of later levels.
pub fn encode_at<T: Wire>(value: &T, level: u32) -> Result<Vec<u8>, WireError> {
    match level.max(T::LEVEL) {
        level @ JSON_LEVEL.. => encode_json(Vec::new(), value, level),
        _ => since::at_level(level, || seal(T::KIND, legacy::version_at(T::FIELD_LEVELS, level), value)).0,
    }
}

/// The lowest feature level that has the type and every field that is set in the value.
pub fn level_of<T: Wire>(value: &T) -> u32 {
    match bincode_len(value) {
        Some((_, needed)) if needed < JSON_LEVEL => needed,
        // Only JSON looks into the fields of later levels. A value that cannot be encoded fails when it is.
        _ => since::at_level(NEWEST_LEVEL, || serde_json::to_writer(std::io::sink(), value)).1.max(T::LEVEL),
    }
}

/// The value as a reader at `level` would get it: fields of later levels have their defaults.
pub fn downgrade<T: Wire>(value: T, level: u32) -> Result<T, WireError> {
    if level >= NEWEST_LEVEL || level_of(&value) <= level {
        return Ok(value);
    }
    decode(&encode_at(&value, level)?)
}

/// Decodes a value of any level up to this version's. `bytes` must contain nothing else.
pub fn decode<T: Wire>(bytes: &[u8]) -> Result<T, WireError> {
    match Envelope::read(bytes)? {
        (envelope, []) => decode_envelope(&envelope),
        _ => Err(WireError::Malformed("bytes after its end")),
    }
}

/// Like [`decode`], for an envelope that was read already.
pub fn decode_envelope<T: Wire>(envelope: &Envelope<'_>) -> Result<T, WireError> {
    let Envelope { kind, version, payload } = *envelope;
    if kind != T::KIND {
        return Err(WireError::WrongKind { expected: T::KIND, found: kind });
    }
    if (JSON_LEVEL..=NEWEST_LEVEL).contains(&version.into()) {
        return serde_json::from_slice(payload).map_err(|error| WireError::payload(kind, version, error));
    }
    match legacy::level_of_version(T::FIELD_LEVELS, version) {
        Some(level) if T::LEVEL < JSON_LEVEL => since::at_level(level, || envelope.decode_bincode()).0,
        _ => Err(WireError::TooNew { kind, version }),
    }
}

/// The length of the newest bincode layout, and a level that the value needs; `None` if it has no such layout.
fn bincode_len<T: Wire>(value: &T) -> Option<(usize, u32)> {
    if T::LEVEL >= JSON_LEVEL {
        return None;
    }
    let (len, needed) = since::at_level(legacy::LEVEL, || envelope::bincode_len(value));
    Some((len.ok()?, needed.max(T::LEVEL)))
}

fn encode_json<T: Wire>(mut bytes: Vec<u8>, value: &T, level: u32) -> Result<Vec<u8>, WireError> {
    let start = bytes.len();
    bytes.resize(start + HEADER_LEN, 0);
    let (written, needed) = since::at_level(level, || serde_json::to_writer(&mut bytes, value));
    let version = needed.min(level).max(T::LEVEL).max(JSON_LEVEL) as u16;
    written.map_err(|error| WireError::payload(T::KIND, version, error))?;
    envelope::write_header(&mut bytes[start..], T::KIND, version)?;
    Ok(bytes)
}
