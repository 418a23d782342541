//! Snapshots as etcd writes and reads them: the way to and from an etcd, and Synod's own backups.
//!
//! A snapshot is a database file of bbolt with etcd's records in it, and its SHA-256 behind it. `bolt` is the
//! file's format, `records` what etcd keeps in it; `export` makes one of a frozen state, `import` a state of
//! one. Bytes come by [`ReadAt`](bolt::ReadAt) and go by `Write`: nothing here opens a file.

pub mod bolt;
mod digest;
mod export;
mod import;
pub mod records;
mod snapshot;
mod status;
#[cfg(test)]
mod tests;

pub use digest::DIGEST_BYTES;
pub use export::{Export, ExportError, Origin, STORAGE_VERSION};
pub use import::{Bump, RestoreError, restore_keys};
pub use snapshot::{HashCheck, OpenError, Snapshot};
pub use status::{SnapshotStatus, StatusError, status};
