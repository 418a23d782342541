//! Spells the header `ETag` as S3 does. Some clients find no other spelling, and htslib 1.16 then drops its
//! upload without an error.
//!
//! hyper writes names in lower case, unless a response has the extension in which its parser has recorded the
//! spellings of a message. Only the parser can create that extension, so it is given one request.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::header::ETAG;
use axum::http::{Extensions, Request};
use axum::response::Response;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{join, sink};
use tokio::sync::OnceCell;

/// It has no effect in HTTP/2, which has only lower case.
pub(crate) async fn spell_etag(response: &mut Response) {
    static SPELLINGS: OnceCell<Extensions> = OnceCell::const_new();
    if response.headers().contains_key(ETAG) {
        let spellings = SPELLINGS.get_or_init(|| Box::pin(parse_sample())).await;
        response.extensions_mut().extend(spellings.clone());
    }
}

async fn parse_sample() -> Extensions {
    let (sender, receiver) = std::sync::mpsc::channel();
    let service = service_fn(move |request: Request<_>| {
        sender.send(request.into_parts().0.extensions).expect("the receiver is in scope");
        std::future::ready(Ok::<_, Infallible>(Response::new(Body::empty())))
    });
    let stream = TokioIo::new(join(SAMPLE, sink()));
    let served = Builder::new()
        .preserve_header_case(true)
        .half_close(true)
        .serve_connection(stream, service);
    served.await.expect("the sample is a valid request");
    receiver.try_recv().expect("the sample has been served")
}

const SAMPLE: &[u8] = b"GET / HTTP/1.1\r\nETag: 0\r\nconnection: close\r\n\r\n";
