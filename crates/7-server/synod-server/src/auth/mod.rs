//! Who is asking: tokens, passwords and certificates become the one [`Identity`](synod_node::Identity) that
//! the node knows. What that one may do is decided there.
//!
//! `gate.rs` stands in front of every route of the client port, `tokens.rs` signs and reads tokens, `jwt.rs`
//! those of an operator's own keys, `passwords.rs` hashes and compares where it holds up nothing else.

mod gate;
mod jwt;
mod keys;
mod known;
pub(crate) mod logins;
pub(crate) mod pages;
mod passwords;
mod tokens;

pub(crate) use gate::{Early, Gate};
pub(crate) use jwt::Signer;
pub(crate) use known::{Known, User};
pub(crate) use pages::Guard;
pub(crate) use passwords::{Passwords, at_once as passwords_at_once};
