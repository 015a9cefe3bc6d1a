//! Messages on a stream of bytes: four bytes of length, and an envelope.

use std::io;

use pontoon_model::wire::{self, Wire};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Enough for a balancer's paths to 20,000 hosts.
const MAX_BYTES: u32 = 4 << 20;

pub async fn write<T: Wire>(stream: &mut (impl AsyncWrite + Unpin), message: &T) -> io::Result<()> {
    let envelope = wire::encode(message).map_err(io::Error::other)?;
    let length = u32::try_from(envelope.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), &envelope[..]].concat()).await?;
    stream.flush().await
}

/// Reads nothing beyond the message. If it is cancelled, the stream cannot be used any more.
pub async fn read<T: Wire>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let length = stream.read_u32().await?;
    if length > MAX_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a message of {length} bytes is too large")));
    }
    let mut envelope = vec![0; length as usize];
    stream.read_exact(&mut envelope).await?;
    wire::decode(&envelope).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
