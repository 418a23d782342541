//! The mesh. A mesh proxy is a gateway with an identity, whose routes come from its options.
//!
//! `member.rs` keeps the identity (`credentials.rs`) and rules (`policy.rs`) current. `sidecar.rs` has
//! a proxy's routes, `caller.rs` admits and closes its inbound connections, and `registration.rs` lists it as
//! an instance. `readiness.rs` tells whether all of that works.

mod caller;
mod credentials;
mod member;
mod policy;
pub(crate) mod readiness;
pub(crate) mod registration;
mod sidecar;

pub(crate) use caller::{Caller, NO_RETRY, UNSENT};
pub use credentials::Credentials;
pub use member::{Member, MemberOptions};
pub(crate) use sidecar::Sidecar;
pub use sidecar::{Inbound, SidecarOptions};
