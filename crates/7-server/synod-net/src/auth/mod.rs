//! Authentication: turns tokens, passwords and certificates into an [`Identity`](synod_request::Identity).
//! `snapshot.rs` decides what that identity may do.
//!
//! `authenticator.rs` runs before every route. `tokens.rs` and `jwt.rs` sign and verify tokens, with the
//! cluster's secret or the operator's keys. `passwords.rs` checks passwords with `hasher.rs`.

mod authenticator;
mod hasher;
mod jwt;
mod keys;
pub mod logins;
pub mod pages;
mod passwords;
mod snapshot;
mod tokens;

pub use authenticator::{Authenticator, RevisionAhead};
pub use hasher::max_concurrent_hashes;
pub use jwt::{JwtOptions, Signer};
pub use keys::KeyError;
pub use passwords::Passwords;
pub use snapshot::{AuthSnapshot, SnapshotAuthorizer};
pub use synod_state::auth::User;
