//! What the `h2` crate reads of requests as clients write them, cut wherever a read may end.

mod fuzz;

use std::task::Waker;

use tokio::io::AsyncReadExt;

use super::*;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// `:authority` by its index, to be remembered.
const NAMED: &[u8] = b"\x41";
/// `http://127.0.0.1:2379` as a Huffman string, as etcd's client sends it.
const PACKED: &[u8] = b"\x8f\x9d\x29\xae\xe3\x0c\x04\x4e\xae\x05\xc0\xb8\x6e\x09\x97\x5f";
/// The same with a slash behind it.
const PACKED_SLASH: &[u8] = b"\x90\x9d\x29\xae\xe3\x0c\x04\x4e\xae\x05\xc0\xb8\x6e\x09\x97\x5f\x63";
/// `https://[::1]:2379`
const PACKED_V6: &[u8] = b"\x90\x9d\x29\xad\x17\x18\x63\xff\x77\x2e\x07\xff\x97\x04\xcb\xaf\xff";

const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = (payload.len() as u32).to_be_bytes()[1..].to_vec();
    frame.extend([kind, flags, 0, 0, 0, stream]);
    frame.extend(payload);
    frame
}

fn plain(value: &str) -> Vec<u8> {
    let mut string = vec![u8::try_from(value.len()).unwrap()];
    string.extend(value.as_bytes());
    string
}

/// `POST`, `http` and `/`, with this field between them, then `te: trailers`.
fn block(authority: &[u8]) -> Vec<u8> {
    [&b"\x83\x86"[..], authority, b"\x84\x40\x02te\x08trailers"].concat()
}

fn request(stream: u8, block: &[u8]) -> Vec<u8> {
    frame(1, END_STREAM | END_HEADERS, stream, block)
}

/// What a client sends, so many bytes a read; what it is sent goes nowhere.
struct Pieces<'a> {
    rest: &'a [u8],
    size: usize,
    /// Whether it then ends its side.
    ends: bool,
}

impl AsyncRead for Pieces<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.rest.is_empty() && !self.ends {
            return Poll::Pending;
        }
        let (piece, rest) = self.rest.split_at(self.size.min(self.rest.len()).min(buf.remaining()));
        buf.put_slice(piece);
        self.rest = rest;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Pieces<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// The authorities of the requests in these frames.
async fn authorities(frames: &[u8], size: usize) -> Vec<String> {
    let bytes = [PREFACE, &frame(4, 0, 0, b""), frames].concat();
    let stream = AuthorityRewriter::new(Pieces { rest: &bytes, size, ends: false }, Arc::default());
    let mut connection = h2::server::handshake(stream).await.unwrap();
    let mut found = Vec::new();
    // Reads never wait: when there is no request, there will be none.
    let mut next = || connection.poll_accept(&mut Context::from_waker(Waker::noop()));
    while let Poll::Ready(Some(Ok((request, _)))) = next() {
        found.push(request.uri().authority().map(ToString::to_string).unwrap_or_default());
    }
    found
}

async fn expect(frames: &[u8], expected: &[&str]) {
    for size in (1..=40).chain([1024, 1 << 20]) {
        let found = authorities(frames, size).await;
        assert_eq!(found, expected, "read by {size} bytes: {frames:02x?}");
    }
}

#[tokio::test(flavor = "current_thread")]
async fn only_an_invalid_authority_is_replaced_however_it_is_encoded() {
    let http = plain("http://127.0.0.1:2379");
    let name = b"\x00\x0a:authority";
    let packed_name = b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f";
    // `www.example.com`, from RFC 7541, C.4.1.
    let packed_host = b"\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
    let long = [&b"\x7f\x81\x4e"[..], &[b'#'; 10_112]].concat();
    for (field, value, expected) in [
        (NAMED, PACKED, "-"),
        (NAMED, PACKED_SLASH, "-"),
        (NAMED, PACKED_V6, "-"),
        (NAMED, &plain("#initially=[127.0.0.1:2379;127.0.0.1:2389]"), "-"),
        (NAMED, &plain("a:1,b:2"), "-"),
        (NAMED, &plain("/run/etcd.sock"), "-"),
        (NAMED, &plain("%"), "-"),
        (NAMED, b"\x02\xff\xfe", "-"),
        // `{`, whose code has 15 bits.
        (NAMED, b"\x82\xff\xfd", "-"),
        (NAMED, &long, "-"),
        (b"\x01", &http, "-"),
        (b"\x11", &plain("https://example.org"), "-"),
        (name, &http, "-"),
        (packed_name, PACKED, "-"),
        (b"\x81", b"", ""),
        (b"\x01", b"\x00", ""),
        (name, b"\x80", ""),
        (NAMED, packed_host, "www.example.com"),
        (NAMED, &plain("127.0.0.1:2379"), "127.0.0.1:2379"),
        (NAMED, &plain("[::1]:2379"), "[::1]:2379"),
        (NAMED, &plain("http:80"), "http:80"),
    ] {
        let block = block(&[field, value].concat());
        expect(&request(1, &block), &[expected]).await;
        // The table's size may be told first.
        let resized = [&b"\x20\x3f\xe1\x1f"[..], &block].concat();
        expect(&request(1, &resized), &[expected]).await;
    }
}

