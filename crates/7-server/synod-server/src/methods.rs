//! Like axum's `get`, `post` and so on, but quicker to compile. Combine them with `merge`.
//!
//! axum wraps a handler in several generic services, and for each the compiler proves again that the whole
//! nested future is `Send`. These functions hide the handler's type first.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{self, MethodRouter};
use futures_util::future::BoxFuture;

type Answer = BoxFuture<'static, Response>;

#[derive(Clone)]
struct BoxedHandler<S>(Arc<dyn Fn(Request, S) -> Answer + Send + Sync>);

impl<S: Clone + 'static> Handler<(), S> for BoxedHandler<S> {
    type Future = Answer;

    fn call(self, request: Request, state: S) -> Answer {
        (self.0)(request, state)
    }
}

macro_rules! methods {
    ($($method:ident),*) => {$(
        pub(crate) fn $method<T, S: Clone + Send + Sync + 'static>(
            handler: impl Handler<T, S, Future = Answer>,
        ) -> MethodRouter<S> {
            let call = move |request, state| handler.clone().call(request, state);
            routing::$method(BoxedHandler(Arc::new(call)))
        }
    )*};
}

methods!(any, delete, get, patch, post, put);
