//! Messages that transfer blobs (sources and bundles).

use bytes::Bytes;
use pontoon_model::{BlobRef, Digest, wire};
use serde::{Deserialize, Serialize};

/// Largest [`BlobPart::Data`]: large enough that framing costs little, and small enough to share a connection with other
/// messages.
pub const PART_BYTES: usize = 256 * 1024;

#[wire(kind = 320, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobRequest {
    pub digest: Digest,
}

/// Part of a blob. A stream begins with `Begin`.
#[wire(kind = 321, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobPart {
    /// The blob that follows. The receiver checks digest and size.
    Begin(BlobRef),
    /// The next bytes, at most [`PART_BYTES`].
    Data(Bytes),
}

/// A blob is stored.
#[wire(kind = 322, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobStored {
    pub blob: BlobRef,
    /// How many controllers have it, including the one that answers. After `Agents.PutBlob` it is a majority.
    pub copies: u32,
}

/// Whether a controller has a blob.
#[wire(kind = 323, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobPresence {
    pub present: bool,
}
