//! Typed clients and servers on top of tonic.
//!
//! tonic's own generator compiles the whole path of a call once for each method, and its `async_trait` makes the compiler check each
//! handler's future from scratch. Here a method only encodes and decodes, and tonic carries bytes.

pub(crate) mod client;
mod codec;
pub mod one;
pub(crate) mod server;
pub mod stream;

pub use client::Transport;
pub use codec::Outgoing;

/// Defines services; see `services.rs`. The words `one` and `stream` are the modules of those names.
macro_rules! services {
    ($(
        $(#[$doc:meta])*
        service $service:ident for $caller:ident ($client:ident, $server:ident) {
            $($route:literal => $method:ident($takes:ident $input:ty) -> $gives:ident $output:ty $(as $stream:ident)?;)*
        }
    )*) => {
        use std::convert::Infallible;
        use std::sync::Arc;
        use std::task::{Context, Poll};

        use futures_util::Stream;
        use futures_util::future::BoxFuture;
        use tonic::body::Body;
        use tonic::{Request, Response, Status};

        use crate::grpc::server::{self, Limits};
        use crate::grpc::{Transport, one, stream};

        /// The path of every method, and who may call it.
        pub const METHODS: &[(&str, crate::MayCall)] = &[
            $($((crate::grpc::method_path!($service, $route), crate::MayCall::$caller),)*)*
        ];

        $(
            $(#[$doc])*
            pub trait $service: Send + Sync + 'static {$(
                $(type $stream: Stream<Item = Result<$output, Status>> + Send + 'static;)?

                fn $method(
                    &self,
                    request: Request<$takes::Incoming<$input>>,
                ) -> impl Future<Output = Result<Response<crate::grpc::first!($(Self::$stream,)? $output)>, Status>> + Send;
            )*}

            #[derive(Debug, Clone)]
            pub struct $client<T>(tonic::client::Grpc<T>);

            impl<T: Transport> $client<T> {
                pub fn new(transport: T) -> Self {
                    Self(tonic::client::Grpc::new(transport))
                }

                /// tonic's default is 4 MiB.
                pub fn max_decoding_message_size(self, limit: usize) -> Self {
                    Self(self.0.max_decoding_message_size(limit))
                }

                pub fn max_encoding_message_size(self, limit: usize) -> Self {
                    Self(self.0.max_encoding_message_size(limit))
                }

                $(
                    pub async fn $method(
                        &mut self,
                        request: impl $takes::Sendable<$input>,
                    ) -> Result<Response<$gives::Incoming<$output>>, Status> {
                        $gives::call(&mut self.0, crate::grpc::method_path!($service, $route), request.encode()).await
                    }
                )*
            }

            #[derive(Debug)]
            pub struct $server<T> {
                handlers: Arc<T>,
                limits: Limits,
            }

            impl<T> $server<T> {
                pub fn new(handlers: T) -> Self {
                    Self { handlers: Arc::new(handlers), limits: Limits::default() }
                }

                /// tonic's default is 4 MiB.
                pub fn max_decoding_message_size(mut self, limit: usize) -> Self {
                    self.limits.decoding = Some(limit);
                    self
                }

                pub fn max_encoding_message_size(mut self, limit: usize) -> Self {
                    self.limits.encoding = Some(limit);
                    self
                }
            }

            impl<T> Clone for $server<T> {
                fn clone(&self) -> Self {
                    Self { handlers: self.handlers.clone(), limits: self.limits }
                }
            }

            impl<T> tonic::server::NamedService for $server<T> {
                const NAME: &'static str = concat!("pontoon.", stringify!($service));
            }

            impl<T: $service> tower::Service<http::Request<Body>> for $server<T> {
                type Response = http::Response<Body>;
                type Error = Infallible;
                type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

                fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
                    Poll::Ready(Ok(()))
                }

                fn call(&mut self, request: http::Request<Body>) -> Self::Future {
                    let handlers = self.handlers.clone();
                    match request.uri().path() {
                        $(crate::grpc::method_path!($service, $route) => $takes::serve(self.limits, request, Box::new(|request| {
                            Box::pin(async move { handlers.$method($takes::decode(request)?).await.map($gives::encode) })
                        })),)*
                        _ => server::unimplemented(),
                    }
                }
            }
        )*
    };
}

macro_rules! method_path {
    ($service:ident, $route:literal) => {
        concat!("/pontoon.", stringify!($service), "/", $route)
    };
}

/// The first of one or two types.
macro_rules! first {
    ($first:ty $(, $second:ty)?) => {
        $first
    };
}

pub(crate) use {first, method_path, services};
