//! A change of records, as whoever talks to a store makes it. One that loses did nothing: whoever was faster
//! shows up in the view, and is decided upon anew.

pub use synod_request::kv::{Change, MAX_WRITES};
