//! The replicated state machine for users, roles and the authentication switch.
//!
//! All state is in memory, and in the engine as one record per user and role. A user's permissions are
//! merged on every change, so a check is a search in a few ranges. No clock is read and no secret is
//! generated here: commands carry hashed passwords and the token key.
//!
//! `machine.rs` applies changes, `permissions.rs` merges ranges, `guard.rs` authorizes requests,
//! `generations.rs` ends certificates, `record.rs` encodes the records, and `limits.rs` bounds their size.

mod generations;
mod guard;
mod limits;
mod machine;
mod permissions;
mod record;
mod rotation;
mod teams;

pub use limits::{MAX_NAME_BYTES, MAX_RECORD_BYTES};
pub use machine::{Auth, User};
pub use permissions::RangePermissions;
pub use rotation::Rotation;
pub use synod_request::auth::*;
