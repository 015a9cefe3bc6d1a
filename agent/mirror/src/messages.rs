//! Messages in a stream of bytes. Each has its length in four bytes before it.

use std::io::{self, Read, Write};

use pontoon_model::wire::{self, Wire};

pub const LENGTH_BYTES: usize = size_of::<u32>();

pub fn encode(message: &impl Wire) -> io::Result<Vec<u8>> {
    let mut bytes = wire::encode_after(vec![0; LENGTH_BYTES], message).map_err(io::Error::other)?;
    let length = (bytes.len() - LENGTH_BYTES) as u32;
    bytes[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(bytes)
}

pub fn write(to: &mut impl Write, message: &impl Wire) -> io::Result<()> {
    to.write_all(&encode(message)?)
}

/// Also returns how many bytes it had.
pub fn read<T: Wire>(from: &mut impl Read) -> io::Result<(T, usize)> {
    let mut length = [0; LENGTH_BYTES];
    from.read_exact(&mut length)?;
    let bytes = read_bytes(from, u32::from_be_bytes(length))?;
    Ok((wire::decode(&bytes).map_err(io::Error::other)?, LENGTH_BYTES + bytes.len()))
}

pub fn read_bytes(from: &mut impl Read, length: u32) -> io::Result<Vec<u8>> {
    if length as usize > wire::MAX_PAYLOAD {
        return Err(io::Error::other("the data from the other side is damaged"));
    }
    // Not a buffer that is used again: compiled for size, `resize` writes each byte on its own.
    let mut bytes = vec![0; length as usize];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}
