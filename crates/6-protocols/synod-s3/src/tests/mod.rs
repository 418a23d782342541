//! Tests of requests as text. Real clients check the signatures, in `crates/synod/tests`.

mod fuzz;
mod requests;
mod web;

use bytes::Bytes;

use crate::*;

/// `head` is a method and a target, and then a `name: value` on each line. `None` if it is not HTTP.
fn parse(head: &str) -> Option<Result<Request>> {
    let mut lines = head.lines();
    let (method, target) = lines.next()?.split_once(' ')?;
    let mut request = hyper::Request::builder().method(method).uri(target);
    for line in lines.take(100).chain(["host: localhost"]) {
        let (name, value) = line.split_once(": ")?;
        request = request.header(name, value);
    }
    let (head, ()) = request.body(()).ok()?.into_parts();
    let hosts = Hosts::new(&["own.test".into(), "s3.own.test".into()], &["http://n.test:1".into()]);
    Some(Request::new(head.method, head.uri, head.headers, &hosts))
}

/// The verified data of a body that arrives in reads of `step` bytes.
fn receive(request: &Request, body: &[u8], step: usize) -> Result<Vec<u8>> {
    let (mut decoder, mut verifier) = (Decoder::new(request)?, Verifier::new(request, None, None)?);
    let mut all = Vec::new();
    for mut input in body.chunks(step).map(Bytes::copy_from_slice) {
        while let Some(piece) = decoder.next(&mut input)? {
            verifier.update(&piece)?;
            if let Piece::Data(data) = piece {
                all.extend_from_slice(&data);
            }
        }
    }
    decoder.finish()?;
    verifier.finish().map(|_| all)
}

const FRAMED_HEAD: &str = "PUT /b/k\nx-amz-content-sha256: STREAMING-UNSIGNED-PAYLOAD-TRAILER\n\
    x-amz-trailer: x-amz-checksum-crc32\nx-amz-decoded-content-length: 9";
const FRAMED_BODY: &str = "4\r\n1234\r\n5\r\n56789\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n";
