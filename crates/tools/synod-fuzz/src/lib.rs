//! A seeded mutation fuzzer for the tests of parsers.
//!
//! A test named `fuzz` describes a [`Target`] and runs it. An input fails if the check panics, overflows the
//! stack, or allocates far more than the input's size. There is no coverage feedback: the check describes its
//! outcome, and an input with a new outcome joins the corpus.
//!
//! | variable | meaning |
//! |---|---|
//! | `SYNOD_FUZZ_SECONDS` | run for this long, instead of a fixed number of inputs |
//! | `SYNOD_FUZZ_SEED` | decides the sequence of inputs; the default is 1 |
//! | `SYNOD_FUZZ_INPUT` | check only the input in this file |
//! | `SYNOD_FUZZ_LAST` | write each input to this file first, to find one that aborts or hangs |

mod heap;
mod mutation;
mod target;
#[cfg(test)]
mod tests;

pub use heap::allow_heap_bytes;
pub use mutation::split;
pub use target::Target;
