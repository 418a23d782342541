//! `auth`: users, roles and whether clients must say who they are, as a replicated machine.
//!
//! Everything is in memory and, a record for each user and role, in the engine. What a user may read and
//! write is merged from the roles when something changes, so that asking costs a search in a few ranges. No
//! clock and no secret is made here: passwords come hashed, and the key of tokens comes with the command.
//!
//! `machine.rs` changes users and roles, `rights.rs` merges ranges, `guard.rs` decides about requests, and
//! `record.rs` has the engine's records. `limits.rs` bounds their size.

mod guard;
mod limits;
mod machine;
mod record;
mod rights;

pub use limits::{MAX_NAME_BYTES, MAX_RECORD_BYTES};
pub use machine::Auth;
pub use synod_request::auth::*;
