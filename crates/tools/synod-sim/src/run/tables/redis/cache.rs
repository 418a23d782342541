//! A client that caches what it reads with `CLIENT TRACKING`, and the checker of its cache.
//!
//! - `stale-cache`: a cached key has changed, and its invalidation does not arrive in time.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use synod_resp::Reply;
use tokio::time::sleep;

use super::connection::{CommandResult, Connection};
use super::work::items;
use crate::run::tables::work::pause;

/// Only `other` writes the keys, and only once, so no later write can make up for a missed invalidation.
pub(super) async fn run([mut reader, mut other]: [Connection; 2], mut rng: Rng) {
    let prefix = format!("cached:{}:", reader.checker.open().number());
    let start = ["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", &prefix];
    let (start, mut is_tracking) = (&start[..if rng.bool() { 3 } else { 6 }], false);
    while !reader.checker.open().is_closed {
        if is_tracking {
            let _checked_or_not = round(&mut reader, &mut other, &prefix, &mut rng).await;
        } else {
            is_tracking =
                reader.ask(&["HELLO", "3"]).await.is_ok() && reader.ask(start).await.is_ok();
        }
        pause(&mut rng, 200).await;
    }
}

async fn round(
    reader: &mut Connection,
    other: &mut Connection,
    prefix: &str,
    rng: &mut Rng,
) -> CommandResult<()> {
    let keys = [(); 2].map(|()| format!("{prefix}{}", reader.checker.open().number()));
    let mut cache = Cache::default();
    for key in &keys {
        let value = cache.ask(reader, &["GET", key]).await?;
        cache.0.insert(key.clone(), value);
    }
    pause(rng, 500).await;
    let [first, second] = &keys;
    // Its node cannot tell which keys the script writes, as with a write through another node.
    let script = "redis.call('MSET', ARGV[1], 1, ARGV[2], 1)";
    let written = match rng.bool() {
        true => other.ask(&["MSET", first, "1", second, "1"]).await,
        false => other.ask(&["EVAL", script, "0", first, second]).await,
    };
    // A read would complete a cross-partition write that was abandoned.
    let values = match written {
        Ok(_) => vec![Reply::from("1"); 2],
        Err(_) => items(other.ask(&["MGET", first, second]).await?),
    };
    let current = BTreeMap::from_iter(keys.into_iter().zip(values));
    for _ in 0..CHECKS {
        cache.ask(reader, &["PING"]).await?;
        if !cache.is_stale(&current) {
            break;
        }
        sleep(CHECK_INTERVAL).await;
    }
    let mut checker = reader.checker.open();
    checker.require(!cache.is_stale(&current), "stale-cache", || {
        format!("{cache:?}, not {current:?}")
    });
    checker.count("invalidations");
    Ok(())
}

#[derive(Default, Debug)]
struct Cache(BTreeMap<String, Reply>);

impl Cache {
    /// Applies the invalidations that arrive before the reply.
    async fn ask(&mut self, redis: &mut Connection, words: &[&str]) -> CommandResult {
        redis.send(words).await;
        loop {
            match redis.receive().await? {
                Reply::Push(push) => self.invalidate(&push[1]),
                reply => return Ok(reply),
            }
        }
    }

    fn invalidate(&mut self, keys: &Reply) {
        match keys {
            Reply::Array(keys) => self.0.retain(|key, _| !keys.contains(&Reply::bulk(key))),
            _ => self.0.clear(),
        }
    }

    fn is_stale(&self, current: &BTreeMap<String, Reply>) -> bool {
        self.0.iter().any(|(key, value)| current[key] != *value)
    }
}

/// Together they exceed two timeouts of a node's poll for invalidations.
const CHECKS: u32 = 70;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_key_is_stale_until_it_is_invalidated() {
        let current = BTreeMap::from([("a".to_owned(), Reply::from("1"))]);
        for invalidation in [Reply::array(["a"]), Reply::Nil] {
            let mut cache = Cache([("a".to_owned(), Reply::Nil)].into());
            cache.invalidate(&Reply::array(["b"]));
            assert!(cache.is_stale(&current));
            cache.invalidate(&invalidation);
            assert!(!cache.is_stale(&current));
        }
    }
}
