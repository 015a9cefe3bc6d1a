//! The envelope of every value that is stored or sent: `magic | kind | version | length | crc32c | payload`, little-endian.

use serde::Serialize;

use super::payload;

/// First byte of every envelope.
pub const MAGIC: u8 = 0xB7;
/// Bytes before the payload.
pub const HEADER_LEN: usize = 13;
/// Largest payload. Plans are split into entries of 512 KiB, so the largest values are assignments and route tables.
pub const MAX_PAYLOAD: usize = 16 * 1024 * 1024;

/// Why bytes could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// Not an envelope, or truncated.
    #[error("not an envelope: {0}")]
    Malformed(&'static str),
    #[error("damaged: checksum {found:08x}, expected {expected:08x}")]
    Damaged { expected: u32, found: u32 },
    #[error("kind {found} where {expected} was expected")]
    WrongKind { expected: u16, found: u16 },
    /// Written by a newer version of Pontoon.
    #[error("kind {kind} version {version} is newer than this Pontoon can read; upgrade this machine")]
    TooNew { kind: u16, version: u16 },
    /// Written by a cluster at a newer feature level.
    #[error("feature level {level} is newer than this Pontoon can read; upgrade this machine")]
    LevelTooNew { level: u32 },
    /// The payload does not match its layout.
    #[error("kind {kind} version {version} does not decode: {why}")]
    Payload { kind: u16, version: u16, why: String },
    /// Larger than [`MAX_PAYLOAD`].
    #[error("a value of {len} bytes is over the limit of {MAX_PAYLOAD}")]
    TooLarge { len: usize },
}

/// An envelope whose header and checksum were checked. The payload is not decoded yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Envelope<'a> {
    pub kind: u16,
    /// Below 5, the number of a bincode layout. From 5 on, the feature level that the JSON payload needs.
    pub version: u16,
    pub payload: &'a [u8],
}

impl<'a> Envelope<'a> {
    /// Reads one envelope from the front of `bytes`; returns it and the remaining bytes.
    pub fn read(bytes: &'a [u8]) -> Result<(Self, &'a [u8]), WireError> {
        let header: &[u8; HEADER_LEN] = bytes.first_chunk().ok_or(WireError::Malformed("shorter than its header"))?;
        if header[0] != MAGIC {
            return Err(WireError::Malformed("wrong first byte"));
        }
        let u16_at = |at: usize| u16::from_le_bytes([header[at], header[at + 1]]);
        let u32_at = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        let len = u32_at(5) as usize;
        if len > MAX_PAYLOAD {
            return Err(WireError::TooLarge { len });
        }
        let rest = &bytes[HEADER_LEN..];
        if rest.len() < len {
            return Err(WireError::Malformed("cut short"));
        }
        let (payload, rest) = rest.split_at(len);
        let (expected, found) = (u32_at(9), checksum(&header[..9], payload));
        if expected != found {
            return Err(WireError::Damaged { expected, found });
        }
        Ok((Self { kind: u16_at(1), version: u16_at(3), payload }, rest))
    }
}

/// Covers the header too, so that a damaged kind or version is detected.
fn checksum(header: &[u8], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(header), payload)
}

/// Encodes `value` as bincode under any kind and version. Outside this module, only tests that forge envelopes need it.
pub fn seal<T: Serialize>(kind: u16, version: u16, value: &T) -> Result<Vec<u8>, WireError> {
    seal_after(Vec::new(), kind, version, value)
}

/// Like [`seal`], but appends to `bytes`.
pub fn seal_after<T: Serialize>(bytes: Vec<u8>, kind: u16, version: u16, value: &T) -> Result<Vec<u8>, WireError> {
    append(bytes, kind, &|bytes| (payload::write_bincode(value, bytes), version))
}

/// Appends a payload, and returns its version too: that of JSON depends on the fields that were written.
type WritePayload<'a> = &'a dyn Fn(&mut Vec<u8>) -> (Result<(), String>, u16);

/// Appends an envelope with the payload that `write` appends.
pub(super) fn append(mut bytes: Vec<u8>, kind: u16, write: WritePayload<'_>) -> Result<Vec<u8>, WireError> {
    let start = bytes.len();
    bytes.extend_from_slice(&[0; HEADER_LEN]);
    let (written, version) = write(&mut bytes);
    written.map_err(|why| WireError::Payload { kind, version, why })?;
    write_header(&mut bytes[start..], kind, version)?;
    Ok(bytes)
}

/// Fills the first [`HEADER_LEN`] bytes of `envelope`; the rest is the payload.
pub(super) fn write_header(envelope: &mut [u8], kind: u16, version: u16) -> Result<(), WireError> {
    let (header, payload) = envelope.split_at_mut(HEADER_LEN);
    if payload.len() > MAX_PAYLOAD {
        return Err(WireError::TooLarge { len: payload.len() });
    }
    header[0] = MAGIC;
    header[1..3].copy_from_slice(&kind.to_le_bytes());
    header[3..5].copy_from_slice(&version.to_le_bytes());
    header[5..9].copy_from_slice(&(payload.len() as u32).to_le_bytes());
    let crc = checksum(&header[..9], payload);
    header[9..13].copy_from_slice(&crc.to_le_bytes());
    Ok(())
}
