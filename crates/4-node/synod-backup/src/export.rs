//! Exports a frozen state as a snapshot.
//!
//! The state is read twice: first to compute the database's layout, then to write it. The length is
//! therefore known before the first byte is sent, as etcd's clients expect.

use std::io::{self, Write};
use std::ops::ControlFlow;

use sha2::{Digest as _, Sha256};
use synod_base::{LogStart, Revision};
use synod_request::Member;
use synod_state::kv::FrozenKv;
use synod_storage::engine::EngineError;
use thiserror::Error;

use crate::bolt::{DatabaseWriter, Layout};
use crate::digest::{DIGEST_BYTES, HashingWriter};
use crate::records::{
    Auth, bucket, conf_state, event_key, event_value, lease_value, member_key, member_value,
    meta_key, revision_value,
};

/// The etcd storage version of exported snapshots. Earlier versions of etcd can read them too.
pub const STORAGE_VERSION: &str = "3.6.0";

/// etcd refuses data from a newer cluster, so this is the oldest version that has the record.
const CLUSTER_VERSION: &str = "3.5.0";

/// A snapshot could not be written.
#[derive(Debug, Error)]
pub enum ExportError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The destination failed or was closed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The metadata of the cluster that a snapshot is taken from.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The last applied log entry.
    pub applied: LogStart,
    /// Its members, ascending by id.
    pub members: Vec<Member>,
    pub auth: Auth,
}

/// A snapshot whose length is known.
pub struct Export<'a> {
    state: FrozenKv<'a>,
    origin: &'a Origin,
    layout: Layout,
}

impl<'a> Export<'a> {
    /// Runs the first pass. The output goes to `sink`, which can cancel the pass by returning an error.
    pub fn measure(
        state: FrozenKv<'a>,
        origin: &'a Origin,
        sink: impl Write,
    ) -> Result<Self, ExportError> {
        let mut export = Export { state, origin, layout: Layout::default() };
        export.layout = export.write_database(sink)?;
        Ok(export)
    }

    /// The length of the database, excluding the trailing hash.
    #[must_use]
    pub fn database_bytes(&self) -> u64 {
        self.layout.bytes()
    }

    /// Writes the database and returns its SHA-256.
    pub fn write(&self, out: impl Write) -> Result<[u8; DIGEST_BYTES], ExportError> {
        let mut hashing = HashingWriter { out, hash: Sha256::new() };
        let layout = self.write_database(&mut hashing)?;
        assert!(layout == self.layout, "a frozen state gives equal databases");
        hashing.flush()?;
        Ok(hashing.hash.finalize().into())
    }

    /// The buckets in the order of their names.
    fn write_database(&self, out: impl Write) -> Result<Layout, ExportError> {
        let mut database = DatabaseWriter::begin(out, self.layout)?;
        let auth = &self.origin.auth;
        database.bucket(bucket::ALARM).finish()?;
        let mut settings = database.bucket(bucket::AUTH);
        settings.put(b"authEnabled", &[u8::from(auth.enabled)])?;
        settings.put(b"authRevision", &auth.revision.max(1).to_be_bytes())?;
        if auth.next_generation > 0 {
            settings.put(b"synodGeneration", &u64::from(auth.next_generation).to_be_bytes())?;
        }
        settings.finish()?;
        let mut roles = database.bucket(bucket::AUTH_ROLES);
        for role in &auth.roles {
            roles.put(&role.name, &role.encode())?;
        }
        roles.finish()?;
        let mut users = database.bucket(bucket::AUTH_USERS);
        for user in &auth.users {
            users.put(&user.name, &user.encode())?;
        }
        users.finish()?;
        let mut cluster = database.bucket(bucket::CLUSTER);
        cluster.put(b"clusterVersion", CLUSTER_VERSION.as_bytes())?;
        cluster.finish()?;
        self.write_events(&mut database)?;
        self.write_leases(&mut database)?;
        self.write_members(&mut database)?;
        database.bucket(bucket::MEMBERS_REMOVED).finish()?;
        self.write_meta(&mut database)?;
        Ok(database.finish()?)
    }

    fn write_events<W: Write>(&self, database: &mut DatabaseWriter<W>) -> Result<(), ExportError> {
        let mut events = database.bucket(bucket::KEY);
        let mut written = Ok(());
        self.state.events(&mut |sub, event| {
            let key = event_key(sub, &event);
            written = events.put(&key, &event_value(event));
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        written?;
        Ok(events.finish()?)
    }

    fn write_leases<W: Write>(&self, database: &mut DatabaseWriter<W>) -> Result<(), ExportError> {
        let mut leases = database.bucket(bucket::LEASE);
        let mut written = Ok(());
        self.state.leases(&mut |id, ttl_seconds| {
            written = leases.put(&id.0.to_be_bytes(), &lease_value(id, ttl_seconds));
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        written?;
        Ok(leases.finish()?)
    }

    fn write_members<W: Write>(&self, database: &mut DatabaseWriter<W>) -> io::Result<()> {
        // Their keys are text without leading zeros, whose order is not that of the ids.
        let mut records: Vec<(String, String)> = self
            .origin
            .members
            .iter()
            .map(|member| (member_key(member.id), member_value(member)))
            .collect();
        records.sort_unstable();
        let mut members = database.bucket(bucket::MEMBERS);
        for (key, value) in records {
            members.put(key.as_bytes(), value.as_bytes())?;
        }
        members.finish()
    }

    /// An etcd that finds a compaction scheduled but not finished finishes it.
    fn write_meta<W: Write>(&self, database: &mut DatabaseWriter<W>) -> io::Result<()> {
        let LogStart { index, term } = self.origin.applied;
        let (scheduled, finished) = (self.state.compacted(), self.state.scrubbed());
        let mut meta = database.bucket(bucket::META);
        let mut put = |key: &str, value: &[u8]| meta.put(key.as_bytes(), value);
        put(meta_key::CONF_STATE, conf_state(&self.origin.members).as_bytes())?;
        put(meta_key::CONSISTENT_INDEX, &index.0.to_be_bytes())?;
        if finished > Revision(0) {
            put(meta_key::FINISHED_COMPACTION, &revision_value(finished))?;
        }
        if scheduled > Revision(0) {
            put(meta_key::SCHEDULED_COMPACTION, &revision_value(scheduled))?;
        }
        put(meta_key::STORAGE_VERSION, STORAGE_VERSION.as_bytes())?;
        put(meta_key::TERM, &term.0.to_be_bytes())?;
        meta.finish()
    }
}
