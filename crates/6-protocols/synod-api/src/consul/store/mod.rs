//! Consul's KV and sessions over the store.
//!
//! Each node has all of it in memory (`ledger.rs`). A change is worked out there (`draft.rs`) and becomes one
//! transaction that compares what was seen (`plan.rs`). Where it all stands is in `keys.rs`.

mod draft;
mod entry;
pub mod keys;
mod ledger;
mod operation;
mod plan;
mod session;

pub use entry::Found;
pub use ledger::{Ledger, Subject};
pub use operation::Operation;
pub use plan::{Outcome, Plan};
pub use session::{Session, SessionDefinition};

/// Of one value, as in Consul.
pub const MOST_VALUE_BYTES: usize = 512 * 1024;
