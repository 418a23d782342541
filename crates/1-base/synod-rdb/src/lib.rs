//! Redis's serialized values and snapshots: [`dump`] and [`restore`] for one value, [`Reader`] and
//! [`FilePart`] for a file.
//!
//! Every encoding is read, the plainest is written. No length in the input is trusted.

mod decode;
mod dialect;
mod encode;
mod error;
mod file;
mod format;
mod input;
mod listpack;
mod lzf;
mod packed;
mod payload;
mod reader;
mod stream;
mod template;
#[cfg(test)]
mod tests;
mod value;

pub use dialect::Dialect;
pub use error::RdbError;
pub use file::{FileFrame, FilePart, Layout};
pub use payload::{MAX_RESTORED_BYTES, dump, dump_for, dump_libraries, restore, restore_libraries};
pub use reader::{Key, Piece, Reader, Record};
pub use value::{Consumer, Field, Group, Pending, Stream, StreamEntry, StreamId, Value};
