//! Fuzzes the rewriter. An input is tried as the frames of a connection, and as the fields of one request.

use futures_util::FutureExt;
use synod_fuzz::{Target, split};

use super::*;

#[test]
fn fuzz() {
    let mut seeds = Vec::new();
    let names: [&[u8]; 4] =
        [NAMED, b"\x01", b"\x00\x0a:authority", b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f"];
    let values: [&[u8]; 5] = [PACKED, PACKED_V6, b"\x03a:1", b"\x02//", b"\x00"];
    for field in names.iter().flat_map(|name| values.map(|value| [*name, value].concat())) {
        let block = block(&field);
        let padded = [&b"\x02\0\0\0\0\x10"[..], &block, b"\0\0"].concat();
        seeds.push(
            [frame(1, END_HEADERS | PADDED | PRIORITY, 1, &padded), frame(0, 1, 1, b"ab")].concat(),
        );
        seeds.push([in_two_frames(&block, 4), request(3, &block)].concat());
        seeds.push(block);
    }
    let others: [&[u8]; 5] =
        [b"\x81", b"\x20", b"\x3f\xe1\x1f", b"\x81\xff", b"\0\0\x01\x09\0\0\0\0\x01\x83"];
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds,
        dictionary: [&names[..], &values[..], &others[..]].concat(),
        // A longer frame is not held, so it is rewritten only if it arrives at once.
        max_input_bytes: 16 * 1024,
        quick_count: 8000,
    };
    target.run(&|input| {
        let wrapped = [in_two_frames(input, input.len() / 3), frame(6, 0, 0, &[7; 8])].concat();
        format!("{:?}", [check(input), check(&wrapped)])
    });
}

fn in_two_frames(block: &[u8], cut: usize) -> Vec<u8> {
    [frame(1, END_STREAM, 1, &block[..cut]), frame(9, END_HEADERS, 1, &block[cut..])].concat()
}

/// Returns the numbers of bytes removed and of other frames.
fn check(frames: &[u8]) -> (usize, usize) {
    let read_bytes = split(frames).first().map_or(1, |piece| piece.len());
    let rewritten = rewrite(frames, usize::MAX);
    assert_eq!(rewrite(frames, read_bytes), rewritten, "the reads change the result");
    assert!(rewritten.len() <= frames.len());
    let others = without_headers(frames);
    assert_eq!(without_headers(&rewritten), others, "another frame has changed");
    ((frames.len() - rewritten.len()).min(64), others.len().min(4))
}

fn rewrite(frames: &[u8], size: usize) -> Vec<u8> {
    let (bytes, mut passed) = ([PREFACE, frames].concat(), Vec::with_capacity(frames.len() + 64));
    let mut stream =
        AuthorityRewriter::new(Pieces { rest: &bytes, size, ends: true }, Arc::default());
    stream.read_to_end(&mut passed).now_or_never().unwrap().unwrap();
    passed.strip_prefix(PREFACE).unwrap().to_vec()
}

/// The complete frames other than `HEADERS` and `CONTINUATION`.
fn without_headers(mut bytes: &[u8]) -> Vec<&[u8]> {
    let frames = std::iter::from_fn(|| {
        let [a, b, c] = *bytes.first_chunk::<3>()?;
        bytes.split_off(..9 + u32::from_be_bytes([0, a, b, c]) as usize)
    });
    frames.filter(|frame| !matches!(frame[3], 1 | 9)).collect()
}
