//! What `SLOWLOG`, `LATENCY` and `INFO` report about the durations of this node's commands. A duration is
//! what the client waits, so it includes forwarding and replication.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::commands::{self, Spec};

use crate::client::Client;

/// For each `Spec::id`, how many calls took up to 1, 2, 4 and so on microseconds.
#[derive(Default)]
pub(crate) struct Histograms(Vec<Option<Box<[u64; BUCKETS]>>>);

/// The newest entry is first.
#[derive(Default)]
pub(crate) struct SlowLog {
    pub entries: VecDeque<Reply>,
    next_id: u64,
}

/// The event `command` of the latency monitor.
#[derive(Default)]
pub(crate) struct Spikes {
    /// Unix seconds, each with its longest duration in milliseconds.
    pub history: VecDeque<(u64, u64)>,
    pub max_ms: u64,
}

impl Histograms {
    pub fn add(&mut self, spec: &Spec, micros: u64) {
        if self.0.len() <= spec.id {
            self.0.resize(spec.id + 1, None);
        }
        let bucket = (micros.next_power_of_two().ilog2() as usize).min(BUCKETS - 1);
        self.0[spec.id].get_or_insert_default()[bucket] += 1;
    }

    /// For each command that has run, the upper bounds in microseconds with their cumulative counts.
    pub fn cumulative(&self) -> impl Iterator<Item = (&'static str, Vec<(u64, u64)>)> {
        commands::all().iter().zip(&self.0).filter_map(|(spec, counts)| {
            let used = counts.as_ref()?.iter().zip(0..).filter(|(count, _)| **count > 0);
            let sums = used.scan(0, |sum, (count, bucket)| {
                *sum += count;
                Some((1 << bucket, *sum))
            });
            Some((spec.name, sums.collect()))
        })
    }

    /// The section `Latencystats`. A percentile is the upper bound of its bucket.
    pub fn percentile_lines(&self) -> String {
        let line = |(name, buckets): (&str, Vec<(u64, u64)>)| {
            let total = buckets.last().map_or(0, |last| last.1);
            let at = |share: u64| {
                buckets.iter().find(|own| own.1 * 1000 >= total * share).map_or(0, |own| own.0)
            };
            format!(
                "latency_percentiles_usec_{name}:p50={},p99={},p99.9={}\n",
                at(500),
                at(990),
                at(999)
            )
        };
        self.cumulative().map(line).collect()
    }
}

impl SlowLog {
    pub fn add(&mut self, unix_seconds: u64, micros: u64, words: Vec<Bytes>, client: &Client) {
        let mut entry = Vec::from([self.next_id, unix_seconds, micros].map(Reply::from));
        let (address, name) = (client.addrs.remote.clone(), client.state().name.clone());
        entry.extend([Reply::array(words), address.into(), name.into()]);
        self.entries.push_front(Reply::Array(entry));
        self.next_id += 1;
    }
}

/// A copy of a command for the slow log, shortened as Redis does and without passwords.
pub(crate) fn abbreviate(spec: &Spec, words: &[Bytes]) -> Vec<Bytes> {
    // Locks and queues have permissions of their own, which a reader of the log may lack.
    if spec.may_have_password() || spec.name.starts_with("synod.") {
        return vec![Bytes::copy_from_slice(&words[0]), "(redacted)".into()];
    }
    let shorten = |word: &Bytes| match word.len().saturating_sub(MAX_WORD_BYTES) {
        0 => Bytes::copy_from_slice(word),
        more => {
            [&word[..MAX_WORD_BYTES], format!("... ({more} more bytes)").as_bytes()].concat().into()
        }
    };
    let mut some = Vec::from_iter(words.iter().take(MAX_WORDS).map(shorten));
    if words.len() > MAX_WORDS {
        some[MAX_WORDS - 1] =
            format!("... ({} more arguments)", words.len() + 1 - MAX_WORDS).into();
    }
    some
}

impl Spikes {
    pub fn add(&mut self, unix_seconds: u64, millis: u64) {
        self.max_ms = self.max_ms.max(millis);
        match self.history.back_mut() {
            Some(last) if last.0 == unix_seconds => last.1 = last.1.max(millis),
            _ => self.history.push_back((unix_seconds, millis)),
        }
        self.history.drain(..self.history.len().saturating_sub(MAX_SPIKES));
    }
}

const BUCKETS: usize = 32;
const MAX_WORDS: usize = 32;
const MAX_WORD_BYTES: usize = 128;
const MAX_SPIKES: usize = 160;
