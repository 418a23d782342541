//! A counter for heat: many processes add to it at once, each to a key of its own choice out of several, so
//! they seldom meet. The price is that an addition does not tell the sum.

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
    /// The counter in this key, over so many stripes (1 to 1,024). They may be more or fewer another time.
    pub fn new(kv: &K, key: impl Into<Bytes>, stripes: u32) -> Self {
        let key: Bytes = key.into();
        let mut random = [0; 4];
        let dice: &dyn SecureRandom = provider().secure_random;
        // Without random numbers all meet in the first stripe, which is slow and not wrong.
        drop(dice.fill(&mut random));
        let stripe = u32::from_le_bytes(random) % stripes.clamp(1, MOST_STRIPES);
        let own = [&key[..], format!("/{stripe}").as_bytes()].concat();
        StripedCounter { kv: kv.clone(), key, own: Counter::new(kv, own) }
    }

    /// Adds `delta`, exactly once.
    pub async fn add(&self, delta: i64) -> Result<(), NumberError> {
        self.own.add(delta).await.map(drop)
    }

    /// The sum now.
    pub async fn value(&self) -> Result<i64, NumberError> {
        let line = [&self.key[..], b"/"].concat();
        let request = RangeRequest { range: KeyRange::prefix(line.clone()), ..Default::default() };
        let (_, found) = self.kv.range(request, Consistency::Linearizable).await?;
        let mut sum: i64 = 0;
        for found in &found.kvs {
            // Beside the stripes lie the marks of who adds to them.
            if found.key[line.len()..].iter().all(u8::is_ascii_digit) {
                let number = cas::seen(&found.key, Some(found))?.number;
                let overflow = || NumberError::Overflow { key: cas::name(&self.key) };
                sum = sum.checked_add(number).ok_or_else(overflow)?;
            }
        }
        Ok(sum)
    }
}

const MOST_STRIPES: u32 = 1_024;