#[tokio::test(flavor = "current_thread")]
async fn what_was_rewritten_once_is_right_when_it_is_sent_by_its_index() {
    let first = block(&[NAMED, PACKED].concat());
    // `te: trailers` is the newest field now, the authority the one before it.
    let second = b"\x83\x86\xbf\x84\xbe";
    let frames = [request(1, &first), frame(6, 0, 0, &[7; 8]), request(3, second)].concat();
    expect(&frames, &["-"; 2]).await;
}

#[tokio::test(flavor = "current_thread")]
async fn an_empty_authority_keeps_its_slot_in_the_dynamic_table() {
    // A path that is added to the table, then the authority, as gRPC orders them.
    let first = b"\x83\x86\x44\x02/a\x41\x00";
    let second = b"\x83\x86\xbf\xbe";
    expect(&[request(1, first), request(3, second)].concat(), &[""; 2]).await;
}

#[tokio::test(flavor = "current_thread")]
async fn every_valid_authority_that_h2_encodes_arrives_unchanged() {
    let hosts = (b'!'..=b'~').map(|character| format!("a{}b:1", char::from(character)));
    let hosts = hosts.filter(|host| host.parse::<axum::http::uri::Authority>().is_ok());
    let hosts: Vec<String> = hosts.chain(["[::1]:2379".to_owned()]).collect();
    let (near, far) = tokio::io::duplex(1 << 16);
    let (mut sender, connection) = h2::client::handshake(near).await.unwrap();
    tokio::spawn(connection);
    let mut server =
        h2::server::handshake(AuthorityRewriter::new(far, Arc::default())).await.unwrap();
    for host in hosts {
        let request = axum::http::Request::get(format!("http://{host}/")).body(()).unwrap();
        sender = sender.ready().await.unwrap();
        let (response, _) = sender.send_request(request, true).unwrap();
        let (received, mut respond) = server.accept().await.unwrap().unwrap();
        assert_eq!(received.uri().authority().unwrap().as_str(), host);
        respond.send_response(axum::http::Response::new(()), true).unwrap();
        tokio::select! {
            response = response => assert!(response.is_ok()),
            _ = server.accept() => panic!("nothing else was sent"),
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn padding_priority_and_blocks_in_several_frames_change_nothing() {
    let block = block(&[NAMED, PACKED].concat());
    let next = request(3, &block);
    let padded = [&b"\x03\0\0\0\0\x10"[..], &block, b"\0\0\0"].concat();
    let flags = END_STREAM | END_HEADERS | PADDED | PRIORITY;
    expect(&[frame(1, flags, 1, &padded), next.clone()].concat(), &["-"; 2]).await;
    for cut in 0..block.len() {
        let (head, tail) = block.split_at(cut);
        let (middle, tail) = tail.split_at(1);
        let frames = [
            frame(1, END_STREAM, 1, head),
            frame(9, 0, 1, middle),
            frame(9, END_HEADERS, 1, tail),
            next.clone(),
        ];
        expect(&frames.concat(), &["-"; 2]).await;
    }
}

#[tokio::test(flavor = "current_thread")]
async fn what_is_no_http2_or_makes_no_sense_passes_as_it_came() {
    let endless = [&b"\x41\x7f\xff\xff\xff\xff"[..], &[0xff; 20]].concat();
    let mut long = b"\x04\x7f\xff\x7f".to_vec();
    long.extend([b'a'; 16_000]);
    for bytes in [
        b"GET / HTTP/1.1\r\nhost: http://a\r\n\r\n".to_vec(),
        b"PRI * HTTP/1".to_vec(),
        [PREFACE, &request(1, &block(&endless))].concat(),
        [PREFACE, &request(1, &long)].concat(),
        [PREFACE, &frame(1, 0, 1, b"\x83"), &frame(9, 0, 1, b""), &frame(9, 4, 3, PACKED)].concat(),
        [PREFACE, &request(1, &block(PACKED))[..20]].concat(),
    ] {
        for size in [1, 7, 30, 4096, 1 << 20] {
            let mut stream =
                AuthorityRewriter::new(Pieces { rest: &bytes, size, ends: true }, Arc::default());
            let mut passed = Vec::new();
            stream.read_to_end(&mut passed).await.unwrap();
            assert_eq!(passed, bytes);
            assert!(stream.held.capacity() <= 40 * 1024);
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_client_has_greeted_when_its_preface_has_come_with_its_settings() {
    let greeting = [PREFACE, &frame(4, 0, 0, &[0, 3, 0, 0, 0, 9])].concat();
    let all_but_one = greeting.len() - 1;
    for (bytes, expected) in [
        (&greeting[..], true),
        (&greeting[..all_but_one], false),
        (PREFACE, false),
        (b"GET / HTTP/1.1\r\nhost: somewhere\r\n\r\n", false),
    ] {
        for size in [1, 5, 1 << 20] {
            let preface_seen = Arc::new(AtomicBool::new(false));
            let mut stream = AuthorityRewriter::new(
                Pieces { rest: bytes, size, ends: true },
                preface_seen.clone(),
            );
            stream.read_to_end(&mut Vec::new()).await.unwrap();
            assert_eq!(preface_seen.load(Ordering::Relaxed), expected);
        }
    }
}

#[test]
fn a_run_of_table_size_updates_is_not_held_and_scanned_again() {
    let mut bytes = [PREFACE, &frame(1, 0, 1, &[0x20; 9])].concat();
    assert_eq!(Frames::default().pass(&mut bytes).ready, bytes.len());
}
