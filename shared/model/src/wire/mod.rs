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
pub mod payload;
mod since;
#[cfg(test)]
mod tests;
mod value;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use envelope::{Envelope, HEADER_LEN, MAGIC, MAX_PAYLOAD, WireError, seal, seal_after};
pub use kinds::Owner;
pub use since::Since;

use self::payload::{Input, Output};
use self::value::Value;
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

    /// Calls [`payload::write`].
    fn write_payload(&self, to: Output<'_>) -> Result<(), String>;
    /// Calls [`payload::read`].
    fn read_payload(from: Input<'_>) -> Result<Self, String>;
}

/// Encodes the whole value. Unless it needs level 5 or more, that is its newest bincode layout, which is fast and which released
/// versions can read.
pub fn encode<T: Wire>(value: &T) -> Result<Vec<u8>, WireError> {
    encode_after(Vec::new(), value)
}

/// Like [`encode`], but appends to `bytes`.
pub fn encode_after<T: Wire>(bytes: Vec<u8>, value: &T) -> Result<Vec<u8>, WireError> {
    Value::of(value).encode_after(bytes)
}

/// Encodes the value in the format of feature level `level`, without the fields of later levels.
pub fn encode_at<T: Wire>(value: &T, level: u32) -> Result<Vec<u8>, WireError> {
    Value::of(value).encode_at(level)
}

/// The lowest feature level that has the type and every field that is set in the value.
pub fn level_of<T: Wire>(value: &T) -> u32 {
    Value::of(value).needed_level()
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
    let read = if (JSON_LEVEL..=NEWEST_LEVEL).contains(&version.into()) {
        T::read_payload(Input::Json(payload))
    } else {
        match legacy::level_of_version(T::FIELD_LEVELS, version) {
            Some(level) if T::LEVEL < JSON_LEVEL => {
                since::at_level(level, || T::read_payload(Input::Bincode(payload))).0
            }
            _ => return Err(WireError::TooNew { kind, version }),
        }
    };
    read.map_err(|why| WireError::Payload { kind, version, why })
}
