//! Limits for the source of an app. Controllers enforce them, and the client checks them before an upload.

use std::time::Duration;

use pontoon_model::{BlobRef, MemoryBytes};

/// Largest archive. Sources are text and a few images; larger files belong into a database or an object store.
pub const MAX_PACKED: MemoryBytes = MemoryBytes::mib(256);
/// Largest unpacked size. It must fit on the disk of a build and into each servo's copy.
pub const MAX_UNPACKED: MemoryBytes = MemoryBytes::mib(1024);
/// Largest archive of `docker save`, and its unpacked size: images hold a system besides the app.
pub const MAX_IMAGE_PACKED: MemoryBytes = BlobRef::MAX_SIZE;
pub const MAX_IMAGE_UNPACKED: MemoryBytes = MemoryBytes::mib(4 * 1024);
/// Number of files and folders. Each takes an inode on every host; large node_modules trees have about this many.
pub const MAX_ENTRIES: u64 = 50_000;
/// How long a controller downloads a source.
pub const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Largest file that is read to detect how the app starts, such as pontoon.toml.
pub const MAX_TEXT: MemoryBytes = MemoryBytes(256 * 1024);
