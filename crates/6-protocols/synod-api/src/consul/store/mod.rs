//! Consul's KV and sessions over the store.
//!
//! Each node has a full copy in memory (`state.rs`). Operations are evaluated on it (`overlay.rs`), and
//! become one transaction that validates what they read (`plan.rs`). `keys.rs` has the key layout.

mod entry;
pub mod keys;
mod operation;
mod overlay;
mod plan;
mod session;
mod state;

pub use entry::Entries;
pub use operation::Operation;
pub use plan::{Outcome, Plan};
pub use session::{Session, SessionDefinition};
pub use state::{KvScope, KvState};

/// Consul's limit on the size of a value.
pub const MAX_VALUE_BYTES: usize = 512 * 1024;
