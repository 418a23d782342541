//! What a client sends again, told by stand-ins for nodes that always give the same answer.

use std::convert::Infallible;

use axum::http::{HeaderMap, HeaderValue, Response};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use synod::tables::{Reply, TableError, Tables, TxnResult};
use synod_base::Wire;
use tokio::net::TcpListener;

use synod_testkit::load::remote;

async fn answering(result: Result<Reply, TableError>) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, message) = (socket.local_addr().unwrap(), result.to_bytes());
    let data = Bytes::from([&[0, 0, 0, 0, message.len() as u8][..], &message].concat());
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        let body = Full::new(data.clone()).with_trailers(async { Some(Ok(trailers)) });
        async {
            request.collect().await.unwrap();
            Ok::<_, Infallible>(Response::new(body))
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = socket.accept().await {
            let http = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(http.serve_connection(TokioIo::new(stream), service.clone()));
        }
    });
    address.to_string()
}

#[tokio::test]
async fn a_write_goes_to_the_next_node_only_if_it_has_certainly_not_happened() {
    let good = answering(Ok(Reply::Txn(TxnResult::default()))).await;
    let cut_off = answering(Err(TableError::Unavailable("cut off".into()))).await;
    let unsure = answering(Err(TableError::Unknown("lost".into()))).await;
    assert_eq!(remote(&[cut_off.clone(), good.clone()]).put_row("t", 1, "").await, Ok(()));
    let alone = remote(&[cut_off]).put_row("t", 1, "").await;
    assert_eq!(alone, Err(TableError::Unavailable("cut off".into())));
    let endpoints = [unsure, good];
    assert_eq!(remote(&endpoints).get_row("t", 1).await, Ok(None));
    let client = remote(&endpoints);
    assert_eq!(client.put_row("t", 1, "").await, Err(TableError::Unknown("lost".into())));
    assert_eq!(client.put_row("t", 1, "").await, Ok(()), "the next one begins elsewhere");
}
