//! [`SourceSnapshot`]: reads the snapshot of an etcd that `synod move` copies into a running cluster.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::ControlFlow;

use synod_backup::{HashCheck, Snapshot, records};
use synod_base::{LeaseId, Revision};
use synod_state::auth::AuthCommand;
use synod_state::kv::Event;
use synod_storage::engine::MemoryEngine;

use super::file::SnapshotFile;
use super::users;

/// A snapshot whose checksum is correct.
pub struct SourceSnapshot {
    file: SnapshotFile,
    auth: records::Auth,
    pub compacted: Revision,
    /// TTLs in seconds.
    pub leases: BTreeMap<LeaseId, i64>,
}

impl SourceSnapshot {
    /// Reads all but the events.
    pub fn open(file: File) -> io::Result<Self> {
        let file = SnapshotFile::of(file)?;
        let (leases, compacted, auth) = {
            let snapshot = Snapshot::open(&file, HashCheck::Demanded).map_err(invalid)?;
            (snapshot.leases().map_err(invalid)?, snapshot.compacted, snapshot.auth)
        };
        Ok(SourceSnapshot { file, auth, compacted, leases })
    }

    /// Visits the events in order, each with its sub revision.
    pub fn events(&self, visit: &mut dyn FnMut(u32, Event) -> ControlFlow<()>) -> io::Result<()> {
        let snapshot = Snapshot::open(&self.file, HashCheck::Skipped).map_err(invalid)?;
        snapshot.events(visit).map_err(invalid)
    }

    /// The revision of the users and roles, and the commands that create them as a restore would.
    pub fn users(&self) -> io::Result<(u64, Vec<AuthCommand>)> {
        let engine = MemoryEngine::new();
        users::import(&self.auth, &engine).map_err(invalid)?;
        let restored = records::Auth { enabled: false, ..users::export(&engine).map_err(invalid)? };
        Ok((self.auth.revision, users::commands(&restored)))
    }
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("etcd's snapshot: {error}"))
}
