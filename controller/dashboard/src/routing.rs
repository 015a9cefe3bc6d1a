//! Like axum's `get` and `post`, but without the type of the handler, for which axum would compile its routing each time.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter};
use futures_util::future::BoxFuture;

type Answering = BoxFuture<'static, Response>;

/// The handlers of one path.
#[derive(Clone, Default)]
pub(crate) struct Methods(MethodRouter);

pub(crate) fn get<T>(handler: impl Handler<T, (), Future = Answering>) -> Methods {
    Methods::default().on(MethodFilter::GET, erase(handler))
}

pub(crate) fn post<T>(handler: impl Handler<T, (), Future = Answering>) -> Methods {
    Methods::default().post(handler)
}

impl Methods {
    pub(crate) fn post<T>(self, handler: impl Handler<T, (), Future = Answering>) -> Self {
        self.on(MethodFilter::POST, erase(handler))
    }

    fn on(self, method: MethodFilter, handler: Erased) -> Self {
        Self(self.0.on(method, move |request: Request| handler(request)))
    }
}

impl From<Methods> for MethodRouter {
    fn from(methods: Methods) -> Self {
        methods.0
    }
}

type Erased = Arc<dyn Fn(Request) -> Answering + Send + Sync>;

fn erase<T>(handler: impl Handler<T, (), Future = Answering>) -> Erased {
    Arc::new(move |request| handler.clone().call(request, ()))
}
