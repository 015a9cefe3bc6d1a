//! Tunnels between agents, straight on TLS. HTTP/2 passes each message through several tasks, which a database client pays for with
//! every query.
//!
//! A frame is a length of four bytes, big-endian, and a [`TunnelPart`]. An empty one is a sign of life. The server begins with one, which
//! tells the client that its certificate was accepted.

use std::io;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::stream::{self, StreamExt};
use pontoon_kit::rpc::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use pontoon_model::wire;
use pontoon_proto::{MAX_MESSAGE_BYTES, Tunnel, TunnelPart, TunnelRequest};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

/// Its name in ALPN.
pub(crate) const PROTOCOL: &[u8] = b"pontoon-tunnel/1";

const LENGTH_BYTES: usize = size_of::<u32>();
const SIGN_OF_LIFE: [u8; LENGTH_BYTES] = [0; LENGTH_BYTES];
/// After this long, the other side is taken to be dead, as with gRPC. Only time spent waiting for it counts.
const SILENCE: Duration = KEEP_ALIVE_INTERVAL.saturating_add(KEEP_ALIVE_TIMEOUT);
/// The least room for a read. An idle connection keeps this much.
const READ_BYTES: usize = 2048;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for S {}

/// The client's end.
pub(crate) async fn call(stream: impl Stream, request: TunnelPart) -> io::Result<Tunnel> {
    let (mut reader, mut writer) = split(stream);
    write(&mut writer, &frame(&request)?).await?;
    match reader.frame().await? {
        Some(frame) if frame.is_empty() => Ok(tunnel(reader, writer)),
        _ => Err(io::Error::other("the other agent did not take the tunnel")),
    }
}

/// The server's end, with the client's request.
pub(crate) async fn serve(stream: impl Stream) -> io::Result<(TunnelRequest, Tunnel)> {
    let (mut reader, writer) = split(stream);
    match timeout(SILENCE, reader.part()).await?? {
        Some(TunnelPart::Request(request)) => Ok((request, tunnel(reader, writer))),
        _ => Err(io::Error::other("the first part of a tunnel is its request")),
    }
}

fn split<S: Stream>(stream: S) -> (Reader<S>, WriteHalf<S>) {
    let (half, writer) = tokio::io::split(stream);
    (Reader { half, buffer: BytesMut::new() }, writer)
}

fn tunnel<S: Stream>(reader: Reader<S>, writer: WriteHalf<S>) -> Tunnel {
    Tunnel::over(|queue| {
        let writing = AbortOnDropHandle::new(pontoon_kit::spawn(write_all(writer, queue)));
        let next = |(mut reader, writing): (Reader<S>, _)| async move {
            let part = reader.part().await.map_err(|error| Status::unavailable(error.to_string()))?;
            Ok(part.map(|part| (part, (reader, writing))))
        };
        stream::try_unfold((reader, writing), next).boxed()
    })
}

/// If it fails, it closes the queue, which is how the sender learns of it.
async fn write_all(mut writer: impl AsyncWrite + Unpin, mut queue: mpsc::Receiver<TunnelPart>) -> io::Result<()> {
    write(&mut writer, &SIGN_OF_LIFE).await?;
    let mut ticks = interval(KEEP_ALIVE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.reset();
    loop {
        tokio::select! {
            biased;
            part = queue.recv() => match part {
                Some(part) => write(&mut writer, &frame(&part)?).await?,
                None => return writer.shutdown().await,
            },
            _ = ticks.tick() => write(&mut writer, &SIGN_OF_LIFE).await?,
        }
    }
}

async fn write(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}

fn frame(part: &TunnelPart) -> io::Result<Vec<u8>> {
    let mut frame = wire::encode_after(SIGN_OF_LIFE.to_vec(), part).map_err(io::Error::other)?;
    let length = u32::try_from(frame.len() - LENGTH_BYTES).map_err(io::Error::other)?;
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(frame)
}

struct Reader<S> {
    half: ReadHalf<S>,
    buffer: BytesMut,
}

impl<S: Stream> Reader<S> {
    /// `None` when the other side has closed.
    async fn part(&mut self) -> io::Result<Option<TunnelPart>> {
        while let Some(frame) = self.frame().await? {
            if !frame.is_empty() {
                return wire::decode(&frame).map(Some).map_err(io::Error::other);
            }
        }
        Ok(None)
    }

    async fn frame(&mut self) -> io::Result<Option<BytesMut>> {
        loop {
            let length = self.buffer.first_chunk().map(|bytes| u32::from_be_bytes(*bytes) as usize);
            match length {
                Some(length) if length > MAX_MESSAGE_BYTES => {
                    return Err(io::Error::other(format!("a frame of {length} bytes is too large")));
                }
                Some(length) if self.buffer.len() >= LENGTH_BYTES + length => {
                    self.buffer.advance(LENGTH_BYTES);
                    return Ok(Some(self.buffer.split_to(length)));
                }
                _ => self.buffer.reserve(READ_BYTES),
            }
            if timeout(SILENCE, self.half.read_buf(&mut self.buffer)).await?? == 0 {
                return Ok(None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use pontoon_model::ServoId;
    use pontoon_proto::Purpose;
    use tokio::io::duplex;
    use tokio::time::sleep;

    use super::*;

    fn request() -> TunnelPart {
        let purpose = Purpose::Connect { from: "a".parse().unwrap(), servo: ServoId(1), port: 80, member: None };
        TunnelPart::Request(TunnelRequest { host: "b".parse().unwrap(), purpose })
    }

    #[tokio::test(start_paused = true)]
    async fn a_tunnel_outlasts_idle_time_and_a_reader_that_pauses() {
        let (near, far) = duplex(100);
        let (client, server) = tokio::join!(call(near, request()), serve(far));
        let (mut client, (_, mut server)) = (client.unwrap(), server.unwrap());
        let data = Bytes::from(vec![7; 100_000]);
        let sending = async {
            sleep(10 * SILENCE).await;
            for _ in 0..10 {
                server.sender.send(TunnelPart::Data(data.clone())).await.unwrap();
            }
        };
        let receiving = async {
            for _ in 0..10 {
                assert_eq!(client.receiver.data().await.unwrap(), Some(data.clone()));
                sleep(2 * SILENCE).await;
            }
            client.sender.send(TunnelPart::End).await.unwrap();
        };
        let ((), (), end) = tokio::join!(sending, receiving, server.receiver.data());
        assert_eq!(end.unwrap(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_a_cut_frame_and_a_huge_one_break_the_tunnel() {
        let whole = frame(&TunnelPart::Data("answer".into())).unwrap();
        for (sent, closes) in [(&[][..], false), (&whole[..whole.len() - 1], true), (&[0xff; 4][..], false)] {
            let (near, mut far) = duplex(4096);
            far.write_all(&[&SIGN_OF_LIFE, sent].concat()).await.unwrap();
            let mut client = call(near, request()).await.unwrap();
            let _open = (!closes).then_some(far);
            assert!(timeout(2 * SILENCE, client.receiver.data()).await.unwrap().is_err(), "{sent:?}");
        }
    }
}
