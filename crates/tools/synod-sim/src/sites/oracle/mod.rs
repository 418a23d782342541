//! The oracle for merging keys, written from `docs/formats/sites.md`.
//!
//! It has no shares and decodes no element. It keeps every write forever, and for each site the writes that
//! are seen and cancelled. From a batch it takes only the names of the elements.
//!
//! - `site-reply`: a reply differs from the predicted one. If writes are uncertain (`knowledge.rs`), it must
//!   match the prediction for some subset of them.
//! - `site-cursor`: a batch is merged that does not start at the cursor, or one that does is not.
//! - `site-vector`: a version vector or an acknowledgement covers a change that the site lacks.
//! - `site-token`: a site accepts a session token, and has a write that the token's site had deleted.
//! - `site-resend`: a batch has an element twice, or one that has not changed since the cursor.

mod commands;
mod knowledge;
mod links;
mod model;
mod replies;
#[cfg(test)]
mod tests;
mod writes;

pub use commands::{ABSENT, Command};
pub use model::{KEYS, Oracle, PREFIX, SiteModel, State};
pub use writes::{NEVER, Operation, Type, Value};
