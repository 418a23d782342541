//! What the tests of every crate share: the third-party features, and their sizes and seeds.
//!
//! Cargo unifies features only over the packages that a command selects, so `cargo test -p X` would rebuild
//! dependencies that `cargo test` has built. Every crate has this one as a dev-dependency, and it depends
//! on every third-party package. That gives all test builds the same features, and leaves the shipped binary
//! and the library's users unaffected.
//! `cargo xtask tidy` checks that the list in `Cargo.toml` is complete.

use std::ops::Range;

/// The size of a test: `full` with `SYNOD_TEST_FULL=1`, which the areas of CI set, and otherwise `gate`.
#[must_use]
pub fn by_tier<T>(gate: T, full: T) -> T {
    if std::env::var_os("SYNOD_TEST_FULL").is_some_and(|value| value == "1") { full } else { gate }
}

/// A test's seed: `fixed` plus `SYNOD_SEED`, which is new in every run of an area.
#[must_use]
pub fn seed(fixed: u64) -> u64 {
    let parse = |text: String| text.parse::<u32>().expect("SYNOD_SEED must be a 32-bit number");
    fixed + u64::from(std::env::var("SYNOD_SEED").map_or(0, parse))
}

/// This many consecutive seeds, from `seed(0)`.
#[must_use]
pub fn seeds(count: u64) -> Range<u64> {
    seed(0)..seed(count)
}
