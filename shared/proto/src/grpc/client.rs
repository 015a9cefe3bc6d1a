//! The calls that tonic makes for all methods. Their futures are in boxes, so that tonic's types are no part of the callers' futures.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::uri::PathAndQuery;
use pontoon_model::wire::Wire;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::{Request, Response, Status, Streaming};
use tower::BoxError;

use super::codec::{self, EnvelopeCodec, Outgoing};

/// A connection to a server: tonic's `Channel`, or the network of a simulation.
pub trait Transport: GrpcService<Body, ResponseBody = Body, Future: Send> + Send {}

impl<T: GrpcService<Body, ResponseBody = Body, Future: Send> + Send> Transport for T {}

/// Calls a method that returns one message.
pub(super) fn for_one<'a>(
    grpc: &'a mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Outgoing>,
) -> BoxFuture<'a, Result<Response<Bytes>, Status>> {
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.client_streaming(request, PathAndQuery::from_static(path), EnvelopeCodec(Ok)).await
    })
}

/// Calls a method that returns a stream.
pub(crate) fn for_stream<'a, M: Wire + Send + Sync + 'static>(
    grpc: &'a mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Outgoing>,
) -> BoxFuture<'a, Result<Response<Streaming<M>>, Status>> {
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.streaming(request, PathAndQuery::from_static(path), EnvelopeCodec(codec::decode)).await
    })
}

fn not_ready(error: impl Into<BoxError>) -> Status {
    Status::unknown(format!("the connection is not ready: {}", error.into()))
}
