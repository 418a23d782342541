//! A guarded transaction on job records. If a guard fails, nothing is written: the competing change appears
//! in the view, and the caller decides again.

pub use synod_request::kv::{Change, MAX_WRITES};
