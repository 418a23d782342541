//! Fuzzes the parser of responses. A wrong end of a response would give its rest to another client.

use http_body::Frame;
use hyper::HeaderMap;
use hyper::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use synod_fuzz::{Target, split};

use super::response::ResponseParser;
use crate::upstream::UpstreamError;

#[test]
fn fuzz() {
    let seeds = [
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: keep-alive\r\nEmpty:\r\n\r\nab",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;x=y\r\na\r\nA\r\n0123456789\r\n0\r\n\r\n",
        "HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nA: b\r\n\r\n",
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n",
        "HTTP/1.1 101 Switching\r\nUpgrade: websocket\r\n\r\nab",
        "HTTP/1.1 304 Same\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\n",
        "HTTP/1.0 500 Error\nConnection: a, close\n\nab",
    ];
    let words = "\r\n|\n|\r| |\t|:|;|,|+|204|304|103|ffffffffffffffff|0\r\n\r\n|\r\nContent-Length: 1|\
                 \r\nTransfer-Encoding: chunked|\r\nConnection: close|gzip";
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds: seeds.map(Vec::from).into(),
        dictionary: words.split('|').map(str::as_bytes).collect(),
        // The limit on headers is checked between reads, so above it the reads matter.
        max_input_bytes: 60_000,
        quick_count: 8000,
    };
    target.run(&|input| [check(input, false), check(input, true)].concat());
}

#[derive(PartialEq, Debug)]
struct Received {
    status: u16,
    headers: HeaderMap,
    body: Vec<u8>,
    trailers: Option<HeaderMap>,
    unread_bytes: usize,
    allows_reuse: bool,
}

fn check(input: &[u8], is_head: bool) -> String {
    let whole = receive(&[input], is_head);
    assert_eq!(receive(&split(input), is_head).as_ref().ok(), whole.as_ref().ok());
    let Received { status, headers, body, trailers, allows_reuse, .. } = match whole {
        Ok(received) => received,
        Err(error) => return error.to_string(),
    };
    let is_chunked = headers.contains_key(TRANSFER_ENCODING);
    match status {
        101 => assert!(!allows_reuse),
        _ if is_head || matches!(status, 204 | 304) => assert!(body.is_empty()),
        _ => {
            for length in headers.get_all(CONTENT_LENGTH) {
                assert_eq!(length.to_str().unwrap().parse(), Ok(body.len()));
                assert!(!is_chunked);
            }
        }
    }
    if allows_reuse {
        assert!(receive(&[&input[..input.len() - 1]], is_head).is_err());
        let longer = receive(&[&[input, b"H"].concat()], is_head).unwrap();
        assert_eq!((longer.unread_bytes, longer.allows_reuse), (1, false));
    }
    let sizes = [headers.len(), body.len(), trailers.map_or(0, |fields| fields.len())];
    format!("{} {is_chunked} {allows_reuse} {:?}", status / 100, sizes.map(usize::checked_ilog2))
}

/// The connection closes after these reads.
fn receive(reads: &[&[u8]], is_head: bool) -> Result<Received, UpstreamError> {
    let (mut parser, mut reads) = (ResponseParser::default(), reads.iter().copied());
    let head = loop {
        parser.on_input(reads.next().unwrap_or_default())?;
        if let Some(response) = parser.head(is_head)? {
            break response.into_parts().0;
        }
    };
    let (mut body, mut trailers) = (Vec::new(), None);
    loop {
        match parser.frame()?.map(Frame::into_data) {
            Some(Ok(data)) => body.extend_from_slice(&data),
            Some(Err(frame)) => trailers = frame.into_trailers().ok(),
            None if parser.has_ended() => break,
            None => parser.on_input(reads.next().unwrap_or_default())?,
        }
    }
    // The pool discards a connection on which further bytes arrive.
    let later_bytes: usize = reads.map(<[u8]>::len).sum();
    let allows_reuse = parser.allows_reuse() && later_bytes == 0;
    let (status, unread_bytes) = (head.status.as_u16(), parser.take_input().len() + later_bytes);
    Ok(Received { status, headers: head.headers, body, trailers, unread_bytes, allows_reuse })
}
