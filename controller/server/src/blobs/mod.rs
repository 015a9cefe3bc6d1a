//! Sources and bundles: content-addressed files, stored by every controller.

mod fetch;
mod housekeeping;
mod replicate;
mod store;
mod transfer;

pub use fetch::{FetchError, Fetcher};
pub use housekeeping::{collect_garbage, complete, fetch_missing, missing};
pub use replicate::{ReplicateError, Replicator};
pub use store::{BlobError, BlobStore, Incoming};
pub use transfer::{parts, receive};
