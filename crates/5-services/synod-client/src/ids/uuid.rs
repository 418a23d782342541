//! UUIDs of version 7 (RFC 9562): a time in milliseconds, then a counter and 62 random bits. They need no
//! machine number and no store.

use std::sync::Mutex;

use synod_base::lock;
use tokio_rustls::rustls::crypto::SecureRandom;

use crate::tls::provider;

/// Generates UUIDs in increasing order.
#[derive(Debug, Default)]
pub struct Uuids {
    /// Time and counter of the last one, as one number.
    last: Mutex<u64>,
}

impl Uuids {
    /// Returns the next UUID; `None` if the system's random number generator fails.
    pub fn next(&self) -> Option<String> {
        let now = crate::system_time_ms();
        self.next_at(now)
    }

    /// Like [`Uuids::next`], at this time in milliseconds since 1970.
    #[doc(hidden)]
    pub fn next_at(&self, now_ms: u64) -> Option<String> {
        let mut random = [0; 8];
        let rng: &dyn SecureRandom = provider().secure_random;
        rng.fill(&mut random).ok()?;
        Some(text(self.step(now_ms), u64::from_be_bytes(random)))
    }

    /// The counter has the 12 bits below the timestamp. It keeps counting if the clock goes back, and
    /// carries into the timestamp when it overflows.
    fn step(&self, now: u64) -> u64 {
        let mut last = lock(&self.last);
        *last = (*last + 1).max(now << COUNTER_BITS);
        *last
    }
}

fn text(time_and_counter: u64, random: u64) -> String {
    let (time, counter) = (time_and_counter >> COUNTER_BITS, time_and_counter & 0xfff);
    let variant = 0b10 << 62 | random >> 2;
    format!(
        "{:08x}-{:04x}-7{counter:03x}-{:04x}-{:012x}",
        time >> 16 & 0xffff_ffff,
        time & 0xffff,
        variant >> 48,
        variant & 0xffff_ffff_ffff
    )
}

const COUNTER_BITS: u32 = 12;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_that_of_the_rfc() {
        // The example of RFC 9562, appendix A.6.
        let uuid = text(0x017F_22E2_79B0 << 12 | 0xCC3, 0x18C4_DC0C_0C07_398F << 2);
        assert_eq!(uuid, "017f22e2-79b0-7cc3-98c4-dc0c0c07398f");
    }

    #[test]
    fn they_ascend_whatever_the_clock_does() {
        let uuids = Uuids::default();
        let times = [5, 5, 9, 3, 3, 10].map(|now| uuids.step(now));
        assert!(times.is_sorted_by(|a, b| a < b), "{times:?}");
        assert!(uuids.next().unwrap() < uuids.next().unwrap());
    }
}
