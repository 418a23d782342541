//! The fast and slow paths give identical responses.

use bytes::Bytes;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use prost::Message;
use synod_base::limits::MAX_REQUEST_BYTES;
use synod_proto::etcdserverpb as pb;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use super::{TestNode, run, start};
use crate::etcd::service::{FastCall, FastPath, MAX_DECODED_BYTES, routes};

fn framed(message: &impl Message) -> Vec<u8> {
    let length = (message.encoded_len() as u32).to_be_bytes();
    [&[0][..], &length[..], &message.encode_to_vec()[..]].concat()
}

fn request(method: &str, chunks: &[Vec<u8>]) -> http::Request<Body> {
    let frames: Vec<Result<_, Status>> =
        chunks.iter().map(|chunk| Ok(Frame::data(Bytes::from(chunk.clone())))).collect();
    http::Request::post(format!("/etcdserverpb.KV/{method}"))
        .header("content-type", "application/grpc")
        .body(Body::new(StreamBody::new(futures_util::stream::iter(frames))))
        .unwrap()
}

async fn whole(answer: http::Response<Body>) -> (http::HeaderMap, Option<http::HeaderMap>, Bytes) {
    let (mut head, body) = answer.into_parts();
    // Only the router declares that an error has an empty body, which gRPC ignores.
    head.headers.remove("content-length");
    let body = body.collect().await.unwrap();
    (head.headers, body.trailers().cloned(), body.to_bytes())
}

#[test]
fn good_and_bad_requests_are_answered_as_by_the_routes_however_they_are_cut() {
    let put = |bytes: usize| {
        let value = vec![7u8; bytes].into();
        framed(&pb::PutRequest { key: "k".into(), value, ..Default::default() })
    };
    let calls = [
        ("Put", put(10)),
        ("Put", put(MAX_DECODED_BYTES)),
        ("Put", framed(&pb::PutRequest::default())),
        ("Put", vec![0, 0, 0, 0, 1, 0xff]),
        ("Put", vec![1, 0, 0, 0, 0]),
        ("Range", framed(&pb::RangeRequest { key: "k".into(), ..Default::default() })),
        ("Txn", framed(&pb::TxnRequest::default())),
    ];
    run(async {
        let short = FastPath::new(&start(TestNode::default()), MAX_REQUEST_BYTES);
        let mut long = routes(&start(TestNode::default()));
        for (number, (method, body)) in calls.into_iter().enumerate() {
            let (front, back) = body.split_at(body.len() - 1);
            let cuts = [
                vec![body.clone()],
                vec![body.clone(), vec![]],
                vec![body.clone(), body.clone()],
                vec![body.clone(), vec![9; 5]],
                vec![front.to_vec(), back.to_vec()],
                vec![front.to_vec()],
                vec![],
            ];
            for (cut, chunks) in cuts.iter().enumerate() {
                let asked = request(method, chunks);
                let answer = short.answer(FastCall::of(&asked).unwrap(), asked).await;
                let expected = long.call(request(method, chunks)).await.unwrap();
                assert_eq!(whole(answer).await, whole(expected).await, "call {number}, cut {cut}");
            }
        }
    });
}
