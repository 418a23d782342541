//! Access control lists as in Valkey 9.1: the rules of a user, and the check of a command against them.
//!
//! `synod-redis-server` stores users and verifies their passwords.

mod check;
mod denial;
mod needs;
mod selector;
#[cfg(test)]
mod tests;
mod user;

pub use denial::{Denial, Reason};
pub use needs::Need;
pub use selector::{Pattern, Selector};
pub use user::User;
