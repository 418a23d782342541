//! A counter for high contention. Each process adds to one of several keys, chosen at random, so conflicts
//! are rare. In exchange, an addition does not return the total.

use bytes::Bytes;
use synod_request::kv::{KeyRange, RangeRequest};
use tokio_rustls::rustls::crypto::SecureRandom;

use crate::cas;
use crate::counter::{Counter, NumberError};
use crate::kv::{Consistency, Kv};
use crate::tls::provider;

/// A counter in the keys `KEY/0`, `KEY/1` and so on.
#[derive(Clone, Debug)]
pub struct StripedCounter<K: Kv> {
    kv: K,
    key: Bytes,
    own: Counter<K>,
}

impl<K: Kv> StripedCounter<K> {
    /// Opens the counter at `key` with 1 to 1,024 stripes. The number may differ between calls.
    pub fn new(kv: &K, key: impl Into<Bytes>, stripes: u32) -> Self {
        let key: Bytes = key.into();
        let mut random = [0; 4];
        let rng: &dyn SecureRandom = provider().secure_random;
        // If this fails, the first stripe is used, which is slower but correct.
        drop(rng.fill(&mut random));
        let stripe = u32::from_le_bytes(random) % stripes.clamp(1, MAX_STRIPES);
        let own = [&key[..], format!("/{stripe}").as_bytes()].concat();
        StripedCounter { kv: kv.clone(), key, own: Counter::new(kv, own) }
    }

    /// Adds `delta`, exactly once.
    pub async fn add(&self, delta: i64) -> Result<(), NumberError> {
        self.own.add(delta).await.map(drop)
    }

    /// Reads the sum of all stripes.
    pub async fn value(&self) -> Result<i64, NumberError> {
        let prefix = [&self.key[..], b"/"].concat();
        let request =
            RangeRequest { range: KeyRange::prefix(prefix.clone()), ..Default::default() };
        let (_, found) = self.kv.range(request, Consistency::Linearizable).await?;
        let mut sum: i64 = 0;
        for found in &found.kvs {
            // Skip the writers' markers, which have the same prefix.
            if found.key[prefix.len()..].iter().all(u8::is_ascii_digit) {
                let number = cas::decode(&found.key, Some(found))?.number;
                let overflow = || NumberError::Overflow { key: cas::name(&self.key) };
                sum = sum.checked_add(number).ok_or_else(overflow)?;
            }
        }
        Ok(sum)
    }
}

const MAX_STRIPES: u32 = 1_024;
