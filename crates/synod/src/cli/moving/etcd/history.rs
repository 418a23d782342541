//! Checks that etcd still has the history that Synod has copied, before the follower applies more of it.
//!
//! An etcd that was emptied or restored keeps its cluster ID, and soon has as many revisions as before. Its
//! changes would then overwrite the only copy of the old data.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::ops::ControlFlow;

use synod::kv::{Event, EventKind, KeyValue};
use synod_base::Revision;
use synod_server::SourceSnapshot;
use synod_state::kv::follow::UNMOVABLE_PREFIX;

use super::source::{Etcd, EtcdError};
use super::target::Synod;
use super::verify::{Keys, compare_at};
use crate::cli::Failure;
use crate::cli::output::counted;

/// Compares all keys at the revision that Synod has copied.
pub async fn check_server(etcd: &Etcd, synod: &Synod, copied: Revision) -> Result<(), EtcdError> {
    require_none(compare_at(etcd, synod, copied).await?.differences, copied)
}

/// Compares the keys whose state at that revision a snapshot still has after its compactions.
pub async fn check_snapshot(
    snapshot: &SourceSnapshot,
    synod: &Synod,
    copied: Revision,
) -> Result<(), EtcdError> {
    let hasher = RandomState::new();
    let hash = |kv: &KeyValue| {
        hasher.hash_one((&kv.value, kv.create_revision.0, kv.mod_revision.0, kv.version))
    };
    let (mut keys, mut copy) = (Keys::new(&synod.remote, copied), HashMap::new());
    while let Some(kv) = keys.next().await.map_err(EtcdError::Synod)? {
        copy.insert(kv.key.to_vec(), hash(&kv));
    }
    let mut different = HashSet::new();
    let scan = snapshot.events(&mut |_, Event { kind, kv }| {
        if kv.mod_revision > copied {
            return ControlFlow::Break(());
        }
        // Only the last event of each key counts.
        let state = (kind != EventKind::Delete).then(|| hash(&kv));
        if copy.get(&kv.key[..]).copied() == state {
            different.remove(&kv.key[..]);
        } else if !kv.key.starts_with(UNMOVABLE_PREFIX.as_bytes()) {
            different.insert(kv.key.to_vec());
        }
        ControlFlow::Continue(())
    });
    scan.map_err(Failure::from)?;
    require_none(different.len() as u64, copied)
}

fn require_none(differences: u64, copied: Revision) -> Result<(), EtcdError> {
    if differences == 0 {
        return Ok(());
    }
    Err(EtcdError::Other(Failure::Failed(format!(
        "etcd differs from its copy in {} at revision {copied}, so it was emptied or restored; \
         keep the copy with `synod move finish --force`, or move etcd to a new cluster",
        counted(differences, "key")
    ))))
}
