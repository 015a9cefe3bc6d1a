//! Fields that a bincode layout holds as JSON text: what `#[legacy_json]` expands to. In JSON they are ordinary fields.

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub fn serialize<T: Serialize, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    match to.is_human_readable() {
        true => value.serialize(to),
        false => to.serialize_str(&serde_json::to_string(value).map_err(S::Error::custom)?),
    }
}

pub fn deserialize<'de, T: DeserializeOwned, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    match from.is_human_readable() {
        true => T::deserialize(from),
        // As bytes, like a JSON payload: reading from a string would compile the type's deserializer once more.
        false => serde_json::from_slice(String::deserialize(from)?.as_bytes()).map_err(D::Error::custom),
    }
}
