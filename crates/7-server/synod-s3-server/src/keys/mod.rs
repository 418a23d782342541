//! Access keys: their table, and the API on the client port that manages them.

mod api;
mod root_key;
mod table;

pub(crate) use api::routes;
pub use root_key::password_of_secret;
pub(crate) use table::{AccessKeys, ID_BYTES, KeyPair};
