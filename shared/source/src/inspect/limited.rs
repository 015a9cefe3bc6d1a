//! Decompresses an archive, and fails when it becomes too large.

use std::cell::Cell;
use std::io::{self, BufRead, Read};
use std::rc::Rc;

use flate2::bufread::MultiGzDecoder;
use pontoon_model::MemoryBytes;

use super::too_large;

/// An archive that expands by more than this factor is a decompression bomb: source shrinks 3 to 20 times, logs up to
/// 100 times …
const MAX_RATIO: u64 = 200;
/// … but small files of zeros are common, so the ratio counts only from here.
const RATIO_COUNTS_FROM: MemoryBytes = MemoryBytes::mib(32);

pub(super) type Counter = Rc<Cell<u64>>;
pub(super) type LimitError = Rc<Cell<Option<String>>>;

/// Returns the decompressed archive, the number of bytes that have been read of it, and the limit that it exceeded.
pub(super) fn decompress(archive: impl BufRead, limit: MemoryBytes) -> (impl Read, Counter, LimitError) {
    let (compressed, expanded, error) = (Counter::default(), Counter::default(), LimitError::default());
    let counted = Counted { inner: archive, count: compressed.clone() };
    let inner = MultiGzDecoder::new(io::BufReader::new(counted));
    (Limited { inner, compressed, expanded: expanded.clone(), limit, error: error.clone() }, expanded, error)
}

/// Counts the compressed bytes.
struct Counted<R> {
    inner: R,
    count: Counter,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.inner.read(buffer)?;
        self.count.set(self.count.get() + n as u64);
        Ok(n)
    }
}

/// Counts the decompressed bytes and fails at a limit.
struct Limited<R> {
    inner: R,
    compressed: Counter,
    expanded: Counter,
    limit: MemoryBytes,
    error: LimitError,
}

impl<R: Read> Read for Limited<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.inner.read(buffer)?;
        let expanded = self.expanded.get() + n as u64;
        self.expanded.set(expanded);
        let Some(message) = excess(expanded, self.compressed.get(), self.limit) else { return Ok(n) };
        self.error.set(Some(message));
        Err(io::Error::other("limit"))
    }
}

/// Why an archive is refused of whose `compressed` bytes `expanded` have become so far, if it is.
pub(crate) fn excess(expanded: u64, compressed: u64, limit: MemoryBytes) -> Option<String> {
    if expanded > limit.0 {
        Some(too_large(limit))
    } else if expanded > RATIO_COUNTS_FROM.0 && expanded / compressed.max(1) > MAX_RATIO {
        Some(format!(
            "the archive unpacks to more than {MAX_RATIO} times its size and is rejected as a decompression bomb"
        ))
    } else {
        None
    }
}
