//! Rate limits that hold across all gateways, without synchronized clocks or a store request per request.
//!
//! Each gateway leases a share of each limit (`limiter.rs`), in proportion to its demand (`shares.rs`), and
//! fills token buckets at that share of the rate (`buckets.rs`). The valid shares never exceed the whole.
//! In any interval, N gateways therefore admit at most `rate * interval + burst + N` requests.

pub(crate) mod buckets;
mod limiter;
pub(crate) mod shares;

pub use buckets::Denied;
pub use limiter::{Limit, Limiter};
