//! Fuzzes the parsers of requests and replies.

use bytes::{Bytes, BytesMut};
use synod_fuzz::{Target, split};

use crate::{Parser, Protocol, ProtocolError, Reply, encode_request};

#[test]
fn fuzz() {
    let seeds = [
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$10\r\n0123456789\r\n*1\r\n$4\r\nPING\r\n",
        "*0\r\n*-1\r\n\r\n*2\r\n$1\r\na\r\n$0\r\n\r\n",
        &format!("*11\r\n{}", "$1\r\na\r\n".repeat(11)),
        "set \"\\x41\\n\" 'c\\''\nping\r\n",
        "GET / HTTP/1.1\r\n",
        "%2\r\n+OK\r\n~2\r\n_\r\n,1.5e3\r\n:-7\r\n>2\r\n#t\r\n(123\r\n",
        "*4\r\n=5\r\ntxt:x\r\n-ERR no\r\n$-1\r\n*1\r\n*1\r\n*-1\r\n",
        ",0.1\r\n",
    ];
    let words = "\r\n|\n|*|$|*1\r\n|%1\r\n|$0\r\n\r\n|$536870912\r\n|16385|99999|\"|'|\\|\\x| |inf|nan|e308|e-320";
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds: seeds.map(Vec::from).into(),
        dictionary: words.split('|').map(str::as_bytes).collect(),
        max_input_bytes: 100_000,
        quick_count: 8000,
    };
    target.run(&|input| {
        [check_requests(input, false), check_requests(input, true), check_reply(input)].concat()
    });
}

fn check_requests(input: &[u8], is_unauthenticated: bool) -> String {
    let whole = parse(&[input], is_unauthenticated);
    assert_eq!(parse(&split(input), is_unauthenticated), whole);
    let ((commands, error), mut encoded) = (whole, Vec::new());
    assert!(commands.iter().all(|words| !words.is_empty()));
    commands.iter().for_each(|words| encode_request(words, &mut encoded));
    let outcome = format!("{} {:.27}", commands.len().min(4), format!("{error:?}"));
    assert_eq!(parse(&[&encoded], false), (commands, None));
    outcome
}

fn parse(reads: &[&[u8]], is_unauthenticated: bool) -> (Vec<Vec<Bytes>>, Option<ProtocolError>) {
    let (mut parser, mut buffer, mut commands) = (Parser::default(), BytesMut::new(), Vec::new());
    for read in reads {
        buffer.extend_from_slice(read);
        while let Some(next) = parser.next(&mut buffer, is_unauthenticated).transpose() {
            match next {
                Ok(words) => commands.push(words),
                Err(error) => return (commands, Some(error)),
            }
        }
    }
    (commands, None)
}

fn check_reply(input: &[u8]) -> String {
    let (reply, length) = match Reply::decode(input) {
        Ok(Some(decoded)) => decoded,
        other => return format!("{other:?}"),
    };
    for cut in [length / 2, length - 1] {
        assert_eq!(Reply::decode(&input[..cut]), Ok(None));
    }
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        // The encodings are compared, because several replies share one.
        let (mut first, mut second) = (Vec::new(), Vec::new());
        reply.encode(protocol, &mut first);
        Reply::decode(&first).unwrap().unwrap().0.encode(protocol, &mut second);
        assert_eq!(first, second);
    }
    format!("{} {}", input[0], length.ilog2())
}
