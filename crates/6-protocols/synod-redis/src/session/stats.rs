//! Command statistics, derived from encoded replies.

use synod_resp::commands::Spec;
use synod_resp::number;
use synod_resp::stats::CommandStats;
use tokio::time::Instant;

/// The elapsed time is divided equally among the commands of a batch.
pub(super) fn count(
    stats: &mut CommandStats,
    specs: &[&Spec],
    mut replies: &[u8],
    started_at: Instant,
) {
    let micros = started_at.elapsed().as_micros() as u64 / specs.len() as u64;
    for (spec, number) in specs.iter().zip(1..) {
        let calls = stats.of(spec);
        (calls.run, calls.micros) = (calls.run + 1, calls.micros + micros);
        if let [b'-', words @ ..] = replies {
            calls.failed += 1;
            stats.on_error(words);
        }
        if number < specs.len() {
            replies = &replies[reply_length(replies)..];
        }
    }
}

/// The length in bytes of the first reply. The input was encoded by a partition.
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
