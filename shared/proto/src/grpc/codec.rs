//! tonic's codec: one envelope in each gRPC message.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use pontoon_model::wire::{self, Wire, WireError};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// An envelope. tonic ends the call if it is an error.
pub(crate) type Encoded = Result<Vec<u8>, WireError>;

/// What a client or a server sends in one call.
pub struct Outgoing<T = Encoded>(BoxStream<'static, T>);

impl<T> Outgoing<T> {
    pub(super) fn new(messages: impl Stream<Item = T> + Send + 'static) -> Self {
        Self(messages.boxed())
    }
}

impl<T> Stream for Outgoing<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_next_unpin(context)
    }
}

/// A message of another version or kind is an error of the sender.
pub(super) fn decode<T: Wire>(bytes: Bytes) -> Result<T, Status> {
    wire::decode(&bytes).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Sends envelopes, and turns each message that it receives into a `T` with its function.
pub(super) struct EnvelopeCodec<T>(pub(super) fn(Bytes) -> Result<T, Status>);

impl<T: Send + 'static> Codec for EnvelopeCodec<T> {
    type Encode = Encoded;
    type Decode = T;
    type Encoder = EnvelopeEncoder;
    type Decoder = Self;

    fn encoder(&mut self) -> EnvelopeEncoder {
        EnvelopeEncoder
    }

    fn decoder(&mut self) -> Self {
        Self(self.0)
    }
}

impl<T> Decoder for EnvelopeCodec<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        (self.0)(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }
}

pub(super) struct EnvelopeEncoder;

impl Encoder for EnvelopeEncoder {
    type Item = Encoded;
    type Error = Status;

    fn encode(&mut self, envelope: Encoded, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&envelope.map_err(|error| Status::internal(error.to_string()))?);
        Ok(())
    }
}
