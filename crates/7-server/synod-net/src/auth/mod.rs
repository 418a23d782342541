//! Who is asking: tokens, passwords and certificates become the one [`Identity`](synod_node::Identity) that
//! the node knows. What that one may do is decided there.
//!
//! `authenticator.rs` stands in front of every route of the client port, `tokens.rs` signs and reads tokens, `jwt.rs`
//! those of an operator's own keys, `passwords.rs` hashes and compares where it holds up nothing else.

mod authenticator;
mod jwt;
mod keys;
mod known;
pub mod logins;
pub mod pages;
mod passwords;
mod tokens;

pub use authenticator::{Authenticator, Early};
pub use jwt::{JwtOptions, Signer};
pub use known::{AuthSnapshot, User};
pub use pages::Guard;
pub use passwords::{Passwords, at_once as passwords_at_once};
