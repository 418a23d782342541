//! The partition that maps paths to contents, and tracks uploads and garbage.

mod ages;
mod buckets;
mod command;
mod drafts;
mod expiry;
mod failure;
mod holds;
mod listing;
mod machine;
mod multipart;
mod objects;
mod pieces;
mod properties;
mod receipts;
mod unused_ids;
mod uploaders;
mod usage;

pub use command::{Attempt, Backlog, IndexCommand, IndexQuery};
pub use expiry::{Expiry, ExpiryPage, ExpiryStep};
pub use machine::{Index, IndexActivity};
pub use pieces::Piece;
pub use properties::BucketReport;
pub use usage::{TEAM_ENTRY_BYTES, top_directory};
