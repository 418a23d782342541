//! Makes one replica differ from the others, and checks that the scrub repairs it and nothing else.
//!
//! The difference is a key that no client reads, so the other checkers still apply.

use std::ops::ControlFlow;

use bytes::Bytes;
use fastrand::Rng;
use synod_base::{GroupId, NodeId};
use synod_client::NodeHandle;
use synod_node::{Request, Response};
use synod_request::groups::{BackupCall, Call, Outcome};
use synod_storage::engine::{Engine, EngineRead, MemoryEngine, Space, WriteBatch};
use synod_tables::{Overview, ReconcilerEvent};

use super::checker::TableChecker;

/// The key prefixes of the engine's replicas.
pub(super) fn state_prefixes(engine: &MemoryEngine) -> Vec<Vec<u8>> {
    let mut prefixes = Vec::new();
    let scanned = engine.scan(Space::Data, &[STATES], Some(&[STATES + 1]), &mut |key, _| {
        prefixes.push(key[..PREFIX_BYTES].to_vec());
        ControlFlow::Continue(())
    });
    scanned.expect("a memory engine can be read");
    prefixes.dedup();
    prefixes
}

/// Adds the key to one of the engine's replicas. Returns whether there was one.
pub(super) fn corrupt(engine: &MemoryEngine, rng: &mut Rng) -> bool {
    let Some(prefix) = rng.choice(state_prefixes(engine)) else { return false };
    let mut batch = WriteBatch::default();
    batch.put(Space::Data, [&prefix[..], &[UNUSED_SPACE], b"corrupt"].concat(), vec![0; 16]);
    engine.write(batch).is_ok()
}

/// Whether [`corrupt`] has added this key of a replica.
pub(super) fn is_corrupt_key(key: &[u8]) -> bool {
    key.split_first() == Some((&UNUSED_SPACE, b"corrupt"))
}

pub(super) fn on_event(checker: &mut TableChecker, event: &ReconcilerEvent) {
    let counted = match event {
        ReconcilerEvent::Replacing(_) => return checker.count("replacements"),
        ReconcilerEvent::Compared { are_equal: true, .. } => return checker.count("comparisons"),
        ReconcilerEvent::Compared { .. } => "undecided_comparisons",
        ReconcilerEvent::Rebuilding { .. } => "rebuilds",
        _ => return,
    };
    checker.count(counted);
    checker.require(checker.is_corrupted, "scrub", || format!("nothing is corrupt, but {event:?}"));
}

/// The groups in which a minority differs. A snapshot may have copied the key to a majority.
pub(super) async fn unrepaired(node: &NodeHandle, overview: &Overview) -> Vec<String> {
    let mut problems = Vec::new();
    for claim in overview.catalog.claims().into_iter().filter(|claim| claim.nodes.len() >= 3) {
        let mut found = Vec::new();
        for host in &claim.nodes {
            found.push(is_corrupt(node, *host, claim.group).await);
        }
        let corrupt = found.iter().filter(|one| **one == Some(true)).count();
        if found.contains(&None) || (corrupt % found.len() != 0 && 2 * corrupt != found.len()) {
            problems.push(format!("the replicas of {} differ: {found:?}", claim.group));
        }
    }
    problems
}

async fn is_corrupt(node: &NodeHandle, host: NodeId, group: GroupId) -> Option<bool> {
    let call = async |call| {
        let call = Call::Backup { backup: 0, call };
        match node.request(Request::Groups { node: host, call }).await {
            Ok((_, Response::Groups(result))) => result.ok(),
            _ => None,
        }
    };
    call(BackupCall::Capture(group)).await?;
    let [from, to] = [UNUSED_SPACE, UNUSED_SPACE + 1].map(|space| Bytes::from(vec![space]));
    match call(BackupCall::Read { group, from, to: Some(to) }).await? {
        Outcome::StateChunk(chunk) => Some(!chunk.pairs.is_empty()),
        _ => None,
    }
}

/// A replica's keys start with this byte and a number (`synod-groups/src/record.rs`).
const STATES: u8 = 1;
const PREFIX_BYTES: usize = 9;

/// The number of `Space::Lease`.
const UNUSED_SPACE: u8 = 3;
