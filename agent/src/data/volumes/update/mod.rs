//! Brings a copy of volumes on another host up to date, by sending only the blocks that differ (docs/decisions/0040).
//!
//! An update is a zstd stream of [`Change`]s, each after its length in four bytes.

pub(super) mod list;
mod position;
mod receive;
mod send;

use std::io::{self, BufRead, Read, Write};

use pontoon_model::wire;
use pontoon_proto::volumes::Change;
pub(super) use position::PositionFile;
pub(super) use receive::{OWN_LIST, Receiver};
pub(super) use send::Sender;

/// Files are compared in blocks of this size. The sender keeps 16 bytes for each.
const BLOCK: usize = 32 * 1024;

fn write_change(to: &mut impl Write, change: &Change) -> io::Result<()> {
    let bytes = wire::encode(change).map_err(io::Error::other)?;
    to.write_all(&(bytes.len() as u32).to_be_bytes())?;
    to.write_all(&bytes)
}

/// Calls `each` with every change, and with the bytes of those that write.
fn read_changes(from: impl Read, mut each: impl FnMut(Change, &[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut from = io::BufReader::new(zstd::Decoder::new(from)?);
    while !from.fill_buf()?.is_empty() {
        let mut length = [0; 4];
        from.read_exact(&mut length)?;
        let change = wire::decode(&read_bytes(&mut from, u32::from_be_bytes(length))?).map_err(io::Error::other)?;
        let written = read_bytes(&mut from, if let Change::Write { length, .. } = change { length } else { 0 })?;
        each(change, &written)?;
    }
    Ok(())
}

fn read_bytes(from: &mut impl Read, length: u32) -> io::Result<Vec<u8>> {
    if length as usize > wire::MAX_PAYLOAD {
        return Err(io::Error::other("the update is damaged"));
    }
    // Not a buffer that is used again: compiled for size, `resize` writes each byte on its own.
    let mut bytes = vec![0; length as usize];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}
