//! The in-memory buffers for map output: a combine table and a sort buffer.

pub(crate) mod order;
pub(crate) mod pairs;
mod slot;
pub(crate) mod table;

#[cfg(test)]
mod hash_flooding;

/// A map task's buffer is never smaller.
pub(crate) const MIN_BUFFER_BYTES: u64 = 64 << 10;
