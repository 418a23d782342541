//! [`Sizes`]: estimates how many bytes the keys of a Redis take in Synod.
//!
//! Redis packs small collections, so `MEMORY USAGE` says little about them. Keys are grouped by their type
//! and size, and a few of each group are measured. Measuring counts as an access to a key.

use std::collections::BTreeMap;

use synod_resp::Reply;

use crate::cli::Outcome;
use crate::cli::import::Connection;

#[derive(Default)]
pub struct Sizes {
    /// By the type, and the logarithm of the size in Redis.
    groups: BTreeMap<(&'static str, u32), Group>,
}

#[derive(Default)]
struct Group {
    redis_bytes: u64,
    samples: u32,
    sampled_redis_bytes: u64,
    sampled_synod_bytes: u64,
}

/// How to measure a type, and how Synod stores it (docs/formats/redis.md).
pub struct Layout {
    pub name: &'static str,
    length: &'static str,
    /// Reads some elements. The key follows the first word, and `N` stands for their number.
    sample: &'static str,
    /// How many times an element is stored.
    copies: u64,
    extra_element_bytes: u64,
}

impl Sizes {
    /// No reply may be outstanding on the connection.
    pub fn add(
        &mut self,
        server: &mut Connection,
        key: &[u8],
        layout: &Layout,
        redis_bytes: u64,
    ) -> Outcome {
        let group = self.groups.entry((layout.name, redis_bytes.max(1).ilog2())).or_default();
        group.redis_bytes += redis_bytes;
        if group.samples == SAMPLED_KEYS {
            return Ok(());
        }
        group.samples += 1;
        let (length, count) =
            (server.call(&[layout.length.as_bytes(), key])?, sample_size(redis_bytes));
        let Reply::Int(length @ 1..) = length else { return Ok(()) };
        let mut value_bytes = length as u64;
        if !layout.sample.is_empty() {
            let sample = layout.sample.replace('N', &count.to_string());
            let mut words = Vec::from_iter(sample.split(' ').map(str::as_bytes));
            words.insert(1, key);
            let Reply::Array(elements) = server.call(&words)? else { return Ok(()) };
            // A hash has two words for each element.
            let sampled = elements.len() / if layout.name == "hash" { 2 } else { 1 };
            let bytes = layout.copies * elements.iter().map(stored_bytes).sum::<u64>();
            value_bytes *= bytes.div_ceil(sampled.max(1) as u64) + layout.extra_element_bytes;
        }
        let expires = matches!(server.call(&[b"PTTL".as_slice(), key])?, Reply::Int(0..));
        group.sampled_redis_bytes += redis_bytes;
        group.sampled_synod_bytes +=
            value_bytes + (key.len() as u64 + EXTRA_NAME_BYTES) * (1 + u64::from(expires));
        Ok(())
    }

    pub fn redis_bytes(&self) -> u64 {
        self.groups.values().map(|group| group.redis_bytes).sum()
    }

    /// No group counts as smaller than it is in Redis, because a sample may miss its large elements.
    pub fn synod_bytes(&self) -> u64 {
        let converted = self.groups.values().map(|group| {
            let ratio = group.sampled_synod_bytes as f64 / group.sampled_redis_bytes.max(1) as f64;
            (group.redis_bytes as f64 * ratio.max(1.0)) as u64
        });
        converted.sum()
    }
}

/// The elements of a large key may be large themselves.
fn sample_size(redis_bytes: u64) -> u32 {
    if redis_bytes <= 64 * 1024 { 128 } else { 16 }
}

/// Each word has a length.
fn stored_bytes(element: &Reply) -> u64 {
    match element {
        Reply::Bulk(word) => word.len() as u64 + 1,
        Reply::Array(words) => words.iter().map(stored_bytes).sum(),
        _ => 0,
    }
}

const fn layout(
    name: &'static str,
    length: &'static str,
    sample: &'static str,
    copies: u64,
    extra_element_bytes: u64,
) -> Layout {
    Layout { name, length, sample, copies, extra_element_bytes }
}

pub static LAYOUTS: [Layout; 6] = [
    layout("string", "STRLEN", "", 1, 0),
    layout("list", "LLEN", "lrange 0 N", 1, 2),
    layout("set", "SCARD", "srandmember N", 1, 7),
    layout("zset", "ZCARD", "zrandmember N", 2, 25),
    layout("hash", "HLEN", "hrandfield N withvalues", 1, 10),
    layout("stream", "XLEN", "xrange - + count N", 1, 8),
];

/// What Synod stores with a key's name, and again with its expiry time.
const EXTRA_NAME_BYTES: u64 = 32;
const SAMPLED_KEYS: u32 = 32;
