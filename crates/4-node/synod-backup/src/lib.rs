//! Snapshots in etcd's file format, for Synod's backups and for migration to and from etcd.
//!
//! A snapshot is a bbolt database with etcd's records, followed by its SHA-256. `bolt` implements the file
//! format and `records` etcd's schema. `export` writes a frozen state, and `import` restores one. All IO
//! goes through [`ReadAt`](bolt::ReadAt) and `Write`: nothing here opens a file.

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
