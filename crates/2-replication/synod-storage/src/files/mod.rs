//! Append-only files for partition data that is too large for the engine, such as the segments of topics.
//!
//! A replica's *file table* in the engine has the length and checksum of each file. It is written only after
//! those bytes are durable, so a replay of the log appends the bytes beyond it again. Some of those are also
//! parts of log entries (`bypass/`). A file is deleted only after a table without it is durable.
//!
//! All replicas of a partition append the same bytes to the same file numbers, and never reuse a number. So
//! a lagging replica's file is a prefix of the leader's, and a snapshot needs to send only the rest.

mod bypass;
mod damage;
mod layout;
mod restore;
mod set;
mod store;
mod sync;
mod table;
#[cfg(test)]
mod tests;
mod view;
mod written;

pub(crate) use bypass::LostExtents;
pub use bypass::{BypassLimits, Extent, ExtentTable, LostEntries, Placement, Predictor};
pub use restore::{file_count, file_table_entry};
pub use set::FileSet;
pub use store::{DIRECTORY, FileId, FileStore};
pub use table::{Contents, FileTable};
pub use view::{FileCursor, FileView};
