//! What tonic needs to serve any method. Every response is a stream; on the wire, one message is a stream of one.

use std::convert::Infallible;
use std::future::ready;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};

use super::codec::{Encoded, EnvelopeCodec, Outgoing};

pub(crate) type Replies = Outgoing<Result<Encoded, Status>>;
pub(crate) type Handling = BoxFuture<'static, Result<Response<Replies>, Status>>;
pub(crate) type Handler<T> = Box<dyn FnOnce(Request<T>) -> Handling + Send>;
pub(crate) type Serving = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

/// Of one message, in bytes. `None` is tonic's default.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Limits {
    pub(crate) decoding: Option<usize>,
    pub(crate) encoding: Option<usize>,
}

pub(super) fn grpc<T: Send + 'static>(codec: EnvelopeCodec<T>, limits: Limits) -> Grpc<EnvelopeCodec<T>> {
    Grpc::new(codec).apply_max_message_size_config(limits.decoding, limits.encoding)
}

/// The answer to a method that this version does not have.
pub(crate) fn unimplemented() -> Serving {
    Box::pin(ready(Ok(Status::unimplemented("").into_http())))
}

/// The handler of one call, as the service that tonic wants.
pub(super) struct Once<T>(pub(super) Option<Handler<T>>);

impl<T> tower::Service<Request<T>> for Once<T> {
    type Response = Response<Replies>;
    type Error = Status;
    type Future = Handling;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<T>) -> Handling {
        self.0.take().expect("tonic calls it once for each request")(request)
    }
}
