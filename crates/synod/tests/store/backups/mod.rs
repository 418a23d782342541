//! Backups, and the ways to and from an etcd: what one has the other has afterwards, key by key, revision by
//! revision, lease by lease.
//!
//! SYNOD_BACKUP_KEYS=1000000 does it with as many keys, and says what it took (with a release build in
//! SYNOD_BIN). SYNOD_ETCD names another etcd than the installed one.

mod cluster;
mod filled;
mod from_etcd;
mod moving;
mod same;
mod to_etcd;
