//! Counting replies that come as bytes.

use synod_resp::commands::Spec;
use synod_resp::number;
use synod_resp::tally::Tally;
use tokio::time::Instant;

/// Commands that were sent together share their time.
pub(super) fn count(tally: &mut Tally, specs: &[&Spec], mut replies: &[u8], began: Instant) {
    let micros = began.elapsed().as_micros() as u64 / specs.len() as u64;
    for (spec, number) in specs.iter().zip(1..) {
        let calls = tally.of(spec);
        (calls.run, calls.micros) = (calls.run + 1, calls.micros + micros);
        if let [b'-', words @ ..] = replies {
            calls.failed += 1;
            tally.on_error(words);
        }
        if number < specs.len() {
            replies = &replies[reply_length(replies)..];
        }
    }
}

/// Of the first of these replies, which a partition has encoded.
pub(super) fn reply_length(replies: &[u8]) -> usize {
    let (mut at, mut missing) = (0, 1);
    while missing > 0
        && let Some([mark, rest @ ..]) = replies.get(at..)
    {
        let line = rest.split(|byte| *byte == b'\r').next().unwrap_or_default();
        (at, missing) = (at + line.len() + 3, missing - 1);
        match (mark, number::int(line)) {
            (b'$' | b'=', Some(length @ 0..)) => at += length as usize + 2,
            (b'*' | b'~' | b'>', Some(count @ 0..)) => missing += count,
            (b'%', Some(count)) => missing += 2 * count,
            _ => {}
        }
    }
    at.min(replies.len())
}
