//! Writes and reads the payload of an envelope. This is the only code of `wire` that is compiled for each type, and `#[wire]` has that
//! done once, in the type's own crate.

use std::io;

use bincode::Options;
use serde::Serialize;

use super::{JSON_LEVEL, MAX_PAYLOAD, Wire};

/// Where a payload goes, and in which format. Each further type of writer would compile all serializers once more.
#[doc(hidden)]
pub enum Output<'a> {
    Bincode(&'a mut dyn io::Write),
    Json(&'a mut Vec<u8>),
}

/// A payload, and its format.
#[doc(hidden)]
pub enum Input<'a> {
    Bincode(&'a [u8]),
    Json(&'a [u8]),
}

const NO_LAYOUT: &str = "the type has no bincode layout";

/// Implements [`Wire::write_payload`].
pub fn write<T: Wire>(value: &T, to: Output<'_>) -> Result<(), String> {
    match to {
        Output::Json(bytes) => serde_json::to_writer(bytes, value).map_err(|error| error.to_string()),
        Output::Bincode(writer) if const { T::LEVEL < JSON_LEVEL } => write_bincode(value, writer),
        Output::Bincode(_) => Err(NO_LAYOUT.into()),
    }
}

/// Implements [`Wire::read_payload`].
pub fn read<T: Wire>(from: Input<'_>) -> Result<T, String> {
    match from {
        Input::Json(bytes) => serde_json::from_slice(bytes).map_err(|error| error.to_string()),
        Input::Bincode(bytes) if const { T::LEVEL < JSON_LEVEL } => read_bincode(bytes),
        Input::Bincode(_) => Err(NO_LAYOUT.into()),
    }
}

fn options() -> impl Options {
    bincode::DefaultOptions::new().with_fixint_encoding().reject_trailing_bytes()
}

/// Without a limit, for which bincode would measure the value first. The header's check refuses a value that is too large.
pub(super) fn write_bincode<T: Serialize>(value: &T, writer: &mut dyn io::Write) -> Result<(), String> {
    options().serialize_into(writer, value).map_err(|error| error.to_string())
}

pub(super) fn read_bincode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    options().with_limit(MAX_PAYLOAD as u64).deserialize(bytes).map_err(|error| error.to_string())
}
