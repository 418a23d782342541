//! Command statistics, derived from encoded replies.

use synod_resp::commands::{BLOCKS, Spec};
use synod_resp::number;
use tokio::time::Instant;

use crate::{RedisService, locked};

/// Divides the elapsed time equally among the commands of a batch, and returns that share in microseconds.
pub(super) fn count(
    service: &RedisService,
    specs: &[&Spec],
    mut replies: &[u8],
    started_at: Instant,
) -> u64 {
    let (now, mut stats) = (Instant::now(), locked(&service.stats));
    let micros = (now - started_at).as_micros() as u64 / specs.len() as u64;
    // Every command of a batch waits for the whole batch. A blocking command runs alone.
    let latency = (!specs[0].is(BLOCKS)).then(|| now - started_at);
    service.requests.add(specs.len() as u64, latency);
    stats.update_rates(now, &service.traffic);
    for (spec, number) in specs.iter().zip(1..) {
        stats.histograms.add(spec, micros);
        let calls = stats.commands.of(spec);
        (calls.run, calls.micros) = (calls.run + 1, calls.micros + micros);
        if let [b'-', words @ ..] = replies {
            calls.failed += 1;
            service.requests.add_error();
            stats.commands.on_error(words);
            super::audit::on_error(spec, words);
        }
        if number < specs.len() {
            replies = &replies[reply_length(replies)..];
        }
    }
    micros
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
