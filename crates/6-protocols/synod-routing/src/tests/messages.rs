//! Request framing, WebSocket frames, and client addresses.

use hyper::{HeaderMap, Request};

use crate::framing::FramingScanner;
use crate::headers::{Peer, key_of, sanitize_trailers};
use crate::network::Network;
use crate::route::RequestKey;
use crate::websocket::FrameTracker;

#[test]
fn request_boundaries_do_not_depend_on_how_the_bytes_arrive() {
    let ambiguous = "POST / HTTP/1.1\r\nContent-Length: 1\r\nTRANSFER-ENCODING: chunked\r\n\r\n";
    let (length, long) = (ambiguous.len(), "x".repeat(300));
    let valid = format!(
        "\r\nGET /{long} HTTP/1.1\nX: {long}\n\n\
         PUT / HTTP/1.1\r\ncontent-length: {length}\r\n\r\n{ambiguous}\
         PUT / HTTP/1.1\r\nTransfer-Encoding: Chunked\r\n\r\n{length:x};{long}\r\n{ambiguous}\r\n0\r\nA: b\r\n\r\n"
    );
    for size in 1..=valid.len() {
        let mut scanner = FramingScanner::default();
        let mut scan = |text: &str| {
            text.as_bytes()
                .chunks(size)
                .for_each(|bytes| assert!(scanner.on_bytes(bytes).is_empty()));
            (scanner.valid_heads(), scanner.is_between_requests())
        };
        assert_eq!(
            [scan(&valid), scan(ambiguous), scan(&valid)],
            [(3, true), (3, false), (3, false)]
        );
    }
}

#[test]
fn websocket_frames_of_each_length_form_end_at_their_last_byte() {
    let headers: [(&[u8], usize); 4] = [
        (&[0x89, 0], 0),
        (&[0x81, 0x83], 7),
        (&[2, 126, 1, 0], 256),
        (&[2, 127, 0, 0, 0, 0, 0, 1, 0, 0], 65_536),
    ];
    let mut tracker = FrameTracker::default();
    for (header, rest) in headers {
        let frame = [header, &vec![126; rest]].concat();
        for (at, byte) in frame.iter().enumerate() {
            tracker.on_bytes(&[*byte]);
            assert_eq!(tracker.is_between_frames(), at + 1 == frame.len());
        }
        tracker.on_bytes(&frame.repeat(2));
        assert!(tracker.is_between_frames());
    }
}

#[test]
fn the_client_is_the_nearest_address_that_is_not_trusted() {
    let trusted = ["10.0.0.0/8", "::1"].map(|network| network.parse().unwrap());
    let mut headers = HeaderMap::new();
    headers.insert(
        "x-forwarded-for",
        "192.0.2.1, 192.0.2.2:4000, [::1], [::1]:80, 10.1.1.1".parse().unwrap(),
    );
    let client = |peer: &str| {
        Peer::new(peer.parse().unwrap(), false, &trusted).client_address(&headers, &trusted)
    };
    assert_eq!(
        ["::ffff:10.0.0.1", "::1", "192.0.2.3"].map(client),
        ["192.0.2.2", "192.0.2.2", "192.0.2.3"]
    );
    assert!("10.0.0.0/33".parse::<Network>().is_err());
}

#[test]
fn all_spellings_of_a_path_have_one_key() {
    for path in ["/a/b", "//a/%62", "/a;1/b;2?3"] {
        let request = Request::get(path).body(()).unwrap().into_parts().0;
        assert_eq!(key_of(&RequestKey::Path, &request, &"::1".parse().unwrap()).unwrap(), b"/a/b");
    }
}

#[test]
fn all_spellings_of_a_headers_name_have_one_key() {
    let key = RequestKey::Header("x-api-key".parse().unwrap());
    for name in ["X-Api-Key", "X_Api_Key", "X.Api.Key"] {
        let request = Request::get("/").header(name, "k").body(()).unwrap().into_parts().0;
        assert_eq!(key_of(&key, &request, &"::1".parse().unwrap()).unwrap(), b"k");
    }
}

#[test]
fn trailers_cannot_change_the_method_or_the_client_in_any_spelling() {
    let mut trailers = HeaderMap::new();
    for name in ["x-http-method", "x.method.override", "x~forwarded~for", "x_real.ip", "x-sum"] {
        trailers.insert(name, "1".parse().unwrap());
    }
    sanitize_trailers(&mut trailers);
    assert_eq!(Vec::from_iter(trailers.keys()), ["x-sum"]);
}
