//! A request or a response that is one message. [`super::stream`] has the same names for a stream.

use bytes::Bytes;
use pontoon_model::wire::{self, Wire};
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::{IntoRequest, Request, Response, Status};

use super::codec::{self, EnvelopeCodec, Outgoing};
use super::server::{self, Handler, Limits, Once, Replies, Serving};
use super::{Transport, client};

/// How the receiver gets it.
pub type Incoming<M> = M;

/// What a client can send: the message, or a `Request` with it.
pub trait Sendable<M> {
    fn encode(self) -> Request<Outgoing>;
}

impl<M: Wire, R: IntoRequest<M>> Sendable<M> for R {
    fn encode(self) -> Request<Outgoing> {
        let (metadata, extensions, message) = self.into_request().into_parts();
        Request::from_parts(metadata, extensions, Outgoing::new(tokio_stream::once(wire::encode(&message))))
    }
}

/// Calls a method with such a response.
pub(crate) async fn call<M: Wire>(
    grpc: &mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Outgoing>,
) -> Result<Response<M>, Status> {
    let (metadata, bytes, extensions) = client::for_one(grpc, path, request).await?.into_parts();
    Ok(Response::from_parts(metadata, codec::decode(bytes)?, extensions))
}

/// Serves a method with such a request.
pub(crate) fn serve(limits: Limits, request: http::Request<Body>, handler: Handler<Bytes>) -> Serving {
    Box::pin(
        async move { Ok(server::grpc(EnvelopeCodec(Ok), limits).server_streaming(Once(Some(handler)), request).await) },
    )
}

pub(crate) fn decode<M: Wire>(request: Request<Bytes>) -> Result<Request<M>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, codec::decode(bytes)?))
}

pub(crate) fn encode<M: Wire>(response: Response<M>) -> Response<Replies> {
    let (metadata, message, extensions) = response.into_parts();
    Response::from_parts(metadata, Outgoing::new(tokio_stream::once(Ok(wire::encode(&message)))), extensions)
}
