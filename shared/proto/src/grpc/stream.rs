//! A request or a response that is a stream of messages. [`super::one`] has the same names for one message.

use futures_util::{Stream, StreamExt, TryStreamExt};
use pontoon_model::wire::{self, Wire};
use tonic::body::Body;
use tonic::{IntoStreamingRequest, Request, Response, Status, Streaming};

pub(crate) use super::client::for_stream as call;
use super::codec::{self, EnvelopeCodec, Outgoing};
use super::server::{self, Handler, Limits, Once, Replies, Serving};

/// How the receiver gets it.
pub type Incoming<M> = Streaming<M>;

/// What a client can send: a stream of the messages, or a `Request` with it.
pub trait Sendable<M> {
    fn encode(self) -> Request<Outgoing>;
}

impl<M: Wire + 'static, R: IntoStreamingRequest<Message = M>> Sendable<M> for R {
    fn encode(self) -> Request<Outgoing> {
        let (metadata, extensions, messages) = self.into_streaming_request().into_parts();
        Request::from_parts(metadata, extensions, Outgoing::new(messages.map(|message| wire::encode(&message))))
    }
}

/// Serves a method with such a request.
pub(crate) fn serve<M: Wire + Send + 'static>(
    limits: Limits,
    request: http::Request<Body>,
    handler: Handler<Streaming<M>>,
) -> Serving {
    let mut grpc = server::grpc(EnvelopeCodec(codec::decode), limits);
    Box::pin(async move { Ok(grpc.streaming(Once(Some(handler)), request).await) })
}

/// Nothing to do: the stream decodes each message when it is read.
pub(crate) fn decode<M>(request: Request<Streaming<M>>) -> Result<Request<Streaming<M>>, Status> {
    Ok(request)
}

pub(crate) fn encode<M: Wire + 'static>(
    response: Response<impl Stream<Item = Result<M, Status>> + Send + 'static>,
) -> Response<Replies> {
    let (metadata, messages, extensions) = response.into_parts();
    Response::from_parts(metadata, Outgoing::new(messages.map_ok(|message| wire::encode(&message))), extensions)
}
